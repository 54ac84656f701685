"""The state machine of brokers, exhaustively; and heartbeats that write."""

import itertools
from collections.abc import Callable
from typing import Any
from uuid import UUID

import pytest

from quorate.controller.handlers.assignments import NewPartitions
from quorate.controller.handlers.heartbeats import (
    Heartbeat,
    assess,
    broker_heartbeat,
    next_state,
)
from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.cluster import RegistrationState
from quorate.metadata.protocol import topics
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.records import (
    NO_LEADER,
    BrokerRegistrationChangeRecord,
    FeatureLevelRecord,
    PartitionChangeRecord,
)
from quorate.metadata.records.features import METADATA_VERSION
from tests.controller.cluster_state import ClusterState, directory, rejection_code
from tests.controller.stepped_controller import SteppedController, codes, create

UNFENCED, SHUTTING_DOWN, STOP, FENCED = RegistrationState

# KIP-631, as Kafka's controller has it but for the last line: (now, condition) -> next. `*` is any value.
#             now            fence  shut   caught leads  leave   next
TABLE = {
    (FENCED,        "*",   True,  "*",   "*",   "*"): STOP,
    (FENCED,        False, False, True,  "*",   "*"): UNFENCED,
    (FENCED,        True,  False, "*",   "*",   "*"): FENCED,
    (FENCED,        False, False, False, "*",   "*"): FENCED,
    (UNFENCED,      True,  True,  "*",   "*",   "*"): STOP,
    (UNFENCED,      True,  False, "*",   "*",   "*"): FENCED,
    (UNFENCED,      False, True,  "*",   True,  "*"): SHUTTING_DOWN,
    (UNFENCED,      False, True,  "*",   False, "*"): STOP,
    (UNFENCED,      False, False, "*",   "*",   "*"): UNFENCED,
    (SHUTTING_DOWN, "*",   "*",   "*",   "*",   True): STOP,
    (SHUTTING_DOWN, "*",   "*",   "*",   "*",   False): SHUTTING_DOWN,
    (STOP,          "*",   "*",   "*",   "*",   "*"): STOP,
}  # fmt: skip


def rows_for(situation: tuple[Any, ...]) -> list[RegistrationState]:
    return [
        state
        for key, state in TABLE.items()
        if all(wanted == "*" or wanted == given for wanted, given in zip(key, situation, strict=True))
    ]


@pytest.mark.parametrize("now", [*RegistrationState])
@pytest.mark.parametrize("flags", [*itertools.product((False, True), repeat=5)])
def test_next_state_matches_the_transition_table_for_every_input(
    now: RegistrationState, flags: tuple[bool, ...]
) -> None:
    want_fence, want_shut_down, caught_up, leads, leave = flags
    expected = rows_for((now, *flags))

    following = next_state(
        now,
        Heartbeat(
            want_fence=want_fence,
            want_shut_down=want_shut_down,
            caught_up=caught_up,
            may_lead_partitions=lambda: leads,
            may_shut_down=lambda: leave,
        ),
    )

    assert [following] == expected


def never() -> bool:
    raise AssertionError("asked although it does not matter")


def test_ordinary_heartbeat_does_not_inspect_partitions() -> None:
    ordinary = Heartbeat(
        want_fence=False, want_shut_down=False, caught_up=True, may_lead_partitions=never, may_shut_down=never
    )

    assert next_state(UNFENCED, ordinary) is UNFENCED
    assert next_state(FENCED, ordinary) is UNFENCED


# --- with an image


@pytest.fixture
def cluster() -> ClusterState:
    """Broker 1 leads t-0, broker 2 is in its ISR."""
    made = ClusterState()
    made.add_broker(1)
    made.add_broker(2)
    made.add_topic("t", (1, 2))
    return made


def heartbeat(cluster: ClusterState, broker_id: int = 1, **fields: Any) -> BrokerHeartbeatRequest:
    values: dict[str, Any] = {
        "broker_epoch": cluster.broker(broker_id).epoch,
        "current_metadata_offset": cluster.next_offset,
        **fields,
    }
    return BrokerHeartbeatRequest(broker_id=broker_id, **values)


