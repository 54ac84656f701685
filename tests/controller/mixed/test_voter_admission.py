"""When a controller of Apache Kafka may become a voter, and what a mixed quorum refuses."""

import uuid
from typing import Any

import attrs
import pytest

from quorate.controller.engine.activation import activate
from quorate.controller.handlers.feature_levels import UPGRADE
from quorate.controller.migration.operations import write_order
from quorate.controller.mixed.voter_admission import VoterAdmission, kafka_voter_obstacle
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import brokers, raft
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records import MigrationOrder, MigrationState, ZkMigrationStateRecord
from quorate.metadata.records.features import GROUP_VERSION, LIGHTWEIGHT, SNAPSHOT_FORMAT
from quorate.server.voter_kinds import NO_FETCHERS
from tests.controller.cluster_state import ClusterState, config, incarnation
from tests.controller.mixed_controller import (
    KAFKA_FETCHES,
    QUORATE_FETCHES,
    VOTERS,
    controller,
    images_until_idle,
    let_session_expire,
)
from tests.controller.server_rig import CLUSTER, FakeBackend, Sent, serving
from tests.controller.stepped_controller import OTHER, SteppedController, registration

NEW = ReplicaKey(NodeId(3002), uuid.UUID(int=1_002))


def feature(name: str, lowest: int = 0) -> brokers.Feature:
    return brokers.Feature(name=name, min_supported_version=lowest, max_supported_version=1)


def lightweight_registration() -> brokers.BrokerRegistrationRequest:
    plain = registration(3)
    return attrs.evolve(plain, features=(*plain.features, feature(LIGHTWEIGHT, lowest=1)))


def register_other_voter(node: SteppedController, *features: brokers.Feature) -> None:
    request = brokers.ControllerRegistrationRequest(
        controller_id=OTHER, incarnation_id=incarnation(OTHER), features=features
    )
    assert node.call(request).error_code is ErrorCode.none


def failing_over() -> SteppedController:
    node = controller(QUORATE_FETCHES)
    let_session_expire(node)
    node.turn()
    return node


# ---- adding a voter ------------------------------------------------------------------------------------------


def test_kafkas_voter_waits_for_running_jobs_and_counts_as_joining_meanwhile() -> None:
    node = failing_over()
    admission = VoterAdmission(node.controller)

    assert admission.on_request(NEW, 1_000, [NEW], now_ms=0).code is ErrorCode.request_timed_out
    assert admission.joining([NEW], now_ms=10_000) == {NEW.id}
    images_until_idle(node)
    assert admission.on_request(NEW, 60_000, [NEW], now_ms=10_000) is None
    assert admission.joining([NEW], now_ms=69_999) == {NEW.id}
    assert admission.joining([NEW], now_ms=70_000) == set()


def test_quorates_voter_waits_for_nothing() -> None:
    admission = VoterAdmission(failing_over().controller)

    assert admission.on_request(NEW, 1_000, [], now_ms=0) is None
    assert admission.joining([], now_ms=0) == set()


def test_a_replica_that_shows_its_kind_only_after_the_request_cannot_fetch_before_the_jobs_end() -> None:
    node = failing_over()
    admission = VoterAdmission(node.controller)
    admission.on_request(NEW, 1_000, [], now_ms=0)

    assert "would not finish" in admission.on_kafka_format_fetch(NEW, now_ms=1)
    images_until_idle(node)
    assert admission.on_kafka_format_fetch(NEW, now_ms=2) is None
    assert admission.joining([NEW], now_ms=2) == {NEW.id}


def test_a_lightweight_broker_keeps_kafkas_voter_out_for_good() -> None:
    node = controller(QUORATE_FETCHES)
    assert node.call(lightweight_registration()).error_code is ErrorCode.none
    admission = VoterAdmission(node.controller)

    rejection = admission.on_request(NEW, 1_000, [NEW], now_ms=0)

    assert rejection.code is ErrorCode.invalid_request
    assert "broker 3 is lightweight" in rejection.message
    assert admission.joining([NEW], now_ms=0) == set()


