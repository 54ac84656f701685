"""Calls a custom authorizer with the actions that a request's handler may check, and records its decisions for that
handler (pure). One function for each API derives those actions from the request.

Handlers cannot block, so a custom authorizer decides these actions before the handler runs. An action that is
missing here is denied, so add any new check of a handler here too.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain, compress, islice
from typing import Any, Final

import attrs

from quorate.metadata.acls.authorizers import Action
from quorate.metadata.acls.permissions import (
    CLUSTER_NAME,
    SUPPORTED_OPERATIONS,
    WILDCARD,
    Operation,
    Resource,
)
from quorate.metadata.acls.verdicts import Verdicts
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import cluster, configs, coordinators, tokens, topics

MAX_ACTIONS: Final = 1_000
"""The most actions that one call of the authorizer gets."""

_CONFIGS_BY_NAME: Final = {ResourceType.TOPIC: Resource.TOPIC, ResourceType.GROUP: Resource.GROUP}
_RESOURCE_BY_KEY_TYPE: Final = {
    coordinators.GROUP: Resource.GROUP,
    coordinators.TRANSACTION: Resource.TRANSACTIONAL_ID,
}


class _VerdictsOnImage(Verdicts):
    def __init__(self, image: MetadataImage) -> None:
        super().__init__()
        self.image = image


def image_to_read(verdicts: Verdicts | None, latest: MetadataImage) -> MetadataImage:
    """Returns the image that the custom authorizer was asked about, or else `latest`.

    A topic that was created or deleted since then needs other verdicts, and clients do not retry after a denial.
    """
    if isinstance(verdicts, _VerdictsOnImage) and verdicts.image is not MetadataImage.EMPTY:
        return verdicts.image
    return latest


@attrs.frozen
class DecisionCollector:
    """Collects a custom authorizer's decisions for one request."""

    decide: Callable[[Sequence[Action]], Sequence[bool]]
    image: MetadataImage
    verdicts: Verdicts = attrs.Factory(lambda self: _VerdictsOnImage(self.image), takes_self=True)

    def ask(self, operations: Sequence[Operation], resource: Resource, names: Iterable[str]) -> None:
        """Asks the authorizer about each operation on each named resource, in batches, and records what it allows."""
        actions = (Action(operation, resource, name) for name in names for operation in operations)
        while batch := tuple(islice(actions, MAX_ACTIONS)):
            for action in compress(batch, self.decide(batch)):
                self.verdicts.allow(*action)

    def on_cluster(self, operation: Operation) -> bool:
        """Asks the authorizer about an operation on the cluster, and returns whether it is allowed."""
        self.ask([operation], Resource.CLUSTER, [CLUSTER_NAME])
        return self.verdicts.allows(operation, Resource.CLUSTER, CLUSTER_NAME)

    def on_topics(self, operation: Operation, names: Sequence[str]) -> list[str]:
        """Asks the authorizer about an operation on topics, and returns those on which it is allowed."""
        self.ask([operation], Resource.TOPIC, names)
        return [name for name in names if self.verdicts.allows(operation, Resource.TOPIC, name)]


def _names(image: MetadataImage, requested: Iterable[Any]) -> list[str]:
    """Returns the names of the topics that a request identifies by name or by id."""
    names = ((image.topics.by_id(topic.topic_id) or topic).name for topic in requested)
    return [name for name in names if name is not None]


def _all_operations(collector: DecisionCollector, resource: Resource, names: Iterable[str]) -> None:
    collector.ask(SUPPORTED_OPERATIONS[resource], resource, names)


def _metadata(collector: DecisionCollector, request: cluster.MetadataRequest) -> None:
    existing = collector.image.topics
    names = (
        [topic.name for topic in existing]
        if request.topics is None
        else _names(collector.image, request.topics)
    )
    visible = collector.on_topics(Operation.DESCRIBE, names)
    if request.allow_auto_topic_creation:
        missing = [name for name in visible if existing.by_name(name) is None]
        if missing and not collector.on_cluster(Operation.CREATE):
            collector.ask([Operation.CREATE], Resource.TOPIC, missing)
    if request.include_topic_authorized_operations:
        _all_operations(collector, Resource.TOPIC, visible)
    _describe_cluster(collector, request)


def _describe_cluster(
    collector: DecisionCollector, request: cluster.DescribeClusterRequest | cluster.MetadataRequest
) -> None:
    if request.include_cluster_authorized_operations:
        _all_operations(collector, Resource.CLUSTER, [CLUSTER_NAME])


def _describe_topic_partitions(
    collector: DecisionCollector, request: topics.DescribeTopicPartitionsRequest
) -> None:
    if request.topics:
        visible = collector.on_topics(Operation.DESCRIBE, [topic.name for topic in request.topics])
    else:
        names = collector.image.topics.names_from("" if request.cursor is None else request.cursor.topic_name)
        # Each topic of a page has a partition in it, except perhaps that of the cursor.
        max_topics = max(request.response_partition_limit, 1) + 1
        visible = collector.on_topics(Operation.DESCRIBE, [*names])[:max_topics]
    _all_operations(collector, Resource.TOPIC, visible)


