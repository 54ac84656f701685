"""A client of a whole cluster: finds the active controller, and retries calls during a failover (shell).

It starts from bootstrap addresses, of which one must respond. A write goes to the active controller. After
NOT_CONTROLLER or a failed connection the client searches again, with exponential backoff, until the deadline. The
search works with brokers and controllers of Quorate and of Kafka: by Metadata if supported, otherwise by
DescribeCluster for controllers (KIP-919), or as in `old_quorum`.

A request that was sent and got no response may have been executed. Reads are retried then. Writes are not,
and raise `OutcomeUnknown`: a second CreateTopics would fail because the topic exists.
"""

import random
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import attrs
import trio

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.printable import Lines
from quorate.metadata.protocol.cluster import DescribeClusterRequest, MetadataRequest
from quorate.metadata.protocol.table import APIS, reports_not_controller
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.connection import (
    CLIENT_ID,
    MAX_TRANSFER_MS,
    CallFailed,
    ClientSecurity,
    ConnectFailed,
    Connection,
    Failure,
    FailureKind,
    connect,
)
from quorate.network.failures import AuthenticationFailed
from quorate.network.own_cluster import OwnCluster
from quorate.network.sides import Sides
from quorate.network.versions import load_schemas

CONNECT_MS: Final = 3_000
"""How long a call waits for one node to accept a connection and respond to ApiVersions."""
SLOW_CONNECT_MS: Final = 30_000
"""The limit of the attempt that follows a setup timeout: Kafka's default `socket.connection.setup.timeout.max.ms`.

It runs in the background, so that a frozen node never delays a call's next attempt by more than `CONNECT_MS`.
"""
READ_MS: Final = 5_000
"""How long a read waits for one node before it tries another. The timeout is extended while the response arrives.

It doubles each time that it expires within a call, because every node of a large cluster may be slow to list all
topics.
"""
FIRST_PAUSE_MS: Final = 50
LONGEST_PAUSE_MS: Final = 1_000
MAX_DISCONNECTS: Final = 2
"""How often in one call a node may disconnect during authentication, before the call fails."""
CONTROLLERS: Final = 2
"""DescribeCluster's endpoint type."""
_CANNOT_LIST: Final = "it may not have loaded any metadata yet, or its authorizer could not decide"
_NEEDS_ALTER: Final = "a Kafka controller requires ALTER on the cluster (CLUSTER_AUTHORIZATION_FAILED)"
_OLD_QUORUM: Final = (
    "below metadata.version 3.7-IV0, a follower names the leader only with CLUSTER_ACTION, and the leader requires "
    "DESCRIBE on the cluster; name all controllers"
)
_DESCRIBE_LOG_DIRS: Final = 35
_LIST_REASSIGNMENTS: Final = 46
_VOTE: Final = 52
_DESCRIBE_QUORUM: Final = 55
_TRANSFER_APIS: Final = frozenset({1, 59})
"""Fetch and FetchSnapshot, by their keys: most commands need not import their definitions."""
_BROKER_APIS: Final = frozenset({
    "Metadata", "DescribeTopicPartitions", "DescribeClientQuotas", "ListConfigResources",
    "DescribeUserScramCredentials", "DescribeDelegationToken",
})  # fmt: skip
"""The APIs that Kafka controllers do not serve. They advertise the last two, but have no handlers for them."""


@attrs.frozen(kw_only=True)
class Node:
    """A node in the description of the cluster."""

    id: int
    address: Address
    rack: str | None = None


