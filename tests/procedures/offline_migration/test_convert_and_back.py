"""`convert` and `revert --zookeeper` on the embedded tree, interrupted at every write."""

import contextlib
import itertools
import os
import pathlib
import random
import stat

import attrs
import pytest
import trio

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.inventory import Replica
from quorate.disks.metadata_logs import kraft_export
from quorate.metadata.command_errors import Refused
from quorate.metadata.findings import Severity
from quorate.metadata.ids import Endpoint, NodeId, uuid_from_text
from quorate.metadata.records import (
    ConfigRecord,
    FeatureLevelRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.procedures.backups.backup import read_backup
from quorate.procedures.offline_migration.formats import BACKUP_FILE, MANIFEST_FILE, Target, read_manifest
from quorate.procedures.recovery.new_quorum import with_recovery
from quorate.procedures.recovery.plan import plan_initial_metadata
from quorate.procedures.recovery.recover import choice_of_backup
from quorate.procedures.recovery.restore import restore
from quorate.raft.log.initial_voters import InitialVoter
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.nodes import decode_controller, decode_producer_ids
from quorate.zookeeper.kafka_znodes.topics import decode_state
from quorate.zookeeper.znodes import ZooKeeperError
from tests.procedures.offline_migration.conversions import converting, now, registration, returning, saved
from tests.procedures.offline_migration.stopped import (
    CONFIG,
    ORDERS,
    OTHER_ID,
    STATE,
    broker,
    config,
    directory,
    found,
    tree,
)
from tests.zookeeper.faulty import Fault, FaultyServer


class Killed(BaseException):
    """Stands for SIGKILL: no handler of the product catches it."""


def contents(server: FaultyServer, *ignored: str) -> dict:
    return {path: node.data for path, node in server.znodes().items() if not path.startswith(ignored)}


def files(out: pathlib.Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in out.iterdir()}


def fail_at_write(server: FaultyServer, number: int, fault: Fault) -> None:
    writes = itertools.count()
    server.fault = lambda call: fault if call.writes and next(writes) == number else None


def test_convert_claims_the_cluster_and_writes_a_private_backup(tmp_path: pathlib.Path) -> None:
    server = FaultyServer(tree())

    manifest = converting(server, tmp_path)

    claim = server.znodes()["/controller"]
    assert (decode_controller(claim.data).broker_id, claim.stat.ephemeral_owner) == (100, 0)
    assert sorted(files(tmp_path)) == [MANIFEST_FILE, BACKUP_FILE]
    assert stat.S_IMODE((tmp_path / BACKUP_FILE).stat().st_mode) == 0o600
    assert read_manifest(tmp_path / MANIFEST_FILE) == manifest
    assert read_backup(tmp_path / BACKUP_FILE).sha256 == manifest.backup_sha256


def test_the_backup_is_restored_and_exported_for_kafkas_controllers(tmp_path: pathlib.Path) -> None:
    converting(FaultyServer(tree()), tmp_path)
    backup, id, rng = read_backup(tmp_path / BACKUP_FILE), NodeId(100), random.Random(1)
    own = Endpoint("CONTROLLER", "c.example", 9093)
    voters = [InitialVoter.parse(f"100@c.example:9093:{OTHER_ID}")]

    restore(
        backup,
        plan_initial_metadata(choice_of_backup(tmp_path, backup), None, now_ms=0),
        directory=tmp_path / "ours",
        node_id=id,
        endpoint=own,
        initial=(),
        cluster_id=None,
        rng=rng,
    )
    exported = kraft_export.export_dynamic(
        tmp_path / "ours", tmp_path / "kafkas", node_id=id, listener="CONTROLLER", initial=voters, rng=rng
    )

    assert exported.image.same_metadata(backup.image)


def test_convert_killed_around_every_file_operation_gives_the_same_result(tmp_path: pathlib.Path) -> None:
    """From that moment on, every file operation fails: no handler cleans up, as after SIGKILL."""
    whole = FaultyServer(tree())
    converting(whole, tmp_path / "whole")

    for moment in itertools.count():
        server, out, moments = FaultyServer(tree()), tmp_path / str(moment), itertools.count()

        def deadly(real, moment=moment, moments=moments):
            def call(*arguments, **options):
                if next(moments) >= moment:
                    raise Killed
                result = real(*arguments, **options)
                if next(moments) >= moment:
                    raise Killed
                return result

            return call

        with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
            for name in ("open", "mkdir", "pwritev", "fsync", "replace", "unlink"):
                patch.setattr(os, name, deadly(getattr(os, name)))
            converting(server, out)
            break
        assert not (out / MANIFEST_FILE).exists() or (
            (out / BACKUP_FILE).exists() and "/controller" in contents(server)
        )
        converting(server, out)
        assert (files(out), contents(server)) == (files(tmp_path / "whole"), contents(whole))
    assert moment > 20


@pytest.mark.parametrize("fault", [Fault.LOSS_BEFORE, Fault.LOSS_AFTER])
def test_convert_that_loses_zookeeper_at_its_claim_gives_the_same_result(
    tmp_path: pathlib.Path, fault
) -> None:
    whole, server = FaultyServer(tree()), FaultyServer(tree())
    converting(whole, tmp_path / "whole")
    fail_at_write(server, 0, fault)

    with pytest.raises(ZooKeeperError):
        converting(server, tmp_path / "out")
    assert not (tmp_path / "out" / MANIFEST_FILE).exists()
    converting(server, tmp_path / "out")

    assert (files(tmp_path / "out"), contents(server)) == (files(tmp_path / "whole"), contents(whole))


@pytest.mark.parametrize(
    "meanwhile",
    [
        lambda session: session.create("/brokers/ids/1", b"{}", ephemeral=True),
        lambda session: session.set("/controller_epoch", b"58"),
        lambda session: session.set(CONFIG, config({}).encode()),
        lambda session: session.create("/kafka-acl"),
    ],
)
def test_convert_refuses_a_tree_that_changes_meanwhile(tmp_path: pathlib.Path, meanwhile) -> None:
    server = FaultyServer(tree())

    with pytest.raises(Refused, match="ZooKeeper changed"):
        converting(server, tmp_path, meanwhile)

    assert "/controller" not in contents(server)
    assert not {MANIFEST_FILE, BACKUP_FILE} & files(tmp_path).keys()


def test_convert_refuses_the_claim_and_the_files_of_another_conversion(tmp_path: pathlib.Path) -> None:
    server = FaultyServer(tree())
    converting(server, tmp_path / "first")
    (tmp_path / BACKUP_FILE).write_bytes(b"precious")

    with pytest.raises(Refused, match="Another conversion has claimed"):
        converting(server, tmp_path / "second", target=Target.KAFKA_3_9)
    with pytest.raises(Refused, match=MANIFEST_FILE):
        converting(FaultyServer(tree()), tmp_path / "first", target=Target.KAFKA_3_9)
    with pytest.raises(Refused, match=BACKUP_FILE):
        converting(FaultyServer(tree()), tmp_path)


# --- the way back


def new_topic(name: str, replica: int) -> list:
    id = uuid_from_text(OTHER_ID)
    placed = {"replicas": (replica,), "isr": (replica,), "removing_replicas": (), "adding_replicas": ()}
    return [
        TopicRecord(name=name, topic_id=id),
        PartitionRecord(
            version=0, partition_id=0, topic_id=id, leader=-1, leader_epoch=3, partition_epoch=3, **placed
        ),
    ]


def test_revert_before_the_start_leaves_the_znodes_as_they_were(tmp_path: pathlib.Path) -> None:
    server = FaultyServer(tree())
    before = server.znodes()
    manifest = converting(server, tmp_path)

    assert not returning(server, manifest).is_done
    assert returning(server, manifest).is_done
    assert {**server.znodes(), "/": None} == {**before, "/": None}
    assert converting(server, tmp_path) == manifest


@pytest.mark.parametrize("released_by_mistake", [False, True])
def test_revert_after_the_start_writes_the_backup(tmp_path: pathlib.Path, released_by_mistake: bool) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path, target=Target.KAFKA_3_9)
    backup = saved(tmp_path, *new_topic("__consumer_offsets", 1))
    if released_by_mistake:
        returning(server, manifest)

    assert returning(server, manifest, backup).issues == ()

    znodes = contents(server)
    state = decode_state(znodes[STATE])
    assert (state.isr, state.leader_epoch, state.controller_epoch) == ((1,), 11, 58)
    assert (znodes["/controller_epoch"], decode_producer_ids(znodes["/latest_producer_id_block"]).last) == (
        b"58",
        8999,
    )
    assert "/brokers/topics/__consumer_offsets/partitions/0/state" in znodes
    assert "/controller" not in znodes
    assert returning(server, manifest, backup).is_done


