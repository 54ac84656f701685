"""A migration that 0.8.0 began can be continued. One of 0.2.0 gets an error that names the release to use."""

import json

import attrs
import pytest

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.inventory import read_inventory
from quorate.disks.kafka_disks.journal import JOURNAL, journal_bytes, read_journal
from quorate.disks.kafka_disks.log_dirs import read_settings
from quorate.metadata.command_errors import Refused
from quorate.procedures.backups.backup import read_backup
from quorate.procedures.offline_migration.claims import claim_in
from quorate.procedures.offline_migration.conversion import ConversionRequest
from quorate.procedures.offline_migration.convert import converted
from quorate.procedures.offline_migration.formats import read_manifest
from quorate.procedures.offline_migration.zookeeper_revert import require_current
from quorate.zookeeper.tree_dump import load_lines
from tests import ROOT
from tests.procedures.offline_migration.hosts import Host, tree
from tests.rigs.archives import unpack
from tests.rigs.commands import call_main
from tests.rigs.ports import free_port


@pytest.fixture
def site(tmp_path):
    unpack(ROOT / "tests/artefacts/quorate/offline-0.8.0.tar.xz", tmp_path)
    return tmp_path


@pytest.fixture
def old_site(tmp_path):
    unpack(ROOT / "tests/artefacts/quorate/offline-0.2.0.tar.xz", tmp_path / "old")
    config = tmp_path / "old/broker-1/server.properties"
    config.write_text(config.read_text().replace("/tmp/kafka", str(tmp_path / "old")))
    return tmp_path / "old"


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


def convert_again(site, directory):
    manifest = read_manifest(site / "move" / "manifest.json")
    request = ConversionRequest(
        target=manifest.target,
        controllers_of=manifest.controllers_of,
        controllers=manifest.controllers,
        inventories=[read_inventory(site / "1.json")],
    )
    return converted(znodes(directory), request, directory / "move")


def test_convert_is_repeated_with_its_inventory(site):
    done = convert_again(site, site)

    assert done.manifest == read_manifest(site / "move" / "manifest.json")
    assert b"\nnum.partitions=3\n" in done.files["controller-101.properties"]
    require_current(znodes(site), read_backup(site / "move" / "metadata.backup"))


def test_prepare_is_repeated_on_its_disk(site):
    host, manifest = moved_here(site)
    host.new_config.unlink()

    host.prepare(manifest)

    assert read_settings(host.new_config)["num.replica.fetchers"] == "4"


def test_its_prepared_disk_is_reverted(site):
    host, _ = moved_here(site)
    host.new_config.unlink()  # it names the original directory

    assert not host.revert().after_start
    assert "version=0" in (host.root / "data" / "meta.properties").read_text()
    assert not list(host.root.rglob("partition.metadata"))


OLD_RELEASE = "finish or revert this migration with Quorate 0.8.0"


@pytest.mark.parametrize(
    "line",
    [
        "convert 1.json --to 4.4 --controllers 101@localhost:9093 --out move --zookeeper {nobody}",
        "prepare broker-1/server.properties --manifest move/manifest.json",
        "verify --manifest move/manifest.json --bootstrap {nobody}",
        "repair broker-1/server.properties --manifest move/manifest.json",
        "undelete broker-1/server.properties --manifest move/manifest.json",
        "revert --manifest move/manifest.json --zookeeper {nobody}",
        "revert broker-1/server.properties --zookeeper {nobody}",
        "inspect broker-1/server.properties --out again.json",
    ],
)
def test_each_step_names_the_release_that_finishes_a_migration_of_0_2_0(old_site, line, monkeypatch):
    monkeypatch.chdir(old_site)
    before = tree(old_site)

    ran = call_main("migrate", "offline", *line.format(nobody=f"127.0.0.1:{free_port()}").split())

    assert ran.code != 0
    assert OLD_RELEASE in " ".join((ran.out + ran.err).split())
    assert tree(old_site) == before


def test_the_claim_of_0_2_0_stops_a_restore_and_a_new_conversion(site, old_site):
    with pytest.raises(Refused, match=OLD_RELEASE):
        require_current(znodes(old_site), read_backup(old_site / "move" / "metadata.backup"))
    with pytest.raises(Refused, match=OLD_RELEASE):
        convert_again(site, old_site)
