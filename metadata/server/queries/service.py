"""Answers the reads that depend on an image only, at every kind of node (shell: large ones run in a thread).

The servers decide which clients may read at which time; this module knows what each response depends on.
"""

import itertools
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import attrs

from quorate.metadata.acls.permissions import permit_everything
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.call import Call, described_by
from quorate.metadata.network.workers import Worker
from quorate.metadata.protocol import cluster, configs, tokens, topics
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.configs import ListConfigResourcesRequest
from quorate.metadata.protocol.credentials import DescribeUserScramCredentialsRequest
from quorate.metadata.protocol.quotas import DescribeClientQuotasRequest
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.metadata.server.access.authorization import RequestAuthorizer
from quorate.metadata.server.queries.acls import answer_describe_acls
from quorate.metadata.server.queries.cluster import answer_describe_cluster
from quorate.metadata.server.queries.config_resources import answer_list_config_resources
from quorate.metadata.server.queries.configs import DescribingNode, answer_describe_configs
from quorate.metadata.server.queries.cost import SLOW_PARTITIONS, cost_of
from quorate.metadata.server.queries.credentials import answer_user_scram_credentials
from quorate.metadata.server.queries.large_queries import SlowReads, sources_of
from quorate.metadata.server.queries.metadata import answer_metadata, may_make, unknown_names
from quorate.metadata.server.queries.quotas import answer_client_quotas
from quorate.metadata.server.queries.reassignments import answer_partition_reassignments
from quorate.metadata.server.queries.tokens import answer_describe_tokens
from quorate.metadata.server.queries.topic_partitions import answer_topic_partitions
from quorate.metadata.server.queries.viewpoint import Viewpoint

SAME_EVERYWHERE: Final[Mapping[type, Callable[[MetadataImage, Any], Any]]] = {
    DescribeAclsRequest: answer_describe_acls,
    DescribeClientQuotasRequest: answer_client_quotas,
    DescribeUserScramCredentialsRequest: answer_user_scram_credentials,
    ListPartitionReassignmentsRequest: answer_partition_reassignments,
    ListConfigResourcesRequest: answer_list_config_resources,
}
"""Responses that depend on the image only, not on the node or the client."""

MAX_TOPICS_MADE: Final = 100
"""For one Metadata request; its client asks again for the others."""

Read = Callable[[Call, MetadataImage], Any]
"""A response. May raise RequestRejected."""


@attrs.frozen(kw_only=True)
class Reader:
    """Who answers."""

    gate: RequestAuthorizer
    viewpoint: Callable[[Call], Viewpoint]
    """Where a client stands."""
    describing: DescribingNode
    token_secret: str | None = attrs.field(repr=False)
    makes_topics: bool = False
    """Whether topics that are asked for and do not exist are made."""


class ImageReads:
    """See the module's docstring."""

    def __init__(self, reader: Reader, slow: SlowReads, more: Mapping[type, Read] | None = None) -> None:
        """`more`: what only this server answers."""
        self._reader = reader
        self._slow = slow
        self._reads: Final[Mapping[type, Read]] = {
            cluster.MetadataRequest: self._metadata,
            cluster.DescribeClusterRequest: self._describe_cluster,
            topics.DescribeTopicPartitionsRequest: self._describe_topic_partitions,
            configs.DescribeConfigsRequest: self._describe_configs,
            tokens.DescribeDelegationTokenRequest: self._describe_tokens,
            **dict.fromkeys(SAME_EVERYWHERE, _same_everywhere),
            **(more or {}),
        }
        self.kinds: Final = frozenset(self._reads)
        """The requests that are answered here."""

    def answer(
        self, call: Call, image: MetadataImage, make_topic: Callable[[str], None] | None = None
    ) -> None:
        """From one image; in a thread what would hold up elections and sessions.

        `make_topic` is called for names that the call asks for, that are no topics yet, and that its client may create.
        """
        request, reader = call.request, self._reader
        read = self._reads[type(request)]
        if (
            make_topic is not None
            and isinstance(request, cluster.MetadataRequest)
            and self._makes_topics(request)
        ):
            self._make_topics(call, image, make_topic)
        cost = cost_of(request, image, authorizes=reader.gate.authorizes)
        if cost > SLOW_PARTITIONS:
            asked_from = (reader.viewpoint(call), reader.gate.sees(call), described_by(call))
            self._slow.answer(call, lambda: read(call, image), sources_of(request, image, asked_from))
        else:
            self._slow.answer_quick(call, lambda call: read(call, image), cost + call.elements)

    def _make_topics(self, call: Call, image: MetadataImage, make_topic: Callable[[str], None]) -> None:
        def make_all(names: list[str]) -> None:
            for name in names:
                make_topic(name)

        find = partial(self._topics_to_make, call, image)
        if call.uses_workers and call.elements > SLOW_PARTITIONS:
            Worker.DECODER.submit(find, make_all)  # the next large request waits for it, which bounds these
        else:
            make_all(find())

    def _topics_to_make(self, call: Call, image: MetadataImage) -> list[str]:
        permits = self._reader.gate.permits(call)
        names = unknown_names(image, call.request, permits)
        allowed = (name for name in names if may_make(permits, name, log_if_denied=False))
        return [*itertools.islice(allowed, MAX_TOPICS_MADE)]

    def _makes_topics(self, request: cluster.MetadataRequest) -> bool:
        return self._reader.makes_topics and request.allow_auto_topic_creation

    def _metadata(self, call: Call, image: MetadataImage) -> Any:
        permits = self._reader.gate.permits(call)
        not_made: frozenset[str] = frozenset()
        if permits is not permit_everything and self._makes_topics(call.request):
            names = unknown_names(image, call.request, permits)
            not_made = frozenset(name for name in names if not may_make(permits, name))
        return answer_metadata(
            image,
            call.request,
            self._reader.viewpoint(call),
            call.api_version,
            permits,
            may_not_make=not_made,
        )

    def _describe_cluster(self, call: Call, image: MetadataImage) -> Any:
        reader = self._reader
        return answer_describe_cluster(image, call.request, reader.viewpoint(call), reader.gate.permits(call))

    def _describe_topic_partitions(self, call: Call, image: MetadataImage) -> Any:
        reader = self._reader
        return answer_topic_partitions(image, call.request, reader.viewpoint(call), reader.gate.permits(call))

    def _describe_configs(self, call: Call, image: MetadataImage) -> Any:
        node = self._reader.describing
        if call.forwarded_by is not None:
            node = node.standing_for(call.forwarded_by.broker_id, call.forwarded_by.configs)
        return answer_describe_configs(image, call.request, node, self._reader.gate.permits(call))

    def _describe_tokens(self, call: Call, image: MetadataImage) -> Any:
        return answer_describe_tokens(
            image,
            call.request,
            principal=call.principal,
            by_token=call.by_token,
            permits=self._reader.gate.permits(call),
            secret=self._reader.token_secret,
        )


def _same_everywhere(call: Call, image: MetadataImage) -> Any:
    return SAME_EVERYWHERE[type(call.request)](image, call.request)
