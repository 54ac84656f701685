"""Connections to the other replicas: sends the core's requests, and puts the results into its inbox (shell).

One link per address and expected replica, connected on demand. A peer reports its identity when the connection opens;
another replica gets no requests (`core.addresses`). A link never retries: the core decides whether and when to do so,
and needs to know immediately that a connection was refused (REFUSED) or broke (RESET).
"""

from collections.abc import Callable, Sequence
from typing import Any, Final

import structlog
import trio

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import (
    LOOKUP_ERRORS,
    ClientSecurity,
    ConnectFailed,
    Connection,
    Failure,
    FailureKind,
    connect,
)
from quorate.metadata.network.link_pool import LinkPool
from quorate.metadata.network.supervision import survive
from quorate.metadata.raft.core.effects import SendRequest
from quorate.metadata.raft.core.events import Event, PeerFailure, RequestFailed, ResponseReceived
from quorate.metadata.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    VersionsRequest,
    VersionsResponse,
)
from quorate.metadata.raft.fetch_codec import FetchCodec
from quorate.metadata.raft.messages_codec import request_to_wire, response_from_wire
from quorate.metadata.records.control import KRAFT_VERSION

_FAILURES: Final = {
    FailureKind.REFUSED: PeerFailure.REFUSED,
    FailureKind.RESET: PeerFailure.RESET,
    FailureKind.CLOSED: PeerFailure.RESET,
    FailureKind.UNSUPPORTED_VERSION: PeerFailure.UNSUPPORTED,
    FailureKind.WRONG_REPLICA: PeerFailure.WRONG_REPLICA,
}
"""All other kinds say nothing about the peer's process: the core handles them as a timeout."""

_LOGGED: Final = (
    FailureKind.AUTHENTICATION_FAILED,
    FailureKind.DISCONNECTED,
    FailureKind.REFUSED,
    FailureKind.UNREACHABLE,
    FailureKind.TIMED_OUT,
    FailureKind.WRONG_REPLICA,
)
"""The others occur on an open connection: the next attempt says more."""

Submit = Callable[[Event], None]

_log = structlog.get_logger(__name__)