@attrs.frozen(kw_only=True)
class ClusterView:
    """One node's description of the cluster. A broker reports itself as controller, and forwards."""

    cluster_id: str | None
    controller_id: int
    """The id of the active controller, or -1 if that node knows none."""
    nodes: tuple[Node, ...]
    is_old_quorum: bool = False
    """Whether a Kafka controller below metadata.version 3.7-IV0 was asked. It names only its leader."""

    def check_has_id(self) -> None:
        """Raises `RequestRejected` if the cluster has an id, but this node does not report it."""
        if self.is_old_quorum:
            why = "below metadata.version 3.7-IV0, Kafka controllers do not report the cluster id"
            error = RequestRejected(ErrorCode.unsupported_version, why)
            error.what, error.why = "This command needs a broker.", why
            error.remedy = "name a broker with --bootstrap"
            raise error

    @property
    def controller(self) -> Node | None:
        return next((node for node in self.nodes if node.id == self.controller_id), None)


class NoResponse(ExplainedError):
    """No node responded before the deadline. `reasons` has the last failure of each address.

    Its kind is REFUSED if all of these are authentication failures. `discovered` has the unreachable addresses that
    came from the cluster, and not from the user.
    """

    library_remedy = (
        "check that these are the addresses of running brokers or controllers, and not of ZooKeeper"
    )

    def __init__(
        self,
        summary: str,
        reasons: dict[Address, str],
        kind: ErrorKind = ErrorKind.NO_ANSWER,
        discovered: Sequence[Address] = (),
    ) -> None:
        remedy = "check that these nodes are running, or name others with --bootstrap"
        if kind is ErrorKind.REFUSED:
            remedy = "use client settings that fit these nodes too"
            self.library_remedy = "pass client settings that fit these nodes too as `config`"
        elif discovered:
            self.library_remedy = remedy = (
                f"check that these nodes are running. The cluster advertises {', '.join(map(str, discovered))}: "
                "a node's\nadvertised.listeners must be reachable from here, even through a tunnel or a forwarded port"
            )
        super().__init__(
            f"{summary}.",
            where=", ".join(map(str, reasons)) or None,
            why="\n".join(dict.fromkeys(reasons.values())) or None,
            remedy=remedy,
            kind=kind,
            brief=Lines(
                "\n".join([summary, *(f"  {address}: {reason}" for address, reason in reasons.items())])
            ),
        )
        self.summary = summary
        self.reasons = reasons
        self.discovered = discovered


class OutcomeUnknown(NoResponse):
    """A write was sent and got no response: it may have been executed. Check before a retry."""


class DiscoveryDenied(NoResponse):
    """Every reachable node is a Kafka controller that denies DescribeCluster. The quorum may well have a leader."""

    is_denial = True

    def __init__(self, reasons: dict[Address, str]) -> None:
        super().__init__("This principal may not look up the active controller", reasons, ErrorKind.REFUSED)
        self.remedy = "name a broker with --bootstrap, or use a principal with ALTER on the cluster"
        self.library_remedy = "connect to a broker, or use a principal with ALTER on the cluster"


class NeedsBroker(RequestRejected):
    """The request reached a Kafka controller, but only Kafka brokers serve it."""

    def __init__(self, address: Address, api_name: str) -> None:
        text = f"{address} is a Kafka controller, and only brokers serve this {api_name} request"
        super().__init__(ErrorCode.unsupported_version, text)
        self.what, self.why = "This command needs a broker.", text
        self.remedy = (
            "name a broker with --bootstrap. Without one, `quorate image tree` shows the same metadata"
        )


@asynccontextmanager
async def open_client(
    bootstrap: Sequence[Address],
    *,
    client_id: str = CLIENT_ID,
    security: ClientSecurity | Sides[ClientSecurity] | None = None,
    rng: random.Random | None = None,
) -> AsyncIterator[ClusterClient]:
    """A client whose connections are closed at the end of the block."""
    load_schemas()
    async with background_tasks() as nursery:
        yield ClusterClient(
            bootstrap, nursery, client_id=client_id, security=security, rng=rng or random.Random()
        )


