"""Registration and unregistration of brokers and controllers, and producer ids."""

import uuid
from typing import Any

import attrs
import pytest

from quorate.controller.handlers.producer_ids import BLOCK_SIZE, allocate_producer_ids, init_producer_id
from quorate.controller.handlers.registration import (
    register_broker,
    register_controller,
    unregister_broker,
    unregister_controller,
)
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.protocol.brokers import (
    AllocateProducerIdsRequest,
    BrokerRegistrationRequest,
    ControllerRegistrationRequest,
    Feature,
    Listener,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
)
from quorate.metadata.protocol.coordinators import InitProducerIdRequest
from quorate.metadata.records import (
    NO_LEADER,
    FeatureLevelRecord,
    PartitionChangeRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    UnregisterControllerRecord,
    VersionRange,
    Voter,
)
from quorate.metadata.records.features import METADATA_VERSION, SNAPSHOT_FORMAT, format_records
from quorate.raft.core.voters import NO_VOTERS, VoterHistory, VoterSet
from tests.controller.cluster_state import (
    CLUSTER_ID,
    SESSION_MS,
    ClusterState,
    directory,
    incarnation,
    rejection_code,
)

LISTENER = Listener(name="PLAINTEXT", host="h", port=9092, security_protocol=0)


def registration(broker_id: int = 1, **fields: Any) -> BrokerRegistrationRequest:
    features = fields.pop("features", {"metadata.version": (1, 25)})
    values: dict[str, Any] = {
        "broker_id": broker_id,
        "cluster_id": CLUSTER_ID,
        "incarnation_id": incarnation(broker_id),
        "listeners": (LISTENER,),
        "features": tuple(
            Feature(name=name, min_supported_version=low, max_supported_version=high)
            for name, (low, high) in features.items()
        ),
        "log_dirs": (directory(broker_id),),
        **fields,
    }
    return BrokerRegistrationRequest(**values)


@pytest.fixture
def cluster() -> ClusterState:
    return ClusterState()


def test_a_new_broker_is_fenced_and_its_epoch_is_its_records_offset(cluster: ClusterState) -> None:
    offset = cluster.next_offset

    response = cluster.run(register_broker, registration(rack="r"))

    assert response.broker_epoch == offset == cluster.broker(1).epoch
    broker = cluster.broker(1)
    assert (broker.fenced, broker.in_controlled_shutdown, broker.rack) == (True, False, "r")
    assert broker.incarnation_id == incarnation(1)
    assert broker.log_dirs == (directory(1),)
    assert broker.listeners[0].port == 9092


def test_repeated_registration_of_one_process_keeps_epoch_and_flags(cluster: ClusterState) -> None:
    epoch = cluster.run(register_broker, registration()).broker_epoch
    cluster.set_broker(1, fenced=False)

    again = cluster.run(register_broker, registration(rack="elsewhere"))

    assert again.broker_epoch == epoch
    assert (cluster.broker(1).fenced, cluster.broker(1).rack) == (False, "elsewhere")


# --- checks, in order


def test_registration_with_another_cluster_id_is_rejected(cluster: ClusterState) -> None:
    cluster.add_broker(1)
    wrong = registration(cluster_id="other", incarnation_id=incarnation(1, 1), log_dirs=())

    assert rejection_code(cluster, register_broker, wrong) is ErrorCode.inconsistent_cluster_id


def test_second_process_is_rejected_while_the_first_is_alive(cluster: ClusterState) -> None:
    cluster.add_broker(1)
    second = registration(incarnation_id=incarnation(1, 1), log_dirs=())

    assert rejection_code(cluster, register_broker, second) is ErrorCode.duplicate_broker_registration


@pytest.mark.parametrize(
    ("same_directories", "connected", "waits"),
    [(True, False, False), (True, True, True), (False, False, True)],
)
def test_only_a_disconnected_broker_with_the_same_directories_is_replaced_at_once(
    cluster: ClusterState, same_directories: bool, connected: bool, waits: bool
) -> None:
    """A killed and restarted broker does not wait. In Kafka it does (KAFKA-19047)."""
    first = cluster.add_broker(1)
    cluster.sessions.touch(1, first.epoch, 0, cluster.now_ms, lambda: connected)
    directories = first.log_dirs if same_directories else (directory(1, 7),)
    again = registration(incarnation_id=incarnation(1, 1), log_dirs=directories)

    if waits:
        assert rejection_code(cluster, register_broker, again) is ErrorCode.duplicate_broker_registration
        cluster.now_ms += SESSION_MS
    assert cluster.run(register_broker, again).broker_epoch > first.epoch
    assert cluster.broker(1).fenced


