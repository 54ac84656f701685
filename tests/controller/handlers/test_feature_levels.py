"""UpdateFeatures (KIP-584, KIP-778): atomic, and only to levels that every node supports."""

import uuid
from typing import Any

import pytest

from quorate.controller.handlers.feature_levels import (
    SAFE_DOWNGRADE,
    UNSAFE_DOWNGRADE,
    UPGRADE,
    update_features,
)
from quorate.controller.handlers.registration import unregister_broker, unregister_controller
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest, UnregisterControllerRequest
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records import (
    AnyDataRecord,
    FeatureLevelRecord,
    FeatureRange,
    KRaftVersionRecord,
    RegisterControllerRecord,
    VersionRange,
    Voter,
    VotersRecord,
)
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import LIGHTWEIGHT, METADATA_VERSION, SHARE_VERSION
from quorate.raft.core.voters import VoterHistory
from tests.controller.cluster_state import ClusterState

OWN_NODE = 3000


def updating(name: str, level: int, how: int = UPGRADE) -> FeatureUpdateKey:
    return FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=how)


def request(*updates: FeatureUpdateKey, validate_only: bool = False) -> UpdateFeaturesRequest:
    return UpdateFeaturesRequest(feature_updates=updates, validate_only=validate_only)


def voters(*ids: int, kraft_version: int = 1) -> VoterHistory:
    spoken = VersionRange(min_supported_version=0, max_supported_version=1)
    named = tuple(
        Voter(
            voter_id=NodeId(i),
            voter_directory_id=uuid.UUID(int=i),
            endpoints=(),
            kraft_version_feature=spoken,
        )
        for i in ids
    )
    return VoterHistory.of(
        enumerate((KRaftVersionRecord(k_raft_version=kraft_version), VotersRecord(voters=named)))
    )


def decide(cluster: ClusterState, *updates: FeatureUpdateKey, **context: Any) -> list[AnyDataRecord]:
    return list(update_features(cluster.context(**context), request(*updates)).records)


def rejection_message(cluster: ClusterState, *updates: FeatureUpdateKey, **context: Any) -> str:
    result = update_features(cluster.context(**context), request(*updates))
    assert result.records == ()
    assert result.response.results == ()
    assert result.response.error_code is ErrorCode.invalid_update_version
    message = result.response.error_message or ""
    assert message.startswith("The update failed for all features since the following feature had an error: ")
    return message.partition("error: ")[2]


def controller(cluster: ClusterState, node_id: int, lowest: int = 21, highest: int = 25) -> None:
    ranges = (
        FeatureRange(name=METADATA_VERSION, min_supported_version=lowest, max_supported_version=highest),
    )
    cluster.replay([
        RegisterControllerRecord(
            controller_id=NodeId(node_id),
            incarnation_id=uuid.UUID(int=node_id),
            zk_migration_ready=False,
            end_points=(),
            features=ranges,
        )
    ])  # fmt: skip


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    made.add_broker(1)
    made.add_broker(2, fenced=True)
    return made


# --- upgrades


def test_upgrade_writes_a_feature_level_record(cluster: ClusterState) -> None:
    assert decide(cluster, updating(METADATA_VERSION, 25)) == [
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=25)
    ]


def test_upgrade_changes_the_metadata_version_of_later_requests(cluster: ClusterState) -> None:
    cluster.run(update_features, request(updating(METADATA_VERSION, 25)))

    assert cluster.context().metadata_version == 25


def test_update_to_the_current_level_writes_no_record(cluster: ClusterState) -> None:
    assert decide(cluster, updating(METADATA_VERSION, 21)) == []
    assert decide(cluster, updating(METADATA_VERSION, 21, SAFE_DOWNGRADE)) == []
    assert decide(cluster) == []


