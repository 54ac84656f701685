"""The rules for responses that are about no partition, and for exceptions in Kafka's controller."""

from collections.abc import Callable
from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records.features import METADATA_VERSION
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.outcomes import ERROR
from tests.e2e.differential.rules.disks import STRAY_LEADER
from tests.e2e.differential.rules.rule import HEARTBEAT, Rules
from tests.e2e.differential.steps.configs import NO_BROKER_ID
from tests.e2e.differential.steps.lifecycle import REGISTRATION, TICKS_WAITED
from tests.e2e.differential.steps.placement import TOO_MANY

RULES: Final = Rules()


def _registers_earlier(difference: Difference) -> bool:
    is_about_wait = difference.fields == {TICKS_WAITED}
    return is_about_wait and difference.ours[TICKS_WAITED] < difference.theirs[TICKS_WAITED]


def _has_same_disks(difference: Difference) -> bool:
    former, broker = (
        image.cluster.broker(difference.event.broker) for image in (difference.image_before, difference.image)
    )
    return set(former.log_dirs) == set(broker.log_dirs)


@RULES.add("broker restarted after a clean stop", Effect.RESPONSE)
def _registers_after_stop(difference: Difference) -> bool:
    former = difference.image_before.cluster.broker(difference.event.broker)
    return _registers_earlier(difference) and former.in_controlled_shutdown


@RULES.add("broker killed and restarted", Effect.RESPONSE)
def _registers_with_same_disks(difference: Difference) -> bool:
    return _registers_earlier(difference) and _has_same_disks(difference)


@RULES.add("fenced broker that restarts with other directories", Effect.RESPONSE)
def _kafka_3_replaces_fenced_process(difference: Difference) -> bool:
    if not difference.is_kafka_3 or difference.fields != {TICKS_WAITED}:
        return False
    return difference.image_before.cluster.broker(difference.event.broker).fenced and not _has_same_disks(
        difference
    )


@RULES.add("registration without metadata.version", Effect.RESPONSE)
def _kafka_3_assumes_oldest_level(difference: Difference) -> bool:
    if not difference.is_kafka_3 or difference.event.name != "BrokerRegistration":
        return False
    lacks_level = all(feature.name != METADATA_VERSION for feature in difference.event.request.features)
    return lacks_level and difference.ours[ERROR] is ErrorCode.invalid_registration


@RULES.add("wrong config of a resource that does not exist", Effect.RESPONSE)
def _checks_resource_first(difference: Difference) -> bool:
    if difference.event.name not in ("AlterConfigs", "IncrementalAlterConfigs"):
        return False
    return all(
        _is_about_missing_resource(name, difference.ours.get(name))
        and difference.theirs.get(name) is ErrorCode.invalid_config
        for name in difference.fields
    )


def _is_about_missing_resource(field: str, error: ErrorCode | None) -> bool:
    if error is ErrorCode.invalid_request:
        return "''" in field or repr(NO_BROKER_ID) in field
    return error in (ErrorCode.unknown_topic_or_partition, ErrorCode.broker_id_not_registered)


@RULES.add("new topic with too many partitions and an invalid replication factor", Effect.RESPONSE)
def _checks_size_last(difference: Difference) -> bool:
    event = difference.event
    if event.name != "CreateTopics" or event.request.topics[0].num_partitions != TOO_MANY:
        return False
    return [*difference.ours.values()] == [ErrorCode.invalid_replication_factor]


# ---- exceptions in Kafka's controller


@RULES.add("broker that had a replica of a deleted topic", Effect.EXCEPTION)
def _kafkas_index_has_deleted_topic(difference: Difference) -> bool:
    """Its indexes of directories and of eligible replicas keep such a topic."""
    reads_index = difference.event.name in (HEARTBEAT, REGISTRATION, "UnregisterBroker")
    return reads_index and "existed in isrMembers, but not in the topics map" in difference.theirs["text"]


def _kafka_tries_non_replica(
    difference: Difference, listed: Callable[[PartitionRegistration], set[int]]
) -> bool:
    """Only Kafka writes a partition that lists a broker without a replica."""
    partitions = [
        partition for topic in difference.image_before.topics for _, partition in topic.partitions()
    ]
    return any(
        f"Replica {id} is not assigned to this partition" in difference.theirs["text"]
        for partition in partitions
        for id in listed(partition).difference(partition.replicas)
    )


@RULES.add("A reassignment removes an eligible replica or the last known leader", Effect.EXCEPTION)
def _kafka_tries_removed_replica(difference: Difference) -> bool:
    return _kafka_tries_non_replica(
        difference, lambda partition: {*partition.eligible_leader_replicas, *partition.last_known_elr}
    )


@RULES.add(STRAY_LEADER, Effect.EXCEPTION)
def _kafka_tries_stray_leader(difference: Difference) -> bool:
    return _kafka_tries_non_replica(difference, lambda partition: {partition.leader})


@RULES.add("reassignment request that names a partition twice", Effect.EXCEPTION)
def _kafka_writes_conflicting_records(difference: Difference) -> bool:
    event = difference.event
    if event.name != "AlterPartitionReassignments" or "cannot be replayed" not in difference.theirs["text"]:
        return False
    return any(len(event.targets_of((topic.name, 0))) > 1 for topic in event.request.topics)