# --- ids shared by controllers and brokers

VOTERS = VoterHistory(
    sets=((Offset(0), VoterSet.of([Voter(
        voter_id=NodeId(1),
        voter_directory_id=directory(1, 50),
        endpoints=(Endpoint("CONTROLLER", "c", 9093),),
        kraft_version_feature=VersionRange(min_supported_version=0, max_supported_version=1),
    )])),)
)  # fmt: skip


def controller(controller_id: int, *, runs_kafka: bool = False) -> ControllerRegistrationRequest:
    mark = Feature(name=SNAPSHOT_FORMAT, min_supported_version=0, max_supported_version=1)
    return ControllerRegistrationRequest(
        controller_id=controller_id,
        incarnation_id=incarnation(controller_id, 9),
        listeners=(LISTENER,),
        features=() if runs_kafka else (mark,),
    )


def test_the_broker_of_a_voter_in_combined_mode_registers_without_a_warning(cluster: ClusterState) -> None:
    cluster.run(register_controller, controller(1, runs_kafka=True))
    cluster.voters = VOTERS

    assert cluster.decide(register_broker, registration()).warning is None


def test_a_controller_of_release_0_1_cannot_take_the_id_of_kafkas_broker(cluster: ClusterState) -> None:
    cluster.add_broker(1)
    cluster.voters = NO_VOTERS
    levels = Feature(name=METADATA_VERSION, min_supported_version=21, max_supported_version=33)
    request = attrs.evolve(controller(1), features=(levels,))

    assert rejection_code(cluster, register_controller, request) is ErrorCode.duplicate_broker_registration


def test_the_controller_of_a_node_in_combined_mode_registers_without_a_vote(cluster: ClusterState) -> None:
    cluster.add_broker(1)
    cluster.add_broker(2, lightweight=True)
    cluster.voters = NO_VOTERS

    cluster.run(register_controller, controller(1, runs_kafka=True))

    assert 1 in cluster.image.cluster.controllers
    code = rejection_code(cluster, register_controller, controller(2, runs_kafka=True))
    assert code is ErrorCode.duplicate_broker_registration


@pytest.mark.parametrize(
    ("votes", "registered", "follows", "conflict"),
    [
        (True, False, None, True),
        (True, True, directory(1, 50), True),
        (False, True, directory(1, 50), True),
        (False, True, None, False),  # one of Kafka's, from before the log was imported
        (False, True, directory(1), False),  # the same, and the broker itself follows
        (False, False, directory(1, 50), False),  # another broker that wants to register
    ],
)
@pytest.mark.parametrize("known", [None, "lightweight", "with data"])
def test_broker_with_a_controllers_id_is_rejected_unless_it_is_registered_with_data(
    cluster: ClusterState,
    votes: bool,
    registered: bool,
    follows: uuid.UUID | None,
    conflict: bool,
    known: str | None,
) -> None:
    if registered:
        cluster.run(register_controller, controller(1))
    if known is not None:
        cluster.add_broker(1, fenced=True, lightweight=known == "lightweight")
    cluster.voters = VOTERS if votes else NO_VOTERS
    cluster.observers = () if follows is None else (ReplicaKey(NodeId(1), follows),)
    request = registration(incarnation_id=incarnation(1, 1))

    if conflict and known != "with data":
        assert rejection_code(cluster, register_broker, request) is ErrorCode.duplicate_broker_registration
        return
    warning = cluster.decide(register_broker, request).warning
    assert (warning is not None) == conflict
    assert warning is None or "give the controller another one" in warning


def test_registered_lightweight_broker_with_a_voters_id_registers_again_with_a_warning(
    cluster: ClusterState,
) -> None:
    cluster.add_broker(1, lightweight=True)
    cluster.voters = VOTERS

    assert cluster.decide(register_broker, registration()).warning is not None


@pytest.mark.parametrize(
    ("votes", "fenced", "ok"), [(False, False, False), (True, False, True), (False, True, True)]
)
def test_controller_with_a_live_brokers_id_is_rejected_unless_it_is_a_voter(
    cluster: ClusterState, votes: bool, fenced: bool, ok: bool
) -> None:
    """A voter is never rejected, and a fenced broker blocks no controller."""
    cluster.add_broker(1, fenced=fenced)
    cluster.voters = VOTERS if votes else NO_VOTERS

    if ok:
        cluster.run(register_controller, controller(1))
        assert 1 in cluster.image.cluster.controllers
    else:
        assert (
            rejection_code(cluster, register_controller, controller(1))
            is ErrorCode.duplicate_broker_registration
        )


