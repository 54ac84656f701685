"""Eligible leader replicas (ELR, KIP-966): which replicas may lead when the ISR is empty."""

import pytest

from quorate.controller.engine.activation import activate
from quorate.controller.handlers import isr
from quorate.controller.handlers.configs import alter_configs, incremental_alter_configs
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.elections import PREFERRED, UNCLEAN, elect_leaders
from quorate.controller.handlers.feature_levels import SAFE_DOWNGRADE, UPGRADE, update_features
from quorate.controller.handlers.partition_change import Election
from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.controller.handlers.registration import register_broker
from quorate.controller.handlers.replica_dirs import assign_replicas_to_dirs
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestPartitionData,
    AssignReplicasToDirsRequestTopicData,
    BrokerRegistrationRequest,
    Feature,
)
from quorate.metadata.protocol.configs import (
    AlterableConfig,
    AlterConfigsRequest,
    AlterConfigsResource,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ReassignablePartition,
    ReassignableTopic,
    TopicPartitions,
)
from quorate.metadata.records import (
    NO_LEADER,
    RECOVERED,
    RECOVERING,
    ClearElrRecord,
    ConfigRecord,
    FeatureLevelRecord,
)
from quorate.metadata.records.features import ELR_VERSION, LIGHTWEIGHT, METADATA_VERSION, format_records
from tests.controller.cluster_state import CLUSTER_ID, ClusterState, config, directory, incarnation
from tests.controller.handlers.eligible_cluster import MIN_ISR, cluster_with, fence, in_sync, restart, unfence


def state(
    cluster: ClusterState, index: int = 0
) -> tuple[int, tuple[int, ...], tuple[int, ...], tuple[int, ...]]:
    """(leader, ISR, eligible, last known)"""
    found = cluster.partition("t", index)
    return found.leader, found.isr, found.eligible_leader_replicas, found.last_known_elr


# --- the ISR shrinks, and grows again


def test_elr_is_empty_while_the_isr_has_min_isr_replicas() -> None:
    cluster = cluster_with(2)

    fence(cluster, 3)

    assert state(cluster) == (1, (1, 2), (), ())


def test_replica_that_takes_the_isr_below_min_isr_becomes_eligible() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2)

    assert state(cluster) == (1, (1,), (2,), ())


def test_fencing_every_replica_empties_the_isr_and_records_the_last_leader() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)

    assert state(cluster) == (NO_LEADER, (), (1, 2), (1,))


def test_replica_outside_isr_and_elr_is_not_elected() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)

    unfence(cluster, 3)

    assert state(cluster) == (NO_LEADER, (), (1, 2), (1,))


def test_eligible_replica_is_elected_cleanly_and_forms_the_isr() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)

    unfence(cluster, 2)

    assert state(cluster) == (2, (2,), (1,), ())
    assert cluster.partition("t").leader_recovery_state == RECOVERED


def test_the_order_of_the_assignment_decides_between_eligible_replicas() -> None:
    cluster = cluster_with(3, (3, 1, 2))
    fence(cluster, 3, 1, 2)
    assert state(cluster) == (NO_LEADER, (), (1, 2, 3), (2,))
    cluster.set_broker(1, fenced=False)
    cluster.set_broker(2, fenced=False)

    unfence(cluster, 3)

    assert state(cluster) == (3, (3,), (1, 2), ())


def test_while_the_isr_has_members_an_eligible_replica_does_not_lead() -> None:
    """The only member of the ISR may have newer records."""
    cluster = cluster_with(2, (2, 1))
    fence(cluster, 2)
    cluster.set_broker(2, fenced=False)
    rows = cluster.topic("t").rows

    assert state(cluster) == (1, (1,), (2,), ())
    assert not Decisions(LeaderEligibility(cluster.context()), election=Election.PREFERRED).for_all(rows)


def test_elr_is_cleared_when_the_isr_reaches_min_isr() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)
    unfence(cluster, 2, 1)
    assert state(cluster) == (2, (2,), (1,), ())

    assert in_sync(cluster, 2, 1) is ErrorCode.none

    assert state(cluster) == (2, (2, 1), (), ())


def test_elr_is_kept_while_a_growing_isr_is_below_min_isr() -> None:
    cluster = cluster_with(3)
    fence(cluster, 3, 2, 1)
    unfence(cluster, 2, 3)
    assert state(cluster) == (2, (2,), (1, 3), ())

    assert in_sync(cluster, 2, 3) is ErrorCode.none

    assert state(cluster) == (2, (2, 3), (1,), ())


