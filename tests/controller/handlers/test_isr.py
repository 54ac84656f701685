"""Leaders and ISRs when brokers come and go."""

import pytest

from quorate.controller.handlers import isr
from quorate.metadata.ids import LOST_DIRECTORY, MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.patterns import Trait
from quorate.metadata.records import (
    NO_LEADER,
    RECOVERING,
    BrokerRegistrationChangeRecord,
    ConfigRecord,
    PartitionChangeRecord,
    UnregisterBrokerRecord,
)
from tests.controller.cluster_state import ClusterState, directory


@pytest.fixture
def cluster() -> ClusterState:
    """Three brokers; t-0 is led by 1, t-1 by 2, t-2 has only 1."""
    made = ClusterState()
    for broker_id in (1, 2, 3):
        made.add_broker(broker_id)
    made.add_topic("t", (1, 2, 3), (2, 1, 3), (1,))
    return made


def leaders(cluster: ClusterState, topic: str = "t") -> list[int]:
    return [partition.leader for _, partition in cluster.topic(topic).partitions()]


def isrs(cluster: ClusterState, topic: str = "t") -> list[tuple[int, ...]]:
    return [partition.isr for _, partition in cluster.topic(topic).partitions()]


def fence(cluster: ClusterState, broker_id: int) -> None:
    cluster.replay(isr.fence(cluster.context(), cluster.broker(broker_id)).records)


def unfence(cluster: ClusterState, broker_id: int) -> None:
    cluster.replay(isr.unfence(cluster.context(), cluster.broker(broker_id)).records)


def test_fencing_changes_the_partitions_before_the_registration(cluster: ClusterState) -> None:
    records = isr.fence(cluster.context(), cluster.broker(1)).records

    assert [type(r) for r in records] == [PartitionChangeRecord] * 3 + [BrokerRegistrationChangeRecord]
    cluster.replay(records)
    assert cluster.broker(1).fenced
    assert leaders(cluster) == [2, 2, NO_LEADER]
    assert isrs(cluster) == [(2, 3), (2, 3), (1,)]


def test_fencing_a_fenced_broker_writes_no_record(cluster: ClusterState) -> None:
    fence(cluster, 1)

    assert isr.fence(cluster.context(), cluster.broker(1)).records == []


def test_unfenced_broker_leads_its_leaderless_partitions(cluster: ClusterState) -> None:
    fence(cluster, 1)

    records = isr.unfence(cluster.context(), cluster.broker(1)).records

    assert [type(r) for r in records] == [BrokerRegistrationChangeRecord, PartitionChangeRecord]
    cluster.replay(records)
    assert leaders(cluster) == [2, 2, 1]
    assert isrs(cluster) == [(2, 3), (2, 3), (1,)], "the rest comes back through AlterPartition"


def test_lightweight_broker_rejoins_its_isrs_when_unfenced() -> None:
    cluster = ClusterState()
    for broker_id in (1, 2, 3):
        cluster.add_broker(broker_id, lightweight=True)
    cluster.add_topic("t", (1, 2, 3), (2, 1), (1,))
    fence(cluster, 1)

    unfence(cluster, 1)

    assert isrs(cluster) == [(1, 2, 3), (2, 1), (1,)]
    assert leaders(cluster) == [2, 2, 1], "whoever leads goes on leading"


def test_unfenced_lightweight_broker_leads_a_leaderless_partition() -> None:
    cluster = ClusterState()
    for broker_id in (1, 2):
        cluster.add_broker(broker_id, lightweight=True)
    cluster.add_topic("t", (1, 2))
    fence(cluster, 1)
    fence(cluster, 2)
    assert (leaders(cluster), isrs(cluster)) == ([NO_LEADER], [(2,)])

    unfence(cluster, 1)

    assert (leaders(cluster), isrs(cluster)) == ([1], [(1,)])


def test_leaderless_partition_waits_for_its_last_isr_member(cluster: ClusterState) -> None:
    cluster.add_topic("u", (1, 2))
    fence(cluster, 1)
    fence(cluster, 2)

    unfence(cluster, 1)

    assert (leaders(cluster, "u"), isrs(cluster, "u")) == ([NO_LEADER], [(2,)])
    unfence(cluster, 2)
    assert (leaders(cluster, "u"), isrs(cluster, "u")) == ([2], [(2,)])