def test_zookeeper_mode_broker_is_rejected_outside_a_migration(cluster: ClusterState) -> None:
    wrong = registration(is_migrating_zk_broker=True, log_dirs=())

    assert rejection_code(cluster, register_broker, wrong) is ErrorCode.broker_id_not_registered


@pytest.mark.parametrize(
    "directories",
    [(), (uuid.UUID(int=0),), (uuid.UUID(int=99),), (directory(1), directory(1)), (directory(2),)],
)
def test_registration_rejects_missing_reserved_and_duplicate_directories(
    cluster: ClusterState, directories: tuple[uuid.UUID, ...]
) -> None:
    cluster.add_broker(2)
    wrong = registration(log_dirs=directories, features={})

    assert rejection_code(cluster, register_broker, wrong) is ErrorCode.invalid_registration


@pytest.mark.parametrize("features", [{}, {"x": (1, 99)}])
def test_registration_without_a_metadata_version_is_rejected(
    cluster: ClusterState, features: dict[str, tuple[int, int]]
) -> None:
    wrong = registration(features=features)

    assert rejection_code(cluster, register_broker, wrong) is ErrorCode.invalid_registration


@pytest.mark.parametrize("features", [{"metadata.version": (1, 20)}, {"metadata.version": (22, 25)}])
def test_registration_is_rejected_if_the_metadata_version_is_unsupported(
    cluster: ClusterState, features: dict[str, tuple[int, int]]
) -> None:
    wrong = registration(features=features)

    assert rejection_code(cluster, register_broker, wrong) is ErrorCode.unsupported_version


def test_registration_is_rejected_if_a_finalized_feature_is_missing(cluster: ClusterState) -> None:
    cluster.replay([FeatureLevelRecord(name="group.version", feature_level=1)])

    assert rejection_code(cluster, register_broker, registration()) is ErrorCode.unsupported_version
    listed = registration(features={"metadata.version": (1, 25), "group.version": (0, 1)})
    cluster.run(register_broker, listed)


# --- a process that comes back


def test_a_new_process_takes_over_when_the_session_is_over(cluster: ClusterState) -> None:
    old = cluster.add_broker(1)
    cluster.now_ms += SESSION_MS

    epoch = cluster.run(register_broker, registration(incarnation_id=incarnation(1, 1))).broker_epoch

    assert epoch > old.epoch
    assert cluster.broker(1).fenced


@pytest.mark.parametrize("state", [{"fenced": True}, {"in_controlled_shutdown": True}])
def test_fenced_or_stopping_broker_is_replaced_at_once(cluster: ClusterState, state: dict[str, bool]) -> None:
    cluster.add_broker(1)
    cluster.set_broker(1, **state)

    cluster.run(register_broker, registration(incarnation_id=incarnation(1, 1)))

    assert cluster.broker(1).incarnation_id == incarnation(1, 1)
    assert not cluster.broker(1).in_controlled_shutdown


@pytest.mark.parametrize("state", [{}, {"in_controlled_shutdown": True}])
def test_registration_moves_the_leaderships_of_the_previous_process_first(
    cluster: ClusterState, state: dict[str, bool]
) -> None:
    # Its session is over, and the task that would have fenced it has not had its turn.
    cluster.add_broker(1)
    cluster.add_broker(2)
    cluster.add_topic("t", (1, 2), (1,))
    if state:
        cluster.set_broker(1, **state)
    cluster.now_ms += SESSION_MS

    epoch = cluster.run(register_broker, registration(incarnation_id=incarnation(1, 1))).broker_epoch

    assert (cluster.partition("t", 0).leader, cluster.partition("t", 0).isr) == (2, (2,))
    assert (cluster.partition("t", 1).leader, cluster.partition("t", 1).isr) == (NO_LEADER, (1,))
    assert epoch == cluster.next_offset - 1 == cluster.broker(1).epoch


def at_level(level: int) -> ClusterState:
    made = ClusterState()
    made.replay(format_records(level))
    return made


