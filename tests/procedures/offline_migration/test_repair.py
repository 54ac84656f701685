"""`repair` after broker 2 was started unprepared. It led orders-0, which broker 1 followed, and had orders-1 alone."""

import errno
import itertools
import json
import os
import shutil

import pytest

from quorate.cli.entry import main
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.procedures.offline_migration.repairs.early_start import (
    RepairRequest,
    repair_brokers,
)
from tests.cli.commands.documented_json import check_documented
from tests.procedures.offline_migration.finishing import go_back, go_on
from tests.procedures.offline_migration.hosts import FIRST, HEX, batch, silent, tree
from tests.procedures.offline_migration.modelled_site import BROKERS, Site
from tests.procedures.offline_migration.populated_host import is_killed_at, no_flushes, running_broker  # noqa: F401

pytestmark = pytest.mark.usefixtures("no_flushes")

EPOCHS = "leader-epoch-checkpoint"


def converted_site(root):
    site = Site(root, with_ids=False)
    assert site.inspect(1) == site.inspect(2) == site.convert() == site.prepare(1, site.claimed) == []
    site.restore()
    return site


def started_early(root):
    site = converted_site(root)
    orders = site.claimed.manifest.topics["orders"]
    for host in site.hosts.values():
        host.start_in_kraft_mode()
    for id, index in ((2, 0), (2, 1), (1, 0)):
        files = {FIRST: b"", EPOCHS: f"0\n1\n{orders.leader_epochs[index]} 0\n".encode()}
        site.hosts[id].replica(f"orders-{index}", files, topic_id=orders.id)
    return site


@pytest.fixture
def site(tmp_path):
    return started_early(tmp_path)


def repair(site, ids=BROKERS, *, dry_run=False, **options):
    manifest = site.attempts[0].manifest
    order = RepairRequest(
        configs=[site.hosts[id].config for id in ids],
        manifest=manifest,
        **options,
    )
    return repair_brokers(order, dry_run=dry_run, progress=silent)


def check_repaired(site):
    for id, index in ((2, 0), (2, 1), (1, 0)):
        disk = site.hosts[id].dirs[0]
        assert (disk / f"orders-{index}" / FIRST).read_bytes() == b"".join(site.acknowledged[index])
        assert f"orders {index} 0\n" in (disk / "recovery-point-offset-checkpoint").read_text()
        assert f"orders {index} 1\n" in (disk / "replication-offset-checkpoint").read_text()
        assert not (disk / ".kafka_cleanshutdown").exists()
        assert not list(disk.glob("*-stray"))


@pytest.mark.parametrize("finish", [go_on, go_back])
def test_repair_makes_every_replica_whole_and_both_ways_lead_on(site, finish):
    before = tree(site.root)
    repair(site, dry_run=True)
    assert tree(site.root) == before

    assert repair(site).waits_for == []

    check_repaired(site)
    repaired = tree(site.root)
    assert set(before.values()) <= set(repaired.values()), "every file is kept somewhere"
    repair(site)
    assert tree(site.root) == repaired
    finish(site)


def test_repair_passes_replicas_between_hosts_and_fails_until_all_are_whole(site, capsys):
    def on_host(id):
        words = f"--manifest {site.root}/move-0/manifest.json --exchange {site.root}/exchange --output json"
        code = main(["migrate", "offline", "repair", str(site.hosts[id].config), *words.split()])
        return code, json.loads(capsys.readouterr().out)

    runs = [on_host(id) for id in (2, 1, 2, 1)]

    assert [(code, said["waits_for"]) for code, said in runs] == [(10, [1])] * 3 + [(0, [])]
    check_documented("migrate offline repair", runs[-1][1])
    assert [path.name for path in site.root.glob("exchange/*/orders-*")] == ["orders-0"]
    check_repaired(site)
    go_on(site)


