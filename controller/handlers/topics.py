"""CreateTopics and DeleteTopics (KIP-4, KIP-464, KIP-516, KIP-525): every check in Kafka's order, with its code.

Like every handler, these change no image. They read `context.image`, the cluster's metadata, and return records for the
log with a response, which is sent once the records are committed. The image includes this leader's uncommitted
records; otherwise two requests in a row could both create the same topic.

A request is one atomic batch. Each topic is validated by itself: the others are created even if one is rejected. The
records of a topic are in the order topic, configs, partitions, so that its configs are known when its partitions are
replayed.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Final
from uuid import UUID

import attrs

from quorate.controller.handlers import guardrails
from quorate.controller.handlers.assignments import (
    NewPartitions,
    check_manual_assignment,
    require_active,
)
from quorate.controller.handlers.configs import check_topic_configs, config_record
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.result import ControllerResult, Records, TooLarge, reject
from quorate.controller.policies import ConfigsToAlter, TopicToCreate
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.effective import EffectiveConfig, NodeConfigs, new_topic_configs
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import METADATA_TOPIC, ZERO_UUID, random_uuid
from quorate.metadata.image.configs import CLUSTER
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeletableTopicResult,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
    DeleteTopicState,
)
from quorate.metadata.protocol.writing import Repeated
from quorate.metadata.records import RemoveTopicRecord, TopicRecord
from quorate.metadata.topic_names import ILLEGAL_CHARACTER, MAX_NAME_LENGTH

FIRST_VERSION_WITH_CONFIGS: Final = 5
"""The CreateTopics response has configs and counts since this version (KIP-525)."""
FIRST_VERSION_WITH_DELETION_DISABLED: Final = 3
_USE_DEFAULT: Final = -1


# --- CreateTopics -----------------------------------------------------------------------------------------


def create_topics(context: Context, request: CreateTopicsRequest) -> ControllerResult[CreateTopicsResponse]:
    """Returns the records of each valid topic, and a result for every topic. With `validate_only`: no records."""
    counts = Counter(topic.name for topic in request.topics)
    creation = _Creation(
        context,
        permitted_everywhere=context.permits(
            Operation.CREATE, Resource.CLUSTER, CLUSTER_NAME, log_if_denied=False
        ),
        repeated={name for name, count in counts.items() if count > 1},
        partitions=NewPartitions(context),
    )
    results = []
    for topic in {topic.name: topic for topic in request.topics}.values():
        try:
            results.append(_create_topic(creation, topic))
        except TooLarge:
            raise
        except RequestRejected as rejection:
            results.append(
                CreatableTopicResult(
                    name=topic.name, error_code=rejection.code, error_message=rejection.message
                )
            )
    records = () if request.validate_only else creation.records
    response = CreateTopicsResponse(throttle_time_ms=context.budget.throttle_ms, topics=tuple(results))
    return ControllerResult(records, response)


@attrs.define
class _Creation:
    """The results of one request so far."""

    context: Context
    permitted_everywhere: bool
    repeated: set[str]
    partitions: NewPartitions
    records: Records = attrs.Factory(Records)
    partition_count: int = 0
    names: dict[str, str] = attrs.Factory(dict)
    """The topics created by this request, by their collision form."""
    shown_configs: dict[tuple[tuple[str, str], ...], tuple[CreatableTopicConfigs, ...]] = attrs.Factory(dict)


def _create_topic(creation: _Creation, topic: CreatableTopic) -> CreatableTopicResult:
    """Adds the records of one topic. All checks come first, so that a rejected topic leaves no record."""
    context = creation.context
    _check_request(creation, topic.name)
    _check_name(topic.name)
    if context.image.topics.by_name(topic.name) is not None:
        reject(ErrorCode.topic_already_exists, f"Topic '{topic.name}' already exists.")
    _check_collision(creation, topic.name)
    configs = {config.name: config.value for config in topic.configs}
    overrides = check_topic_configs(context, configs)
    if overrides:
        _check_config_policy(context, topic.name, overrides)
    assignments = _assignments(creation, topic, len(overrides))
    if context.guardrails:
        _check_limits(creation, topic.name, overrides, assignments)
    if context.policies.create_topic is not None:
        _check_policy(context, topic, overrides, assignments)
    context.budget.take(len(assignments))
    topic_id = random_uuid(context.rng)
    creation.records.append(TopicRecord(name=topic.name, topic_id=topic_id))
    for key, value in overrides.items():
        creation.records.append(config_record(ResourceType.TOPIC, topic.name, key, value))
    creation.records.extend(creation.partitions.records(topic_id, 0, assignments))
    creation.partition_count += len(assignments)
    creation.names[_collision_form(topic.name)] = topic.name
    return _result(creation, topic.name, topic_id, overrides, assignments)


def _check_limits(
    creation: _Creation, name: str, overrides: Mapping[str, str], assignments: Sequence[tuple[int, ...]]
) -> None:
    context, count = creation.context, len(assignments)
    guardrails.check_partition_counts(
        context, name, in_topic=count, in_request=creation.partition_count + count
    )
    guardrails.enforce(context, context.guardrails.against_factor(name, len(assignments[0])))
    min_isr = overrides.get(MIN_ISR, context.image.configs.of(*CLUSTER).get(MIN_ISR))
    guardrails.check_min_isr(context, (ResourceType.TOPIC, name), min_isr)


def _check_config_policy(context: Context, name: str, overrides: Mapping[str, str]) -> None:
    context.policies.check_configs(
        ConfigsToAlter(resource_type=int(ResourceType.TOPIC), resource_name=name, configs=overrides)
    )


def _check_policy(
    context: Context,
    topic: CreatableTopic,
    overrides: Mapping[str, str],
    assignments: Sequence[tuple[int, ...]],
) -> None:
    """Calls the create topic policy with the counts, including defaults, or with the request's manual assignment."""
    is_manual = bool(topic.assignments)
    context.policies.check_topic(
        TopicToCreate(
            name=topic.name,
            num_partitions=None if is_manual else len(assignments),
            replication_factor=None if is_manual else len(assignments[0]),
            replicas_assignments=dict(enumerate(assignments)) if is_manual else None,
            configs=overrides,
        )
    )