def test_min_isr_is_capped_at_the_replication_factor() -> None:
    cluster = cluster_with(3, (1, 2))

    fence(cluster, 2)
    assert state(cluster) == (1, (1,), (2,), ())
    unfence(cluster, 2)
    assert in_sync(cluster, 1, 2) is ErrorCode.none
    assert state(cluster) == (1, (1, 2), (), ())


def test_last_member_stays_in_the_isr_when_elr_is_disabled() -> None:
    cluster = cluster_with(2)
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=0)])

    fence(cluster, 3, 2, 1)

    assert state(cluster) == (NO_LEADER, (1,), (), ())


def test_disabling_elr_keeps_the_eligible_replicas_of_a_leaderless_partition() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)
    cluster.run(
        update_features,
        UpdateFeaturesRequest(
            feature_updates=(
                FeatureUpdateKey(feature=ELR_VERSION, max_version_level=0, upgrade_type=SAFE_DOWNGRADE),
            )
        ),
    )
    assert not cluster.context().keeps_eligible_leaders

    unfence(cluster, 3)
    assert state(cluster) == (NO_LEADER, (), (1, 2), (1,))
    unfence(cluster, 2)

    assert state(cluster) == (2, (2,), (), ())


# --- an empty ELR


def test_last_known_leader_is_elected_uncleanly_when_the_elr_is_empty() -> None:
    cluster = cluster_with(1)
    fence(cluster, 3, 2, 1)
    assert state(cluster) == (NO_LEADER, (), (1,), (1,))
    assert restart(cluster, 1, cleanly=False) is ErrorCode.none
    assert state(cluster) == (NO_LEADER, (), (), (1,))
    unfence(cluster, 2)
    assert state(cluster) == (NO_LEADER, (), (), (1,)), "only the last leader"

    unfence(cluster, 1)

    assert state(cluster) == (1, (1,), (), ())
    assert cluster.partition("t").leader_recovery_state == RECOVERING


def test_unclean_election_elects_a_replica_outside_an_empty_elr() -> None:
    cluster = cluster_with(1)
    cluster.replay([
        ConfigRecord(resource_type=2, resource_name="t", name="unclean.leader.election.enable", value="true")
    ])  # fmt: skip
    fence(cluster, 3, 2, 1)
    restart(cluster, 1, cleanly=False)

    unfence(cluster, 2)

    assert state(cluster) == (2, (2,), (), ())
    assert cluster.partition("t").leader_recovery_state == RECOVERING


def test_requested_unclean_election_prefers_an_eligible_replica() -> None:
    cluster = cluster_with(2, (3, 2, 1))
    fence(cluster, 3, 2, 1)
    assert state(cluster) == (NO_LEADER, (), (1, 2), (1,))
    cluster.set_broker(3, fenced=False)
    cluster.set_broker(2, fenced=False)

    response = cluster.run(elect_leaders, _election(UNCLEAN))

    assert response.replica_election_results[0].partition_result[0].error_code is ErrorCode.none
    assert state(cluster) == (2, (2,), (1,), ())
    assert cluster.partition("t").leader_recovery_state == RECOVERED


def test_preferred_election_elects_an_eligible_preferred_replica() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)
    cluster.set_broker(1, fenced=False)

    response = cluster.run(elect_leaders, _election(PREFERRED))

    assert response.replica_election_results[0].partition_result[0].error_code is ErrorCode.none
    assert state(cluster) == (1, (1,), (2,), ())


def _election(kind: int) -> ElectLeadersRequest:
    return ElectLeadersRequest(
        election_type=kind, topic_partitions=(TopicPartitions(topic="t", partitions=(0,)),)
    )


# --- how a broker stopped


def test_a_broker_that_stopped_cleanly_stays_eligible() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2)

    restart(cluster, 2, cleanly=True)

    assert state(cluster) == (1, (1,), (2,), ())


def test_a_broker_that_stopped_uncleanly_is_neither_in_sync_nor_eligible() -> None:
    cluster = cluster_with(2, (1, 2, 3), (2, 1), (3, 1))
    fence(cluster, 3, 2)
    assert [state(cluster, i)[1:3] for i in range(3)] == [((1,), (2,)), ((1,), (2,)), ((1,), (3,))]

    restart(cluster, 2, cleanly=False)

    assert [state(cluster, i)[1:3] for i in range(3)] == [((1,), ()), ((1,), ()), ((1,), (3,))]


