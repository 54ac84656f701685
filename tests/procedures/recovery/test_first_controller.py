"""The first active controller on a restored directory: its counters, whom it elects, and whom it holds back."""

import attrs
import pytest

from quorate.controller.handlers.recovery import (
    CLOCK_START_MS,
    EPOCHS,
    KAFKA_BROKERS_BLOCKED,
    has_counters_to_raise,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import brokers
from quorate.metadata.protocol.brokers import AllocateProducerIdsRequest, UnregisterBrokerRequest
from quorate.metadata.protocol.topics import ElectLeadersRequest
from quorate.metadata.records.features import ELR_VERSION, format_records
from tests.controller.cluster_state import SESSION_MS, directory
from tests.controller.stepped_controller import registration
from tests.procedures.offline_migration.hosts import id_of
from tests.procedures.recovery.site import DAY_MS, NOW_MS, RecoveredController, fetch, guard_of

RISK = "--accept-message-loss"


def counters(controller):
    """Returns what broker 1 and its clients are given."""
    controller.pass_time(SESSION_MS)
    epoch = controller.start_broker(1)
    block = controller.call(AllocateProducerIdsRequest(broker_id=1, broker_epoch=epoch))
    partition = controller.partition("t")
    return {
        "broker epoch": epoch,
        "producer id": block.producer_id_start,
        "leader epoch": partition.leader_epoch,
        "partition epoch": partition.partition_epoch,
    }


def assert_above(later, earlier, by):
    assert {name for name in earlier if later[name] < earlier[name] + by} == set()


def test_counters_continue_above_the_disks_even_without_a_clock(site):
    site.cluster.add_topic("t", [1], leader_epoch=3)
    site.store(1, "t-0", epoch=900_000_000, producer=2**55)
    site.store(1, "forged-0", producer=2**63 - 1)
    site.compare()
    found = counters(site.start(wall_ms=0))

    assert_above(
        found, {"leader epoch": 900_000_000, "partition epoch": 900_000_000, "producer id": 2**55}, 10_000
    )
    assert found["producer id"] < 2**56
    assert site.image().provenance.epoch > 900_000_000, "above the log of any earlier recovery"


def test_each_restore_continues_above_the_one_before_whichever_backup_it_uses(site):
    site.cluster.add_topic("t", [1])
    oldest = site.cluster.image
    site.restore(RISK)
    first = counters(site.start())
    site.restore(RISK)
    controller = site.start(NOW_MS + 60_000)
    second = counters(controller)
    assert_above(second, first, 60)

    site.cluster.image = controller.image
    site.restore(RISK)
    third = counters(site.start(NOW_MS + 120_000))
    assert_above(third, second, 10_000)
    site.restore(RISK)
    fourth = counters(site.start(NOW_MS + 180_000))
    assert_above(fourth, third, 60)

    site.cluster.image = oldest
    site.restore(RISK)
    assert_above(counters(site.start(NOW_MS + DAY_MS)), fourth, 60)


@pytest.mark.parametrize(
    ("highest", "known_at_s", "now_s", "expected"),
    [
        pytest.param(7, 0, 0, 10_007, id="the margin"),
        pytest.param(90_000, 100, 160, 100_060, id="the time since the copy"),
        pytest.param(7, 49_000, 50_000, 50_000, id="an earlier recovery that the copy does not know"),
        pytest.param(90_000, 160, 100, 100_000, id="a clock that went back"),
        pytest.param(7, -500, 60, 10_067, id="a copy from before the clock's start"),
        pytest.param(7, 0, 2**31, 10_007, id="a clock beyond the limit"),
    ],
)
def test_each_part_of_the_first_unused_epoch_decides_one_case(highest, known_at_s, now_s, expected):
    known_at_ms, now_ms = (CLOCK_START_MS + 1000 * one for one in (known_at_s, now_s))

    assert EPOCHS.first_unused(highest, known_at_ms, now_ms) == expected


def test_epochs_fit_for_a_daily_recovery_over_fifty_years_and_for_a_wild_clock():
    epoch = 0
    for day in range(50 * 365):
        now_ms = CLOCK_START_MS + day * DAY_MS
        epoch = EPOCHS.first_unused(epoch + 100, now_ms - DAY_MS, now_ms)

    assert epoch < EPOCHS.limit
    assert EPOCHS.first_unused(5, NOW_MS, NOW_MS + 36_500 * DAY_MS) == 5 + EPOCHS.margin


def test_a_used_up_epoch_is_refused_before_anything_is_written(site):
    site.store(1, "t-0", epoch=2**31 - 2)

    assert "cannot be raised" in site.restore(*site.inventories(), "--yes", code=1)["what"]


@pytest.mark.parametrize("turns", [0, 1, 3, 5])
def test_requests_and_brokers_wait_until_a_successor_has_raised_all_epochs(site, turns):
    site.cluster.add_topic("t", *[[1]] * 7)
    site.restore(RISK)
    first = RecoveredController.on(site.image(), slices_of=2)
    waiting = first.submit(registration(4))
    for _ in range(turns):
        first.turn()
        first.commit()
    assert waiting not in first.responses
    assert guard_of(first.image).check_fetch(first.image, fetch(), 0) is not None

    successor = RecoveredController.on(first.image, NOW_MS + DAY_MS)
    successor.pass_time(100)
    assert not has_counters_to_raise(successor.image)
    epochs = {one.leader_epoch for _, one in successor.image.topics.by_name("t").partitions()}
    assert epochs == {first.image.recovery_state.first_epoch}
    assert guard_of(successor.image).check_fetch(successor.image, fetch(), 0) is None


def test_a_broker_is_unfenced_only_once_it_has_loaded_its_registration(site):
    site.compare()
    controller = site.start()
    controller.call(registration(1, life=1))
    offset = controller.image.offset

    assert controller.call(controller.heartbeat(1, current_metadata_offset=offset - 1)).is_fenced
    assert not controller.call(controller.heartbeat(1, current_metadata_offset=offset)).is_fenced


@pytest.mark.parametrize("eligible_leaders", [0, 1])
@pytest.mark.parametrize("complete", [(2,), (2, 3)])
def test_a_stale_replica_never_leads_and_the_first_complete_one_does(site, eligible_leaders, complete):
    site.cluster.replay(format_records(25, {ELR_VERSION: eligible_leaders}))
    site.cluster.add_topic("t", [1, 2, 3], isr=(1,))
    site.configure("t", "unclean.leader.election.enable", "true")
    for broker in (1, 2, 3):
        site.store(broker, "t-0", end=5 if broker in complete else 1)
    site.compare()
    controller = site.start()
    controller.start_broker(1)
    controller.call(registration(2, life=1))
    controller = RecoveredController.on(controller.image)
    controller.pass_time(100)
    assert controller.partition("t").leader == -1

    controller.start_broker(2)
    assert (controller.partition("t").leader, controller.partition("t").leader_recovery_state) == (2, 0)
    assert controller.image.awaited_brokers == (3,)


@pytest.mark.parametrize("eligible_leaders", [0, 1])
@pytest.mark.parametrize(("other_end", "leader"), [(5, 2), (4, -1)])
def test_a_broker_that_returns_with_an_empty_disk_does_not_lead(site, eligible_leaders, other_end, leader):
    site.cluster.replay(format_records(25, {ELR_VERSION: eligible_leaders}))
    topic = site.cluster.add_topic("t", [1, 2])
    site.store(1, "t-0", end=5)
    site.store(2, "t-0", end=other_end)
    site.compare()
    controller = site.start()
    epoch = controller.call(attrs.evolve(registration(1), log_dirs=(directory(1, 5),))).broker_epoch
    partitions = (brokers.AssignReplicasToDirsRequestPartitionData(partition_index=0),)
    topics = (brokers.AssignReplicasToDirsRequestTopicData(topic_id=topic.id, partitions=partitions),)
    new_disk = brokers.AssignReplicasToDirsRequestDirectoryData(id=directory(1, 5), topics=topics)
    controller.call(
        brokers.AssignReplicasToDirsRequest(broker_id=1, broker_epoch=epoch, directories=(new_disk,))
    )

    assert not controller.call(controller.heartbeat(1)).is_fenced
    controller.start_broker(2)
    assert controller.partition("t").leader == leader
    controller.call(ElectLeadersRequest(election_type=1, topic_partitions=None))
    assert controller.partition("t").leader == 2


def test_unclean_elections_resume_when_the_awaited_brokers_are_given_up(site):
    site.cluster.add_topic("t", [1, 2])
    site.configure("t", "unclean.leader.election.enable", "true")
    site.store(1, "t-0")
    site.store(2, "t-0", end=5)
    site.compare()
    controller = site.start()
    controller.call(registration(3))
    (finding,) = guard_of(controller.image).findings(controller.image, 0)
    assert "Broker 1, 2, 3 has not returned" in finding.text
    for broker in (2, 3):
        assert controller.call(UnregisterBrokerRequest(broker_id=broker)).error_code is ErrorCode.none
    controller.start_broker(1)

    assert controller.partition("t").leader == 1


# --- holding brokers back


def test_without_inventories_kafkas_brokers_are_held_back_also_by_a_successor(site):
    assert site.restore()["holds_kafka_brokers"]
    successor = RecoveredController.on(site.start().image)
    guard = guard_of(successor.image)

    assert [(one.text, one.is_outage) for one in guard.findings(successor.image, 0)] == [
        (KAFKA_BROKERS_BLOCKED, True)
    ]
    assert guard.check_fetch(successor.image, fetch(), 0) == KAFKA_BROKERS_BLOCKED
    assert guard.check_fetch(MetadataImage.EMPTY, fetch(), 0) is not None, "the snapshot is not loaded yet"
    assert guard.check_fetch(successor.image, fetch(broker=-1), 0) is None
    assert successor.call(registration(4)).error_code is ErrorCode.broker_id_not_registered


def test_neither_an_export_nor_a_plain_recovery_lifts_the_hold(site):
    site.restore()
    export = ["storage", "export-kraft", site.directory, "--into", site.root / "out", "--node-id", 9]
    export += ["--dynamic", f"9@localhost:9:{id_of('a')}"]

    assert "not finished" in site.run(*export, code=1)["what"]
    recover = ["storage", "recover", site.directory, "--yes", "--ignore-live-voters"]
    assert site.run(*recover)["holds_kafka_brokers"]
    assert not site.run(*recover, *site.inventories())["holds_kafka_brokers"]


def test_copies_and_clusters_of_lightweight_brokers_hold_nobody_back(site):
    assert not site.restore("--cluster-id", id_of("copy"))["holds_kafka_brokers"]
    assert attrs.evolve(site.image(), recoveries=()).same_metadata(site.cluster.image)
    for broker in (1, 2, 3):
        assert site.restore()["holds_kafka_brokers"]
        site.cluster.add_broker(broker, lightweight=True)
    assert not site.restore()["holds_kafka_brokers"]


def test_a_broker_whose_log_has_lost_records_is_refused_and_named_until_it_is_moved(site):
    site.restore(RISK)
    image, end = site.start().image, site.cluster.next_offset
    guard = guard_of(image)

    assert guard.check_fetch(image, fetch(end, 1), 0) is None
    assert guard.check_fetch(image, fetch(image.offset, image.provenance.epoch), 0) is None
    assert guard.check_fetch(image, fetch(end, 2), 0) is not None
    assert guard.check_fetch(image, fetch(end + 1, 1), 0) is not None
    assert [one.is_outage for one in guard.findings(image, 0)] == [True]
    assert guard.check_fetch(image, fetch(), 0) is None
    assert list(guard.findings(image, 0)) == []