def send(cluster: ClusterState, broker_id: int = 1, **fields: Any) -> tuple[bool, bool, bool]:
    """(caught up, fenced, should shut down)"""
    request = heartbeat(cluster, broker_id, **fields)
    offset, epoch = request.current_metadata_offset, request.broker_epoch
    cluster.sessions.touch(broker_id, epoch, offset, cluster.now_ms)
    response = cluster.run(broker_heartbeat, request)
    cluster.sessions.partitions_done(broker_id, cluster.next_offset - 1, cluster.now_ms)
    return response.is_caught_up, response.is_fenced, response.should_shut_down


def changes(cluster: ClusterState, since: int) -> list[type]:
    return (
        [type(record) for record in cluster.records[since - cluster.next_offset :]]
        if since < cluster.next_offset
        else []
    )


@pytest.mark.parametrize("change", [{"broker_epoch": 99}, {"broker_epoch": -1}])
def test_heartbeat_with_a_stale_broker_epoch_is_rejected(
    cluster: ClusterState, change: dict[str, int]
) -> None:
    assert (
        rejection_code(cluster, broker_heartbeat, heartbeat(cluster, **change))
        is ErrorCode.stale_broker_epoch
    )


def test_heartbeat_of_an_unknown_broker_is_rejected(cluster: ClusterState) -> None:
    request = BrokerHeartbeatRequest(broker_id=9, broker_epoch=1, current_metadata_offset=1)

    assert rejection_code(cluster, broker_heartbeat, request) is ErrorCode.stale_broker_epoch
    with pytest.raises(RequestRejected):
        assess(cluster.context(), request)


def test_an_ordinary_heartbeat_writes_nothing(cluster: ClusterState) -> None:
    before = cluster.next_offset

    assert send(cluster) == (True, False, False)
    assert cluster.next_offset == before


def test_fenced_broker_is_unfenced_once_it_has_caught_up() -> None:
    cluster = ClusterState()
    epoch = cluster.add_broker(1, fenced=True).epoch
    cluster.add_topic("t", (1,), leader=NO_LEADER)
    before = cluster.next_offset

    assert send(cluster, current_metadata_offset=epoch - 1, want_fence=True) == (False, True, False)
    assert send(cluster, current_metadata_offset=epoch, want_fence=True) == (True, True, False)
    assert send(cluster, current_metadata_offset=epoch - 1) == (False, True, False)
    assert cluster.next_offset == before
    assert send(cluster, current_metadata_offset=epoch) == (True, False, False)

    assert changes(cluster, before) == [BrokerRegistrationChangeRecord, PartitionChangeRecord]
    assert not cluster.broker(1).fenced
    assert cluster.partition("t").leader == 1


def test_want_fence_fences_the_broker_and_moves_its_leaderships(cluster: ClusterState) -> None:
    before = cluster.next_offset

    assert send(cluster, want_fence=True) == (True, True, False)

    assert changes(cluster, before) == [PartitionChangeRecord, BrokerRegistrationChangeRecord]
    assert cluster.partition("t").leader == 2


def test_controlled_shutdown_ends_when_other_brokers_have_seen_the_new_leaders(cluster: ClusterState) -> None:
    before = cluster.next_offset
    assert send(cluster, want_shut_down=True) == (True, False, False)
    assert changes(cluster, before) == [BrokerRegistrationChangeRecord, PartitionChangeRecord]
    assert cluster.partition("t").leader == 2

    # Broker 2 has not replayed the change yet.
    before = cluster.next_offset
    assert send(cluster, want_shut_down=True) == (True, False, False)
    assert cluster.next_offset == before

    cluster.sessions.touch(2, cluster.broker(2).epoch, cluster.next_offset - 1, cluster.now_ms)
    assert send(cluster, want_shut_down=True) == (True, True, True)
    assert cluster.broker(1).fenced
    # The response may be lost: a repeated heartbeat gets the same one.
    before = cluster.next_offset
    assert send(cluster, want_shut_down=True) == (True, True, True)
    assert cluster.next_offset == before


def test_controlled_shutdown_cannot_be_cancelled(cluster: ClusterState) -> None:
    send(cluster, want_shut_down=True)

    assert send(cluster, want_shut_down=False) == (True, False, False)
    assert cluster.broker(1).in_controlled_shutdown