@pytest.mark.parametrize(
    ("state", "reason"),
    [
        ({"recoveries": (object(),)}, "recovered or restored"),
        ({"migration": MigrationState.PRE_MIGRATION}, "not finalized"),
        ({"migration": MigrationState.MIGRATION}, "not finalized"),
    ],
)
def test_what_kafka_cannot_replay_is_an_obstacle(state: dict[str, Any], reason: str) -> None:
    assert reason in kafka_voter_obstacle(attrs.evolve(MetadataImage.EMPTY, **state))


def test_a_finalized_migration_is_no_obstacle() -> None:
    assert (
        kafka_voter_obstacle(attrs.evolve(MetadataImage.EMPTY, migration=MigrationState.POST_MIGRATION))
        is None
    )


def test_the_server_keeps_a_rejected_request_from_raft() -> None:
    class Rejecting(FakeBackend):
        def on_add_voter(self, voter: ReplicaKey, timeout_ms: int) -> RequestRejected:
            return RequestRejected(ErrorCode.request_timed_out, f"not {voter}")

    backend = Rejecting()
    sent = Sent(
        raft.AddRaftVoterRequest(
            cluster_id=CLUSTER, timeout_ms=1, voter_id=NEW.id, voter_directory_id=NEW.directory_id
        )
    )

    serving(backend).handle(sent.call)

    assert backend.received == []
    assert sent.response.error_code is ErrorCode.request_timed_out
    assert sent.response.error_message == f"not {NEW}"


# ---- in a mixed quorum ---------------------------------------------------------------------------------------


def test_a_lightweight_broker_is_refused_with_the_reason() -> None:
    node = controller(KAFKA_FETCHES)

    assert node.call(lightweight_registration()).error_code is ErrorCode.broker_id_not_registered
    assert f"voter {OTHER} is a Kafka controller" in node.controller.refused_brokers[3]


def test_a_voter_that_has_never_started_keeps_no_lightweight_broker_out() -> None:
    assert controller(NO_FETCHERS).call(lightweight_registration()).error_code is ErrorCode.none


def test_the_registration_of_a_replaced_voter_does_not_vouch_for_a_feature_level() -> None:
    node = SteppedController(voters=VOTERS, fetchers=KAFKA_FETCHES).lead()
    update = FeatureUpdateKey(feature=GROUP_VERSION, max_version_level=1, upgrade_type=UPGRADE)
    upgrade = UpdateFeaturesRequest(feature_updates=(update,))

    register_other_voter(node, feature(GROUP_VERSION), feature(SNAPSHOT_FORMAT))
    assert f"Controller {OTHER} has not registered" in node.call(upgrade).error_message
    register_other_voter(node, feature(GROUP_VERSION))
    assert node.call(upgrade).error_code is ErrorCode.none


@pytest.mark.parametrize(
    ("fetchers", "code"), [(KAFKA_FETCHES, ErrorCode.unsupported_version), (QUORATE_FETCHES, ErrorCode.none)]
)
def test_no_substitute_registration_is_written_for_a_voter(fetchers: Any, code: ErrorCode) -> None:
    node = controller(fetchers)
    register_other_voter(node)

    assert node.call(brokers.UnregisterControllerRequest(controller_id=OTHER)).error_code is code


def test_a_new_log_prepares_no_migration() -> None:
    cluster = ClusterState(config=config(migration_enabled=True), voters=VOTERS)
    context = cluster.context(image=MetadataImage.EMPTY, fetchers=lambda: KAFKA_FETCHES)

    records = activate(context, (), transaction_open=False).records

    assert records[-1] == ZkMigrationStateRecord(zk_migration_state=MigrationState.NONE.value)


def test_a_prepared_migration_does_not_begin() -> None:
    cluster = ClusterState(voters=VOTERS)
    cluster.replay([ZkMigrationStateRecord(zk_migration_state=MigrationState.PRE_MIGRATION.value)])
    run = write_order(MigrationOrder.RUN, uuid.UUID(int=1), expected=MigrationOrder.WAIT)

    assert run(cluster.context(fetchers=lambda: QUORATE_FETCHES)).records
    with pytest.raises(RequestRejected, match=f"Voter {OTHER} is a Kafka controller"):
        run(cluster.context(fetchers=lambda: KAFKA_FETCHES))