class ClusterClient:
    """Sends calls to a cluster, and follows its active controller. Several tasks may use it concurrently."""

    def __init__(
        self,
        bootstrap: Sequence[Address],
        nursery: trio.Nursery,
        *,
        client_id: str,
        security: ClientSecurity | Sides[ClientSecurity] | None,
        rng: random.Random,
    ) -> None:
        if not bootstrap:
            raise ValueError("a client needs the address of at least one node")
        self._bootstrap = tuple(bootstrap)
        self._nursery = nursery
        self._client_id = client_id
        self._security = security
        self._rng = rng
        self._connections: dict[Address, Connection] = {}
        self._connecting: dict[Address, trio.Lock] = {}
        self._short_attempts: dict[Address, trio.CancelScope] = {}
        self._slow_attempts: set[Address] = set()
        self._nodes: tuple[Node, ...] = ()
        self._fallbacks: tuple[Address, ...] = ()
        self._controller: Node | None = None
        self._leader_checked_address: Address | None = None
        self._preferred: Address | None = None  # the last address that responded
        self._reporter: Address | None = None  # the address that reported the controller
        # Addresses to try last, such as one that reported an unresponsive controller: a partitioned node keeps
        # reporting a dead leader.
        self._deprioritized: set[Address] = set()
        self._own_cluster: OwnCluster | None = None
        self._identified: dict[Address, Connection] = {}
        """The connections that are known to lead to this client's cluster."""
        self.on_first_contact: Callable[[str | None, Address], None] | None = None
        """Is called once, with the cluster id and address of the first node that is reached, before any write."""

    def _report_contact(self, address: Address, cluster_id: str | None) -> None:
        callback, self.on_first_contact = self.on_first_contact, None
        if callback is not None:
            callback(cluster_id, address)

    async def call_controller(self, request: Any, timeout_ms: int) -> Any:
        """Sends a request to the active controller, directly or through a broker that forwards.

        Raises:
            NoResponse: no controller responded in time.
            OutcomeUnknown: the request was sent, and there was no response.
            RequestRejected: the controller does not support this request.
            CallFailed: authentication failed, on either side.
        """
        attempts = _Attempts(request, timeout_ms, self._rng, self._bootstrap)
        rejections: dict[Address, RequestRejected] = {}
        while True:
            node = self._controller or await self._look_for_controller(attempts, rejections)
            if node is None and rejections:
                raise next(iter(rejections.values()))
            if node is not None:
                try:
                    response = await self._try_in_own_cluster(node.address, request, attempts)
                except RequestRejected as rejection:
                    # A broker that forwards cannot forward requests that only controllers support.
                    rejections[node.address] = rejection
                    self._controller = None
                    continue
                if response is not None and not reports_not_controller(request.api_key, response):
                    return response
                self._controller = None
                if response is None and self._reporter is not None:
                    self._deprioritized.add(self._reporter)
                if response is not None:
                    attempts.note(node.address, "is not the active controller any more")
                    self._connections[node.address].pass_over()
            await attempts.pause()

    async def call_controller_or_voter(self, request: Any, timeout_ms: int) -> tuple[Any, Address | None]:
        """Like `call_controller`, but a Quorate voter of a mixed quorum may serve a read that its Kafka leader lacks.

        Returns the same as `read_from_node_with_leader`.
        """
        try:
            return await self.call_controller(request, timeout_ms), None
        except NeedsBroker:
            return await self.read_from_node_with_leader(request, timeout_ms)

    async def call_any(self, request: Any, timeout_ms: int) -> Any:
        """Sends a request to any node: the last one that responded, then the others in turn.

        Raises:
            NoResponse: no node responded in time.
            OutcomeUnknown: the request was sent, and there was no response.
            RequestRejected: the node does not support this request.
            CallFailed: authentication failed, on either side.
        """
        attempts = _Attempts(request, timeout_ms, self._rng, self._bootstrap)
        rejection: NeedsBroker | None = None
        while True:
            for address in self._candidates():
                try:
                    response = await self._try_in_own_cluster(address, request, attempts)
                except NeedsBroker as error:
                    rejection = rejection or error  # a later address may be a broker's
                    continue
                if _is_retriable_listing(request, response):
                    attempts.note(address, getattr(response, "error_message", None) or _CANNOT_LIST)
                elif response is not None:
                    self._preferred = address
                    return response
                attempts.check_deadline()
            if rejection is not None:
                raise rejection
            await attempts.pause()

    async def call_at(self, address: Address, request: Any, timeout_ms: int) -> Any:
        """Sends a request to one node, without retries.

        Raises:
            NoResponse: it did not respond.
            OutcomeUnknown: the request was sent, and there was no response.
            RequestRejected: the node does not support this request.
            CallFailed: authentication failed, on either side.
        """
        attempts = _Attempts(request, timeout_ms, self._rng, self._bootstrap)
        response = await self._try(address, request, attempts)
        if response is None:
            raise attempts.no_response()
        return response

    async def describe(self, timeout_ms: int, *, needs_controller: bool = False) -> ClusterView:
        """The cluster as described by the first node that responds.

        With `needs_controller`, nodes that know no active controller are skipped.

        Raises:
            NoResponse: no node responded in time.
        """
        attempts = _Attempts(DescribeClusterRequest(), timeout_ms, self._rng, self._bootstrap)
        while True:
            for address in self._candidates():
                view = await self._describe_at(address, attempts)
                if view is not None and needs_controller and view.controller_id < 0:
                    attempts.note(address, "currently knows no active controller")
                elif view is not None:
                    return view
                attempts.check_deadline()
            await attempts.pause()

    async def read_from_node_with_leader(self, request: Any, timeout_ms: int) -> tuple[Any, Address | None]:
        """Sends a read like `call_any`, but prefers a node that knows the active controller, as others may lag.

        Returns the response, and the responding node's address if it knows no controller. A node is not checked
        again until another one has responded.
        """
        response, address = await self.call_any(request, timeout_ms), self._preferred
        if address == self._leader_checked_address:
            return response, None
        attempts, leaderless = (
            _Attempts(DescribeClusterRequest(), min(timeout_ms, READ_MS), self._rng, self._bootstrap),
            None,
        )
        with suppress(NoResponse, CallFailed, RequestRejected):
            view = response
            is_undecided = getattr(response, "error_code", None) is ErrorCode.request_timed_out
            if address is not None and (is_undecided or not hasattr(response, "controller_id")):
                view = await self._describe_at(address, attempts)
            if view is not None and view.controller_id < 0 and not _has_error(view):
                leaderless = address
                if await self._look_for_controller(attempts) and self._reporter is not None:
                    return await self.call_at(self._reporter, request, timeout_ms), None
        self._preferred = self._leader_checked_address = address
        return response, leaderless

    def pin_to_cluster(self, cluster_id: str) -> None:
        """Pins the client to a cluster, so that it skips nodes of others (`own_cluster`), except in `call_at`."""
        if self._own_cluster is None or self._own_cluster.id != cluster_id:
            self._own_cluster = OwnCluster(cluster_id, self._bootstrap)
            self._identified.clear()

    async def return_to_previous_cluster(self) -> bool:
        """Switches back to the previous cluster if it has an active controller again. Returns whether it switched."""
        if self._own_cluster is None or self._own_cluster.previous_cluster is None:
            return False
        cluster_id, addresses = self._own_cluster.previous_cluster
        for address in addresses:
            with suppress(CallFailed, RequestRejected):
                view = await self._view_at(
                    address, _Attempts(DescribeClusterRequest(), READ_MS, self._rng, self._bootstrap)
                )
                if view is not None and view.cluster_id == cluster_id and view.controller is not None:
                    self.pin_to_cluster(cluster_id)
                    return True
        return False

    def set_fallback_addresses(self, addresses: Iterable[Address]) -> None:
        """Sets further addresses to try last. A broker lists no controllers, and may be the only known node."""
        self._fallbacks = tuple(addresses)

    def forward_through(self, broker: Node) -> None:
        """Sends the controller's requests to this broker, until one of them fails there."""
        self._controller, self._reporter = broker, None

    def deprioritize(self, address: Address) -> None:
        """Tries this address last from now on, because a paused node would delay every call until its deadline."""
        self._deprioritized.add(address)
        if self._controller is not None and self._controller.address == address:
            self._controller = None

    async def _look_for_controller(
        self, attempts: _Attempts, excluded: Collection[Address] = ()
    ) -> Node | None:
        for address in self._candidates():
            view = await self._describe_at(address, attempts)
            controller = None if view is None else view.controller
            if controller is not None and self._forwards_quorum_request(address, attempts.request):
                controller = attrs.evolve(controller, address=address)
            if controller is not None and controller.address not in excluded:
                self._controller, self._reporter = controller, address
                return controller
            if view is not None:
                attempts.note(address, "currently knows no active controller")
            attempts.check_deadline()
        return None

    def _forwards_quorum_request(self, address: Address, request: Any) -> bool:
        """Tells whether this is a DescribeQuorum or ListPartitionReassignments request, and the node a KRaft broker.

        A Kafka broker names a random broker as the controller. If that one hangs, the quorum would seem leaderless.
        """
        if request.api_key not in (_DESCRIBE_QUORUM, _LIST_REASSIGNMENTS):
            return False
        version_of = self._connections[address].version_of
        return version_of(_VOTE) is None and None not in (
            version_of(_DESCRIBE_QUORUM),
            version_of(_DESCRIBE_LOG_DIRS),
        )

    async def _describe_at(self, address: Address, attempts: _Attempts) -> ClusterView | None:
        view = await self._view_at(address, attempts)
        if view is None:
            self._record_no_response(address)
            return None
        if not self._admit(address, view, attempts):
            return None
        self._nodes = view.nodes
        self._preferred = address
        return view

    def _record_no_response(self, address: Address) -> None:
        if self._own_cluster is not None and self._own_cluster.has_seen_other_cluster:
            self._own_cluster.on_silence(address)
            self.deprioritize(address)  # each address must get its turn, however short the calls are

    def _admit(self, address: Address, view: ClusterView, attempts: _Attempts) -> bool:
        """Notes the node's cluster, and returns whether the client may use the node."""
        own_cluster = self._own_cluster
        if own_cluster is None:
            return True
        cluster_id = view.cluster_id or own_cluster.id
        own_cluster.on_response(address, cluster_id, self._addresses(), trio.current_time())
        if cluster_id == own_cluster.id:
            self._identified[address] = self._connections[address]
            return True
        attempts.note(address, f"belongs to the cluster {cluster_id}, and not to {own_cluster.id}")
        self._identified.pop(address, None)
        self.deprioritize(address)
        return False

    async def _try_in_own_cluster(self, address: Address, request: Any, attempts: _Attempts) -> Any | None:
        """Tries a request at one node. A pinned client first checks the cluster id of each new connection."""
        connection = self._identified.get(address)
        needs_check = self._own_cluster is not None and (connection is None or not connection.is_open)
        if needs_check and await self._describe_at(address, attempts) is None:
            return None
        return await self._try(address, request, attempts)

    async def _description(self, address: Address, attempts: _Attempts) -> Any | None:
        """Returns a node's Metadata or DescribeCluster response, or None if it did not respond."""
        connection = await self._connection(address, attempts)
        if connection is None:
            return None
        if connection.version_of(MetadataRequest.api_key) is not None:
            response = await self._send(address, MetadataRequest(topics=()), attempts)
        else:
            response = await self._send(address, DescribeClusterRequest(endpoint_type=CONTROLLERS), attempts)
        if response is not None:
            self._report_contact(address, response.cluster_id)
        return response

    async def _view_at(self, address: Address, attempts: _Attempts) -> ClusterView | None:
        response = await self._description(address, attempts)
        if response is None:
            return None
        if response.error_code is ErrorCode.cluster_authorization_failed:
            attempts.note(address, _NEEDS_ALTER)
            attempts.denied.add(address)
            return None
        attempts.denied.discard(address)
        if response.error_code is ErrorCode.unsupported_version:
            return await self._old_quorum_view(address, attempts)
        if response.error_code is not ErrorCode.none:
            attempts.note(
                address,
                f"returned {response.error_code.name.upper()} instead of a description of the cluster",
            )
            return None
        return _view_of(response)

    async def _old_quorum_view(self, address: Address, attempts: _Attempts) -> ClusterView | None:
        from quorate.network.old_quorum import ask_for_leader  # most commands need not import Fetch

        leader = await ask_for_leader(address, lambda request: self._send(address, request, attempts))
        if leader is None:
            attempts.note(address, "returned UNSUPPORTED_VERSION; it may not have loaded any metadata yet")
            return None
        if leader.is_denied:
            attempts.note(address, _OLD_QUORUM)
            attempts.denied.add(address)
            return None
        nodes = () if leader.address is None else (Node(id=leader.id, address=leader.address),)
        return ClusterView(cluster_id=None, controller_id=leader.id, nodes=nodes, is_old_quorum=True)

    async def _try(self, address: Address, request: Any, attempts: _Attempts) -> Any | None:
        """The response of that node, or None if it did not respond and may be retried."""
        if self.on_first_contact is not None:
            with suppress(RequestRejected):
                if await self._description(address, attempts) is None:
                    return None
            self._report_contact(address, None)  # in case the node cannot describe its cluster
        return await self._send(address, request, attempts)

    async def _send(self, address: Address, request: Any, attempts: _Attempts) -> Any | None:
        connection = await self._connection(address, attempts)
        if connection is None:
            return None
        if connection.version_of(MetadataRequest.api_key) is None and _needs_broker(request):
            raise NeedsBroker(address, APIS[request.api_key].name)
        is_read = APIS[request.api_key].reads
        try:
            return await connection.call(
                request,
                attempts.budget_ms(attempts.read_ms if is_read else None),
                longest_ms=attempts.longest_ms,
            )
        except CallFailed as error:
            failure = error.failure
        attempts.note(address, _reason_of(request, failure))
        if failure.kind is FailureKind.TIMED_OUT and request is attempts.request:
            attempts.read_ms *= 2  # not for the search for the controller, which is short in any cluster
        if failure.kind is FailureKind.UNSUPPORTED_VERSION:
            raise RequestRejected(ErrorCode.unsupported_version, failure.text)
        if failure.written and not is_read:
            self.deprioritize(address)
            raise attempts.outcome_unknown(address, failure)
        return None

    async def _connection(self, address: Address, attempts: _Attempts) -> Connection | None:
        with trio.move_on_at(attempts.deadline):
            async with self._connecting.setdefault(address, trio.Lock()):
                existing = self._connections.get(address)
                if existing is not None and existing.is_open:
                    return existing
                try:
                    with trio.CancelScope() as self._short_attempts[address]:
                        await self._connect(address, attempts.budget_ms(CONNECT_MS))
                except ConnectFailed as error:
                    if error.failure.kind is FailureKind.TIMED_OUT:
                        error = attempts.slow_refusals.get(address, error)
                        if address not in self._slow_attempts:
                            self._slow_attempts.add(address)
                            self._nursery.start_soon(self._connect_slowly, address, attempts.slow_refusals)
                    attempts.unreachable.add(address)
                    is_refusal = error.failure.kind is FailureKind.AUTHENTICATION_FAILED
                    attempts.note(address, error.failure.text, is_refusal=is_refusal)
                    # A discovered node may need other credentials than the bootstrap servers.
                    if attempts.is_final(address, error.failure) and address in self._bootstrap:
                        if (
                            self._own_cluster is not None
                        ):  # a node of another cluster must not hide the others
                            self._own_cluster.on_silence(address)
                            self.deprioritize(address)
                        raise AuthenticationFailed(address, error) from None
                    return None
                return self._connections[address]
        attempts.unreachable.add(address)
        attempts.note(address, "did not accept a connection in time")
        return None

    async def _connect(self, address: Address, timeout_ms: int) -> None:
        """Opens a connection and stores it, unless another attempt has succeeded meanwhile."""
        connection = await connect(
            address,
            timeout_ms=timeout_ms,
            # Half of the time, so that a DNS failure is reported as such before the deadline.
            lookup_ms=timeout_ms // 2,
            client_id=self._client_id,
            security=self._security,
        )
        existing = self._connections.get(address)
        if existing is not None and existing.is_open:
            await connection.discard()
        else:
            self._connections[address] = connection
            self._nursery.start_soon(connection.run)

    async def _connect_slowly(self, address: Address, refusals: dict[Address, ConnectFailed]) -> None:
        try:
            await self._connect(address, SLOW_CONNECT_MS)
        except ConnectFailed as error:
            if error.failure.kind is FailureKind.AUTHENTICATION_FAILED:
                refusals[address] = error.copy()
        else:
            self._short_attempts[address].cancel()
        self._slow_attempts.remove(address)

    def _candidates(self) -> Iterator[Address]:
        """Yields the addresses to try in one round. A host name is repeated for each of its IP addresses."""
        for address in self._addresses():
            tried: set[str] = set()
            while True:
                yield address
                connection = self._connections.get(address)
                if connection is None or connection.route.host in tried:
                    break
                tried.add(connection.route.host)
                connection.pass_over()
                if len(tried) >= connection.route.count:
                    break

    def _addresses(self) -> list[Address]:
        """All known addresses, without duplicates: the last one that responded first, unreliable ones last."""
        first = () if self._preferred is None else (self._preferred,)
        listed = (node.address for node in self._nodes)
        addresses = list(dict.fromkeys((*first, *self._bootstrap, *listed, *self._fallbacks)))
        if self._deprioritized.issuperset(addresses):
            self._deprioritized.clear()
        return sorted(addresses, key=self._deprioritized.__contains__)