def test_unfenced_out_of_sync_replica_leads_if_unclean_elections_are_allowed(cluster: ClusterState) -> None:
    cluster.add_topic("u", (1, 2))
    cluster.replay([
        ConfigRecord(
            resource_type=2, resource_name="u", name="unclean.leader.election.enable", value="true"
        )
    ])  # fmt: skip
    fence(cluster, 1)
    fence(cluster, 2)

    unfence(cluster, 1)

    partition = cluster.partition("u")
    assert (partition.leader, partition.isr, partition.leader_recovery_state) == (1, (1,), RECOVERING)


def test_controlled_shutdown_is_recorded_before_leaderships_move(cluster: ClusterState) -> None:
    records = isr.begin_controlled_shutdown(cluster.context(), cluster.broker(1)).records

    assert [type(r) for r in records] == [BrokerRegistrationChangeRecord] + [PartitionChangeRecord] * 3
    cluster.replay(records)
    assert cluster.broker(1).in_controlled_shutdown
    assert not cluster.broker(1).fenced
    assert leaders(cluster) == [2, 2, NO_LEADER]


# --- in slices


@pytest.fixture
def small_slices(cluster: ClusterState) -> None:
    cluster.partitions_per_slice = 2


def continue_change(cluster: ClusterState, broker_id: int) -> int:
    """Changes the remaining partitions; returns the number of slices."""
    stages = isr.find_partitions(lambda: cluster.image, broker_id, cluster.partitions_per_slice)
    slices = [part for stage in stages for part in stage]
    for part in slices:
        cluster.replay(isr.continue_change(cluster.context(), broker_id, part).records)
    return len(slices)


@pytest.mark.usefixtures("small_slices")
def test_fencing_changes_a_limited_number_of_partitions_and_reports_more(cluster: ClusterState) -> None:
    change = isr.fence(cluster.context(), cluster.broker(1))

    assert change.more_partitions_of == 1
    assert [type(r) for r in change.records] == [PartitionChangeRecord, BrokerRegistrationChangeRecord]
    cluster.replay(change.records)
    assert (leaders(cluster), isrs(cluster)[1]) == ([2, 2, 1], (2, 1, 3))
    assert continue_change(cluster, 1) == 2
    assert isrs(cluster)[1] == (2, 3)
    assert leaders(cluster) == [2, 2, NO_LEADER]


@pytest.mark.usefixtures("small_slices")
def test_exactly_one_slice_of_partitions_needs_no_continuation(cluster: ClusterState) -> None:
    cluster.add_topic("u", (3, 2))

    assert isr.fence(cluster.context(), cluster.broker(3)).more_partitions_of == 3
    assert isr.unregister(cluster.context(), cluster.broker(2)).more_partitions_of == 2
    cluster.add_broker(4)
    cluster.add_topic("v", (4,), (4,))
    assert isr.fence(cluster.context(), cluster.broker(4)).more_partitions_of is None


def test_continue_change_returns_a_lightweight_broker_to_all_its_isrs() -> None:
    cluster = ClusterState(partitions_per_slice=2)
    cluster.add_broker(1, lightweight=True)
    cluster.add_broker(2)
    cluster.add_topic("t", *[(1, 2)] * 5, isr=(2,), leader=2)
    cluster.set_broker(1, fenced=True)

    unfence(cluster, 1)
    assert [len(isr_) for isr_ in isrs(cluster)] == [2, 2, 1, 1, 1]
    continue_change(cluster, 1)

    assert isrs(cluster) == [(1, 2)] * 5


def test_continue_change_writes_nothing_for_a_completed_change(cluster: ClusterState) -> None:
    fence(cluster, 1)
    before = cluster.next_offset

    for broker_id in (1, 2, 3, 99):
        continue_change(cluster, broker_id)

    assert cluster.next_offset == before


def test_brokers_with_unfinished_partition_changes_are_found_after_a_failover() -> None:
    cluster = ClusterState()
    for broker_id in range(1, 6):
        cluster.add_broker(broker_id, lightweight=broker_id == 5)
    cluster.add_topic("t", (1, 2, 3, 4, 5))
    cluster.replay(isr.unregister(cluster.context(), cluster.broker(3)).records)
    cluster.set_broker(1, fenced=True)
    cluster.set_broker(2, in_controlled_shutdown=True)
    cluster.add_broker(9, fenced=True)

    assert isr.brokers_with_pending_changes(cluster.image) == [1, 2]  # 3 has left its ISR, and 5 is in it