@pytest.mark.parametrize("fault", [Fault.LOSS_BEFORE, Fault.LOSS_AFTER])
def test_revert_interrupted_at_every_write_keeps_the_claim_and_continues(
    tmp_path: pathlib.Path, fault
) -> None:
    for number in itertools.count():
        server = FaultyServer(tree())
        manifest = converting(server, tmp_path)
        backup = saved(tmp_path, *new_topic("later", 2))
        fail_at_write(server, number, fault)
        with contextlib.suppress(ZooKeeperError):
            returning(server, manifest, backup)
            break
        if number and "/controller" in contents(server):
            with pytest.raises(Refused, match="only a part"):
                returning(server, manifest)
        assert returning(server, manifest, backup).issues == ()
        assert returning(server, manifest, backup).is_done
    assert number >= 5


@pytest.mark.parametrize(
    ("records", "code", "where"),
    [
        ([registration(2, fenced=False)], "backup-too-early", "broker 2"),
        (new_topic("later", 3), "new-broker", "broker 3"),
        (
            [FeatureLevelRecord(name="metadata.version", feature_level=22)],
            "feature-raised",
            "feature metadata.version",
        ),
        (
            [FeatureLevelRecord(name="group.version", feature_level=1)],
            "feature-raised",
            "feature group.version",
        ),
        (
            [ConfigRecord(resource_type=32, resource_name="g", name="k", value="1")],
            "not-storable",
            "resource g",
        ),
        (
            [ConfigRecord(resource_type=4, resource_name="1", name="ssl.key.password", value="x")],
            "not-storable",
            "broker 1",
        ),
        (
            [
                ConfigRecord(resource_type=2, resource_name="orders", name=f"k{n}", value="x" * 30_000)
                for n in range(40)
            ],
            "not-storable",
            CONFIG,
        ),
    ],
)
def test_revert_refuses_what_it_would_lose(tmp_path: pathlib.Path, records, code: str, where: str) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path)

    way = returning(server, manifest, saved(tmp_path, *records))

    assert found(way.issues, Severity.BLOCKER) == [(code, where)]