@pytest.mark.parametrize(
    ("level", "clean", "removed"),
    [(22, False, False), (23, True, False), (23, False, True)],
)
def test_broker_without_proof_of_a_clean_shutdown_leaves_its_isrs(
    level: int, clean: bool, removed: bool
) -> None:
    cluster = at_level(level)
    old = cluster.add_broker(1, fenced=True)
    cluster.add_broker(2)
    cluster.add_topic("t", (1, 2), (1,), leader=NO_LEADER)
    request = registration(incarnation_id=incarnation(1, 1), previous_broker_epoch=old.epoch if clean else -1)

    result = cluster.decide(register_broker, request)

    assert not result.atomic
    assert isinstance(result.records[-1], RegisterBrokerRecord)
    offset_of_record = cluster.next_offset + len(result.records) - 1
    assert result.response.broker_epoch == result.records[-1].broker_epoch == offset_of_record
    changes = [r for r in result.records if isinstance(r, PartitionChangeRecord)]
    assert [r.isr for r in changes] == ([(2,)] if removed else [])


def test_restarted_lightweight_broker_causes_no_partition_changes() -> None:
    cluster = at_level(23)
    cluster.add_broker(1, fenced=True, lightweight=True)
    cluster.add_topic("t", (1, 2))

    result = cluster.decide(register_broker, registration(incarnation_id=incarnation(1, 1)))

    assert [type(r) for r in result.records] == [RegisterBrokerRecord]


# --- unregistering


def test_unregister_broker_removes_it_and_moves_its_leaderships(cluster: ClusterState) -> None:
    cluster.add_broker(1)
    cluster.add_broker(2)
    cluster.add_topic("t", (1, 2))

    cluster.run(unregister_broker, UnregisterBrokerRequest(broker_id=1))

    assert cluster.image.cluster.broker(1) is None
    assert (cluster.partition("t").leader, cluster.partition("t").isr) == (2, (2,))


def test_unregister_broker_rejects_an_unknown_broker(cluster: ClusterState) -> None:
    wrong = UnregisterBrokerRequest(broker_id=1)

    assert rejection_code(cluster, unregister_broker, wrong) is ErrorCode.broker_id_not_registered


# --- controllers


def test_every_controller_registration_writes_a_record(cluster: ClusterState) -> None:
    request = ControllerRegistrationRequest(
        controller_id=3001,
        incarnation_id=incarnation(3001),
        listeners=(LISTENER,),
        features=(Feature(name="metadata.version", min_supported_version=21, max_supported_version=25),),
    )

    for _ in range(2):
        before = cluster.next_offset
        cluster.run(register_controller, request)
        assert cluster.next_offset == before + 1

    registered = [*cluster.image.cluster.controllers.values()]
    assert [(c.id, c.incarnation_id) for c in registered] == [(3001, incarnation(3001))]
    assert registered[0].features["metadata.version"].max_supported_version == 25


def with_controllers(level: int) -> ClusterState:
    """The active controller, and another one."""
    cluster = at_level(level)
    for controller_id in (3000, 3001):
        request = ControllerRegistrationRequest(
            controller_id=controller_id, incarnation_id=incarnation(controller_id)
        )
        cluster.run(register_controller, request)
    return cluster


def test_a_controller_is_unregistered_by_one_record() -> None:
    cluster = with_controllers(33)
    request = UnregisterControllerRequest(controller_id=3001)

    assert cluster.decide(unregister_controller, request).records == [
        UnregisterControllerRecord(controller_id=NodeId(3001))
    ]
    assert cluster.run(unregister_controller, request).error_code is ErrorCode.none
    assert [*cluster.image.cluster.controllers] == [3000]
    assert rejection_code(cluster, unregister_controller, request) is ErrorCode.controller_id_not_registered


@pytest.mark.parametrize(
    ("level", "controller_id", "code"),
    [
        (32, 3000, ErrorCode.invalid_request),
        (33, 3000, ErrorCode.invalid_request),
        (32, 3002, ErrorCode.unsupported_version),
        (33, 3002, ErrorCode.controller_id_not_registered),
    ],
)
def test_unregister_controller_rejects_the_active_and_unknown_controllers(
    level: int, controller_id: int, code: ErrorCode
) -> None:
    """The active controller itself, then one that is not registered, whose code depends on the level."""
    request = UnregisterControllerRequest(controller_id=controller_id)

    assert rejection_code(with_controllers(level), unregister_controller, request) is code


# --- producer ids


