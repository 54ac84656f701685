"""Predicts which reassignments of a file the controller would reject."""

from quorate.admin.client.elections import Outcomes
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import INTERNAL_TOPICS, GuardrailKind, refusal_message
from quorate.procedures.replicas.reading import Reading
from quorate.procedures.replicas.unlisted import BrokerStatus


def predict_rejections(reading: Reading, requested: Assignments, *, may_resize: bool) -> Outcomes:
    """Returns the errors that the controller would give. Its request has no way to only validate."""
    view = reading.view
    unusable = dict.fromkeys(view.cordoned, "cordoned, or lightweight beside Kafka brokers")
    for id, status in reading.unlisted.items():
        # Kafka 3.9 does not list a fenced broker, which may keep its replicas.
        may_be_fenced = not reading.brokers.has_fenced and any(
            id in replicas for replicas in view.assignments.values()
        )
        if status is BrokerStatus.UNREGISTERED:
            unusable[id] = status.value
        elif status is BrokerStatus.UNKNOWN and not may_be_fenced:
            unusable[id] = "not listed: check its id, and that it runs with the listener of --bootstrap"
    rejections: dict[TopicPartition, tuple[ErrorCode, str | None]] = {}
    for topic_partition, replicas in requested.items():
        if topic_partition not in view.assignments:
            rejections[topic_partition] = (
                ErrorCode.unknown_topic_or_partition,
                "the topic has no such partition",
            )
        elif reasons := [f"broker {id} is {unusable[id]}" for id in replicas if id in unusable]:
            rejections[topic_partition] = (ErrorCode.invalid_replica_assignment, "; ".join(reasons))
        elif marked := _marked_receivers(reading, topic_partition, replicas):
            message = refusal_message(
                GuardrailKind.NO_REPLICAS.key(min(marked)), f"Broker {min(marked)} takes no new replicas"
            )
            rejections[topic_partition] = (ErrorCode.invalid_replica_assignment, message)
        elif not may_resize and len(replicas) != len(view.assignments[topic_partition]):
            change = (
                f"the replication factor would change from {len(view.assignments[topic_partition])} "
                f"to {len(replicas)}"
            )
            rejections[topic_partition] = (ErrorCode.invalid_replication_factor, change)
    return rejections


def _marked_receivers(
    reading: Reading, partition: TopicPartition, replicas: tuple[int, ...]
) -> frozenset[int]:
    if partition[0] in INTERNAL_TOPICS and len(replicas) > len(reading.view.receivers):
        return frozenset()
    present = reading.replicas.partitions[partition].replicas
    return reading.view.no_replicas.intersection(replicas).difference(present)