@pytest.mark.parametrize(
    ("target", "newest", "old", "release", "is_refused"),
    [
        ("4.4", 33, {}, None, True),
        ("4.4", 33, {}, (3, 4, 0), True),
        ("4.4", 33, {}, (3, 4, 1), False),
        ("4.4", 33, {"settings": {"inter.broker.protocol.version": "3.5-IV2"}}, None, False),
        ("3.9", 21, {}, None, False),
        ("3.9", 33, {}, None, True),
        ("3.9", 21, {"cluster_id": None}, None, True),
        ("3.9", 21, {"cluster_id": None}, (2, 3, 1), False),
    ],
)
def test_revert_refuses_a_release_that_would_lose_group_offsets(
    tmp_path: pathlib.Path, target: str, newest: int, old, release, is_refused: bool
) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path, None, broker(1, **old), broker(2, **old), target=Target(target))
    backup = saved(tmp_path, registration(2, newest=newest), *new_topic("__consumer_offsets", 1))

    way = returning(server, manifest, backup, release=release)

    assert [one.code for one in way.issues] == ["offsets-unreadable"] * is_refused


LONGER = ORDERS._replace(end_offset=150)
AT_2 = "broker 2, /data/orders-0"


@pytest.mark.parametrize(
    ("second", "code", "where"),
    [
        (broker(2), "inventory-outdated", "broker 2"),
        (now(2, directories=(directory(fingerprint=""),)), "inventory-outdated", "broker 2"),
        (now(2, directories=(directory(path="/other"),)), "inventory-outdated", "broker 2"),
        (now(2, after_start=True), "already-started", "broker 2"),
        (now(2, LONGER), "disk-ahead", AT_2),
        (now(2, ORDERS, Replica("later", 0, end_offset=1)), "disk-ahead", "broker 2, /data/later-0"),
    ],
)
def test_revert_without_a_backup_keeps_the_claim_unless_all_disks_are_unused(
    tmp_path: pathlib.Path, second, code, where
) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path)

    way = returning(server, manifest, None, [now(1), second])

    assert found(way.issues, Severity.BLOCKER) == [(code, where)]
    assert "/controller" in contents(server)


def test_revert_without_a_backup_knows_a_reverted_disk_and_a_lost_broker(tmp_path: pathlib.Path) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path, None, broker(1, LONGER._replace(leader_epoch=8)), broker(2))

    assert returning(
        server, manifest, None, [now(1), now(2, reverted_from=content_digest(manifest))]
    ).is_blocked
    way = returning(server, manifest, None, [now(1, LONGER, reverted_from="an earlier attempt")], lost=[2])

    assert [one.code for one in way.issues] == ["lost-broker"]
    assert "/controller" not in contents(server)


