"""The response to FindCoordinator: the leader of the partition that a key maps to (pure; KIP-98, KIP-699, KIP-932).

A lightweight broker is never a coordinator, but clients send this request to any broker. Once a broker with data has
created the internal topic, the image has its leaders. Until then the response names any broker with data. That broker
responds that it is not the coordinator, and creates the topic when the client sends FindCoordinator to it.

librdkafka repeats the lookup at any broker to which it is connected, and may never ask the named one. So after such a
response (`redirect_of`) the server repeats the lookup there (`broker.coordinator_lookups`). It also closes the
connection, so that the client chooses a broker again: not every listener allows the repetition.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permits, Resource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import is_uuid_text
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.coordinators import (
    GROUP,
    SHARE,
    TRANSACTION,
    Coordinator,
    FindCoordinatorRequest,
    FindCoordinatorResponse,
)
from quorate.server.queries.viewpoint import AtBroker, visible_endpoint

_TOPICS: Final[Mapping[int, str]] = {
    GROUP: "__consumer_offsets",
    TRANSACTION: "__transaction_state",
    SHARE: "__share_group_state",
}
_REQUIRED_PERMISSIONS: Final[Mapping[int, tuple[Operation, Resource, ErrorCode]]] = {
    GROUP: (Operation.DESCRIBE, Resource.GROUP, ErrorCode.group_authorization_failed),
    TRANSACTION: (
        Operation.DESCRIBE,
        Resource.TRANSACTIONAL_ID,
        ErrorCode.transactional_id_authorization_failed,
    ),
}
_KEYS_SINCE: Final = 4
_SHARE_SINCE: Final = 6


def find_coordinator_response(
    image: MetadataImage, request: FindCoordinatorRequest, viewpoint: AtBroker, version: int, permits: Permits
) -> FindCoordinatorResponse:
    """Finds the coordinator for each key of the request.

    Raises RequestRejected with INVALID_REQUEST for a key type that this version lacks, and with
    CLUSTER_AUTHORIZATION_FAILED for a share key without the CLUSTER_ACTION permission.
    """
    if request.key_type not in _TOPICS or (request.key_type == SHARE and version < _SHARE_SINCE):
        raise RequestRejected(
            ErrorCode.invalid_request, f"key type {request.key_type} is not supported in version {version}"
        )
    if request.key_type == SHARE and not permits(Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME):
        raise RequestRejected(
            ErrorCode.cluster_authorization_failed, "finding a share coordinator needs CLUSTER_ACTION"
        )
    keys = request.coordinator_keys if version >= _KEYS_SINCE else (request.key,)
    coordinators = tuple(_coordinator(image, request.key_type, key, viewpoint, permits) for key in keys)
    if version >= _KEYS_SINCE:
        return FindCoordinatorResponse(coordinators=coordinators)
    (coordinator,) = coordinators
    return FindCoordinatorResponse(
        error_code=coordinator.error_code,
        error_message=coordinator.error_message,
        node_id=coordinator.node_id,
        host=coordinator.host,
        port=coordinator.port,
    )


@attrs.frozen(kw_only=True)
class Redirect:
    """A lookup that the client was allowed to make, and the broker that would create the internal topic for it."""

    key_type: int
    key: str
    host: str
    port: int

    @property
    def topic(self) -> str:
        return _TOPICS[self.key_type]


def redirect_of(
    image: MetadataImage, request: FindCoordinatorRequest, response: FindCoordinatorResponse
) -> Redirect | None:
    """The first key for which the response names a broker that has yet to create the internal topic, if any."""
    if image.topics.by_name(_TOPICS[request.key_type]) is not None:
        return None
    single = Coordinator(key=request.key, host=response.host, port=response.port)
    for named in (single, *response.coordinators):
        if named.host:
            return Redirect(key_type=request.key_type, key=named.key, host=named.host, port=named.port)
    return None


def _coordinator(
    image: MetadataImage, key_type: int, key: str, viewpoint: AtBroker, permits: Permits
) -> Coordinator:
    needed = _REQUIRED_PERMISSIONS.get(key_type)
    if needed is not None and not permits(needed[0], needed[1], key):
        return Coordinator(key=key, error_code=needed[2])
    if key_type == SHARE and not _is_share_key(key):
        return Coordinator(
            key=key,
            error_code=ErrorCode.invalid_request,
            error_message="the key of a share partition must have the form group:topicId:partition",
        )
    topic = image.topics.by_name(_TOPICS[key_type])
    if topic is None:
        broker = _topic_creator(image, key, viewpoint)
    else:
        partition = topic.partition(partition_of(key, sum(1 for _ in topic.indexes())))
        broker = None if partition is None else image.cluster.broker(partition.leader)
    endpoint = None if broker is None or broker.fenced else visible_endpoint(broker, viewpoint)
    if broker is None or endpoint is None:
        return Coordinator(key=key, error_code=ErrorCode.coordinator_not_available)
    return Coordinator(key=key, node_id=broker.id, host=endpoint.host, port=endpoint.port)


def _topic_creator(image: MetadataImage, key: str, viewpoint: AtBroker) -> BrokerRegistration | None:
    """A broker that can create the internal topic; keys are spread over all such brokers."""
    candidates = [
        broker
        for _, broker in sorted(image.cluster.brokers.items())
        if not broker.is_lightweight and not broker.fenced and visible_endpoint(broker, viewpoint) is not None
    ]
    return candidates[partition_of(key, len(candidates))] if candidates else None


def partition_of(key: str, count: int) -> int:
    """The key's partition in an internal topic with `count` partitions, from Java's `String.hashCode` as in Kafka.

    >>> partition_of("polygenelubricants", 50)  # its hash code is -2**31, which has no absolute value in 32 bits
    0
    """
    code = 0
    units = key.encode("utf-16-be", "surrogatepass")
    for position in range(0, len(units), 2):
        code = (31 * code + (units[position] << 8 | units[position + 1])) & 0xFFFFFFFF
    signed = code - (1 << 32) if code >> 31 else code
    return 0 if signed == -(1 << 31) else abs(signed) % count


def _is_share_key(key: str) -> bool:
    """Whether it has the form group:topicId:partition. As in Kafka, the group may have colons."""
    rest, _, partition = key.rpartition(":")
    group, _, topic_id = rest.rpartition(":")
    return bool(group.strip()) and is_uuid_text(topic_id) and partition.isascii() and partition.isdigit()