def test_validate_only_checks_everything_and_writes_nothing(cluster: ClusterState) -> None:
    result = update_features(cluster.context(), request(updating(METADATA_VERSION, 25), validate_only=True))
    assert result.records == ()

    rejected = update_features(cluster.context(), request(updating(METADATA_VERSION, 26), validate_only=True))
    assert rejected.response.error_code is ErrorCode.invalid_update_version


@pytest.mark.parametrize(
    ("api_version", "named"), [(0, [METADATA_VERSION]), (1, [METADATA_VERSION]), (2, [])]
)
def test_only_old_api_versions_have_a_result_for_each_feature(
    cluster: ClusterState, api_version: int, named: list[str]
) -> None:
    result = update_features(
        cluster.context(api_version=api_version), request(updating(METADATA_VERSION, 25))
    )

    assert [one.feature for one in result.response.results] == named
    assert result.response.error_code is ErrorCode.none


# --- downgrades


def test_lossless_downgrade_is_accepted_with_a_downgrade_type(cluster: ClusterState) -> None:
    cluster.run(update_features, request(updating(METADATA_VERSION, 22)))

    assert "without setting the upgrade type" in rejection_message(cluster, updating(METADATA_VERSION, 21))
    assert decide(cluster, updating(METADATA_VERSION, 21, SAFE_DOWNGRADE)) == [
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=21)
    ]
    assert decide(cluster, updating(METADATA_VERSION, 21, UNSAFE_DOWNGRADE)) != []


@pytest.mark.parametrize("target", [21, 22])
def test_lossy_downgrade_is_rejected_even_if_unsafe(cluster: ClusterState, target: int) -> None:
    cluster.run(update_features, request(updating(METADATA_VERSION, 25)))

    safe = rejection_message(cluster, updating(METADATA_VERSION, target, SAFE_DOWNGRADE))
    unsafe = rejection_message(cluster, updating(METADATA_VERSION, target, UNSAFE_DOWNGRADE))

    assert "might delete metadata information: 4.0-IV1 (eligible leader replicas)" in safe
    assert "Unsafe metadata downgrade is not supported" in unsafe
    assert decide(cluster, updating(METADATA_VERSION, 23, SAFE_DOWNGRADE)) != []


# --- rejections


@pytest.mark.parametrize("how", [0, 4, -1])
def test_update_features_rejects_an_unknown_upgrade_type(cluster: ClusterState, how: int) -> None:
    assert "does not support the given upgrade type" in rejection_message(
        cluster, updating(METADATA_VERSION, 22, how)
    )


def test_update_features_rejects_negative_and_unsupported_levels(cluster: ClusterState) -> None:
    assert "cannot be less than 0" in rejection_message(cluster, updating(METADATA_VERSION, -1))
    assert "Local controller 3000 only supports versions 21-33" in rejection_message(
        cluster, updating(METADATA_VERSION, 34)
    )
    assert "only supports" in rejection_message(cluster, updating(METADATA_VERSION, 2**15 - 1))
    assert "cannot be less than 0" in rejection_message(cluster, updating(METADATA_VERSION, -(2**15)))
    # An unsupported level is reported before a lossy downgrade.
    assert "only supports" in rejection_message(cluster, updating(METADATA_VERSION, 20, SAFE_DOWNGRADE))
    assert "only supports" in rejection_message(cluster, updating(METADATA_VERSION, 0, UNSAFE_DOWNGRADE))


def test_downgrade_to_a_newer_level_is_rejected(cluster: ClusterState) -> None:
    assert "Can't downgrade to a newer version" in rejection_message(
        cluster, updating(METADATA_VERSION, 22, SAFE_DOWNGRADE)
    )


@pytest.mark.parametrize("fenced", [False, True])
def test_upgrade_requires_support_by_every_registered_broker(cluster: ClusterState, fenced: bool) -> None:
    cluster.add_broker(7, fenced=fenced, features={METADATA_VERSION: (1, 22)})

    assert "Broker 7 only supports versions 1-22" in rejection_message(
        cluster, updating(METADATA_VERSION, 23)
    )
    assert decide(cluster, updating(METADATA_VERSION, 22)) != []