def _configs(collector: DecisionCollector, operation: Operation, resources: Sequence[Any]) -> None:
    for kind, resource in _CONFIGS_BY_NAME.items():
        collector.ask(
            [operation],
            resource,
            (target.resource_name for target in resources if target.resource_type == kind),
        )
    if any(target.resource_type not in _CONFIGS_BY_NAME for target in resources):
        collector.on_cluster(operation)


def _describe_configs(collector: DecisionCollector, request: configs.DescribeConfigsRequest) -> None:
    _configs(collector, Operation.DESCRIBE_CONFIGS, request.resources)
    if any(
        target.resource_type == ResourceType.BROKER and target.resource_name for target in request.resources
    ):
        collector.ask([Operation.CLUSTER_ACTION, Operation.ALTER], Resource.CLUSTER, [CLUSTER_NAME])


def _alter_configs(
    collector: DecisionCollector,
    request: configs.AlterConfigsRequest | configs.IncrementalAlterConfigsRequest,
) -> None:
    _configs(collector, Operation.ALTER_CONFIGS, request.resources)
    if any(target.resource_type == ResourceType.BROKER_LOGGER for target in request.resources):
        collector.on_cluster(Operation.CLUSTER_ACTION)


def _create_topics(collector: DecisionCollector, request: topics.CreateTopicsRequest) -> None:
    names = [topic.name for topic in request.topics]
    if not collector.on_cluster(Operation.CREATE):
        names = collector.on_topics(Operation.CREATE, names)
    collector.ask([Operation.DESCRIBE_CONFIGS], Resource.TOPIC, names)


def _delete_topics(collector: DecisionCollector, request: topics.DeleteTopicsRequest) -> None:
    if not collector.on_cluster(Operation.DELETE):
        collector.ask(
            [Operation.DESCRIBE, Operation.DELETE], Resource.TOPIC, _names(collector.image, request.topics)
        )


def _create_partitions(collector: DecisionCollector, request: topics.CreatePartitionsRequest) -> None:
    collector.ask([Operation.ALTER], Resource.TOPIC, (topic.name for topic in request.topics))


def _find_coordinator(collector: DecisionCollector, request: coordinators.FindCoordinatorRequest) -> None:
    if request.key_type in _RESOURCE_BY_KEY_TYPE:
        collector.ask(
            [Operation.DESCRIBE],
            _RESOURCE_BY_KEY_TYPE[request.key_type],
            request.coordinator_keys or [request.key],
        )
    else:
        collector.on_cluster(Operation.CLUSTER_ACTION)


def _init_producer_id(collector: DecisionCollector, _request: coordinators.InitProducerIdRequest) -> None:
    """Authorizes an idempotent producer, for which WRITE on any topic suffices (KIP-679).

    The search for such a topic happens here, because the handler would search only the ACLs.
    """
    if collector.on_cluster(Operation.IDEMPOTENT_WRITE):
        return
    # The wildcard stands for a topic that the producer is about to create.
    names = chain([WILDCARD], (topic.name for topic in collector.image.topics))
    while batch := tuple(islice(names, MAX_ACTIONS)):
        if collector.on_topics(Operation.WRITE, batch):
            collector.verdicts.allow(Operation.IDEMPOTENT_WRITE, Resource.CLUSTER, CLUSTER_NAME)
            return


def _create_token(collector: DecisionCollector, request: tokens.CreateDelegationTokenRequest) -> None:
    if request.owner_principal_name:
        owner = f"{request.owner_principal_type}:{request.owner_principal_name}"
        collector.ask([Operation.CREATE_TOKENS], Resource.USER, [owner])


def _describe_tokens(collector: DecisionCollector, _request: tokens.DescribeDelegationTokenRequest) -> None:
    by_id = collector.image.tokens.by_id
    collector.ask([Operation.DESCRIBE], Resource.DELEGATION_TOKEN, by_id)
    collector.ask([Operation.DESCRIBE_TOKENS], Resource.USER, {token.owner for token in by_id.values()})


COLLECTORS_BY_REQUEST: Final[Mapping[type, Callable[[DecisionCollector, Any], None]]] = {
    cluster.MetadataRequest: _metadata,
    cluster.DescribeClusterRequest: _describe_cluster,
    topics.DescribeTopicPartitionsRequest: _describe_topic_partitions,
    topics.CreateTopicsRequest: _create_topics,
    topics.DeleteTopicsRequest: _delete_topics,
    topics.CreatePartitionsRequest: _create_partitions,
    configs.DescribeConfigsRequest: _describe_configs,
    configs.AlterConfigsRequest: _alter_configs,
    configs.IncrementalAlterConfigsRequest: _alter_configs,
    coordinators.FindCoordinatorRequest: _find_coordinator,
    coordinators.InitProducerIdRequest: _init_producer_id,
    tokens.CreateDelegationTokenRequest: _create_token,
    tokens.DescribeDelegationTokenRequest: _describe_tokens,
}
"""The function that collects the decisions, for each request type that is authorized by resource."""
