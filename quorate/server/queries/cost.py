"""Estimates the CPU cost of a read request, such as Metadata or DescribeConfigs, which decides whether it runs on
the event loop or in a worker thread (pure).

The unit is the work of encoding one partition in Metadata without a byte template, about ten microseconds. The
estimate counts the request's elements and the parts of the image that the response visits. Computing it takes
little time for any request.
"""

from typing import Any, Final

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.cluster import DescribeClusterRequest, MetadataRequest
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    ListConfigResourcesRequest,
)
from quorate.metadata.protocol.coordinators import FindCoordinatorRequest
from quorate.metadata.protocol.credentials import DescribeUserScramCredentialsRequest
from quorate.metadata.protocol.quotas import DescribeClientQuotasRequest
from quorate.metadata.protocol.raft import DescribeQuorumRequest
from quorate.metadata.protocol.tokens import DescribeDelegationTokenRequest
from quorate.metadata.protocol.topics import DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest
from quorate.server.queries.quotas import quota_candidates
from quorate.server.queries.topic_partitions import MAX_PARTITIONS_PER_PAGE

SLOW_READ_COST: Final = 2_000
"""A read that costs more (about 20 ms) is a slow one."""
SLOW_RESOURCES: Final = 50
"""The configs of more topics are a slow read; `kafka-topics --describe` asks for those of all topics."""
SLOW_ACLS: Final = 500
"""Filtering and listing more ACLs, quotas, credentials or tokens is a slow read."""

_SLOW: Final = SLOW_READ_COST + 1
_PER_RESOURCE: Final = SLOW_READ_COST // SLOW_RESOURCES
_PER_BROKER_RESOURCE: Final = 10 * _PER_RESOURCE
_PER_ENTRY: Final = SLOW_READ_COST // SLOW_ACLS
_PER_AUTHORIZED_TOPIC: Final = 5
"""The authorized operations of a topic take eight decisions."""
_KEY_CHARACTERS_PER_UNIT: Final = 50
_BROKERS_PER_UNIT: Final = 10


def cost_of(request: Any, image: MetadataImage, *, authorizes: bool = False) -> int:
    """Estimates the cost of a read. `authorizes` says whether ACLs decide which topics the client sees."""
    match request:
        case MetadataRequest():
            return _metadata_cost(request, image, authorizes)
        case DescribeConfigsRequest():
            return sum(
                [_resource_cost(resource, image) for resource in request.resources[: SLOW_RESOURCES + 1]]
            )
        case DescribeTopicPartitionsRequest():
            # A page skips the topics that the client may not see, however many there are.
            skipped = (
                image.topics.topic_count * _PER_AUTHORIZED_TOPIC if authorizes and not request.topics else 0
            )
            page = min(
                image.topics.partition_count,
                max(request.response_partition_limit, 0),
                MAX_PARTITIONS_PER_PAGE,
            )
            return max(page, skipped, len(request.topics) * _PER_AUTHORIZED_TOPIC)
        case ListPartitionReassignmentsRequest():
            if request.topics is None:
                return image.topics.partition_count
            return sum([max(1, len(topic.partition_indexes)) for topic in request.topics[:_SLOW]])
        case FindCoordinatorRequest():
            per_key = _PER_ENTRY + len(image.cluster.brokers) // _BROKERS_PER_UNIT
            return sum(
                [per_key + len(key) // _KEY_CHARACTERS_PER_UNIT for key in request.coordinator_keys[:_SLOW]]
            )
        case _:
            return _listing_cost(request, image)


def _listing_cost(request: Any, image: MetadataImage) -> int:
    match request:
        case DescribeClusterRequest():
            return len(image.cluster.brokers)
        case DescribeQuorumRequest():
            # It lists up to 10,000 observers, and reads the node's state, which a thread may not do.
            return SLOW_READ_COST
        case DescribeAclsRequest():
            return image.acls.search_cost(convert_acl(request, AclFilter)) * _PER_ENTRY
        case DescribeClientQuotasRequest():
            return len(quota_candidates(image, request)) * _PER_ENTRY
        case DescribeUserScramCredentialsRequest():
            return len(request.users or image.credentials.by_user) * _PER_ENTRY
        case DescribeDelegationTokenRequest():
            if len(image.tokens.by_id) > SLOW_ACLS:
                return _SLOW
            renewers = sum([len(token.renewers) for token in image.tokens.by_id.values()])
            return len(image.tokens.by_id) * _PER_ENTRY + renewers + len(request.owners or ())
        case ListConfigResourcesRequest():
            return image.topics.topic_count + len(image.configs) + len(request.resource_types)
        case _:
            return 0


def _metadata_cost(request: MetadataRequest, image: MetadataImage, authorizes: bool) -> int:
    topics = image.topics
    per_topic = _PER_AUTHORIZED_TOPIC if authorizes and request.include_topic_authorized_operations else 0
    brokers = len(image.cluster.brokers)
    if not request.topics:  # all of them, or (but for version 0) none: that response is cached
        return brokers + topics.partition_count + topics.topic_count * per_topic
    named = [
        topics.by_name(topic.name or "") or topics.by_id(topic.topic_id) for topic in request.topics[:_SLOW]
    ]
    return brokers + sum([per_topic + (1 if topic is None else topic.partition_count) for topic in named])


def _resource_cost(resource: DescribeConfigsResource, image: MetadataImage) -> int:
    base_cost = _PER_BROKER_RESOURCE if resource.resource_type == ResourceType.BROKER else _PER_RESOURCE
    overrides = image.configs.of(resource.resource_type, resource.resource_name)
    return base_cost + len(overrides) + len(resource.configuration_keys or ())