def test_unfenced_leader_that_restarts_uncleanly_leaves_isr_and_elr() -> None:
    cluster = cluster_with(2, (1, 2))
    cluster.sessions.clear()

    assert restart(cluster, 1, cleanly=False) is ErrorCode.none

    assert state(cluster) == (2, (2,), (), ())


def test_unregistered_broker_that_returns_counts_as_stopped_uncleanly() -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2)
    cluster.replay(isr.unregister(cluster.context(), cluster.broker(2)).records)
    assert state(cluster) == (1, (1,), (2,), ())

    assert restart(cluster, 2, cleanly=True) is ErrorCode.none

    assert state(cluster) == (1, (1,), (), ())


def test_restarted_lightweight_broker_stays_eligible() -> None:
    cluster = cluster_with(2)
    for broker_id in (1, 2, 3):
        cluster.add_broker(broker_id, lightweight=True)
    fence(cluster, 3, 2, 1)
    request = BrokerRegistrationRequest(
        broker_id=2,
        cluster_id=CLUSTER_ID,
        incarnation_id=incarnation(2, 5),
        features=(
            Feature(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1),
            Feature(name=METADATA_VERSION, min_supported_version=1, max_supported_version=25),
            Feature(name=ELR_VERSION, min_supported_version=0, max_supported_version=1),
        ),
        log_dirs=(directory(2),),
    )
    cluster.run(register_broker, request)
    assert state(cluster)[2] == (1, 2)

    unfence(cluster, 2)

    assert state(cluster) == (2, (2,), (1,), ())


def test_a_replica_whose_directory_went_offline_is_not_eligible() -> None:
    """The replacement disk may be empty."""
    cluster = cluster_with(3, (1, 2, 3))
    cluster.add_broker(2, directories=2)
    fence(cluster, 3)
    assert state(cluster) == (1, (1, 2), (3,), ())

    cluster.replay(isr.lose_directories(cluster.context(), cluster.broker(2), [directory(2)]).records)
    assert state(cluster) == (1, (1,), (3,), (1, 2))
    cluster.add_broker(3, directories=2)
    cluster.replay(isr.lose_directories(cluster.context(), cluster.broker(3), [directory(3)]).records)
    assert state(cluster) == (1, (1,), (), (1, 2, 3))


# --- reassignments


def test_replica_removed_by_a_reassignment_leaves_the_elr() -> None:
    cluster = cluster_with(3)
    fence(cluster, 3, 2)
    assert state(cluster) == (1, (1,), (2, 3), ())
    moved = (ReassignablePartition(partition_index=0, replicas=(1, 3)),)
    request = AlterPartitionReassignmentsRequest(
        topics=(ReassignableTopic(name="t", partitions=moved),), allow_replication_factor_change=True
    )
    cluster.run(alter_partition_reassignments, request)
    unfence(cluster, 3)

    in_sync(cluster, 1, 3)

    assert cluster.partition("t").replicas == (1, 3)
    assert state(cluster) == (1, (1, 3), (), ())


# --- min.insync.replicas


def setting(type_: int, name: str, value: str | None) -> IncrementalAlterConfigsRequest:
    change = IncrementalAlterableConfig(name=MIN_ISR, config_operation=0 if value else 1, value=value)
    resource = IncrementalAlterConfigsResource(resource_type=type_, resource_name=name, configs=(change,))
    return IncrementalAlterConfigsRequest(resources=(resource,))


@pytest.mark.parametrize(
    ("type_", "name", "forgotten"), [(ResourceType.TOPIC, "t", "t"), (ResourceType.BROKER, "", "")]
)
def test_changing_min_isr_clears_the_elr(type_: int, name: str, forgotten: str) -> None:
    cluster = cluster_with(2)
    fence(cluster, 3, 2, 1)

    result = cluster.decide(incremental_alter_configs, setting(type_, name, "3"))

    assert result.records == [
        ConfigRecord(resource_type=int(type_), resource_name=name, name=MIN_ISR, value="3"),
        ClearElrRecord(topic_name=forgotten),
    ]
    cluster.replay(result.records)
    assert state(cluster) == (NO_LEADER, (), (), ())