def test_broker_that_leads_no_partition_may_stop_at_once(cluster: ClusterState) -> None:
    assert send(cluster, 2, want_shut_down=True) == (True, True, True)
    assert cluster.broker(2).fenced
    assert cluster.partition("t").isr == (1,)


def test_a_fenced_broker_may_stop_at_once() -> None:
    cluster = ClusterState()
    cluster.add_broker(1, fenced=True)
    before = cluster.next_offset

    assert send(cluster, want_shut_down=True) == (True, True, True)
    assert cluster.next_offset == before


def test_broker_is_not_unfenced_while_its_partition_changes_are_pending() -> None:
    cluster = ClusterState()
    cluster.add_broker(1, fenced=True)
    cluster.sessions.partitions_pending(1)

    assert not assess(cluster.context(), heartbeat(cluster)).writes
    assert assess(cluster.context(), heartbeat(cluster)).response.is_fenced
    assert assess(cluster.context(), heartbeat(cluster)).response.is_caught_up
    cluster.sessions.partitions_done(1, 0, 0)
    assert assess(cluster.context(), heartbeat(cluster)).writes


def test_offline_directory_is_unregistered_and_its_leaderships_move() -> None:
    cluster = ClusterState()
    cluster.add_broker(1, directories=2)
    cluster.add_broker(2)
    cluster.add_topic("t", (1, 2), directories=(directory(1, 1), directory(2)))

    assert send(cluster, offline_log_dirs=(directory(1, 1),)) == (True, False, False)

    assert cluster.broker(1).log_dirs == (directory(1, 0),)
    assert cluster.partition("t").leader == 2
    before = cluster.next_offset
    send(cluster, offline_log_dirs=(directory(1, 1),))
    assert cluster.next_offset == before


def test_broker_stays_fenced_while_all_its_directories_are_offline(cluster: ClusterState) -> None:
    gone = (directory(1),)

    assert send(cluster, offline_log_dirs=gone) == (True, True, False)
    assert cluster.broker(1).fenced
    assert send(cluster, offline_log_dirs=gone) == (True, True, False)
    assert cluster.broker(1).fenced
    assert send(cluster) == (True, False, False)


@pytest.mark.parametrize(
    ("prepare", "request_fields", "writes"),
    [
        (lambda w: None, {}, False),
        (lambda w: None, {"want_fence": True}, True),
        (lambda w: None, {"want_shut_down": True}, True),
        (lambda w: w.set_broker(1, fenced=True), {}, True),
        (lambda w: w.set_broker(1, fenced=True), {"want_fence": True}, False),
        (lambda w: w.set_broker(1, fenced=True), {"want_shut_down": True}, False),
        (lambda w: w.set_broker(1, fenced=True), {"current_metadata_offset": -1}, False),
        (lambda w: None, {"offline_log_dirs": (directory(5),)}, False),
    ],
)
def test_heartbeat_writes_records_only_for_a_change_of_state(
    cluster: ClusterState,
    prepare: Callable[[ClusterState], None],
    request_fields: dict[str, Any],
    writes: bool,
) -> None:
    prepare(cluster)
    request = heartbeat(cluster, **request_fields)

    assert assess(cluster.context(), request).writes is writes
    assert bool(cluster.decide(broker_heartbeat, request).records) is writes


def test_state_follows_the_registration_flags(cluster: ClusterState) -> None:
    assert cluster.broker(1).state is UNFENCED
    cluster.set_broker(1, in_controlled_shutdown=True)
    assert cluster.broker(1).state is SHUTTING_DOWN
    cluster.set_broker(1, fenced=True)
    assert cluster.broker(1).state is STOP


def test_delayed_heartbeat_does_not_unfence_a_broker_that_is_shutting_down() -> None:
    """It would become the leader of the partitions that only it has, and then exit."""
    node = SteppedController().lead()
    node.broker(1)
    assert codes(node.call(create("t"))) == [ErrorCode.none]
    token = node.submit(node.heartbeat(1, want_fence=False, want_shut_down=True))
    node.turn()
    node.submit(node.heartbeat(1, want_fence=False, want_shut_down=True))
    crossing = node.submit(node.heartbeat(1, want_fence=False, want_shut_down=False))
    node.turn()
    node.commit()

    assert token in node.responses
    assert node.responses[crossing].should_shut_down
    assert node.is_fenced(1)
    topic = node.controller.newest_image.topics.by_name("t")
    assert topic is not None
    assert topic.partition(0).leader == NO_LEADER  # type: ignore[union-attr]