def test_unregistering_an_old_controller_unblocks_an_upgrade_to_level_33(
    cluster: ClusterState,
) -> None:
    for broker_id in [*cluster.image.cluster.brokers]:
        cluster.run(unregister_broker, UnregisterBrokerRequest(broker_id=broker_id))
    controller(cluster, 3001, highest=30)
    assert "Controller 3001 only supports versions 21-30" in rejection_message(
        cluster, updating(METADATA_VERSION, 33)
    )

    cluster.run(unregister_controller, UnregisterControllerRequest(controller_id=3001))

    assert 3001 not in cluster.image.cluster.registered_controllers
    assert decide(cluster, updating(METADATA_VERSION, 33)) != []
    left = cluster.image.cluster.controllers[NodeId(3001)]  # what earlier releases and Kafka see
    assert (left.listeners, left.features[METADATA_VERSION].max_supported_version >= 33) == ((), True)

    controller(cluster, 3001, highest=30)
    assert "Controller 3001 only supports" in rejection_message(cluster, updating(METADATA_VERSION, 33))


def test_upgrade_requires_support_by_every_registered_controller(cluster: ClusterState) -> None:
    controller(cluster, 3001, highest=22)
    controller(cluster, OWN_NODE, highest=21)  # of a previous process: the running one is checked directly

    assert "Controller 3001 only supports versions 21-22" in rejection_message(
        cluster, updating(METADATA_VERSION, 23)
    )
    assert decide(cluster, updating(METADATA_VERSION, 22)) != []


@pytest.mark.parametrize("level", [31, 32, 33])
def test_the_levels_of_4_4_need_every_broker_and_controller(level: int) -> None:
    cluster = ClusterState()
    newest = (7, 33)
    cluster.add_broker(1, features={METADATA_VERSION: newest})
    cluster.add_broker(2, features={METADATA_VERSION: (7, 30)})
    controller(cluster, 3001, highest=30)
    quorum = voters(OWN_NODE, 3001)

    assert "Broker 2 only supports versions 7-30" in rejection_message(
        cluster, updating(METADATA_VERSION, level), voters=quorum
    )
    cluster.add_broker(2, features={METADATA_VERSION: newest})
    assert "Controller 3001 only supports versions 21-30" in rejection_message(
        cluster, updating(METADATA_VERSION, level), voters=quorum
    )
    controller(cluster, 3001, highest=33)
    assert decide(cluster, updating(METADATA_VERSION, level), voters=quorum) == [
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=level)
    ]


def test_share_version_2_requires_no_metadata_version() -> None:
    """Kafka's `ShareVersion` 2 goes with 4.4 by default, and works at any level."""
    cluster = ClusterState()
    cluster.add_broker(1, features={SHARE_VERSION: (0, 1)})
    assert "Broker 1 only supports versions 0-1" in rejection_message(cluster, updating(SHARE_VERSION, 2))

    cluster.add_broker(1, features={SHARE_VERSION: (0, 2)})
    assert decide(cluster, updating(SHARE_VERSION, 2)) == [
        FeatureLevelRecord(name=SHARE_VERSION, feature_level=2)
    ]


def test_unregistered_voter_blocks_an_upgrade(cluster: ClusterState) -> None:
    controller(cluster, 3001)
    quorum = voters(OWN_NODE, 3001, 3002)

    assert "Controller 3002 has not registered" in rejection_message(
        cluster, updating(METADATA_VERSION, 22), voters=quorum
    )
    controller(cluster, 3002)
    assert decide(cluster, updating(METADATA_VERSION, 22), voters=quorum) != []