def test_deleting_min_isr_by_legacy_alter_configs_clears_the_elr() -> None:
    cluster = cluster_with(2)
    resource = AlterConfigsResource(
        resource_type=ResourceType.TOPIC,
        resource_name="t",
        configs=(AlterableConfig(name="retention.ms", value="1"),),
    )

    records = cluster.decide(alter_configs, AlterConfigsRequest(resources=(resource,))).records

    assert ClearElrRecord(topic_name="t") in records, "min.insync.replicas was not named, so it is deleted"


def test_changing_other_configs_keeps_the_elr() -> None:
    cluster = cluster_with(2)
    change = IncrementalAlterableConfig(name="retention.ms", config_operation=0, value="1")
    resource = IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC, resource_name="t", configs=(change,)
    )

    records = cluster.decide(
        incremental_alter_configs, IncrementalAlterConfigsRequest(resources=(resource,))
    ).records

    assert [type(record) for record in records] == [ConfigRecord]


def test_elr_forbids_a_per_broker_min_isr_and_deleting_the_cluster_default() -> None:
    cluster = cluster_with(2)
    cluster.replay([ConfigRecord(resource_type=4, resource_name="", name=MIN_ISR, value="1")])

    for name, value in (("1", "2"), ("", None)):
        response = cluster.run(incremental_alter_configs, setting(ResourceType.BROKER, name, value))
        assert response.responses[0].error_code is ErrorCode.invalid_config
        assert "while ELR is enabled" in response.responses[0].error_message

    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=0)])
    for name, value in (("1", "2"), ("", None)):
        response = cluster.run(incremental_alter_configs, setting(ResourceType.BROKER, name, value))
        assert response.responses[0].error_code is ErrorCode.none


# --- enabling the feature


def enabling(validate_only: bool = False) -> UpdateFeaturesRequest:
    update = FeatureUpdateKey(feature=ELR_VERSION, max_version_level=1, upgrade_type=UPGRADE)
    return UpdateFeaturesRequest(feature_updates=(update,), validate_only=validate_only)


def test_enabling_elr_sets_the_cluster_min_isr_and_removes_those_of_brokers() -> None:
    cluster = ClusterState(config=config(static={MIN_ISR: "2"}))
    cluster.replay([FeatureLevelRecord(name=METADATA_VERSION, feature_level=23)])
    cluster.add_broker(1, features={ELR_VERSION: (0, 1)})
    cluster.replay([ConfigRecord(resource_type=4, resource_name="1", name=MIN_ISR, value="3")])

    assert cluster.decide(update_features, enabling()).records == [
        ConfigRecord(resource_type=4, resource_name="", name=MIN_ISR, value="2"),
        ConfigRecord(resource_type=4, resource_name="1", name=MIN_ISR, value=None),
        FeatureLevelRecord(name=ELR_VERSION, feature_level=1),
    ]
    assert cluster.decide(update_features, enabling(validate_only=True)).records == ()


def test_enabling_elr_keeps_an_existing_cluster_min_isr() -> None:
    cluster = ClusterState()
    cluster.replay([
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=23),
        ConfigRecord(resource_type=4, resource_name="", name=MIN_ISR, value="3"),
    ])  # fmt: skip

    assert cluster.decide(update_features, enabling()).records == [
        FeatureLevelRecord(name=ELR_VERSION, feature_level=1)
    ]


def test_enabling_elr_requires_metadata_version_23() -> None:
    cluster = ClusterState()
    cluster.replay([FeatureLevelRecord(name=METADATA_VERSION, feature_level=22)])

    response = cluster.run(update_features, enabling())

    assert response.error_code is ErrorCode.invalid_update_version
    assert "depends on metadata.version 23 (4.0-IV1)" in response.error_message


@pytest.mark.parametrize(
    ("features", "in_file", "stored"),
    [
        ({ELR_VERSION: 1}, "2 ", ["2"]),
        ({ELR_VERSION: 1}, "1", ["1"]),
        ({ELR_VERSION: 1}, None, []),
        ({}, "2", []),
    ],
)
def test_a_new_cluster_with_elr_stores_only_a_configured_min_isr(features, in_file, stored) -> None:
    cluster = ClusterState(config=config(static={MIN_ISR: in_file} if in_file else {}))
    empty = cluster.context(image=MetadataImage.EMPTY)

    records = activate(empty, format_records(25, features), transaction_open=False).records

    assert [record for record in records if isinstance(record, ConfigRecord)] == [
        ConfigRecord(resource_type=4, resource_name="", name=MIN_ISR, value=value) for value in stored
    ]