class _Attempts:
    """The deadline of one call, the backoff between its attempts, and their failures."""

    def __init__(
        self, request: Any, timeout_ms: int, rng: random.Random, bootstrap: Collection[Address]
    ) -> None:
        self._bootstrap = bootstrap
        self._api = APIS[request.api_key]
        self._timeout_ms = timeout_ms
        self.deadline = trio.current_time() + timeout_ms / 1000
        self._rng = rng
        self.request = request
        self.read_ms = READ_MS
        self.slow_refusals: dict[Address, ConnectFailed] = {}
        """The authentication failures of this call's background attempts. They are reported instead of timeouts."""
        self.unreachable: set[Address] = set()
        self.denied: set[Address] = set()
        """The nodes that refuse to describe the cluster to this principal."""
        self._pause_ms = FIRST_PAUSE_MS
        self._reasons: dict[Address, str] = {}
        self._kinds: dict[Address, ErrorKind] = {}
        self._disconnects: Counter[Address] = Counter()

    def is_final(self, address: Address, failure: Failure) -> bool:
        """Records a connection failure, and returns whether a retry is pointless.

        A killed node may disconnect once, and its replacement once more. A node that always disconnects expects
        another security protocol.
        """
        if failure.kind is FailureKind.DISCONNECTED:
            self._disconnects[address] += 1
        return (
            failure.kind is FailureKind.AUTHENTICATION_FAILED or self._disconnects[address] > MAX_DISCONNECTS
        )

    def note(self, address: Address, reason: str, *, is_refusal: bool = False) -> None:
        """Records why an attempt failed. If the deadline cut it short, an earlier reason is kept instead."""
        is_in_time = self.budget_ms(None) > 1
        if address not in self._reasons or is_in_time:
            self._reasons[address] = reason
        if is_in_time:
            self._kinds[address] = ErrorKind.REFUSED if is_refusal else ErrorKind.NO_ANSWER

    def budget_ms(self, limit_ms: int | None) -> int:
        """Returns the remaining time: at most `limit_ms`, and at least 1 ms."""
        remaining_ms = max(1, int((self.deadline - trio.current_time()) * 1000))
        return remaining_ms if limit_ms is None else min(remaining_ms, limit_ms)

    @property
    def longest_ms(self) -> int:
        """How long a response may keep arriving. The log and its snapshots take as long as the link needs."""
        return MAX_TRANSFER_MS if self._api.key in _TRANSFER_APIS else self.budget_ms(None)

    def check_deadline(self) -> None:
        """Raises NoResponse once the deadline is reached."""
        if trio.current_time() >= self.deadline:
            raise self.no_response()

    async def pause(self) -> None:
        """The backoff before the next round, with jitter."""
        pause_s = self._pause_ms * self._rng.uniform(0.8, 1.2) / 1000
        self._pause_ms = min(2 * self._pause_ms, LONGEST_PAUSE_MS)
        await trio.sleep_until(min(self.deadline, trio.current_time() + pause_s))
        self.check_deadline()

    def no_response(self) -> NoResponse:
        if self.denied and self._reasons.keys() <= self.denied | self.unreachable:
            return DiscoveryDenied(self._reasons)
        summary = f"{self._api.name}: no response within {self._timeout_ms} ms"
        kind = ErrorKind.REFUSED if set(self._kinds.values()) == {ErrorKind.REFUSED} else ErrorKind.NO_ANSWER
        discovered = [
            address for address in self._reasons if address in self.unreachable - {*self._bootstrap}
        ]
        return NoResponse(
            summary if self._api.reads else summary + "; nothing was changed", self._reasons, kind, discovered
        )

    def outcome_unknown(self, address: Address, failure: Failure) -> OutcomeUnknown:
        summary = (
            f"{self._api.name}: the request was sent but got no response ({failure.kind.value}); it may have been "
            "executed. Check the result before you retry"
        )
        return OutcomeUnknown(summary, self._reasons | {address: failure.text})