@pytest.mark.parametrize("harm", [lambda data: data[:-1], lambda data: data[:-1] + b"x"])
def test_repair_refuses_a_copy_that_was_damaged_on_its_way(site, harm):
    exchange = site.root / "exchange"
    for id in BROKERS:
        repair(site, [id], exchange=exchange)
    segment = exchange / "broker-2" / "orders-0" / FIRST
    segment.write_bytes(harm(segment.read_bytes()))

    with pytest.raises(Refused, match="incomplete or damaged"):
        repair(site, [1], exchange=exchange)

    shutil.rmtree(segment.parent)
    for id in (2, 1):
        repair(site, [id], exchange=exchange)
    check_repaired(site)


def test_repair_sets_aside_a_log_that_clients_have_filled_again_only_on_request(site):
    written = batch(0, epoch=20) + batch(1, epoch=20)
    site.hosts[1].replica("orders-0", {FIRST: written})
    assert site.hosts[2].blocked(repair, site).code == "new-messages"

    repair(site, sets_aside_new_messages=True)

    check_repaired(site)
    assert (site.root / "1" / "data-0.before-repair" / "orders-0" / FIRST).read_bytes() == written


def test_repair_keeps_a_replica_that_was_fetched_again_and_has_grown(site):
    grown = site.acknowledged[0][0] + batch(1, epoch=20)
    replicas = [
        host.replica("orders-0", {FIRST: grown, EPOCHS: b"0\n2\n10 0\n20 1\n"})
        for host in site.hosts.values()
    ]

    repair(site)

    assert [(path / FIRST).read_bytes() for path in replicas] == [grown, grown]
    assert site.prepare(2, site.claimed) == []


def test_prepare_refuses_while_no_broker_has_a_partition_whole(site):
    site.hosts[2].replica(f"orders-0.{HEX}-stray", {FIRST: b""})

    assert repair(site).waits_for == [1, 2]
    assert site.prepare(2, site.claimed) == ["started-unprepared"]


def test_repair_makes_kafka_recover_a_log_that_was_copied_by_hand(site):
    files = {FIRST: site.acknowledged[0][0], EPOCHS: b"", FIRST.replace("log", "timeindex"): bytes(240)}
    site.hosts[1].replica("orders-0", files)

    repair(site)

    assert not (site.hosts[1].dirs[0] / ".kafka_cleanshutdown").exists()


def test_repair_sets_back_a_start_offset_that_prepare_refuses(tmp_path):
    site = converted_site(tmp_path)
    (site.hosts[2].dirs[0] / "log-start-offset-checkpoint").write_text("0\n1\norders 1 1\n")
    assert site.prepare(2, site.claimed) == ["start-raised"]

    repair(site)

    assert site.prepare(2, site.claimed) == []


def test_repair_refuses_a_running_or_unnamed_broker_and_a_folder_among_the_replicas(site):
    with running_broker(site.hosts[2].dirs[0]):
        assert site.hosts[1].blocked(repair, site).code == "running"
    with pytest.raises(WrongUsage, match="needs brokers 1 too"):
        repair(site, [2])
    with pytest.raises(WrongUsage, match="in a log directory"):
        repair(site, aside=site.hosts[1].dirs[0] / "kept")
    assert repair(site, [2], lost=[1]).waits_for == []


def test_repair_keeps_replaced_replicas_on_another_file_system(site, monkeypatch):
    rename, before = os.rename, tree(site.root)

    def within_a_disk(source, target):
        if "before-repair" in str(target):
            raise OSError(errno.EXDEV, "Invalid cross-device link")
        rename(source, target)

    monkeypatch.setattr(os, "rename", within_a_disk)
    repair(site)

    assert set(before.values()) <= set(tree(site.root).values())
    go_on(site)


@pytest.mark.slow
def test_repair_that_is_killed_at_any_write_can_be_repeated(tmp_path):
    site = started_early(tmp_path / "site")
    shutil.copytree(site.root, tmp_path / "damaged")
    for point in itertools.count():
        if not is_killed_at(point, lambda: repair(site)):
            break
        assert repair(site).waits_for == [], point
        check_repaired(site)
        site.hosts[1].inspect()
        site.hosts[2].prepare(site.attempts[0].manifest, dry_run=True)
        shutil.rmtree(site.root)
        shutil.copytree(tmp_path / "damaged", site.root)
    assert point > 50
