"""CreatePartitions (KIP-195): adds partitions to topics."""

from collections import Counter
from collections.abc import Sequence

from quorate.controller.handlers import guardrails
from quorate.controller.handlers.assignments import (
    NewPartitions,
    check_manual_assignment,
    require_active,
)
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.partition_change import without
from quorate.controller.handlers.result import ControllerResult, Part, Records, TooLarge, reject
from quorate.metadata.acls.permissions import Operation, Resource
from quorate.metadata.errors import ErrorCode, RequestRejected, check
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.protocol.topics import (
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
    CreatePartitionsTopicResult,
)


def create_partitions(
    context: Context, request: CreatePartitionsRequest
) -> ControllerResult[CreatePartitionsResponse]:
    """Adds partitions to each valid topic; `validate_only`: only returns the results."""
    counts = Counter(topic.name for topic in request.topics)
    records, partitions = Records(), NewPartitions(context)
    results = []
    for topic in {topic.name: topic for topic in request.topics}.values():
        try:
            if counts[topic.name] > 1:
                reject(ErrorCode.invalid_request, "Duplicate topic name.")
            if not context.permits(Operation.ALTER, Resource.TOPIC, topic.name):
                reject(ErrorCode.topic_authorization_failed, f"Not authorized to alter topic '{topic.name}'.")
            records.extend(_add_partitions(context, topic, records, partitions))
        except TooLarge:
            raise
        except RequestRejected as rejection:
            results.append(
                CreatePartitionsTopicResult(
                    name=topic.name, error_code=rejection.code, error_message=rejection.message
                )
            )
        else:
            results.append(CreatePartitionsTopicResult(name=topic.name))
    response = CreatePartitionsResponse(throttle_time_ms=context.budget.throttle_ms, results=tuple(results))
    return ControllerResult(() if request.validate_only else records, response)


def _add_partitions(
    context: Context, growth: CreatePartitionsTopic, before: Records, partitions: NewPartitions
) -> Sequence[Part]:
    topic = context.image.topics.by_name(growth.name)
    if topic is None:
        reject(ErrorCode.unknown_topic_or_partition, f"This server does not host topic '{growth.name}'.")
    existing = topic.partition_count
    if growth.count == existing:
        reject(ErrorCode.invalid_partitions, f"Topic already has {existing} partition(s).")
    if growth.count < existing:
        reject(
            ErrorCode.invalid_partitions,
            f"The topic {growth.name} currently has {existing} partition(s); {growth.count} would not be an "
            "increase. Partitions cannot be removed.",
        )
    additional = growth.count - existing
    if growth.assignments is not None and len(growth.assignments) != additional:
        reject(
            ErrorCode.invalid_replica_assignment,
            f"Attempted to add {additional} additional partition(s), but {len(growth.assignments)} assignment(s) "
            "were specified. Name the new partitions only, or leave the assignment to the controller.",
        )
    guardrails.check_partition_counts(
        context, topic.name, in_topic=growth.count, in_request=len(before) + additional
    )
    context.check_record_limit(before, additional, f"growing topic '{growth.name}' and those before it")
    context.budget.take(additional)  # as in Kafka, also if the replicas cannot be placed
    factor = _replication_factor(topic)
    if growth.assignments is None:
        assigned = partitions.place(topic.name, additional, factor)
    else:
        assigned = _validated_assignments(context, topic.name, growth.assignments, existing, factor)
    return partitions.records(topic.id, existing, assigned)


def _replication_factor(topic: TopicImage) -> int:
    """Returns the replica count of the first partition, excluding replicas that a reassignment removes."""
    first = topic.partition(0)
    check(first is not None, f"topic {topic.name} has no partition 0")
    return 0 if first is None else len(without(first.replicas, *first.removing_replicas))


def _validated_assignments(
    context: Context,
    topic: str,
    assignments: Sequence[CreatePartitionsAssignment],
    first_partition: int,
    factor: int,
) -> list[tuple[int, ...]]:
    for partition_id, assignment in enumerate(assignments, first_partition):
        check_manual_assignment(context, topic, assignment.broker_ids, factor)
        require_active(context, assignment.broker_ids, partition_id)
    return [assignment.broker_ids for assignment in assignments]
