"""The inventory, manifest, ZooKeeper claim and prepared disk that release 0.2.0 wrote are still usable."""

import json
import pathlib

import attrs
import pytest

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.inventory import read_inventory
from quorate.disks.kafka_disks.journal import JOURNAL, journal_bytes, read_journal
from quorate.disks.kafka_disks.log_dirs import read_settings
from quorate.procedures.offline_migration.claims import claim_in
from quorate.procedures.offline_migration.conversion import ConversionRequest
from quorate.procedures.offline_migration.convert import converted
from quorate.procedures.offline_migration.formats import read_manifest
from quorate.zookeeper.tree_dump import load_lines
from tests.procedures.offline_migration.hosts import FIRST, Host
from tests.rigs.archives import unpack

ARCHIVE = pathlib.Path(__file__).parents[2] / "artefacts" / "quorate" / "offline-0.2.0.tar.xz"


@pytest.fixture
def site(tmp_path):
    unpack(ARCHIVE, tmp_path)
    return tmp_path


def znodes(site):
    return load_lines((site / "znodes.dump").read_text().splitlines()).tree


def moved_here(site):
    """The host and its manifest, with this directory in place of /tmp/kafka."""
    host, manifest = Host(site / "broker-1"), read_manifest(site / "move" / "manifest.json")
    data = host.root / "data"
    host.config.write_text(host.config.read_text().replace("/tmp/kafka", str(site)))
    (plan,) = manifest.brokers
    plan = attrs.evolve(plan, directories=(attrs.evolve(plan.directories[0], path=str(data)),))
    manifest = attrs.evolve(manifest, brokers=(plan,))
    journal = attrs.evolve(
        read_journal(str(data)), manifest=content_digest(manifest), kraft_config=str(host.new_config)
    )
    (data / JOURNAL).write_bytes(journal_bytes(journal))
    return host, manifest


def test_its_manifest_keeps_the_digest_of_the_claim_and_the_journal(site):
    path = site / "move" / "manifest.json"

    digest = content_digest(read_manifest(path))

    assert digest == json.loads(path.read_text())["sha256"] == claim_in(znodes(site)).conversion
    assert digest == read_journal(str(site / "broker-1" / "data")).manifest


def test_convert_is_repeated_with_its_inventory_and_adds_the_controllers_files(site):
    manifest = read_manifest(site / "move" / "manifest.json")
    order = ConversionRequest(
        target=manifest.target,
        controllers_of=manifest.controllers_of,
        controllers=manifest.controllers,
        inventories=[read_inventory(site / "1.json")],
    )
    with_file = attrs.evolve(order, files=[read_settings(site / "broker-1" / "server.properties")])

    done, without = (converted(znodes(site), one, site / "move") for one in (with_file, order))

    assert done.manifest == without.manifest == manifest
    assert b"\nnum.partitions=3\n" in done.files["controller-101.properties"]
    assert [one.code for one in without.issues] == ["controller-settings"]


def test_prepare_is_repeated_on_its_disk_and_adds_the_dynamic_values(site):
    host, manifest = moved_here(site)
    assert "num.replica.fetchers" not in read_settings(host.new_config)

    host.prepare(manifest)

    assert {"num.replica.fetchers": "4", "log.retention.ms": "-1"}.items() <= read_settings(
        host.new_config
    ).items()


def test_its_fingerprint_of_times_gives_way_to_complete_logs(site):
    host, manifest = moved_here(site)
    segment = host.root / "data" / "archive-0" / FIRST
    whole = segment.read_bytes()

    segment.write_bytes(whole[: len(whole) // 3])
    assert host.blocked(host.prepare, manifest).code == "changed"
    segment.write_bytes(whole)
    host.prepare(manifest)


def test_its_prepared_disk_is_reverted(site):
    host, _ = moved_here(site)
    host.new_config.unlink()  # it names the original directory

    assert not host.revert().after_start
    assert "version=0" in (host.root / "data" / "meta.properties").read_text()
    assert not list(host.root.rglob("partition.metadata"))


def test_a_value_that_was_read_as_utf_8_has_not_changed(tmp_path):
    host = Host.make(tmp_path, "broker.rack=zürich\n")
    manifest = host.manifest()
    (plan,) = manifest.brokers
    earlier = attrs.evolve(plan, config=None, settings={**plan.settings, "broker.rack": "zürich"})

    assert host.prepare(attrs.evolve(manifest, brokers=(earlier,)), dry_run=True).broker_id == 1