# --- cordoned directories (KIP-1066)


@pytest.fixture
def newest() -> ClusterState:
    """At 4.3-IV0: broker 1 has two directories, 2 has one, 3 leads nothing."""
    made = ClusterState()
    made.replay([FeatureLevelRecord(name=METADATA_VERSION, feature_level=30)])
    made.add_broker(1, directories=2)
    made.add_broker(2)
    return made


def test_heartbeat_stores_changed_cordoned_directories(newest: ClusterState) -> None:
    send(newest, cordoned_log_dirs=())
    assert newest.broker(1).cordoned_log_dirs == ()
    send(newest, cordoned_log_dirs=(directory(1, 1),))
    assert newest.broker(1).cordoned_log_dirs == (directory(1, 1),)

    before = newest.next_offset
    send(newest, cordoned_log_dirs=(directory(1, 1),))
    send(newest)  # it does not know yet: null
    assert newest.next_offset == before


def test_cordoned_directories_are_ignored_below_metadata_version_30(cluster: ClusterState) -> None:
    before = cluster.next_offset
    send(cluster, cordoned_log_dirs=(directory(1),))
    assert cluster.next_offset == before


@pytest.mark.parametrize("failed", [(), (directory(1, 1),)])
def test_restrictions_are_written_before_the_unfencing(
    newest: ClusterState, failed: tuple[UUID, ...]
) -> None:
    newest.set_broker(1, fenced=True)
    request = BrokerHeartbeatRequest(
        broker_id=1,
        broker_epoch=newest.broker(1).epoch,
        current_metadata_offset=newest.next_offset,
        cordoned_log_dirs=(directory(1, 0),),
        offline_log_dirs=failed,
    )
    seen = []
    for _ in range(1 + len(failed)):
        for record in broker_heartbeat(newest.context(), request).records:
            newest.replay([record])
            seen.append(newest.broker(1))

    unfenced = next(broker for broker in seen if not broker.fenced)
    assert unfenced.cordoned_log_dirs == (directory(1, 0),)
    assert set(unfenced.log_dirs).isdisjoint(failed)


def test_reassignment_cannot_name_a_fully_cordoned_broker(newest: ClusterState) -> None:
    newest.add_topic("t", [1], [2])
    send(newest, cordoned_log_dirs=(directory(1, 0), directory(1, 1)))
    partitions = tuple(topics.ReassignablePartition(partition_index=i, replicas=(2, 1)) for i in (0, 1))
    request = topics.AlterPartitionReassignmentsRequest(
        topics=(topics.ReassignableTopic(name="t", partitions=partitions),)
    )

    kept, added = newest.run(alter_partition_reassignments, request).responses[0].partitions

    assert kept.error_code is added.error_code is ErrorCode.invalid_replica_assignment
    assert "broker 1, but all its log directories are cordoned" in added.error_message


def test_broker_gets_no_new_replicas_when_all_its_directories_are_cordoned(newest: ClusterState) -> None:
    send(newest, cordoned_log_dirs=(directory(1, 1),))
    assert {r for replicas in NewPartitions(newest.context()).place("t", 8, 1) for r in replicas} == {1, 2}
    send(newest, cordoned_log_dirs=(directory(1, 0), directory(1, 1)))
    assert {r for replicas in NewPartitions(newest.context()).place("t", 8, 1) for r in replicas} == {2}


def test_a_partition_at_its_last_epochs_does_not_prevent_fencing(cluster: ClusterState) -> None:
    cluster.add_topic("old", (1, 2), leader_epoch=2**31 - 1, partition_epoch=2**31 - 1)

    assert send(cluster, want_fence=True) == (True, True, False)

    assert (cluster.partition("t").leader, cluster.partition("old").leader) == (2, 2)
