"""Builds the response to Metadata: the nodes, and the requested topics or all topics. Also determines which missing
topics the client may have created automatically (pure).

As in Kafka, a partition whose leader the client cannot reach has an error and no leader, but still its epoch, replicas
and ISR. A topic that is requested twice is listed once.
"""

from collections.abc import Sequence, Set
from functools import cache, partial
from typing import Final

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permits, Resource, permit_everything
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import Topic
from quorate.metadata.protocol.cluster import (
    AUTHORIZED_OPERATIONS_OMITTED,
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from quorate.server.queries.operations import operations_on_cluster, operations_on_topic
from quorate.server.queries.partitions import INTERNAL_TOPICS, PartitionView, unknown_topic
from quorate.server.queries.topic_lists import TopicListFormat
from quorate.server.queries.viewpoint import NO_NODE, Viewpoint, visible_nodes

_FIRST_WITH_LISTENER_NOT_FOUND: Final = 6
_FIRST_WITH_TOPIC_IDS: Final = 12
"""The first version that may request topics by id, although the schema has the field since v10 (KAFKA-13296)."""


def metadata_response(
    image: MetadataImage,
    request: MetadataRequest,
    viewpoint: Viewpoint,
    api_version: int,
    permits: Permits = permit_everything,
    *,
    may_not_create: Set[str] = frozenset(),
) -> MetadataResponse:
    """The metadata that the caller may see, in the form of `api_version`.

    A topic that the caller may not DESCRIBE is left out of the list of all topics. If it is requested by name, it gets
    TOPIC_AUTHORIZATION_FAILED whether it exists or not. `may_not_create`: the missing topics that would be created
    automatically if the caller had the permission.

    Raises:
        RequestRejected: a topic has an id or no name, in a version that does not allow it.
    """
    nodes, controller_id = visible_nodes(image, viewpoint)
    describer = _TopicDescriber(image, request, viewpoint, api_version, permits, may_not_create)
    return MetadataResponse(
        brokers=tuple(
            MetadataResponseBroker(node_id=node.id, host=node.host, port=node.port, rack=node.rack)
            for node in nodes
        ),
        cluster_id=viewpoint.cluster_id,
        controller_id=controller_id,
        topics=describer.topics(),
        cluster_authorized_operations=(
            operations_on_cluster(permits)
            if request.include_cluster_authorized_operations
            else AUTHORIZED_OPERATIONS_OMITTED
        ),
    )


def auto_creatable_topic_names(
    image: MetadataImage, request: MetadataRequest, permits: Permits = permit_everything
) -> tuple[str, ...]:
    """Returns the requested topics that may be auto-created: those that are valid, missing and visible to the
    caller.

    Kafka's internal topics are left to the brokers that use them: they need special configs, and a running coordinator
    keeps the partition count that it started with.
    """
    names = dict.fromkeys(topic.name for topic in request.topics or () if topic.name)
    return tuple(
        name
        for name in names
        if name not in INTERNAL_TOPICS
        and image.topics.by_name(name) is None
        and unknown_topic(name) is ErrorCode.unknown_topic_or_partition
        and permits(Operation.DESCRIBE, Resource.TOPIC, name, log_if_denied=False)
    )


def may_create(permits: Permits, name: str, *, log_if_denied: bool = True) -> bool:
    """Whether the caller may create this topic."""
    on_cluster = permits(Operation.CREATE, Resource.CLUSTER, CLUSTER_NAME, log_if_denied=False)
    return on_cluster or permits(Operation.CREATE, Resource.TOPIC, name, log_if_denied=log_if_denied)


class _TopicDescriber:
    """Builds the topics of one response."""

    def __init__(
        self,
        image: MetadataImage,
        request: MetadataRequest,
        viewpoint: Viewpoint,
        api_version: int,
        permits: Permits,
        may_not_create: Set[str],
    ) -> None:
        self._image = image
        self._request = request
        self._version = api_version
        self._view = PartitionView(image, viewpoint)
        self._permits = permits
        self._may_not_create = may_not_create

    def topics(self) -> tuple[MetadataResponseTopic, ...]:
        return _format(self._version).listed(
            self._entries(), self._image.topics.table, self._view, self._operations
        )

    def _entries(self) -> Sequence[Topic | MetadataResponseTopic]:
        requested = self._request.topics
        # v0 has no null: there an empty list asks for all.
        if requested is None or (self._version == 0 and not requested):
            return self._all_visible_topics()
        for topic in requested:
            if self._version < _FIRST_WITH_TOPIC_IDS and (topic.topic_id != ZERO_UUID or topic.name is None):
                raise RequestRejected(
                    ErrorCode.invalid_request,
                    f"Metadata version {self._version} cannot ask for topics by id; use version 12 or names",
                )
        return tuple(map(self._requested_topic, dict.fromkeys(requested)))

    def _all_visible_topics(self) -> list[Topic]:
        return [
            topic
            for topic in self._image.topics.stored()
            if self._permits(Operation.DESCRIBE, Resource.TOPIC, topic.name, log_if_denied=False)
        ]

    def _requested_topic(self, requested: MetadataRequestTopic) -> Topic | MetadataResponseTopic:
        if requested.topic_id != ZERO_UUID:
            topic = self._image.topics.by_id(requested.topic_id)
            error = ErrorCode.unknown_topic_id
        else:
            topic = self._image.topics.by_name(requested.name or "")
            error = unknown_topic(requested.name or "")
        name = requested.name if topic is None else topic.name
        if name is not None and not self._permits(Operation.DESCRIBE, Resource.TOPIC, name):
            return _unauthorized(requested)
        if topic is not None:
            return self._image.topics.by_key[topic.key]
        if requested.name in self._may_not_create:
            return _unauthorized(requested)
        return MetadataResponseTopic(
            error_code=error,
            name=requested.name,
            topic_id=requested.topic_id,
            is_internal=requested.name in INTERNAL_TOPICS,
        )

    def _operations(self, name: str) -> int:
        if self._request.include_topic_authorized_operations:
            return operations_on_topic(self._permits, name)
        return AUTHORIZED_OPERATIONS_OMITTED


@cache
def _format(version: int) -> TopicListFormat[MetadataResponseTopic]:
    return TopicListFormat(MetadataResponse, version, MetadataResponseTopic, partial(_partition, version))


def _partition(
    version: int, view: PartitionView, index: int, partition: PartitionRegistration
) -> MetadataResponsePartition:
    error = view.leader_error(partition.leader)
    leader = partition.leader if error is ErrorCode.none else NO_NODE
    if error is ErrorCode.listener_not_found and version < _FIRST_WITH_LISTENER_NOT_FOUND:
        error = ErrorCode.leader_not_available
    replicas, isr = partition.replicas, partition.isr
    if version == 0:
        # Clients of v0 look up the address of every replica and know nothing of offline ones.
        replicas, isr = view.reachable(replicas), view.reachable(isr)
        if error is ErrorCode.none and (len(replicas), len(isr)) != (
            len(partition.replicas),
            len(partition.isr),
        ):
            error = ErrorCode.replica_not_available
    return MetadataResponsePartition(
        error_code=error,
        partition_index=index,
        leader_id=leader,
        leader_epoch=partition.leader_epoch,
        replica_nodes=replicas,
        isr_nodes=isr,
        offline_replicas=view.offline_replicas(partition),
    )


def _unauthorized(requested: MetadataRequestTopic) -> MetadataResponseTopic:
    """Returns a denied topic's entry. It repeats only the requested name or id, so as not to reveal the other."""
    return MetadataResponseTopic(
        error_code=ErrorCode.topic_authorization_failed, name=requested.name, topic_id=requested.topic_id
    )