def _result(
    creation: _Creation,
    name: str,
    topic_id: UUID,
    overrides: dict[str, str],
    assignments: list[tuple[int, ...]],
) -> CreatableTopicResult:
    """The result for a created topic. It has counts and configs if the client may see them."""
    if creation.context.api_version < FIRST_VERSION_WITH_CONFIGS:
        return CreatableTopicResult(name=name, topic_id=topic_id)
    if not creation.context.permits(Operation.DESCRIBE_CONFIGS, Resource.TOPIC, name, log_if_denied=False):
        return CreatableTopicResult(
            name=name, topic_id=topic_id, topic_config_error_code=ErrorCode.topic_authorization_failed
        )
    return CreatableTopicResult(
        name=name,
        topic_id=topic_id,
        num_partitions=len(assignments),
        replication_factor=len(assignments[0]),
        configs=_shown_configs(creation, overrides),
    )


def _shown_configs(creation: _Creation, overrides: dict[str, str]) -> tuple[CreatableTopicConfigs, ...]:
    """Returns the effective configs that the response shows for a new topic.

    The topics of one request usually have the same overrides, and each result has some forty configs. So they share one
    `Repeated` list, which is encoded only once. That makes creating topics about 1.3 times as fast.
    """
    key = tuple(sorted(overrides.items()))
    shown = creation.shown_configs.get(key)
    if shown is None:
        node = creation.context.node_configs().for_topics()
        shown = _inherited_configs(node)
        if overrides:
            own = map(_shown_config, new_topic_configs(overrides, node, names=overrides))
            by_name = {config.name: config for config in (*shown, *own)}
            shown = Repeated([by_name[name] for name in sorted(by_name)])
        creation.shown_configs[key] = shown
    return shown


@lru_cache(4)
def _inherited_configs(node: NodeConfigs) -> tuple[CreatableTopicConfigs, ...]:
    """Returns the configs of a topic without overrides.

    Without the cache, creating one small topic takes about 1.3 times the leader's CPU time.
    """
    return Repeated(map(_shown_config, new_topic_configs({}, node)))


def _shown_config(config: EffectiveConfig) -> CreatableTopicConfigs:
    return CreatableTopicConfigs(
        name=config.name,
        value=config.value,
        read_only=config.read_only,
        config_source=config.source,
        is_sensitive=config.sensitive,
    )


def _check_request(creation: _Creation, name: str) -> None:
    if name in creation.repeated:
        reject(ErrorCode.invalid_request, "Duplicate topic name.")
    if name == METADATA_TOPIC:
        reject(ErrorCode.invalid_request, f"Creation of internal topic {METADATA_TOPIC} is prohibited.")
    permitted = creation.permitted_everywhere or creation.context.permits(
        Operation.CREATE, Resource.TOPIC, name
    )
    if not permitted:
        reject(ErrorCode.topic_authorization_failed, f"Not authorized to create topic '{name}'.")


