"""An operator repeats a step, or does it too early. The logs decide which copy and which inventory are outdated."""

import pytest

from quorate.cli.entry import main
from quorate.controller.handlers.recovery import EPOCHS
from quorate.metadata.records import BrokerRegistrationChangeRecord
from tests.disks.directories import Disk
from tests.procedures.offline_migration.hosts import CLUSTER
from tests.procedures.recovery.site import DAY_MS, NOW_MS

UNCOMPARED = "--accept-message-loss"


@pytest.fixture
def site(site):
    site.cluster.add_topic("t", [1, 2])
    site.store(1, "t-0")
    site.store(2, "t-0")
    return site


def remote_inventories(site):
    """The controller's host cannot look at these brokers' disks."""
    files = site.inventories()[1::2]
    for broker in (1, 2, 3):
        site.broker_config(broker).unlink()
    return files


def test_the_newest_of_logs_and_backups_is_chosen_with_a_reason(site):
    log = site.copied_log(1)
    assert site.recover(site.backup(), log, "--dry-run")["chosen"] == str(log)
    site.configure("t", "retention.ms", "-1")
    backup, damaged = site.backup(), site.backup()
    damaged.write_bytes(damaged.read_bytes()[:-1])
    done = site.recover(damaged, log, backup)

    assert (done["chosen"], done["holds_kafka_brokers"]) == (str(backup), True)
    assert done["reason"].startswith("it goes furthest")
    assert "neither an intact backup" in done["shown"][0]["error"]
    assert site.image().recovery_state.former_voters == 3


def test_an_abandoned_restore_ranks_as_its_backup(site, capsys):
    site.restore("--accept-message-loss")
    restored = site.directory
    site.configure("t", "retention.ms", "-1")
    log = site.copied_log(1)

    assert main(["storage", "recover", str(restored), str(log), "--from", str(restored), "--dry-run"]) == 0
    report = capsys.readouterr().out
    assert "are LOST" in report
    assert "t: retention.ms is unset, and was -1" in report
    assert site.recover(restored, log, UNCOMPARED)["chosen"] == str(log)


@pytest.mark.parametrize("has_served", [False, True])
def test_an_attempt_that_has_run_wins_only_if_a_broker_has_served(site, has_served):
    log = site.copied_log(1)
    site.compare()
    controller = site.start()
    if has_served:
        controller.start_broker(1)
    site.cluster.image = controller.image
    attempt = site.backup()

    assert site.recover(attempt, log, UNCOMPARED)["chosen"] == str(attempt if has_served else log)
    again = site.start(wall_ms=0).image
    assert again.recovery_state.first_epoch >= controller.image.recovery_state.first_epoch + EPOCHS.margin
    assert again.recovery_state.broker_epoch_base > controller.image.recovery_state.broker_epoch_base
    assert again.producer_ids.next_producer_id > controller.image.producer_ids.next_producer_id


def test_a_repeated_command_chooses_the_same_source_and_gets_higher_counters(site):
    words, config = [site.backup(), *remote_inventories(site)], site.controller_config()
    first, before = site.recover(*words, config=config), site.image()
    second, after = site.recover(*words, config=config), site.image()

    assert (second["chosen"], second["remarks"]) == (first["chosen"], first["remarks"])
    assert second["epoch"] > first["epoch"]
    assert after.offset > before.offset


def test_an_attempt_without_its_source_keeps_its_voters_its_rank_and_its_risks(site):
    site.cluster.add_topic("gone", [1])
    site.compare()
    before = site.image()
    site.recover(site.directory, UNCOMPARED)
    after = site.image()

    assert after.recovery_state.former_voters == 3
    assert set(after.recovery_state.former_addresses) >= set(before.recovery_state.former_addresses)
    assert set(after.recovery_state.accepted_risks) >= set(before.recovery_state.accepted_risks)
    assert after.recoveries[-1].source_end_offset == before.recoveries[-1].source_end_offset


def test_a_repeated_recovery_in_place_finds_the_log_that_it_has_renamed(site):
    words = ["storage", "recover", Disk(site.root / "old").path, "--yes", "--ignore-live-voters"]
    original = site.run(*words)["old_directory"]

    assert [site.run(*words)["chosen"] for _ in range(2)] == [original, original]


def test_a_log_that_was_moved_too_early_is_still_a_source(site):
    by_hand = (site.keep_log(1) / "__cluster_metadata-0").rename(site.root / "moved")
    site.run("storage", "set-aside", site.broker_config(1), "--epoch", 5_000)
    inventories = remote_inventories(site)
    done = site.recover(site.root / "broker-1", *inventories)

    assert ".set-aside-1" in done["chosen"]
    assert done["epoch"] > 5_000, "or the prepared broker would ignore the new quorum"
    assert site.recover(by_hand, "--inventory", *inventories)["cluster_id"] == CLUSTER
    assert "If you have moved it" in site.recover(site.root / "broker-2", code=1)["why"]


def test_a_controller_that_a_start_script_has_formatted_must_be_named_and_is_replaced(site):
    log, config = site.copied_log(1), site.controller_config()
    site.run("storage", "format", config, "--cluster-id", CLUSTER, "--no-initial-controllers")

    assert "not compared" in site.recover(log, UNCOMPARED, config=config, code=1)["why"]
    assert site.recover(site.directory, log, UNCOMPARED, config=config)["chosen"] == str(log)


@pytest.mark.parametrize("had_log", [True, False])
@pytest.mark.parametrize("witness", ["its own log", "the controller's state"])
def test_the_first_attempts_inventory_is_refused_whatever_the_clocks_say(site, monkeypatch, had_log, witness):
    monkeypatch.setattr("quorate.cli.commands.storage.inspect.wall_ms", lambda: NOW_MS + DAY_MS)
    source = site.keep_log(1) if had_log else site.backup()
    inventories = remote_inventories(site)
    site.recover(source, *inventories)
    controller = site.start()
    site.cluster.image = controller.image
    site.recover(source, site.backup(), *inventories, "--dry-run")
    controller.start_broker(1)
    site.cluster.image = controller.image
    later = site.copied_log(1) if witness == "its own log" else site.backup()

    refused = site.recover(source, later, "--from", source, *inventories, code=1)
    assert refused["what"] == "The inventory of broker 1 is outdated."


def test_a_log_that_was_set_aside_shows_a_later_start_to_a_restore(site):
    site.keep_log(1)
    backup, config, inventories = site.backup(), site.controller_config(1_000), site.inventories()
    words = ["storage", "restore", backup, config, *inventories, "--dry-run"]
    broker = site.cluster.add_broker(1, fenced=True)
    old = Disk(site.root / f"{site.directory.name}.before-{CLUSTER}", cluster_id=CLUSTER)
    old.lead(2)
    old.write(site.cluster.records[-1:])
    site.run(*words)  # a registration alone does not show that it has served
    old.write([BrokerRegistrationChangeRecord(broker_id=1, broker_epoch=broker.epoch, fenced=False)])

    assert "broker 1 is outdated" in site.run(*words, code=1)["what"]