@pytest.mark.parametrize("name", ["nonsense", "", LIGHTWEIGHT])
@pytest.mark.parametrize("level", [0, 1])
def test_update_features_rejects_unknown_features(cluster: ClusterState, name: str, level: int) -> None:
    cluster.add_broker(3, lightweight=True)

    assert "Local controller 3000 does not support this feature" in rejection_message(
        cluster, updating(name, level)
    )


def test_finalized_feature_that_a_broker_lacks_can_only_be_disabled(cluster: ClusterState) -> None:
    cluster.replay([FeatureLevelRecord(name="group.version", feature_level=1)])

    assert "does not support this feature" in rejection_message(cluster, updating("group.version", 1))
    assert decide(cluster, updating("group.version", 0, SAFE_DOWNGRADE)) == [
        FeatureLevelRecord(name="group.version", feature_level=0)
    ]


def test_one_invalid_update_rejects_the_whole_request(cluster: ClusterState) -> None:
    good, bad = updating(METADATA_VERSION, 22), updating("nonsense", 1)

    for pair in ((good, bad), (bad, good)):
        assert "for feature nonsense" in rejection_message(cluster, *pair)


def test_update_features_rejects_a_duplicate_feature(cluster: ClusterState) -> None:
    twice = request(updating(METADATA_VERSION, 22), updating(METADATA_VERSION, 23))

    result = update_features(cluster.context(), twice)
    assert (result.records, result.response.error_code) == ((), ErrorCode.invalid_request)


def test_old_api_versions_report_the_error_at_the_top(cluster: ClusterState) -> None:
    response = update_features(cluster.context(api_version=1), request(updating("nonsense", 1))).response

    assert (response.error_code, response.results) == (ErrorCode.invalid_update_version, ())
    assert "for feature nonsense" in (response.error_message or "")


def test_old_api_versions_report_an_error_for_each_feature_in_a_cluster_of_3_9() -> None:
    cluster = ClusterState()
    cluster.add_broker(1, features={METADATA_VERSION: (1, 21)})
    asked = request(updating(METADATA_VERSION, 21), updating("nonsense", 1))
    result = update_features(cluster.context(api_version=1), asked)

    assert (result.records, result.response.error_code) == ((), ErrorCode.none)
    good, bad = result.response.results
    assert (good.feature, good.error_code) == (METADATA_VERSION, ErrorCode.invalid_update_version)
    assert (bad.feature, bad.error_code) == ("nonsense", ErrorCode.invalid_update_version)
    assert (bad.error_message or "").startswith("Invalid update version 1 for feature nonsense.")
    assert good.error_message == (
        f"The update failed for all features since the following feature had an error: {bad.error_message}"
    )


# --- kraft.version and dependencies


def quorum_features(cluster: ClusterState) -> None:
    for broker_id in (1, 2):
        cluster.add_broker(broker_id, features={KRAFT_VERSION: (0, 1)})


def test_kraft_version_cannot_be_changed(cluster: ClusterState) -> None:
    quorum_features(cluster)
    quorum = voters(OWN_NODE)

    assert decide(cluster, updating(KRAFT_VERSION, 1), voters=quorum) == []
    assert "The quorum is at 1" in rejection_message(
        cluster, updating(KRAFT_VERSION, 0, SAFE_DOWNGRADE), voters=quorum
    )
    assert "Kafka controller of release 4.1 or newer" in rejection_message(
        cluster, updating(KRAFT_VERSION, 1)
    )


def test_group_and_transaction_versions_require_no_metadata_version(cluster: ClusterState) -> None:
    """New clusters enable them from some level on. That is not a dependency, here or in Kafka."""
    for broker_id in (1, 2):
        cluster.add_broker(broker_id, features={"group.version": (0, 1), "transaction.version": (0, 2)})

    cluster.run(update_features, request(updating("group.version", 1), updating("transaction.version", 2)))

    levels = {"group.version": 1, "transaction.version": 2, METADATA_VERSION: 21}
    assert dict(cluster.context().image.features.levels) == levels