def _check_name(name: str) -> None:
    problem = None
    if not name:
        problem = "Topic name is illegal, it can't be empty."
    elif name in (".", ".."):
        problem = 'Topic name cannot be "." or "..".'
    elif len(name) > MAX_NAME_LENGTH:
        problem = (
            f"Topic name is illegal, it can't be longer than {MAX_NAME_LENGTH} characters; "
            f"this one has {len(name)}: {name[:20]}..."
        )
    elif ILLEGAL_CHARACTER.search(name):
        problem = (
            f'Topic name "{name}" is illegal, it contains a character other than ASCII alphanumerics, '
            "'.', '_' and '-'."
        )
    if problem is not None:
        reject(ErrorCode.invalid_topic_exception, problem)


def _check_collision(creation: _Creation, name: str) -> None:
    """Rejects a name that differs from another topic's only in "." and "_", which Kafka brokers treat as equal in
    metric names.
    """
    existing = creation.names.get(_collision_form(name)) or colliding_topic(
        creation.context.image.topics, name
    )
    if existing is not None:
        reject(
            ErrorCode.invalid_topic_exception,
            f"Topic '{name}' collides with existing topic: {existing}. "
            "Names that differ only in '.' and '_' cannot both exist.",
        )


def _collision_form(name: str) -> str:
    return name.replace(".", "_")


def colliding_topic(topics: TopicsImage, name: str) -> str | None:
    """An existing topic whose name differs from this one only in "." and "_"."""
    first, *parts = _collision_form(name).split("_")
    if not parts or not topics.has_name_with_prefix(first):
        return None
    prefixes = [first]
    for part in parts:  # only beginnings of existing names are continued
        longer = [beginning + separator + part for beginning in prefixes for separator in "._"]
        prefixes = [*filter(topics.has_name_with_prefix, longer)]
        if not prefixes:
            return None
    return next((start for start in prefixes if start != name and topics.by_name(start) is not None), None)


def _assignments(creation: _Creation, topic: CreatableTopic, config_count: int) -> list[tuple[int, ...]]:
    """The replicas of each partition, in order."""
    if topic.assignments:
        return _manual_assignments(creation, topic, config_count)
    config = creation.context.config
    if topic.replication_factor < _USE_DEFAULT or topic.replication_factor == 0:
        reject(
            ErrorCode.invalid_replication_factor,
            "Replication factor must be larger than 0, or -1 to use the default value; it is "
            f"{topic.replication_factor}.",
        )
    if topic.num_partitions < _USE_DEFAULT or topic.num_partitions == 0:
        reject(
            ErrorCode.invalid_partitions,
            f"Number of partitions was set to an invalid non-positive value: {topic.num_partitions}. "
            "Use -1 for the default.",
        )
    count = config.num_partitions if topic.num_partitions == _USE_DEFAULT else topic.num_partitions
    factor = (
        config.default_replication_factor
        if topic.replication_factor == _USE_DEFAULT
        else topic.replication_factor
    )
    creation.context.check_record_limit(
        creation.records, 1 + config_count + count, f"creating topic '{topic.name}' and those before it"
    )
    return creation.partitions.place(topic.name, count, factor)


def _manual_assignments(
    creation: _Creation, topic: CreatableTopic, config_count: int
) -> list[tuple[int, ...]]:
    for field, value in (
        ("replication factor", topic.replication_factor),
        ("numPartitions", topic.num_partitions),
    ):
        if value != _USE_DEFAULT:
            reject(
                ErrorCode.invalid_request,
                f"A manual partition assignment was specified, but {field} was not set to -1.",
            )
    creation.context.check_record_limit(
        creation.records,
        1 + config_count + len(topic.assignments),
        f"creating topic '{topic.name}' and those before it",
    )
    by_index: dict[int, tuple[int, ...]] = {}
    expected_replicas = None
    for assignment in topic.assignments:
        if assignment.partition_index in by_index:
            reject(
                ErrorCode.invalid_replica_assignment,
                f"Found multiple manual partition assignments for partition {assignment.partition_index}.",
            )
        check_manual_assignment(creation.context, topic.name, assignment.broker_ids, expected_replicas)
        expected_replicas = len(assignment.broker_ids)
        require_active(creation.context, assignment.broker_ids, assignment.partition_index)
        by_index[assignment.partition_index] = assignment.broker_ids
    if set(by_index) != set(range(len(by_index))):
        reject(
            ErrorCode.invalid_replica_assignment,
            "Partitions should be a consecutive 0-based integer sequence.",
        )
    return [by_index[index] for index in range(len(by_index))]


# --- DeleteTopics -----------------------------------------------------------------------------------------