def test_a_migration_starts_without_elr_even_if_the_directory_was_formatted_with_it() -> None:
    empty = ClusterState(config=config(migration_enabled=True)).context(image=MetadataImage.EMPTY)

    records = activate(empty, format_records(33, {ELR_VERSION: 1}), transaction_open=False).records

    assert [record for record in records if isinstance(record, FeatureLevelRecord)] == [*format_records(21)]


@pytest.mark.parametrize(("stored", "eligible"), [(None, ()), ("2", (2,))])
def test_only_a_stored_min_isr_makes_a_replica_eligible(stored, eligible) -> None:
    cluster = cluster_with(2, (1, 2), static={MIN_ISR: "2"})
    cluster.replay([ConfigRecord(2, "t", MIN_ISR, None), ConfigRecord(4, "", MIN_ISR, stored)])

    fence(cluster, 2)

    assert state(cluster)[:3] == (1, (1,), eligible)


def disable(cluster: ClusterState) -> None:
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=0)])


def test_a_broker_that_stopped_uncleanly_leaves_the_elr_that_outlasts_the_feature() -> None:
    cluster = cluster_with(2, (1, 2))
    fence(cluster, 2, 1)
    disable(cluster)

    assert restart(cluster, 2, cleanly=False) is ErrorCode.request_timed_out
    for part in isr.find_in_sync_or_eligible(lambda: cluster.image, 2, 10):
        cluster.replay(isr.remove_unclean_replicas(cluster.context(), 2, part).records)

    assert restart(cluster, 2, cleanly=False) is ErrorCode.none
    assert state(cluster)[:3] == (NO_LEADER, (), (1,))


@pytest.mark.parametrize(("crashed", "leader"), [((), 2), ((2,), 3), ((2, 3), NO_LEADER)])
def test_an_intact_replica_of_the_elr_that_outlasts_the_feature_succeeds_the_leader(crashed, leader) -> None:
    cluster = cluster_with(3)
    fence(cluster, 3, 2)
    disable(cluster)
    rows = [cluster.topic("t").row(0)]
    for broker_id in crashed:
        cluster.replay(isr.remove_unclean_replicas(cluster.context(), broker_id, rows).records)
    unfence(cluster, 2)
    unfence(cluster, 3)

    fence(cluster, 1)

    assert state(cluster) == (leader, (1 if leader == NO_LEADER else leader,), (), ())


def test_a_partition_that_went_offline_without_the_feature_remembers_its_last_leader() -> None:
    cluster = cluster_with(2)
    disable(cluster)
    fence(cluster, 3, 2, 1)
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    unfence(cluster, 3)
    cluster.replay(isr.continue_change(cluster.context(), 1, [cluster.topic("t").row(0)]).records)
    cluster.replay([ClearElrRecord(topic_name="t")])

    unfence(cluster, 1)

    assert state(cluster) == (1, (1,), (), ())


def test_a_replica_that_moves_from_a_failed_directory_is_not_eligible() -> None:
    """A failover and a restart have come between the directory's failure and the slice with this partition."""
    cluster = cluster_with(2, (1, 2))
    fence(cluster, 2, 1)
    cluster.set_broker(2, fenced=False, log_dirs=(directory(2, 1),))
    partitions = (AssignReplicasToDirsRequestPartitionData(partition_index=0),)
    topics = (AssignReplicasToDirsRequestTopicData(topic_id=cluster.topic("t").id, partitions=partitions),)
    moved = (AssignReplicasToDirsRequestDirectoryData(id=directory(2, 1), topics=topics),)

    cluster.run(
        assign_replicas_to_dirs,
        AssignReplicasToDirsRequest(broker_id=2, broker_epoch=cluster.broker(2).epoch, directories=moved),
    )

    assert state(cluster)[:3] == (NO_LEADER, (), (1,))


def test_electing_a_leader_that_commits_alone_clears_the_elr() -> None:
    """Two brokers left between the slices of one job, so both became eligible."""
    cluster = cluster_with(1, (1, 2))
    cluster.set_broker(2, fenced=True)
    fence(cluster, 1)
    assert state(cluster)[:3] == (NO_LEADER, (), (1, 2))

    unfence(cluster, 1)

    assert state(cluster) == (1, (1,), (), ())
