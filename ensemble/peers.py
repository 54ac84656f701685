"""The port on which members reach each other: Raft's requests, Forward, DescribeMember (shell).

It also answers what `quorate quorum` asks a controller.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

import attrs

from quorate.ensemble.agreement import Findings, Rivals, describe_member
from quorate.ensemble.config import NO_ENDPOINT, MemberConfig
from quorate.ensemble.forward import (
    Forward,
    NotTaken,
    OnResult,
    Result,
    Taken,
    read_forward,
    read_taken,
    write_forward,
    write_taken,
)
from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.member import Member
from quorate.ensemble.settings import LISTENER
from quorate.metadata.clock import wall_ms
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import Endpoint
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.accepting import RateLimitedWarnings, connection_budget
from quorate.metadata.network.addresses import Address, SecurityProtocol
from quorate.metadata.network.call import Call, Service
from quorate.metadata.network.connection import ClientSecurity, Connection, Failure, connect
from quorate.metadata.network.connection_limits import ConnectionLimiter, Limits
from quorate.metadata.network.link_pool import LinkPool
from quorate.metadata.network.listener import Listener
from quorate.metadata.network.security.client_login import ClientLogin
from quorate.metadata.network.security.credentials import CredentialStore
from quorate.metadata.network.security.listener_security import ListenerSecurity
from quorate.metadata.network.security.settings import ClientSettings, ListenerSettings
from quorate.metadata.protocol.cluster import (
    ApiVersionsRequest,
    ApiVersionsResponse,
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
)
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from quorate.metadata.protocol.ensemble import (
    DescribeMemberRequest,
    DescribeMemberResponse,
    ForwardRequest,
    ForwardResponse,
)
from quorate.metadata.protocol.raft import DescribeQuorumRequest, DescribeQuorumResponse
from quorate.metadata.protocol.table import offered
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.raft.disk.disk_speed import SLOW_FLUSH
from quorate.metadata.raft.fetch_codec import RequestReader
from quorate.metadata.raft.node import RaftNode
from quorate.metadata.server.queries.cluster import CONTROLLERS
from quorate.metadata.server.quorum_service import QuorumService
from quorate.metadata.zookeeper.lineage import is_successor

MAX_CONNECTIONS: Final = 256
"""Of the peers' listener. A member makes five to another."""
_MAX_PASSWORD_BYTES: Final = 1024
"""A client's whole first message is not longer."""
_MIB: Final = 1024 * 1024
_MAX_FRAME_BYTES: Final = MAX_REQUEST_BYTES + _MIB
"""A Forward: the largest request, after shorter ones."""
_FORWARD_REJECTED: Final = "a member's Forward was rejected"
_REJECTED_BY_LEADER: Final = "the leader has rejected a Forward, so requests of this member's clients wait"
_DESCRIBING: Final = (DescribeMemberRequest, DescribeQuorumRequest, MetadataRequest)
_OWN_REQUESTS: Final = (*_DESCRIBING, ForwardRequest, DescribeClusterRequest, DescribeConfigsRequest)


