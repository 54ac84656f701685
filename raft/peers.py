"""Connections to the other replicas: sends the core's requests, and puts the results into its inbox (shell).

One link per address and expected replica, connected on demand. A peer reports its identity when the connection opens;
another replica gets no requests (`safeguards.addresses`). A link never retries: the core decides whether and when to
do so, and needs to know immediately that a connection was refused (REFUSED) or broke (RESET).

The encoding of a fetch depends on the connection: a Kafka controller gets it in its own `Dialect`.

The response to a fetch is awaited while its bytes arrive (`flow_control.transfers`). If the core has given up on it,
the connection is closed: the rest would take the link, and later requests would wait for it.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol

import attrs
import structlog
import trio

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import Endpoint, Epoch, NodeId, ReplicaKey, is_quorum_of, split_quorum_name
from quorate.metadata.protocol import raft as wire
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.network.addresses import Address
from quorate.network.connection import (
    MAX_TRANSFER_MS,
    Check,
    ClientSecurity,
    ConnectFailed,
    Connection,
    Failure,
    FailureKind,
    Traffic,
    connect,
)
from quorate.network.link_pool import LinkPool
from quorate.network.supervision import survive
from quorate.raft.core.effects import Peer, SendRequest
from quorate.raft.core.events import (
    Correlation,
    Event,
    PeerFailure,
    RequestFailed,
    ResponseArriving,
    ResponseReceived,
)
from quorate.raft.core.messages import (
    AddVoterRequest,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    LeaderAndEpoch,
    Response,
    VersionsRequest,
    VersionsResponse,
    VoteRequest,
)
from quorate.raft.core.safeguards.remedies import FOR_KRAFT_NODES, Remedies
from quorate.raft.fetch_codec import FetchCodec
from quorate.raft.messages_codec import request_to_wire, response_from_wire

_FAILURES: Final = {
    FailureKind.REFUSED: PeerFailure.REFUSED,
    FailureKind.RESET: PeerFailure.RESET,
    FailureKind.CLOSED: PeerFailure.RESET,
    FailureKind.UNSUPPORTED_VERSION: PeerFailure.UNSUPPORTED,
    FailureKind.WRONG_REPLICA: PeerFailure.WRONG_REPLICA,
}
"""The core's failure for each kind of connection failure. All other kinds count as a timeout."""

_LOGGED_FAILURES: Final = (
    FailureKind.AUTHENTICATION_FAILED,
    FailureKind.DISCONNECTED,
    FailureKind.REFUSED,
    FailureKind.UNREACHABLE,
    FailureKind.TIMED_OUT,
    FailureKind.WRONG_REPLICA,
)
"""The failures that are logged. The others occur on an open connection, and the next attempt explains more."""

_MIN_CONNECTION_AGE_S: Final = 0.25
"""The minimum age of a connection before it is dropped as unhelpful. Replicas without a leader retry very often."""

_ADD_VOTER: Final = wire.AddRaftVoterRequest.api_key

Submit = Callable[[Event], None]

_log = structlog.get_logger("raft")


class Dialect(Protocol):
    """The Fetch and FetchSnapshot encoding for Kafka controllers. Other requests are the same for all peers."""

    def fetch_to_wire(self, request: FetchRequest | FetchSnapshotRequest, cluster_id: str) -> Any: ...

    def response_from_wire(self, response: Any, listener: str) -> Response:
        """Converts a Kafka controller's response. Raises RemoteProtocolError if it cannot be used."""
        ...


