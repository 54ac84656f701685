"""The request handler of a lightweight broker: serves reads from the published image, and forwards other requests,
such as writes and DescribeQuorum, to the active controller (shell).

ApiVersions lists only the APIs that work. This broker stores no topic data, so Produce, Fetch and the coordinator
APIs are left out. A forwarded API has only the versions that the active controller supports too (KIP-590). If other
brokers store topic data, this broker also supports the requests that their clients send to any broker:
FindCoordinator, InitProducerId and ListTransactions. Clients would otherwise consider it too old and fail.
"""

from collections.abc import Callable
from typing import Any, Final

from quorate.broker.auto_topic_creator import AutoTopicCreator
from quorate.broker.config import BrokerConfig
from quorate.broker.cordoning import check_cordoning
from quorate.broker.forwarder import Forwarder
from quorate.broker.log_dirs import describe_log_dirs
from quorate.metadata.errors import RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import cluster, coordinators, groups, log_dirs
from quorate.metadata.protocol.raft import DescribeQuorumRequest
from quorate.metadata.protocol.table import APIS
from quorate.network.call import Call, respond_to_read
from quorate.raft.status.quorum import QuorumStatus
from quorate.server.access.actions import image_to_read
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.authorizer_loading import load_custom_authorizer
from quorate.server.queries.api_versions import api_versions_response, rebootstrap_response
from quorate.server.queries.configs import DescribingNode
from quorate.server.queries.coordinators import Redirect, find_coordinator_response, redirect_of
from quorate.server.queries.image_reads import ImageReads, ReadContext
from quorate.server.queries.quorum import describe_quorum_response
from quorate.server.queries.read_scheduler import ReadScheduler
from quorate.server.queries.viewpoint import AtBroker

_DATA_CLIENT_APIS: Final = frozenset(
    request_type.api_key
    for request_type in (
        coordinators.FindCoordinatorRequest,
        coordinators.InitProducerIdRequest,
        coordinators.ListTransactionsRequest,
    )
)
"""Supported only while some broker in the cluster stores topic data."""


class BrokerServer:
    """Handles the requests that reach a broker. Implements `call.Service`."""

    def __init__(
        self,
        *,
        config: BrokerConfig,
        cluster_id: str,
        image: Callable[[], MetadataImage],
        published: Callable[[], MetadataImage | None],
        forwarder: Forwarder,
        scheduler: ReadScheduler,
        kraft_version: Callable[[], int],
        quorum: Callable[[], QuorumStatus],
        controller_versions: Callable[[], cluster.ApiVersionsResponse | None],
        repeat_lookup: Callable[[str, Redirect], None],
    ) -> None:
        """`image`: the published image, empty before the first; `published`: the same, but None before the first.
        `quorum`: this broker's view of it; `controller_versions`: the active controller's ApiVersions response.
        `repeat_lookup` gets the client's listener name, and may be called in a worker thread.
        """
        self._config = config
        self._cluster_id = cluster_id
        self._image = image
        self._forwarder = forwarder
        self._authorizer = RequestAuthorizer(
            config.authorizer,
            published,
            at_controller=False,
            hook=load_custom_authorizer(config),
        )
        self._kraft_version = kraft_version
        self._quorum = quorum
        self._controller_versions = controller_versions
        self._repeat_lookup = repeat_lookup
        self._topic_creator = AutoTopicCreator(config, forwarder)
        self._reads = ImageReads(
            ReadContext(
                authorizer=self._authorizer,
                viewpoint=self._viewpoint,
                describing=DescribingNode(
                    node_id=config.node_id, static=config.static, own_keys=type(config).own_keys()
                ),
                token_secret=config.delegation_token_secret_key,
                creates_topics=config.auto_create_topics_enable,
            ),
            scheduler,
            {
                log_dirs.DescribeLogDirsRequest: self._describe_log_dirs,
                groups.ListGroupsRequest: self._list_groups,
                coordinators.FindCoordinatorRequest: self._find_coordinator,
                coordinators.ListTransactionsRequest: self._list_transactions,
            },
        )
        forwarded = (key for key, api in APIS.items() if api.forwardable)
        self.serves = frozenset((*(request_type.api_key for request_type in self._reads.kinds), *forwarded))  # type: ignore[attr-defined]

    def api_versions(
        self, listener_name: str, request: cluster.ApiVersionsRequest | None = None
    ) -> cluster.ApiVersionsResponse:
        rebootstrap = rebootstrap_response(request, broker=(self._cluster_id, self._config.node_id))
        if rebootstrap is not None:
            return rebootstrap
        image = self._image()
        serves = self.serves if image.cluster.has_data else self.serves - _DATA_CLIENT_APIS
        return api_versions_response(
            image,
            (*serves, cluster.ApiVersionsRequest.api_key),
            kraft_version=self._kraft_version(),
            controller=self._controller_versions(),
        )

    def handle(self, call: Call) -> None:
        if isinstance(call.request, DescribeQuorumRequest) and self._quorum().leader_id < 0:
            # Without a leader this broker responds from its own view of the quorum.
            if self._authorizer.authorize(call, self.handle):
                respond_to_read(call, lambda call: describe_quorum_response(self._quorum(), call.request))
        elif type(call.request) not in self._reads.kinds:
            self._forward(call)
        elif self._authorizer.authorize(call, self.handle):
            image = image_to_read(call.verdicts, self._image())
            self._reads.serve(call, image, lambda name: self._topic_creator.create(name, call))

    def _forward(self, call: Call) -> None:
        """Forwards without authorization: the controller does that."""
        try:
            check_cordoning(call.request, self._config.node_id)
        except RequestRejected as rejection:
            call.reject(rejection.code, rejection.message)
        else:
            self._forwarder.forward(call)

    def _viewpoint(self, call: Call) -> AtBroker:
        return AtBroker(
            cluster_id=self._cluster_id, node_id=self._config.node_id, listener_name=call.listener_name
        )

    def _describe_log_dirs(self, call: Call, image: MetadataImage) -> Any:
        return describe_log_dirs(self._config.metadata_log_dir)

    def _list_groups(self, call: Call, image: MetadataImage) -> Any:
        """Returns no groups, because this broker coordinates none. kafka-configs lists groups before it describes
        them.
        """
        return groups.ListGroupsResponse()

    def _find_coordinator(self, call: Call, image: MetadataImage) -> Any:
        permits = self._authorizer.permits(call)
        response = find_coordinator_response(
            image, call.request, self._viewpoint(call), call.api_version, permits
        )
        if (redirect := redirect_of(image, call.request, response)) is not None:
            call.closes_connection = True
            self._repeat_lookup(call.listener_name, redirect)
        return response

    def _list_transactions(self, call: Call, image: MetadataImage) -> Any:
        """Returns no transactions. Clients ask every broker, and only coordinators validate state names."""
        return coordinators.ListTransactionsResponse()