def _is_retriable_listing(request: Any, response: Any) -> bool:
    """Whether the node asks for a retry. The empty lists in such a response say nothing about the cluster."""
    if response is None or not isinstance(request, (MetadataRequest, DescribeClusterRequest)):
        return False
    return response.error_code is ErrorCode.request_timed_out


def _reason_of(request: Any, failure: Failure) -> str:
    """Explains a failure. A node that cannot list all topics disconnects, because that response has no error field."""
    lists_all_topics = isinstance(request, MetadataRequest) and request.topics is None
    lists_all_topics |= APIS[request.api_key].name == "DescribeTopicPartitions" and not request.topics
    if lists_all_topics and failure.kind is FailureKind.RESET:
        return f"{failure.text}; {_CANNOT_LIST}"
    return failure.text


def _has_error(response: Any) -> bool:
    return getattr(response, "error_code", ErrorCode.none) is not ErrorCode.none


def _needs_broker(request: Any) -> bool:
    if isinstance(request, DescribeClusterRequest):
        return request.endpoint_type != CONTROLLERS
    return APIS[request.api_key].name in _BROKER_APIS


def _view_of(response: Any) -> ClusterView:
    """Converts a Metadata or a DescribeCluster response, which have different fields for the node id."""
    return ClusterView(
        cluster_id=response.cluster_id,
        controller_id=response.controller_id,
        nodes=tuple(
            Node(
                id=node.node_id if hasattr(node, "node_id") else node.broker_id,
                address=Address(node.host, node.port),
                rack=node.rack,
            )
            for node in response.brokers
        ),
    )
