"""Handles requests at a controller that has no log yet, because it is waiting for automatic quorum bootstrap (shell).

It advertises the APIs of a running controller, because clients and brokers take a missing API as final. Their requests
get the retriable errors of a controller that is not the active one.
"""

from collections.abc import Callable
from typing import Any, Final

import attrs

from quorate.controller.bootstrap.queries import to_response
from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.table import HANDLERS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import cluster, configs, envelope, raft, tokens, topics
from quorate.metadata.protocol.bootstrap import DescribeBootstrapRequest
from quorate.metadata.protocol.leader_move import MoveLeaderRequest
from quorate.network.call import Call
from quorate.raft.bootstrap.machine import Query
from quorate.raft.bootstrap.reports import Report
from quorate.raft.core.election_state import NOT_BEGUN
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.authorizer_loading import load_custom_authorizer
from quorate.server.queries.api_versions import api_versions_response
from quorate.server.queries.image_reads import IMAGE_ONLY_READS

NOT_BOOTSTRAPPED: Final = "this controller has no log yet, and is waiting for the other controllers"
"""The error message before bootstrap. It has no details, because the client may be unauthorized."""

_REQUESTS: Final[tuple[Any, ...]] = (
    *raft.RAFT_REQUESTS,
    *HANDLERS,
    *IMAGE_ONLY_READS,
    DescribeBootstrapRequest,
    MoveLeaderRequest,
    cluster.DescribeClusterRequest,
    cluster.MetadataRequest,
    configs.DescribeConfigsRequest,
    envelope.EnvelopeRequest,
    raft.DescribeQuorumRequest,
    tokens.DescribeDelegationTokenRequest,
    topics.DescribeTopicPartitionsRequest,
)


class WaitingService:
    """Handles requests until the controller has a log. Implements `call.Service`.

    There are no ACLs yet, so the standard authorizer allows only super users.
    """

    def __init__(self, config: ControllerConfig, on_query: Callable[[Query], Report]) -> None:
        self.serves = frozenset(request_type.api_key for request_type in _REQUESTS)
        self.why = "it is asking its peers"
        """The reason for waiting, which `quorate quorum status` shows."""
        self._node_id = config.node_id
        self._on_query = on_query
        self._authorizer = RequestAuthorizer(
            config.authorizer,
            lambda: None,
            at_controller=True,
            hook=load_custom_authorizer(config),
        )

    def api_versions(
        self, listener_name: str, request: cluster.ApiVersionsRequest | None = None
    ) -> cluster.ApiVersionsResponse:
        api_keys = (*self.serves, cluster.ApiVersionsRequest.api_key)
        response = api_versions_response(MetadataImage.EMPTY, api_keys, kraft_version=0)
        return attrs.evolve(response, quorum_epoch=0, log_began_ms=NOT_BEGUN, waiting_node_id=self._node_id)

    def handle(self, call: Call) -> None:
        request = call.request
        if isinstance(request, DescribeBootstrapRequest | raft.DescribeQuorumRequest):
            self._describe(call)
        elif isinstance(request, cluster.MetadataRequest) and request.topics == ():
            call.respond(cluster.MetadataResponse())
        elif type(request) in HANDLERS:
            call.reject(ErrorCode.not_controller, NOT_BOOTSTRAPPED)
        else:
            call.reject_as_retriable(NOT_BOOTSTRAPPED)

    def _describe(self, call: Call) -> None:
        if not self._authorizer.authorize(call, self._describe):
            return
        if isinstance(call.request, DescribeBootstrapRequest):
            query = Query(node_id=call.request.node_id, is_confirming=call.request.is_confirming)
            call.respond(to_response(self._on_query(query)))
        else:
            remark = f"controller {self._node_id} has no log yet, and is waiting: {self.why}"
            call.respond(
                raft.DescribeQuorumResponse(error_code=ErrorCode.not_leader_or_follower, remarks=remark)
            )