class PeerLinks:
    """One node's connections to its Raft peers. `run` owns their tasks; `send` may be called once it has started."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        cluster_id: str,
        listener: str,
        request_timeout_ms: int,
        security: ClientSecurity | None = None,
        kafka: Dialect | None = None,
        remedies: Remedies = FOR_KRAFT_NODES,
    ) -> None:
        """Creates the links. Without the `kafka` dialect, the node sends nothing to Kafka controllers."""
        self.traffic = Traffic()
        self.on_wrong_replica: Callable[[SendRequest], None] = lambda request: None
        """A callback for each request that was not sent, because another replica has its receiver's address."""
        self._kafka = kafka
        self._remedies = remedies
        self._node_id = node_id
        self._client_id = f"raft-client-{node_id}"
        self._cluster_id = cluster_id
        self._listener = listener
        self._fetches = FetchCodec(cluster_id=cluster_id, client_id=self._client_id, listener=listener)
        self._timeout_ms = request_timeout_ms
        self._security = security
        self._pool = LinkPool(
            self._connect_to_replica, self._send_on, self.fail, timeout_ms=request_timeout_ms
        )
        self._warned: dict[tuple[str, int], str] = {}
        self._outcomes: dict[tuple[str, int], LeaderAndEpoch | str] = {}
        self._submit: Submit | None = None
        self._awaited_fetch: Correlation | None = None
        """The fetch that the core waits for. It has one at a time, and none while it asks for votes."""
        self._named_by_kafka: LeaderAndEpoch | None = None
        """The last leader that a Kafka controller has reported."""

    async def run(
        self, submit: Submit, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Runs until cancelled. `submit` takes the results: the node's inbox."""
        self._submit = submit
        await self._pool.run(task_status=task_status)

    def send_certificates_digest(self, digest: Callable[[], int]) -> None:
        """Adds the current result of this function to each Fetch request for a Quorate leader."""
        self._fetches.certificates_digest = digest

    def send(self, request: SendRequest) -> None:
        """Sends a request. Exactly one event reports the result, to the inbox of a node that may be in a turn."""
        if isinstance(request.request, FetchRequest | FetchSnapshotRequest):
            self._awaited_fetch = request.correlation
            if self._has_kafka_named(request.peer, request.request.epoch):
                any_directory = attrs.evolve(request.peer, replica=ReplicaKey(request.peer.id))
                request = attrs.evolve(request, peer=any_directory)
        elif isinstance(request.request, VoteRequest):
            self._awaited_fetch = None
        endpoint = request.peer.endpoint
        self._pool.send((endpoint.host, endpoint.port, request.peer.replica), request)

    def _has_kafka_named(self, peer: Peer, epoch: Epoch) -> bool:
        """Whether a Kafka controller has reported this peer, at this address, as the leader of the epoch.

        Kafka names no directory, so the core expects the one in its log. A log that is behind may still have the voter
        that the leader has replaced, and could then never fetch the record which says so.
        """
        kafka_leader = self._named_by_kafka
        return kafka_leader is not None and kafka_leader == LeaderAndEpoch(epoch, peer.id, peer.endpoint)

    async def open(self, endpoint: Endpoint, check: Check, timeout_ms: int) -> Connection:
        return await connect(
            Address(endpoint.host, endpoint.port),
            timeout_ms=timeout_ms,
            client_id=self._client_id,
            security=self._security,
            check=check,
        )

    async def _connect_to_replica(
        self, destination: tuple[str, int, ReplicaKey | None], timeout_ms: int
    ) -> Connection:
        """Connects to a replica at any of the addresses to which its host name resolves.

        Raises:
            ConnectFailed: it is at none of them.
        """
        name, port, replica = destination
        endpoint = Endpoint(self._listener, name, port)

        def check(connection: Connection) -> ConnectFailed | None:
            actual = connection.replica
            if (
                replica is None
                or actual is None
                or actual.matches(replica)
                or self._is_another_log(connection)
            ):
                return None
            return _wrong_replica(endpoint, replica, actual, self._remedies)

        opened = await self.open(endpoint, check, timeout_ms)
        opened.traffic = self.traffic
        return opened

    def _is_another_log(self, connection: Connection) -> bool:
        """Whether the peer belongs to another cluster or recovery. It then rejects requests by their quorum name."""
        return connection.peer.quorum_name not in ("", self._cluster_id)

    def _why_not_identified(self, connection: Connection, peer: Peer) -> Failure | None:
        """Returns why a VersionsRequest for this peer fails on this connection, or None.

        That request is answered locally, so a node of another quorum cannot reject it. Another cluster may even have
        the same node ids and directory ids.
        """
        if not self._is_another_log(connection):
            return None
        quorum_name = connection.peer.quorum_name
        cluster_id, _ = split_quorum_name(self._cluster_id)
        if not is_quorum_of(quorum_name, cluster_id):
            text = (
                f"{connection.address} belongs to cluster {split_quorum_name(quorum_name)[0]}, not to {cluster_id}: "
                f"{self._remedies.wrong_address}"
            )
            return Failure(kind=FailureKind.WRONG_REPLICA, written=False, text=text)
        if peer.replica is None or peer.accepts(connection.replica):
            return None
        return _wrong_replica(peer.endpoint, peer.replica, connection.replica, self._remedies).failure

    def _send_on(self, connection: Connection, request: SendRequest) -> None:
        """Writes a request to an open connection and reports its result."""
        why = self._why_wrong_peer(connection, request.peer)
        if why is None and isinstance(request.request, VersionsRequest):
            why = self._why_not_identified(connection, request.peer)
        if why is not None:
            _pass_over(connection)
            self.fail(request, why)
            return
        if isinstance(request.request, VersionsRequest):
            self._identify(connection, request)
            return
        on_response = partial(self._on_response, connection, request)
        raft_request = request.request
        if isinstance(raft_request, AddVoterRequest) and connection.version_of(_ADD_VOTER) == 0:
            # Kafka before 4.2 always waits for the commit. This node may have removed its former vote already.
            raft_request = attrs.evolve(raft_request, ack_when_committed=True)
        if not isinstance(raft_request, FetchRequest | FetchSnapshotRequest):
            connection.send(
                request_to_wire(raft_request, self._cluster_id), on_response, timeout_ms=self._timeout_ms
            )
            return
        codec = None
        if self._kafka is not None and connection.is_to_kafka_controller:
            message = self._kafka.fetch_to_wire(raft_request, self._cluster_id)
        elif isinstance(raft_request, FetchRequest):
            message = raft_request
            codec = self._fetches
        else:
            message = request_to_wire(raft_request, self._cluster_id)
        connection.send(
            message,
            on_response,
            timeout_ms=self._timeout_ms,
            codec=codec,
            longest_ms=MAX_TRANSFER_MS,
            on_arriving=partial(self._on_arriving, connection, request.correlation),
        )

    def _identify(self, connection: Connection, request: SendRequest) -> None:
        """Answers a VersionsRequest, once the peer is known to be a controller of this cluster.

        Kafka's ApiVersions response has no cluster id, and its DescribeCluster needs the Alter permission and loaded
        metadata. A Vote without partitions needs neither, and has no effect. Kafka checks its cluster id first.
        """
        if self._kafka is None or connection.peer.quorum_name:
            self._submit_event(ResponseReceived(request.correlation, _versions_response(connection)))
            return
        on_response = partial(self._on_cluster_checked, connection, request)
        connection.send(
            wire.VoteRequest(cluster_id=self._cluster_id), on_response, timeout_ms=self._timeout_ms
        )

    def _on_cluster_checked(
        self, connection: Connection, request: SendRequest, response: wire.VoteResponse | Failure
    ) -> None:
        if isinstance(response, Failure):
            self.fail(request, response)
        elif response.error_code is ErrorCode.invalid_request:
            self._submit_event(ResponseReceived(request.correlation, _versions_response(connection)))
        else:
            why = (
                f"{connection.address} does not accept this node as a voter of cluster {self._cluster_id} "
                f"({response.error_code.name.upper()}). Check advertised.listeners and super.users of controller "
                f"{request.peer.id}"
            )
            _pass_over(connection)
            self.fail(request, Failure(kind=FailureKind.WRONG_REPLICA, written=True, text=why))

    def _why_wrong_peer(self, connection: Connection, peer: Peer) -> Failure | None:
        """Returns why the process at the other end must not get a request for this peer, or None if it may."""
        actual = connection.replica
        is_accepted = peer.accepts(actual) or (actual is not None and self._is_another_log(connection))
        if connection.is_to_kafka_controller:
            if self._kafka is None:
                return _cannot_follow_kafka(peer.endpoint)
            if peer.is_guess:
                is_accepted = False  # any of them would respond, and be taken for that voter from then on
        if is_accepted:
            return None
        if peer.replica is None:
            return _no_voter(peer, actual, self._remedies)
        return _wrong_replica(peer.endpoint, peer.replica, None, self._remedies).failure

    def _on_arriving(self, connection: Connection, correlation: Correlation, bytes_per_s: int) -> None:
        if correlation == self._awaited_fetch:
            self._submit_event(ResponseArriving(correlation, bytes_per_s))
        else:
            connection.close()

    def _on_response(self, connection: Connection, request: SendRequest, received: Any) -> None:
        endpoint = request.peer.endpoint
        is_decoded = isinstance(received, FetchResponse | Failure)
        response = received if is_decoded else self._read(connection, endpoint, received)
        if isinstance(response, Failure):
            if response.kind is not FailureKind.TIMED_OUT:  # the connection handles timeouts itself
                _pass_over(connection)
            self.fail(request, response)
            return
        is_bootstrap = request.peer.replica is None
        if is_bootstrap and isinstance(response, FetchResponse) and response.error is not ErrorCode.none:
            _pass_over(connection)  # it may be this node, or name a leader that is long gone
        self._outcomes[endpoint.host, endpoint.port] = response.leader
        if connection.is_to_kafka_controller and response.leader.endpoint is not None:
            self._named_by_kafka = response.leader
        if self._warned:
            self._warned.pop((endpoint.host, endpoint.port), None)
        self._submit_event(ResponseReceived(request.correlation, response))

    def _read(self, connection: Connection, endpoint: Endpoint, received: Any) -> Response | Failure:
        try:
            if self._kafka is not None and connection.is_to_kafka_controller:
                return self._kafka.response_from_wire(received, self._listener)
            return response_from_wire(received, self._listener)
        except RemoteProtocolError as error:
            why = self._warn_unusable(endpoint, received, error)
        except Exception as error:  # noqa: BLE001  the core needs a result for each request
            survive(f"reading a response of {endpoint}", error)
            why = repr(error)
        return Failure(kind=FailureKind.NOT_KAFKA, written=True, text=why)

    def fail(self, request: SendRequest, failure: Failure) -> None:
        """Reports a failed request to the core, and records the reason for operators."""
        peer, is_another_node = request.peer, failure.kind is FailureKind.WRONG_REPLICA
        if request.correlation == self._awaited_fetch:
            self._awaited_fetch = None
        if is_another_node:
            self.on_wrong_replica(request)
        # A replica that does not respond is sought at all known addresses. Other nodes are expected there.
        was_sought = is_another_node and (peer.is_guess or peer.must_identify)
        if failure.kind is not FailureKind.CLOSED and not was_sought:  # CLOSED: by this node, not by the peer
            self._outcomes[peer.endpoint.host, peer.endpoint.port] = failure.text
        if (
            failure.kind in _LOGGED_FAILURES
            and not was_sought
            and not (is_another_node and peer.replica is None)
        ):
            self._warn_once("request to peer failed", peer.endpoint, failure.text)
        self._submit_event(
            RequestFailed(request.correlation, _FAILURES.get(failure.kind, PeerFailure.TIMED_OUT))
        )

    def last_outcomes(self) -> dict[Address, str]:
        """The result of the last request to each address, for operators."""
        return {
            Address(*where): outcome if isinstance(outcome, str) else _describe_leader(outcome, self._node_id)
            for where, outcome in self._outcomes.items()
        }

    def _warn_unusable(self, peer: Endpoint, received: Any, error: RemoteProtocolError) -> str:
        """Logs once why a peer's response cannot be used, and returns the reason."""
        why = str(error)
        if received.error_code is ErrorCode.inconsistent_cluster_id:
            why = (
                f"it belongs to another cluster than this node, whose directory is of cluster {self._cluster_id}; "
                f"{self._remedies.other_cluster}"
            )
        elif received.error_code is ErrorCode.cluster_authorization_failed:
            why = (
                "it does not accept this node as part of the cluster; the peer logs which principal it denied. "
                "For a standby or a broker, allow that principal ClusterAction on the cluster with an ACL. For a "
                "voter, add it to super.users of all nodes"
            )
        elif received.error_code is ErrorCode.broker_not_available:
            why = (
                "it cannot authorize this node at present: if that lasts, super.users of all nodes must name the "
                "principal of this node, which the peer logs"
            )
        self._warn_once("unusable response from peer", peer, why)
        return why

    def _warn_once(self, event: str, peer: Endpoint, why: str) -> None:
        where = (peer.host, peer.port)
        if self._warned.get(where) != why:
            self._warned[where] = why
            _log.warning(event, peer=f"{peer.host}:{peer.port}", why=why)

    def _submit_event(self, event: Event) -> None:
        if self._submit is not None:
            self._submit(event)


def _versions_response(connection: Connection) -> VersionsResponse:
    incarnation_id = connection.peer.incarnation_id
    return VersionsResponse(
        kraft_versions=_kraft_versions(connection),
        replica=connection.replica,
        incarnation_id=incarnation_id if incarnation_id.int else None,
    )


def _kraft_versions(connection: Connection) -> tuple[int, int] | None:
    for feature in connection.peer.supported_features:
        if feature.name == KRAFT_VERSION:
            return feature.min_version, feature.max_version
    return None


def _pass_over(connection: Connection) -> None:
    if connection.route.age_s >= _MIN_CONNECTION_AGE_S:
        connection.pass_over()


def _cannot_follow_kafka(endpoint: Endpoint) -> Failure:
    text = (
        f"{Address(endpoint.host, endpoint.port)} is an Apache Kafka controller, which only Quorate "
        "controllers can follow. This node can join once all voters run Quorate"
    )
    return Failure(kind=FailureKind.UNREACHABLE, written=False, text=text)


def _no_voter(peer: Peer, actual: ReplicaKey | None, remedies: Remedies) -> Failure:
    """Builds the failure for a peer that is not a voter in this node's log.

    Only a voter's id with another directory shows a lost disk. Any other node may be a healthy observer.
    """
    where = Address(peer.endpoint.host, peer.endpoint.port)
    text = f"{where} is node {actual}, which is not a voter in this node's log: "
    if actual is not None and peer.voters is not None and actual.id in peer.voters.keys:
        text += (
            "it has another directory, and may be of another quorum with the same cluster id. "
            f"{remedies.replaced_voters}"
        )
    else:
        text += (
            "it may be an observer, a newer voter, or of another quorum with the same cluster id. Check the network "
            "to the voters, which `quorate quorum status` lists (docs/recovery.md)"
        )
    return Failure(kind=FailureKind.WRONG_REPLICA, written=False, text=text)


def _wrong_replica(
    endpoint: Endpoint, expected: ReplicaKey, actual: ReplicaKey | None, remedies: Remedies
) -> ConnectFailed:
    who = "a node that does not report its identity" if actual is None else f"node {actual}"
    if actual is not None and actual.id == expected.id:
        advice = f"it has another directory. Is this the address of another quorum's node? {remedies.replaced_peer}"
    else:
        advice = remedies.wrong_address
    where = Address(endpoint.host, endpoint.port)
    return ConnectFailed(FailureKind.WRONG_REPLICA, f"{where} is {who}, not node {expected}: {advice}")


def _describe_leader(leader: LeaderAndEpoch, own_id: NodeId) -> str:
    if leader.leader_id is None:
        return f"knows of no active controller in epoch {leader.epoch}"
    where = "" if leader.endpoint is None else f" at {Address(leader.endpoint.host, leader.endpoint.port)}"
    text = f"says that node {leader.leader_id}{where} is the active controller of epoch {leader.epoch}"
    if leader.leader_id != own_id:
        return text
    return f"{text}. That is the node.id of this node, too: give this one another node.id and a new directory"
