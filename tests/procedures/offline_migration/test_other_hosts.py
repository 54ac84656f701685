"""The way back with brokers on other hosts: the claim stays until each disk has compared itself with ZooKeeper."""

import functools

import attrs
import pytest
import trio

from quorate.metadata import system
from quorate.procedures.offline_migration.claims import claim_in
from quorate.procedures.offline_migration.zookeeper_revert import report_reverted
from tests.procedures.offline_migration.modelled_site import BROKERS, Site


@pytest.fixture
def site(tmp_path, monkeypatch) -> Site:
    """Prepared, with restored controllers."""
    monkeypatch.setattr(system, "fsync", lambda fd: None)
    monkeypatch.setattr(system, "sync_file_system", lambda fd: True)
    made = Site(tmp_path, with_ids=True)
    assert made.inspect(1) == made.inspect(2) == made.convert() == []
    made.restore()
    assert made.prepare(1, made.claimed) == made.prepare(2, made.claimed) == []
    return made


def waits_for(site: Site):
    """None: the claim is released."""
    claim = claim_in(site.server.znodes())
    return claim and claim.waits_for


def backup_after_start(site: Site, ids=BROKERS):
    site.start_new(ids)
    site.save()
    return site.saved[-1]


@pytest.mark.parametrize("started", [False, True])
def test_the_last_disk_releases_the_claim(site: Site, started: bool) -> None:
    backup = backup_after_start(site) if started else None

    assert (site.revert_zookeeper(site.claimed, backup, ()), waits_for(site)) == ([], (1, 2))
    assert (site.revert_disks(2), waits_for(site), site.start_old((2,))) == ([], (1,), False)
    assert (site.revert_disks(1), waits_for(site), site.start_old(BROKERS)) == ([], None, True)


@pytest.mark.parametrize("started", [False, True])
def test_disks_that_were_reverted_first_are_not_waited_for(site: Site, started: bool) -> None:
    attempt, backup = site.claimed, backup_after_start(site) if started else None
    assert site.revert_disks(1) == site.revert_disks(2) == []

    if started:
        assert site.revert_zookeeper(attempt, None, ()) == ["already-started"] * 2
        behind = attrs.evolve(backup, snapshot_id=attempt.backup.snapshot_id)
        assert site.revert_zookeeper(attempt, behind, ()) == ["backup-outdated"] * 2
    assert (site.revert_zookeeper(attempt, backup, ()), waits_for(site)) == ([], None)


def test_a_disk_that_is_prepared_again_is_waited_for_again(site: Site) -> None:
    assert site.revert_disks(1) == site.revert_disks(2) == site.prepare(1, site.claimed) == []

    assert (site.revert_zookeeper(site.claimed, None, ()), waits_for(site)) == ([], (1,))


@pytest.mark.parametrize("local", [(), (1,)])
def test_a_broker_that_ran_after_its_inventory_keeps_the_claim(site: Site, local) -> None:
    attempt, backup = site.claimed, backup_after_start(site)
    assert site.inspect(1) == site.inspect(2) == site.revert_zookeeper(attempt, backup, local, 0) == []
    newer = backup_after_start(site, (1,))

    assert (site.revert_disks(1), site.revert_disks(2), waits_for(site)) == (["disk-ahead"], [], (1,))
    assert site.revert_zookeeper(attempt, newer, ()) == site.revert_disks(1) == []
    assert site.start_old((2, 1))


def test_a_disk_refuses_metadata_that_lacks_what_it_has_fetched(site: Site) -> None:
    attempt, backup = site.claimed, backup_after_start(site)

    assert (
        site.revert_zookeeper(attempt, attrs.evolve(backup, snapshot_id=attempt.backup.snapshot_id), ()) == []
    )
    assert site.revert_disks(1) == ["backup-outdated"]


def test_a_disk_that_has_started_refuses_the_metadata_of_the_stop(site: Site) -> None:
    site.hosts[1].start_in_kraft_mode()

    assert (site.revert_zookeeper(site.claimed, None, ()), site.revert_disks(1)) == ([], ["already-started"])


def test_a_disk_refuses_after_the_release_too_and_a_newer_backup_may_follow(site: Site) -> None:
    attempt, backup, quorum = site.claimed, backup_after_start(site), site.quorum
    assert (site.revert_zookeeper(attempt, backup, BROKERS), waits_for(site)) == ([], None)
    site.quorum = quorum  # the controllers were not stopped
    newer = backup_after_start(site, (1,))

    assert site.revert_disks(1) == ["disk-ahead"]
    assert site.revert_zookeeper(attempt, newer, BROKERS) == site.revert_disks(2) == []
    site.start_old((2,))
    assert site.revert_zookeeper(attempt, newer, BROKERS) == [
        "The cluster is already back in ZooKeeper mode."
    ]
    assert site.revert_disks(1) == []
    assert site.start_old(BROKERS)


def test_a_host_that_cannot_reach_zookeeper_answers_with_an_inventory(site: Site) -> None:
    attempt = site.claimed
    assert (
        site.revert_zookeeper(attempt, None, ()) == site.revert_disks(1) == site.revert_disks(2, False) == []
    )
    assert waits_for(site) == (2,)

    assert site.inspect(1) == site.inspect(2) == site.revert_zookeeper(attempt, None, (), 0) == []
    assert waits_for(site) is None


def test_hosts_report_at_the_same_time(site: Site) -> None:
    assert site.revert_zookeeper(site.claimed, None, ()) == []
    conversion, first, second = (
        claim_in(site.server.znodes()).conversion,
        site.server.connect(),
        site.server.connect(),
    )
    multi = first.multi

    async def overtaken(ops):
        await report_reverted(second, conversion, 2, 0)
        return await multi(ops)

    first.multi = overtaken

    assert trio.run(functools.partial(report_reverted, first, conversion, 1, 0)) is None
    assert waits_for(site) is None
