"""Serves read requests from a metadata image, and triggers topic auto-creation for Metadata requests (shell).

Brokers and controllers both use this module, after deciding whether a client may read at this time. Expensive reads
run in a thread.
"""

import itertools
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import attrs

from quorate.metadata.acls.permissions import permit_everything
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import cluster, configs, tokens, topics
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.configs import ListConfigResourcesRequest
from quorate.metadata.protocol.credentials import DescribeUserScramCredentialsRequest
from quorate.metadata.protocol.quotas import DescribeClientQuotasRequest
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.network.call import Call, forwarded_configs
from quorate.network.supervision import survive
from quorate.network.workers import Worker
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.queries.acls import describe_acls_response
from quorate.server.queries.cluster import describe_cluster_response
from quorate.server.queries.config_resources import list_config_resources_response
from quorate.server.queries.configs import DescribingNode, describe_configs_response
from quorate.server.queries.cost import SLOW_READ_COST, cost_of
from quorate.server.queries.credentials import user_scram_credentials_response
from quorate.server.queries.metadata import auto_creatable_topic_names, may_create, metadata_response
from quorate.server.queries.quotas import client_quotas_response
from quorate.server.queries.read_scheduler import ReadScheduler, sources_of
from quorate.server.queries.reassignments import partition_reassignments_response
from quorate.server.queries.tokens import describe_tokens_response
from quorate.server.queries.topic_partitions import topic_partitions_response
from quorate.server.queries.viewpoint import Viewpoint

IMAGE_ONLY_READS: Final[Mapping[type, Callable[[MetadataImage, Any], Any]]] = {
    DescribeAclsRequest: describe_acls_response,
    DescribeClientQuotasRequest: client_quotas_response,
    DescribeUserScramCredentialsRequest: user_scram_credentials_response,
    ListPartitionReassignmentsRequest: partition_reassignments_response,
    ListConfigResourcesRequest: list_config_resources_response,
}
"""Responses that depend on the image only, not on the node or the client."""

MAX_AUTO_CREATED_TOPICS: Final = 100
"""The most topics that one Metadata request creates. Its client asks again for the others."""

Read = Callable[[Call, MetadataImage], Any]
"""Builds a response. May raise RequestRejected."""


@attrs.frozen(kw_only=True)
class ReadContext:
    """The parts of the responding node that reads need besides the image."""

    authorizer: RequestAuthorizer
    viewpoint: Callable[[Call], Viewpoint]
    """The node and the listener that a client is connected to."""
    describing: DescribingNode
    token_secret: str | None = attrs.field(repr=False)
    creates_topics: bool = False
    """Whether a Metadata request creates the missing topics that it names."""


class ImageReads:
    """Maps each read request to the function that builds its response."""

    def __init__(
        self, context: ReadContext, scheduler: ReadScheduler, more: Mapping[type, Read] | None = None
    ) -> None:
        """Builds the dispatch table. `more` adds the reads that only this server supports."""
        self._context = context
        self._scheduler = scheduler
        self._reads: Final[Mapping[type, Read]] = {
            cluster.MetadataRequest: self._metadata,
            cluster.DescribeClusterRequest: self._describe_cluster,
            topics.DescribeTopicPartitionsRequest: self._describe_topic_partitions,
            configs.DescribeConfigsRequest: self._describe_configs,
            tokens.DescribeDelegationTokenRequest: self._describe_tokens,
            **dict.fromkeys(IMAGE_ONLY_READS, _image_only_read),
            **(more or {}),
        }
        self.kinds: Final = frozenset(self._reads)
        """The supported request types."""

    def serve(
        self, call: Call, image: MetadataImage, create_topic: Callable[[str], None] | None = None
    ) -> None:
        """Responds from one image. A read that would delay elections and heartbeats runs in a thread.

        `create_topic` is called for each requested topic that does not exist and that the client may create.
        """
        request, context = call.request, self._context
        read = self._reads[type(request)]
        if (
            create_topic is not None
            and isinstance(request, cluster.MetadataRequest)
            and self._creates_topics(request)
        ):
            self._create_topics(call, image, create_topic)
        cost = cost_of(request, image, authorizes=context.authorizer.authorizes)
        if cost > SLOW_READ_COST:
            client_key = (
                context.viewpoint(call),
                context.authorizer.cache_key(call),
                forwarded_configs(call),
            )
            # A custom authorizer's decisions may change while the image stays the same.
            sources = sources_of(request, image, client_key) if call.verdicts is None else None
            self._scheduler.submit_slow(call, lambda: read(call, image), sources)
        else:
            self._scheduler.submit_quick(call, lambda call: read(call, image), cost + call.elements)

    def _create_topics(self, call: Call, image: MetadataImage, create_topic: Callable[[str], None]) -> None:
        def create_all(names: list[str]) -> None:
            for name in names:
                create_topic(name)

        find = partial(self._topics_to_create, call, image)
        if call.uses_workers and call.elements > SLOW_READ_COST:
            # The next large request waits for the same worker, which limits how many of these jobs queue up.
            Worker.DECODER.submit(find, create_all, partial(survive, "creating topics automatically"))
        else:
            create_all(find())

    def _topics_to_create(self, call: Call, image: MetadataImage) -> list[str]:
        permits = self._context.authorizer.permits(call)
        names = auto_creatable_topic_names(image, call.request, permits)
        allowed = (name for name in names if may_create(permits, name, log_if_denied=False))
        return [*itertools.islice(allowed, MAX_AUTO_CREATED_TOPICS)]

    def _creates_topics(self, request: cluster.MetadataRequest) -> bool:
        return self._context.creates_topics and request.allow_auto_topic_creation

    def _metadata(self, call: Call, image: MetadataImage) -> Any:
        permits = self._context.authorizer.permits(call)
        denied: frozenset[str] = frozenset()
        if permits is not permit_everything and self._creates_topics(call.request):
            names = auto_creatable_topic_names(image, call.request, permits)
            denied = frozenset(name for name in names if not may_create(permits, name))
        return metadata_response(
            image,
            call.request,
            self._context.viewpoint(call),
            call.api_version,
            permits,
            may_not_create=denied,
        )

    def _describe_cluster(self, call: Call, image: MetadataImage) -> Any:
        context = self._context
        return describe_cluster_response(
            image, call.request, context.viewpoint(call), context.authorizer.permits(call)
        )

    def _describe_topic_partitions(self, call: Call, image: MetadataImage) -> Any:
        context = self._context
        return topic_partitions_response(
            image, call.request, context.viewpoint(call), context.authorizer.permits(call)
        )

    def _describe_configs(self, call: Call, image: MetadataImage) -> Any:
        node = self._context.describing
        if call.zk_mode_broker is not None:
            node = node.on_behalf_of(call.zk_mode_broker.broker_id, call.zk_mode_broker.configs)
        return describe_configs_response(image, call.request, node, self._context.authorizer.permits(call))

    def _describe_tokens(self, call: Call, image: MetadataImage) -> Any:
        return describe_tokens_response(
            image,
            call.request,
            principal=call.principal,
            by_token=call.by_token,
            permits=self._context.authorizer.permits(call),
            secret=self._context.token_secret,
        )


def _image_only_read(call: Call, image: MetadataImage) -> Any:
    return IMAGE_ONLY_READS[type(call.request)](image, call.request)