@pytest.mark.parametrize(
    ("second", "code", "where"),
    [
        (now(2, ORDERS._replace(leader_epoch=12)), "disk-ahead", AT_2),
        (now(2, LONGER), "disk-ahead", "orders-0"),
        (now(2, ORDERS._replace(topic_id=OTHER_ID)), "disk-ahead", AT_2),
        (now(2, ORDERS, ORDERS._replace(partition=1)), "disk-ahead", "broker 2, /data/orders-1"),
        (
            now(2, ORDERS, Replica("later", 0, OTHER_ID, end_offset=1)),
            "disk-ahead",
            "broker 2, /data/later-0",
        ),
        (now(2, after_start=True, metadata_end=2), "backup-outdated", "broker 2"),
        (now(2, config={"port": "1"}), "old-config", "broker 2, server.properties"),
    ],
)
def test_revert_writes_no_backup_that_the_disks_have_outrun(
    tmp_path: pathlib.Path, second, code, where
) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path)
    before = contents(server)

    way = returning(server, manifest, saved(tmp_path), [now(1), second], release=(3, 9, 2))

    assert found(way.issues, Severity.BLOCKER) == [(code, where)]
    assert contents(server) == before


@pytest.mark.parametrize("is_own", [False, True])
def test_revert_refuses_the_backup_of_another_attempt(tmp_path: pathlib.Path, is_own: bool) -> None:
    server = FaultyServer(tree())
    manifest, backup = converting(server, tmp_path), saved(tmp_path)
    record = restore(
        attrs.evolve(backup, sha256=manifest.backup_sha256 if is_own else "earlier"),
        plan_initial_metadata(choice_of_backup(tmp_path, backup), None, now_ms=0),
        directory=tmp_path / "controller",
        node_id=NodeId(100),
        endpoint=Endpoint("CONTROLLER", "c.example", 9093),
        initial=(),
        cluster_id=None,
        rng=random.Random(1),
    ).record

    way = returning(server, manifest, attrs.evolve(backup, image=with_recovery(backup.image, record)))

    assert [one.code for one in way.issues] == ["backup-outdated"] * (not is_own)


def test_revert_restores_what_convert_dropped_and_keeps_later_changes(tmp_path: pathlib.Path) -> None:
    of_topic = {
        "message.format.version": "2.4",
        "message.timestamp.difference.max.ms": "5",
        "retention.ms": "1",
    }
    of_broker = {"advertised.listeners": "A://b:1", "metric.reporters": "a.B"}
    server = FaultyServer(tree({CONFIG: config(of_topic), "/config/brokers/1": config(of_broker)}))
    manifest = converting(server, tmp_path)
    later = {"retention.ms": "2", "message.timestamp.after.max.ms": "9"}
    backup = saved(
        tmp_path,
        *(
            ConfigRecord(resource_type=2, resource_name="orders", name=key, value=value)
            for key, value in later.items()
        ),
    )

    assert returning(server, manifest, backup).issues == ()

    assert decode_config(contents(server)[CONFIG]) == of_topic | later
    assert decode_config(contents(server)["/config/brokers/1"]) == of_broker
    assert returning(server, manifest, backup).is_done


def test_revert_keeps_a_deleted_dynamic_config_that_the_new_files_kept_in_force(
    tmp_path: pathlib.Path,
) -> None:
    path, stored = (
        "/config/brokers/<default>",
        {"log.retention.ms": "-1", "leader.replication.throttled.rate": "1"},
    )
    server = FaultyServer(tree({path: config(stored)}))
    manifest = converting(server, tmp_path)
    backup = saved(
        tmp_path, *(ConfigRecord(resource_type=4, resource_name="", name=key, value=None) for key in stored)
    )

    assert [one.code for one in returning(server, manifest, backup).issues] == ["config-kept"]
    assert decode_config(contents(server)[path]) == {"log.retention.ms": "-1"}


def test_revert_refuses_files_that_are_not_of_this_claim(tmp_path: pathlib.Path) -> None:
    server = FaultyServer(tree())
    manifest = converting(server, tmp_path)
    before = contents(server)

    for words, other, backup in (
        ("does not have the cluster", attrs.evolve(manifest, cluster_id="another"), None),
        ("Another conversion", attrs.evolve(manifest, target=Target.KAFKA_3_9), None),
        ("backup is of cluster", manifest, attrs.evolve(saved(tmp_path), cluster_id="another")),
        ("that `convert` wrote", manifest, read_backup(tmp_path / BACKUP_FILE)),
    ):
        with pytest.raises(Refused, match=words):
            returning(server, other, backup)
    assert contents(server) == before


def test_revert_never_writes_under_or_after_the_old_brokers(tmp_path: pathlib.Path) -> None:
    server = FaultyServer(tree())
    manifest, old = converting(server, tmp_path), server.connect()
    trio.run(lambda: old.create("/brokers/ids/1", b"{}", ephemeral=True))

    assert [one.code for one in returning(server, manifest, saved(tmp_path)).issues] == ["broker-running"]

    returning(server, manifest)
    trio.run(old.set, "/controller_epoch", b"58")
    old.close()
    with pytest.raises(Refused, match="already back"):
        returning(server, manifest, saved(tmp_path))