class PeerLinks:
    """All links of one node. `run` owns their tasks; `send` may be called once it has started."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        cluster_id: str,
        listener: str,
        request_timeout_ms: int,
        security: ClientSecurity | None = None,
    ) -> None:
        self._node_id = node_id
        self._client_id = f"raft-client-{node_id}"
        self._cluster_id = cluster_id
        self._listener = listener
        self._fetches = FetchCodec(cluster_id=cluster_id, client_id=self._client_id, listener=listener)
        self._timeout_ms = request_timeout_ms
        self._security = security
        self._pool = LinkPool(self._find, self._put, self.fail)
        self._warned: dict[tuple[str, int], str] = {}
        self._outcomes: dict[tuple[str, int], LeaderAndEpoch | str] = {}
        self._submit: Submit | None = None

    async def run(
        self, submit: Submit, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Runs until cancelled. `submit` takes the results: the node's inbox."""
        self._submit = submit
        await self._pool.run(task_status=task_status)

    def send(self, request: SendRequest) -> None:
        """Sends a request. Exactly one event reports the result, to the inbox of a node that may be in a turn."""
        endpoint, replica = request.peer.endpoint, request.peer.replica
        self._pool.send((endpoint.host, endpoint.port, replica), request)

    async def open(self, endpoint: Endpoint, host: str | None = None) -> Connection:
        return await connect(
            Address(endpoint.host, endpoint.port),
            timeout_ms=self._timeout_ms,
            client_id=self._client_id,
            security=self._security,
            host=host,
        )

    async def resolve(self, endpoint: Endpoint) -> Sequence[str | None]:
        """The addresses of a host name; (None,) if there are fewer than two."""
        try:
            found = await trio.socket.getaddrinfo(endpoint.host, endpoint.port, type=trio.socket.SOCK_STREAM)
        except (OSError, *LOOKUP_ERRORS):
            return (None,)
        hosts = list(dict.fromkeys(str(address[0]) for *_, address in found))
        return hosts if len(hosts) > 1 else (None,)

    async def _find(self, destination: tuple[str, int, ReplicaKey | None]) -> Connection:
        """A connection to that replica, at any of the addresses to which the name resolves.

        Raises:
            ConnectFailed: it is at none of them; with the last reason.
        """
        name, port, replica = destination
        endpoint = Endpoint(self._listener, name, port)
        problem: ConnectFailed | None = None
        for host in (None,) if replica is None else await self.resolve(endpoint):
            try:
                connection = await self.open(endpoint, host)
            except ConnectFailed as failed:
                problem = failed
                continue
            found = connection.replica
            if replica is None or found is None or found.matches(replica) or self._is_another_log(connection):
                return connection
            connection.close()
            await connection.run()
            problem = _wrong_replica(endpoint, replica, found)
        raise problem or ConnectFailed(FailureKind.UNREACHABLE, f"{endpoint} has no address")

    def _is_another_log(self, connection: Connection) -> bool:
        """A quorum that was recovered without this node, or another cluster: it rejects requests by quorum name."""
        return connection.peer.quorum_name not in ("", self._cluster_id)

    def _put(self, connection: Connection, request: SendRequest) -> None:
        """Writes a request to an open connection and reports its result."""
        endpoint, found = request.peer.endpoint, connection.replica
        if not (request.peer.accepts(found) or (found and self._is_another_log(connection))):
            wanted = request.peer.replica
            why = (
                _no_voter(endpoint, found)
                if wanted is None
                else _wrong_replica(endpoint, wanted, None).failure
            )
            self.fail(request, why)
            return
        if isinstance(request.request, VersionsRequest):  # known since the connection was opened
            response = VersionsResponse(
                kraft_versions=_kraft_versions(connection),
                replica=connection.replica,
                incarnation_id=connection.peer.incarnation_id if connection.peer.incarnation_id.int else None,
            )
            self._tell(ResponseReceived(request.correlation, response))
            return

        def on_response(received: Any) -> None:
            if isinstance(received, Failure):
                self.fail(request, received)
                return
            try:
                response = (
                    received
                    if isinstance(received, FetchResponse)
                    else response_from_wire(received, self._listener)
                )
            except RemoteProtocolError as error:
                why = self._warn_unusable(endpoint, received, error)
                self.fail(request, Failure(kind=FailureKind.NOT_KAFKA, written=True, text=why))
                return
            except Exception as error:  # noqa: BLE001  the core needs a result for each request
                survive(f"reading a response of {endpoint}", error)
                self.fail(request, Failure(kind=FailureKind.NOT_KAFKA, written=True, text=repr(error)))
                return
            self._outcomes[endpoint.host, endpoint.port] = response.leader
            if self._warned:
                self._warned.pop((endpoint.host, endpoint.port), None)
            self._tell(ResponseReceived(request.correlation, response))

        if isinstance(request.request, FetchRequest):
            connection.send(request.request, on_response, timeout_ms=self._timeout_ms, codec=self._fetches)
        else:
            asked = request_to_wire(request.request, self._cluster_id)
            connection.send(asked, on_response, timeout_ms=self._timeout_ms)

    def fail(self, request: SendRequest, failure: Failure) -> None:
        endpoint = request.peer.endpoint
        if failure.kind is not FailureKind.CLOSED:  # closed by this node at shutdown, not by the peer
            self._outcomes[endpoint.host, endpoint.port] = failure.text
        anywhere = request.peer.must_identify or request.peer.replica is None
        looked_for_everywhere = anywhere and failure.kind is FailureKind.WRONG_REPLICA
        if failure.kind in _LOGGED and not looked_for_everywhere:
            self._warn_once(endpoint, failure.text)
        self._tell(RequestFailed(request.correlation, _FAILURES.get(failure.kind, PeerFailure.TIMED_OUT)))

    def last_said(self) -> dict[Address, str]:
        """The result of the last request to each address, for operators."""
        return {
            Address(*where): outcome if isinstance(outcome, str) else _leader_named(outcome, self._node_id)
            for where, outcome in self._outcomes.items()
        }

    def _warn_unusable(self, peer: Endpoint, received: Any, error: RemoteProtocolError) -> str:
        """Logs the reason once. To the core this peer does not respond."""
        why = str(error)
        if received.error_code is ErrorCode.inconsistent_cluster_id:
            why = (
                f"it belongs to another cluster than this node, whose directory is of cluster {self._cluster_id}; "
                "controller.quorum.bootstrap.servers or metadata.log.dir is wrong, or the quorum was recovered without "
                "this directory, which then has to be formatted again (docs/recovery.md)"
            )
        elif received.error_code is ErrorCode.cluster_authorization_failed:
            why = (
                "it does not accept this node as one of the cluster: super.users of all nodes must name the principal "
                "as which this node authenticates there (its log has it, as denied)"
            )
        self._warn_once(peer, why)
        return why

    def _warn_once(self, peer: Endpoint, why: str) -> None:
        where = (peer.host, peer.port)
        if self._warned.get(where) != why:
            self._warned[where] = why
            _log.warning("unusable response from peer", peer=f"{peer.host}:{peer.port}", why=why)

    def _tell(self, event: Event) -> None:
        if self._submit is not None:
            self._submit(event)


def _kraft_versions(connection: Connection) -> tuple[int, int] | None:
    for feature in connection.peer.supported_features:
        if feature.name == KRAFT_VERSION:
            return feature.min_version, feature.max_version
    return None


def _no_voter(endpoint: Endpoint, found: ReplicaKey | None) -> Failure:
    return Failure(
        kind=FailureKind.WRONG_REPLICA,
        written=False,
        text=f"{Address(endpoint.host, endpoint.port)} is node {found}, which is not a voter in this node's log: it "
        "may be of another quorum with the same cluster id. If all controllers were replaced while this node was "
        "down, or formatted again: move its metadata.log.dir away, and run `quorate storage format` for it",
    )


def _wrong_replica(endpoint: Endpoint, wanted: ReplicaKey, found: ReplicaKey | None) -> ConnectFailed:
    who = "a node that does not report its identity" if found is None else f"node {found}"
    return ConnectFailed(
        FailureKind.WRONG_REPLICA,
        f"{Address(endpoint.host, endpoint.port)} is {who}, not node {wanted}: is this address, or that node's "
        "advertised.listeners, a mistake? Or was its directory formatted again (`quorate quorum replace-controller`)?",
    )


def _leader_named(leader: LeaderAndEpoch, own_id: NodeId) -> str:
    if leader.leader_id is None:
        return f"knows of no active controller in epoch {leader.epoch}"
    where = "" if leader.endpoint is None else f" at {Address(leader.endpoint.host, leader.endpoint.port)}"
    named = f"says that node {leader.leader_id}{where} is the active controller of epoch {leader.epoch}"
    if leader.leader_id != own_id:
        return named
    return (
        f"{named}. That is the node.id of this node, too: give this one another node.id and a new directory"
    )
