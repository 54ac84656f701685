"""An estimate of the work of a request, before its handler runs.

The unit is the work of one record, some tens of microseconds. The estimate bounds what one turn takes, and decides
which requests run in a worker thread. It counts the request's bytes, and what its handler visits in the image.
"""

from typing import Any, Final

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.acls import deletion_cost
from quorate.controller.handlers.context import MIN_ISR, PARTITIONS_PER_SLICE
from quorate.controller.handlers.elections import cost_of_electing_all
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import key_for
from quorate.metadata.configs.losses import DEFAULT_KEYS
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import acls, brokers, configs, features, tokens, topics

LONG_REQUEST_COST: Final = 1_000
"""A request that costs more runs in a worker thread."""

_BYTES_PER_UNIT: Final = 8
_BYTES_PER_ISR: Final = 64
_VALUE_BYTES_PER_UNIT: Final = 64
_VISITS_PER_UNIT: Final = 10
_FREED_PER_UNIT: Final = 30
_REPLICAS_PER_UNIT: Final = 3
_SUGGESTION_COST: Final = 200
"""The error for the first unknown key of a resource suggests a similar key."""
_NEW_TOPIC_COST: Final = 5
"""The base cost of a new topic, whose response has about forty configs."""
_CONFIG_REQUESTS: Final = (configs.IncrementalAlterConfigsRequest, configs.AlterConfigsRequest)
_SESSION_REQUESTS: Final = (
    brokers.BrokerHeartbeatRequest,
    brokers.BrokerRegistrationRequest,
    brokers.UnregisterBrokerRequest,
    brokers.ControllerRegistrationRequest,
    brokers.UnregisterControllerRequest,
)
"""Requests that never run in a worker thread. Their handlers read state that the event loop changes, and limit
their own work.
"""


def cost_of(request: Any, size_bytes: int, image: MetadataImage, config: ControllerConfig) -> int:
    """Estimates the cost of a request. This is fast for any request."""
    cost = size_bytes // _BYTES_PER_UNIT
    if isinstance(request, _CONFIG_REQUESTS) and cost <= LONG_REQUEST_COST:
        for resource in request.resources:
            cost += _resource_cost(resource, image)
        return cost
    if isinstance(request, _SESSION_REQUESTS):
        visits = min(image.topics.partition_count, PARTITIONS_PER_SLICE)
        return min(LONG_REQUEST_COST, cost + visits // _VISITS_PER_UNIT)
    if isinstance(request, brokers.AlterPartitionRequest):
        return size_bytes // _BYTES_PER_ISR
    if cost > LONG_REQUEST_COST:
        return cost
    return cost + _image_cost(request, image, config)


def _image_cost(request: Any, image: MetadataImage, config: ControllerConfig) -> int:
    match request:
        case topics.CreateTopicsRequest():
            return sum([_new_topic_cost(topic, image, config) for topic in request.topics])
        case topics.CreatePartitionsRequest():
            return sum([_new_partitions_cost(topic, image) for topic in request.topics])
        case topics.DeleteTopicsRequest():
            deleted = [
                image.topics.by_name(target.name or "") or image.topics.by_id(target.topic_id)
                for target in request.topics
            ]
            topic_rows = [topic.rows for topic in deleted if topic is not None]
            neighbours = sum([len(rows) for rows in topic_rows if type(rows) is range])  # freed together
            return (
                neighbours // _FREED_PER_UNIT + (sum(map(len, topic_rows)) - neighbours) // _VISITS_PER_UNIT
            )
        case topics.ElectLeadersRequest() if request.topic_partitions is None:
            return cost_of_electing_all(image, request.election_type)
        case acls.DeleteAclsRequest():
            return deletion_cost(image.acls, request)
        case tokens.RenewDelegationTokenRequest() | tokens.ExpireDelegationTokenRequest():
            return 0 if image.tokens.hmac_indexes else len(image.tokens.by_id)
        case features.UpdateFeaturesRequest():
            return (len(image.configs) + image.topics.partition_count) // _VISITS_PER_UNIT
        case _:
            return 0


def _resource_cost(
    resource: configs.AlterConfigsResource | configs.IncrementalAlterConfigsResource, image: MetadataImage
) -> int:
    """Estimates the cost of altering one resource.

    Its current configs are validated too, and a change of min.insync.replicas clears eligible leader replicas.
    """
    current = image.configs.of(resource.resource_type, resource.resource_name)
    cost, concerns_min_isr, has_patterns = len(current), MIN_ISR in current, "match" in current
    if cost <= LONG_REQUEST_COST:
        cost += sum(map(len, current.values())) // _VALUE_BYTES_PER_UNIT
    has_unknown_key = False
    for entry in resource.configs:
        if entry.name == MIN_ISR:
            concerns_min_isr = True
        elif entry.name == "match":
            has_patterns = True
        if key_for(resource.resource_type, entry.name) is None:
            has_unknown_key = True
    if has_patterns and resource.resource_type == ResourceType.CLIENT_METRICS:
        return LONG_REQUEST_COST + 1  # its regular expressions are compiled
    if has_unknown_key:
        cost += _SUGGESTION_COST
    if resource.resource_type == BROKER and image.configs.guardrails:
        named = {entry.name for entry in resource.configs}
        if any(key in named or key in current for key in DEFAULT_KEYS):
            cost += image.topics.topic_count  # the search for a protected topic that inherits it
    if concerns_min_isr:
        topic = image.topics.by_name(resource.resource_name)
        cost += (topic or image.topics).partition_count // _VISITS_PER_UNIT
    return cost


def _new_topic_cost(topic: topics.CreatableTopic, image: MetadataImage, config: ControllerConfig) -> int:
    count = topic.num_partitions if topic.num_partitions > 0 else config.num_partitions
    factor = topic.replication_factor if topic.replication_factor > 0 else config.default_replication_factor
    placement = len(image.cluster.brokers) // _VISITS_PER_UNIT
    has_unknown_key = any(key_for(ResourceType.TOPIC, entry.name) is None for entry in topic.configs)
    config_cost = _SUGGESTION_COST if has_unknown_key else 0
    return _NEW_TOPIC_COST + placement + config_cost + count * max(1, factor // _REPLICAS_PER_UNIT)


def _new_partitions_cost(requested: topics.CreatePartitionsTopic, image: MetadataImage) -> int:
    topic = image.topics.by_name(requested.name)
    return 0 if topic is None else max(0, requested.count - topic.partition_count)