def test_producer_id_blocks_are_consecutive(cluster: ClusterState) -> None:
    epoch = cluster.add_broker(1).epoch
    request = AllocateProducerIdsRequest(broker_id=1, broker_epoch=epoch)

    blocks = [cluster.run(allocate_producer_ids, request) for _ in range(3)]

    assert [(b.producer_id_start, b.producer_id_len) for b in blocks] == [
        (0, BLOCK_SIZE),
        (BLOCK_SIZE, BLOCK_SIZE),
        (2 * BLOCK_SIZE, BLOCK_SIZE),
    ]


@pytest.mark.parametrize(("broker_id", "epoch"), [(2, 1), (1, 10_000)])
def test_only_registered_brokers_get_producer_ids(cluster: ClusterState, broker_id: int, epoch: int) -> None:
    cluster.add_broker(1)
    request = AllocateProducerIdsRequest(broker_id=broker_id, broker_epoch=epoch)

    assert rejection_code(cluster, allocate_producer_ids, request) is ErrorCode.stale_broker_epoch


def test_allocation_is_rejected_when_producer_ids_are_exhausted(cluster: ClusterState) -> None:
    epoch = cluster.add_broker(1).epoch
    request = AllocateProducerIdsRequest(broker_id=1, broker_epoch=epoch)
    last = 2**63 - 1 - BLOCK_SIZE
    cluster.replay(
        [ProducerIdsRecord(broker_id=cluster.broker(1).id, broker_epoch=epoch, next_producer_id=last)]
    )

    assert cluster.run(allocate_producer_ids, request).producer_id_start == last
    assert rejection_code(cluster, allocate_producer_ids, request) is ErrorCode.unknown_server_error


def test_single_producer_ids_do_not_overlap_blocks(cluster: ClusterState) -> None:
    block = AllocateProducerIdsRequest(broker_id=1, broker_epoch=cluster.add_broker(1).epoch)
    had_one = InitProducerIdRequest(producer_id=5, producer_epoch=3)

    ids = [
        cluster.run(init_producer_id, InitProducerIdRequest()).producer_id,
        cluster.run(allocate_producer_ids, block).producer_id_start,
        cluster.run(init_producer_id, had_one).producer_id,
    ]

    assert ids == [0, 1, 1 + BLOCK_SIZE]
    assert cluster.run(init_producer_id, had_one).producer_epoch == 0


def test_init_producer_id_rejects_a_transactional_producer(cluster: ClusterState) -> None:
    request = InitProducerIdRequest(transactional_id="t")

    assert rejection_code(cluster, init_producer_id, request) is ErrorCode.not_coordinator


def test_a_negative_broker_id_is_rejected(cluster: ClusterState) -> None:
    negative = attrs.evolve(registration(), broker_id=-1)

    assert rejection_code(cluster, register_broker, negative) is ErrorCode.invalid_registration


def advice_for_a_broker_of_3_9(cluster: ClusterState) -> str:
    with pytest.raises(RequestRejected) as caught:
        cluster.decide(register_broker, registration(7, features={METADATA_VERSION: (1, 21)}))
    assert caught.value.code is ErrorCode.unsupported_version
    assert "too old: upgrade it to Kafka 4.0 or newer" in caught.value.message
    return caught.value.message


def test_an_unused_cluster_may_be_formatted_again_for_a_broker_that_is_too_old() -> None:
    assert "format them again with quorate.bootstrap.release.version=3.9" in advice_for_a_broker_of_3_9(
        at_level(25)
    )


@pytest.mark.parametrize("past", ["broker", "unregistered broker", "topic", "snapshot"])
def test_formatting_is_not_suggested_for_a_cluster_that_may_have_been_used(past: str) -> None:
    cluster = at_level(25)
    if past == "topic":
        cluster.add_topic("t", (1,))
    elif past == "snapshot":
        snapshot_id = OffsetAndEpoch(Offset(cluster.next_offset), Epoch(1))
        load = SnapshotLoad(snapshot_id)
        list(load.steps(sealed(snapshot_id, cluster.image, None)))
        cluster.image = load.image()
    else:
        cluster.run(register_broker, registration())
    if past == "unregistered broker":
        cluster.run(unregister_broker, UnregisterBrokerRequest(broker_id=1))

    assert "format" not in advice_for_a_broker_of_3_9(cluster)


def test_a_usual_registration_does_not_visit_the_observers(cluster: ClusterState) -> None:
    def visit() -> None:
        pytest.fail("a thousand brokers that register at once would each visit all others")

    result = register_broker(cluster.context(observers=visit, fetchers=visit), registration())
    assert result.response.error_code is ErrorCode.none