def delete_topics(context: Context, request: DeleteTopicsRequest) -> ControllerResult[DeleteTopicsResponse]:
    """Deletes each valid topic.

    Raises:
        RequestRejected: TOPIC_DELETION_DISABLED (INVALID_REQUEST below version 3) if delete.topic.enable is false.
    """
    if not context.config.delete_topic_enable:
        code = ErrorCode.topic_deletion_disabled
        if context.api_version < FIRST_VERSION_WITH_DELETION_DISABLED:
            code = ErrorCode.invalid_request
        reject(code, "Topic deletion is disabled: delete.topic.enable is false on the controller.")
    by_name = Counter(state.name for state in request.topics if state.topic_id == ZERO_UUID)
    by_id = Counter(state.topic_id for state in request.topics if state.name is None)
    may_delete_any = context.permits(Operation.DELETE, Resource.CLUSTER, CLUSTER_NAME, log_if_denied=False)
    results: list[DeletableTopicResult] = []
    for state in dict.fromkeys(request.topics):
        try:
            _check_deletion(state, by_name, by_id)
            topic = _deletable(context, state, may_delete_any)
        except RequestRejected as rejection:
            results.append(_not_deleted(_shown_name(context, state, rejection), state.topic_id, rejection))
            continue
        is_named_twice = by_name[topic.name] == 1 and topic.id in by_id
        if is_named_twice and not may_delete_any:
            is_named_twice = _may_describe(
                context, topic
            )  # else the name is refused, and the id stands alone
        if state.name is not None or not is_named_twice:  # one result stands for the name and the id
            results.append(_deletion(context, topic, is_named_twice=is_named_twice))
    records = [
        RemoveTopicRecord(topic_id=result.topic_id)
        for result in results
        if result.error_code is ErrorCode.none
    ]
    context.check_record_limit((), len(records), "deleting these topics")
    response = DeleteTopicsResponse(throttle_time_ms=context.budget.throttle_ms, responses=tuple(results))
    return ControllerResult(records, response)


def _deletion(context: Context, topic: TopicImage, *, is_named_twice: bool) -> DeletableTopicResult:
    try:
        if is_named_twice:
            reject(
                ErrorCode.invalid_request, "The provided topic name maps to an ID that was already supplied."
            )
        guardrails.enforce(context, context.guardrails.against_deletion(topic.name))
        context.budget.take(topic.partition_count)
    except RequestRejected as rejection:
        return _not_deleted(topic.name, topic.id, rejection)
    return DeletableTopicResult(name=topic.name, topic_id=topic.id)


def _not_deleted(name: str | None, id: UUID, rejection: RequestRejected) -> DeletableTopicResult:
    return DeletableTopicResult(
        name=name, topic_id=id, error_code=rejection.code, error_message=rejection.message
    )


def _shown_name(context: Context, state: DeleteTopicState, rejection: RequestRejected) -> str | None:
    """Returns the topic name for an error result. A caller who may not delete a topic by id gets its name only with
    DESCRIBE.
    """
    topic = context.image.topics.by_id(state.topic_id)
    if topic is None or rejection.code is not ErrorCode.topic_authorization_failed:
        return state.name
    return topic.name if _may_describe(context, topic) else None


def _may_describe(context: Context, topic: TopicImage) -> bool:
    return context.permits(Operation.DESCRIBE, Resource.TOPIC, topic.name, log_if_denied=False)


def _check_deletion(state: DeleteTopicState, by_name: Counter[str | None], by_id: Counter[UUID]) -> None:
    if state.name is None and state.topic_id == ZERO_UUID:
        reject(ErrorCode.invalid_request, "Neither topic name nor id were specified.")
    if state.name is not None and state.topic_id != ZERO_UUID:
        reject(ErrorCode.invalid_request, "You may not specify both topic name and topic id.")
    if state.name is not None and by_name[state.name] > 1:
        reject(ErrorCode.invalid_request, "Duplicate topic name.")
    if state.name is None and by_id[state.topic_id] > 1:
        reject(ErrorCode.invalid_request, "Duplicate topic id.")


def _deletable(context: Context, state: DeleteTopicState, may_delete_any: bool) -> TopicImage:
    """The topic, if the caller may delete it; without DESCRIBE the caller cannot find out whether a name exists."""
    topics = context.image.topics
    topic = topics.by_id(state.topic_id) if state.name is None else topics.by_name(state.name)
    name = state.name if topic is None else topic.name
    if topic is None and state.name is None:
        reject(ErrorCode.unknown_topic_id, "This server does not host this topic ID.")
    if name is not None and not may_delete_any:
        # DESCRIBE is checked only for a request by name: a request by id has no name to probe.
        needed = [] if state.name is None else [Operation.DESCRIBE]
        needed += [] if topic is None else [Operation.DELETE]
        if not all(context.permits(operation, Resource.TOPIC, name) for operation in needed):
            reject(ErrorCode.topic_authorization_failed, "Not authorized to delete this topic.")
    if topic is None:
        reject(ErrorCode.unknown_topic_or_partition, f"This server does not host topic '{state.name}'.")
    return topic
