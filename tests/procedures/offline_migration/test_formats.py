"""Inventories and manifests: what is written is read, and nothing else."""

import pathlib

import attrs
import pytest

from quorate.disks.kafka_disks.inventory import Replica, read_inventory, write_inventory
from quorate.metadata import bounded_json
from quorate.metadata.command_errors import Refused
from quorate.procedures.offline_migration.formats import Target, read_manifest, write_manifest
from tests.procedures.offline_migration.stopped import broker, converting


def test_both_files_are_read_as_they_were_written(tmp_path: pathlib.Path) -> None:
    manifest = converting().manifest
    write_inventory(tmp_path / "inventory", broker(1))
    write_manifest(tmp_path / "manifest", manifest)

    assert (read_inventory(tmp_path / "inventory"), read_manifest(tmp_path / "manifest")) == (
        broker(1),
        manifest,
    )
    with pytest.raises(Refused, match="another kind of file"):
        read_manifest(tmp_path / "inventory")
    with pytest.raises(Refused, match="No such file"):
        read_manifest(tmp_path / "missing")


def test_a_file_that_is_cut_off_or_changed_anywhere_is_refused(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "inventory"
    write_inventory(path, broker(1))
    whole = path.read_bytes().rstrip()

    for at in range(len(whole)):
        for damaged in (whole[:at], whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]):
            path.write_bytes(damaged)
            with pytest.raises(Refused):
                read_inventory(path)


@pytest.mark.parametrize(
    ("inventory", "why"),
    [
        (
            broker(1, Replica("../etc", 0)),
            "content.directories[0].replicas[0].topic: '../etc' is not a topic's name",
        ),
        (broker(1, Replica("t", True)), "replicas[0].partition: True is not an integer"),
        (broker(1, Replica("t", 0, "short")), "topic_id: 'short' is not an id"),
        (broker(1, ("t", 0)), "it has 2 values instead of 7"),
        (broker(-1), "content.broker_id: -1 is not between 0"),
        (broker(1, directories=({"path": "/a"},)), "the member 'clean_shutdown' is missing"),
    ],
)
def test_a_wrong_value_is_refused_with_its_place(tmp_path: pathlib.Path, inventory, why: str) -> None:
    write_inventory(tmp_path / "inventory", inventory)

    with pytest.raises(Refused) as caught:
        read_inventory(tmp_path / "inventory")

    assert why in caught.value.why


def test_a_manifest_with_a_replica_of_no_topic_is_refused(tmp_path: pathlib.Path) -> None:
    write_manifest(tmp_path / "manifest", attrs.evolve(converting().manifest, topics={}))

    with pytest.raises(Refused, match="unknown topic orders"):
        read_manifest(tmp_path / "manifest")


def test_an_inventory_is_written_only_if_it_can_be_read(tmp_path: pathlib.Path, monkeypatch) -> None:
    path = tmp_path / "inventory"
    write_inventory(path, broker(1))
    monkeypatch.setattr(bounded_json, "MAX_BYTES", path.stat().st_size)
    write_inventory(path, broker(1))

    with pytest.raises(Refused, match="could not be read again"):
        write_inventory(path, attrs.evolve(broker(1), broker_id=10))

    assert read_inventory(path) == broker(1)


def test_every_target_after_3_9_gets_the_rules_of_kafka_4() -> None:
    assert [target for target in Target if not target.is_kafka_4] == [Target.KAFKA_3_9]