class PeerSecurity:
    """Both sides of the connections between members: plain, or mutual TLS."""

    def __init__(self, config: MemberConfig) -> None:
        self._tls = config.certificates.get(LISTENER)
        protocol = SecurityProtocol.PLAINTEXT if self._tls is None else SecurityProtocol.SSL
        self.login: Final = ClientLogin(ClientSettings(protocol=protocol), self._tls)
        budget = connection_budget()
        self.connections: Final = max(1, min(MAX_CONNECTIONS, budget.connections // 4))
        """Its share of the process's connections."""
        self._limits = Limits(
            connections=self.connections, spare_connections=budget.spare, frame_bytes=_MAX_FRAME_BYTES
        )

    def listener(self, service: Service) -> Listener:
        security = None
        if self._tls is not None:
            settings = ListenerSettings(name=LISTENER, protocol=SecurityProtocol.SSL)
            nobody = CredentialStore(plain_users={}, image=lambda: MetadataImage.EMPTY, wall_ms=wall_ms)
            security = ListenerSecurity(settings, nobody, wall_ms=wall_ms, tls=self._tls)
        return Listener(
            LISTENER,
            service,
            security=security,
            limiter=ConnectionLimiter(self._limits),
            decoder=lambda: RequestReader().decode,
        )


class WaitingService:
    """The `call.Service` of a member that waits for its peers. `cluster_id`: empty without a log."""

    def __init__(self, config: MemberConfig, cluster_id: str, rivals: Rivals) -> None:
        self.serves = frozenset(kind.api_key for kind in _DESCRIBING)
        self.why = "it asks its peers"
        self._config, self._cluster_id, self._rivals = config, cluster_id, rivals

    def api_versions(
        self, listener_name: str, request: ApiVersionsRequest | None = None
    ) -> ApiVersionsResponse:
        return ApiVersionsResponse(
            api_keys=offered((*self.serves, ApiVersionsRequest.api_key)),
            # Without an id, `quorum status` takes the member's disk for lost.
            replica_id=self._config.member_id if self._cluster_id else -1,
        )

    def handle(self, call: Call) -> None:
        if isinstance(call.request, MetadataRequest):
            call.respond(MetadataResponse(cluster_id=self._cluster_id or None))
        elif isinstance(call.request, DescribeQuorumRequest):
            remark = f"member {self._config.member_id} waits: {self.why}"
            call.respond(DescribeQuorumResponse(error_code=ErrorCode.not_leader_or_follower, remarks=remark))
        else:
            call.respond(describe_member(self._config, self._cluster_id, self._rivals))


class PeerService:
    """A `call.Service`. Whoever may connect is trusted, as in ZooKeeper."""

    def __init__(self, config: MemberConfig, node: RaftNode, member: Member, findings: Findings) -> None:
        self._config, self._node, self._member, self._findings = config, node, member, findings
        self._quorum, self._warnings = QuorumService(node), RateLimitedWarnings(LISTENER)
        self.serves = self._quorum.raft.serves | {kind.api_key for kind in _OWN_REQUESTS}

    def api_versions(
        self, listener_name: str, request: ApiVersionsRequest | None = None
    ) -> ApiVersionsResponse:
        response = self._quorum.raft.api_versions(listener_name, request)
        return attrs.evolve(response, api_keys=offered((*self.serves, ApiVersionsRequest.api_key)))

    def handle(self, call: Call) -> None:
        request = call.request
        if isinstance(request, ForwardRequest):
            self._forward(call, request)
        elif call.api_key in self._quorum.raft.serves:
            self._quorum.raft.handle(call)
        elif isinstance(request, DescribeMemberRequest):
            call.respond(self._describe_member(request))
        elif isinstance(request, DescribeQuorumRequest):
            response = self._quorum.describe_quorum(request)
            remarks = "\n".join([*response.remarks.splitlines(), *self._findings.problems, *self._low_disk()])
            warnings = "\n".join([*response.warnings.splitlines(), *self._missing_votes()])
            call.respond(attrs.evolve(response, remarks=remarks, warnings=warnings))
        elif isinstance(request, DescribeConfigsRequest):
            call.respond(self._describe_disk(request))
        else:
            call.respond(self._describe_members(request))

    def _describe_member(self, request: DescribeMemberRequest) -> DescribeMemberResponse:
        cluster_id, voters = self._node.config.cluster_id, self._node.voters.last.ids
        # A member that does not vote yet may not know all voters.
        is_missing = self._config.member_id in voters and request.member_id not in voters
        response = describe_member(self._config, cluster_id, self._findings.rivals)
        return attrs.evolve(response, awaits_sender=is_missing and is_successor(cluster_id))

    def _missing_votes(self) -> list[str]:
        """It is only a warning, because it is also a step of adding or removing a member."""
        listed = self._config.settings.voters
        missing = sorted(listed - set(self._node.voters.last.ids))
        if not missing or not self._node.leads:
            return []
        text = (
            f"The voters include only {len(listed) - len(missing)} of the {len(listed)} listed participants, so writes "
            f"reach fewer disks than the server lines say. Without a vote: member {', '.join(map(str, missing))}."
        )
        return [text]

    def _low_disk(self) -> list[str]:
        text = (
            f"The disk of member {self._config.member_id} is below quorate.free.space.floor.bytes. While it leads, "
            "the tree may only shrink. Free some space there."
        )
        return [text] if self._node.disk_low else []

    def _describe_members(self, request: MetadataRequest | DescribeClusterRequest) -> Any:
        """As controllers: the voters, and the members that have a server line."""
        voters, leader_id = self._node.voters.last, self._node.active_controller.leader_id
        found = {at: self._config.endpoint(at) for at in self._config.settings.servers}
        for at in voters.ids:
            if (endpoint := voters.endpoint(at)) is not None and endpoint != NO_ENDPOINT:
                found[at] = endpoint
        cluster_id, controller_id = self._node.config.cluster_id, -1 if leader_id is None else leader_id
        if isinstance(request, MetadataRequest):
            nodes = [
                MetadataResponseBroker(node_id=at, host=one.host, port=one.port) for at, one in found.items()
            ]
            return MetadataResponse(brokers=tuple(nodes), cluster_id=cluster_id, controller_id=controller_id)
        return DescribeClusterResponse(
            endpoint_type=request.endpoint_type,
            cluster_id=cluster_id,
            controller_id=controller_id,
            brokers=tuple(
                DescribeClusterBroker(broker_id=at, host=one.host, port=one.port)
                for at, one in found.items()
                if request.endpoint_type == CONTROLLERS
            ),
        )

    def _describe_disk(self, request: DescribeConfigsRequest) -> DescribeConfigsResponse:
        """Its speed is the only config that a member has."""
        seen = {SLOW_FLUSH: str(self._config.quorum.slow_flush_ms), **self._quorum.observed_disk()}
        configs = tuple(
            DescribeConfigsResourceResult(name=name, value=value, read_only=True, is_sensitive=False)
            for name, value in seen.items()
        )
        own = (ResourceType.BROKER, str(self._config.member_id))
        return DescribeConfigsResponse(
            results=tuple(
                DescribeConfigsResult(
                    resource_type=one.resource_type,
                    resource_name=one.resource_name,
                    error_code=ErrorCode.none if is_own else ErrorCode.invalid_request,
                    error_message=None if is_own else "This is a member of a ZooKeeper ensemble.",
                    configs=configs if is_own else (),
                )
                for one in request.resources
                for is_own in [(one.resource_type, one.resource_name) == own]
            )
        )

    def _forward(self, call: Call, request: ForwardRequest) -> None:
        def respond(result: Result) -> None:
            if isinstance(result, Taken):
                call.respond(ForwardResponse(data=write_taken(result)))
            else:
                call.reject(ErrorCode.not_leader_or_follower)

        if request.cluster_id != self._node.quorum_name:
            call.reject(ErrorCode.inconsistent_cluster_id, f"this is ensemble {self._node.quorum_name}")
            return
        try:
            forward = read_forward(request.epoch, request.data)
            _check_values(forward)
        except RemoteProtocolError as error:
            self._warnings.warn(_FORWARD_REJECTED, sender=call.client_id, why=str(error))
            call.reject(ErrorCode.invalid_request, str(error))
        else:
            self._member.serve_forward(forward, call.guard(respond))


def _check_values(forward: Forward) -> None:
    """Raises: RemoteProtocolError: no member would have sent it."""
    for one in forward.handshakes:
        if one.ticket <= 0 or one.timeout_ms <= 0 or len(one.password) > _MAX_PASSWORD_BYTES:
            raise RemoteProtocolError("a handshake has an impossible ticket, timeout or password")


class _Destination(NamedTuple):
    endpoint: Endpoint
    has_touches: bool
    has_writes: bool
    """Touches wait for a majority, writes for room, and responses keep their order: each kind has a connection."""


class ForwardLinks:
    """A member's connections to the leader. `send` is a `forward.Send`, once `pool` runs."""

    def __init__(
        self,
        config: MemberConfig,
        cluster_id: str,
        security: ClientSecurity | None,
        node: Callable[[], RaftNode],
    ) -> None:
        self._config, self._cluster_id, self._security, self._node = config, cluster_id, security, node
        self._timeout_ms, self._warnings = config.quorum.request_timeout_ms, RateLimitedWarnings(LISTENER)
        self.pool: Final = LinkPool(
            self._connect, self._put, lambda sent, failure: _on_response(sent[1], failure)
        )

    def send(self, leader: LeaderAndEpoch, forward: Forward, on_result: OnResult) -> None:
        endpoint = leader.endpoint
        if endpoint is None and leader.leader_id is not None:
            endpoint = self._node().voters.last.endpoint(leader.leader_id)
        if endpoint is None:
            on_result(NotTaken.REFUSED)
        else:
            destination = _Destination(endpoint, bool(forward.touches), bool(forward.writes))
            self.pool.send(destination, (forward, on_result))

    async def _connect(self, destination: _Destination) -> Connection:
        address = Address(destination.endpoint.host, destination.endpoint.port)
        client_id = f"member-{self._config.member_id}"
        return await connect(
            address, timeout_ms=self._timeout_ms, client_id=client_id, security=self._security
        )

    def _put(self, connection: Connection, sent: tuple[Forward, OnResult]) -> None:
        forward, on_result = sent
        request = ForwardRequest(
            cluster_id=self._cluster_id, epoch=forward.epoch, data=write_forward(forward)
        )

        def on_response(response: Any) -> None:
            if isinstance(response, Failure) or response.error_code is not ErrorCode.none:
                connection.pass_over()
            if not isinstance(response, Failure) and response.error_code is ErrorCode.invalid_request:
                self._warnings.warn(_REJECTED_BY_LEADER, why=f"{response.error_message!s:.300}")
            _on_response(on_result, response)

        # A fixed timeout would end every attempt to send a large request over a slow link.
        connection.send(request, on_response, timeout_ms=self._timeout_ms * (1 + len(request.data) // _MIB))


def _on_response(on_result: OnResult, response: Any) -> None:
    result: Result
    if isinstance(response, Failure):
        result = NotTaken.UNKNOWN if response.written else NotTaken.REFUSED
    elif response.error_code is not ErrorCode.none:
        result = (
            NotTaken.REFUSED if response.error_code is ErrorCode.not_leader_or_follower else NotTaken.UNKNOWN
        )
    else:
        try:
            result = read_taken(response.data)
        except RemoteProtocolError:
            result = NotTaken.UNKNOWN
    on_result(result)