@pytest.mark.usefixtures("small_slices")
def test_broker_with_too_many_partitions_to_check_counts_as_a_leader(cluster: ClusterState) -> None:
    assert not isr.may_lead_partitions(cluster.context(), 3)
    cluster.add_topic("u", (2, 3))

    assert isr.may_lead_partitions(cluster.context(), 3), "it has three replicas, and two were looked at"


# --- unregistration


def test_unregistering_changes_the_partitions_before_the_registration(cluster: ClusterState) -> None:
    records = isr.unregister(cluster.context(), cluster.broker(1)).records

    assert isinstance(records[-1], UnregisterBrokerRecord)
    cluster.replay(records)
    assert cluster.image.cluster.broker(1) is None
    assert leaders(cluster) == [2, 2, NO_LEADER]
    assert cluster.partition("t").replicas == (1, 2, 3)


def test_fencing_leaves_partitions_of_other_brokers_unchanged(cluster: ClusterState) -> None:
    cluster.add_topic("u", (2, 3), (1, 2))
    fence(cluster, 1)

    assert cluster.partition("u", 0).partition_epoch == 0
    assert cluster.partition("u", 1).partition_epoch == 1


def test_lost_directory_affects_only_its_own_replicas() -> None:
    cluster = ClusterState()
    cluster.add_broker(1, directories=2)
    cluster.add_broker(2)
    cluster.add_topic("a", (1, 2), directories=(directory(1, 0), directory(2)))
    cluster.add_topic("b", (1, 2), directories=(directory(1, 1), directory(2)))

    cluster.replay(isr.lose_directories(cluster.context(), cluster.broker(1), [directory(1, 1)]).records)

    assert cluster.broker(1).log_dirs == (directory(1, 0),)
    assert (leaders(cluster, "a"), leaders(cluster, "b")) == ([1], [2])
    assert isr.lose_directories(cluster.context(), cluster.broker(1), [directory(1, 1)]).records == []


def test_last_directory_is_never_removed_from_a_registration() -> None:
    cluster = ClusterState()
    cluster.add_broker(1)

    assert isr.lose_directories(cluster.context(), cluster.broker(1), [directory(1)]).records == []


@pytest.mark.parametrize(
    ("where", "leads"),
    [
        (directory(1), True),
        (UNASSIGNED_DIRECTORY, True),
        (MIGRATING_DIRECTORY, True),
        (LOST_DIRECTORY, False),
        (directory(1, 7), False),
    ],
)
def test_a_replica_leads_only_from_a_directory_that_is_online(where: object, leads: bool) -> None:
    cluster = ClusterState()
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)
    cluster.add_topic("t", (2, 1), directories=(directory(2), where))

    fence(cluster, 2)

    assert leaders(cluster) == [1 if leads else NO_LEADER]


def test_only_a_partition_leader_counts_as_leading(cluster: ClusterState) -> None:
    assert isr.may_lead_partitions(cluster.context(), 1)
    assert not isr.may_lead_partitions(cluster.context(), 3)
    assert not isr.may_lead_partitions(cluster.context(), 99)


@pytest.mark.parametrize("slices_of_first", [False, True])
def test_the_broker_that_left_last_stays_in_the_isr_whichever_slice_comes_first(
    slices_of_first: bool,
) -> None:
    """Broker 2 crashed, and its partitions are not changed yet. Only broker 1 is sure to have every message."""
    cluster = ClusterState()
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)
    cluster.add_topic("t", (1, 2), (2, 1))
    cluster.set_broker(2, fenced=True)
    cluster.set_broker(1, fenced=True)

    for broker_id in (2, 1) if slices_of_first else (1, 2):
        continue_change(cluster, broker_id)

    assert (leaders(cluster), isrs(cluster)) == ([NO_LEADER] * 2, [(1,)] * 2)


def test_a_lightweight_broker_leads_again_with_a_new_directory() -> None:
    cluster = ClusterState()
    cluster.add_broker(1, lightweight=True)
    cluster.add_topic("t", (1,))
    fence(cluster, 1)
    cluster.set_broker(1, log_dirs=(directory(1, 1),))

    unfence(cluster, 1)

    assert leaders(cluster) == [1]


def test_an_imported_replica_minus_one_does_not_pass_for_the_leader(cluster: ClusterState) -> None:
    cluster.add_topic("odd", (3, -1), isr=(3,))

    fence(cluster, 3)
    assert cluster.image.topics.table.count(Trait.LEADERLESS) == 1

    unfence(cluster, 3)
    assert leaders(cluster, "odd") == [3]
