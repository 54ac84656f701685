"""Limits a node's incoming connections: their number, creation rate, pipelined requests and unread responses
(pure).

All listeners of a node share one `ConnectionLimiter`. `Limits` has the per-connection and node-wide limits. A
client that exceeds one is disconnected or must wait, so the node's memory stays bounded.

Clients and peers (brokers and controllers) share a listener, and only their requests tell them apart. A node at its
limit therefore accepts a few spare connections, and decides at the first request after ApiVersions and
authentication. A peer evicts the least important connection. A client can evict only a connection that has never
sent such a request, and is otherwise refused. The per-address limit works in the same way among the connections
from that address, except that a peer never evicts another peer.

Peers cannot lock out an operator: a few clients (`reserved_for_clients`) have room above the limit, and no peer
evicts them.

The reserve is 64 clients, or fewer under a very low limit, and `max.connections.per.ip` has none. A peer makes room by
closing the connection that has been idle longest.
"""

import enum
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Final, Protocol

import attrs

_FEW_PIPELINES: Final = 8
_REQUESTS_OF_MANY_PIPELINES: Final = 96
"""The requests that many pipelining connections share: enough for large batches, and served within 0.1 s."""
_MEBIBYTE: Final = 1024 * 1024
UNREAD_BYTES_OF_PEERS: Final = 64 * _MEBIBYTE
"""The allowance for peers' unread responses.

One Fetch response may exceed the lowest limit for clients, and its replica would then never catch up.
"""
_FIRST_REQUEST_MS: Final = 3_000
"""After this time, a node at its connection limit may evict a connection that has sent no request."""
_MAX_SILENT: Final = 3_000
"""With this many connections that have sent no request, a node counts as full. They may be unauthenticated, so a
higher limit of connections must not let them take more memory.
"""
_FULL_PAUSE_MS: Final = 2
"""The pause between two accepts while all spare connections are taken, so that each can send its first request."""
TOO_MANY: Final = "too many connections; new ones are closed"
TOO_MANY_FROM_ADDRESS: Final = "too many connections from one address; its new ones are closed"
DISPLACED: Final = "too many connections; idle ones are closed"


@attrs.frozen(kw_only=True)
class Limits:
    """The limits of one node's listeners."""

    frame_bytes: int = 8 * _MEBIBYTE
    """The largest request (Kafka: socket.request.max.bytes)."""
    connections: int = 2_000
    """The most connections of all listeners together."""
    spare_connections: int = 0
    """How many connections are accepted above that limit, until their first request."""
    reserved_for_clients: int = 0
    """How many clients can connect, however many peers there are. They need `spare_connections`."""
    connections_per_address: int = 2**31 - 1
    """The most connections from one client address (max.connections.per.ip)."""
    per_address_overrides: Mapping[str, int] = attrs.field(factory=dict)
    """The addresses that have a limit of their own (max.connections.per.ip.overrides)."""
    connections_per_second: int = 2**31 - 1
    """The connection rate above which the listener delays accepting (max.connection.creation.rate)."""
    pipelined: int = 256
    """The maximum number of pending requests on one connection. At this limit the listener stops reading from it."""
    share: int = 32
    """How many requests of one connection are handled per event loop iteration.

    It also limits each connection's requests in progress when all connections together reach `pipelined`.
    """
    unread_bytes: int = 32 * _MEBIBYTE
    """Responses that the client of one connection has not read; above it nothing more is read from it."""
    total_unread_bytes: int = 512 * _MEBIBYTE
    """The limit on the unread responses of all connections. Above it, the connection with the most is closed.

    One response may have 100 MiB (Metadata of two million partitions), so the limit is high.
    """
    idle_ms: int = 600_000
    """A connection without a byte in either direction for this time is closed (connections.max.idle.ms)."""
    authentication_ms: int = 10_000
    """The timeout of authentication."""


class ConnectionKind(enum.Enum):
    """What is known of a connection. A full node closes connections in this order."""

    SILENT = enum.auto()
    """No request yet, except ApiVersions and those of authentication."""
    CLIENT = enum.auto()
    PEER = enum.auto()
    """It has sent a request that only nodes send."""


class LimitedConnection(Protocol):
    """A connection, as the limiter sees it."""

    unread_bytes: int
    in_progress: int
    active_ms: int

    def refuse(self, refusal: Refusal) -> None:
        """Closes the connection, because there are too many."""
        ...

    def cut(self, why: str) -> None:
        """Closes the connection, because of its client's behaviour."""
        ...


@attrs.frozen
class Refusal:
    """The reason for rejecting a connection. `first` says that the refusal should be logged."""

    what: str
    limit: int
    first: bool


class ConnectionLimiter:
    """Tracks the connections and unread responses of all listeners of a node, and enforces their `Limits`."""

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self.unread_bytes = 0
        self.pipelined = 0
        """Requests in progress except the first of each connection."""
        self._pipelines = 0
        """Connections with more than one request in progress."""
        self._by_address: Counter[str] = Counter()
        """The number of admitted connections from each address."""
        self._connections: dict[LimitedConnection, str] = {}
        self._admitted: dict[LimitedConnection, ConnectionKind] = {}
        self._clients: set[LimitedConnection] = set()
        """The admitted ones of the kind CLIENT."""
        self._silent: dict[LimitedConnection, int] = {}
        """The admitted ones without a request, and when they were accepted; the oldest first."""
        self._spare: dict[LimitedConnection, int] = {}
        """The connections above the limit, and when they were accepted, the oldest first."""
        self._full_logged = False
        self._logged_addresses: set[str] = set()
        self._credit = float(limits.connections_per_second)
        self._credit_ms = 0

    @property
    def connections(self) -> int:
        return len(self._connections)

    def wait_ms(self, now_ms: int) -> int:
        """Returns the delay before the next accept. The rate limit allows a burst of one second's connections."""
        rate = self.limits.connections_per_second
        earned = max(0, now_ms - self._credit_ms) * rate / 1000
        self._credit, self._credit_ms = min(float(rate), self._credit + earned), now_ms
        if self._credit < 1:
            return int((1 - self._credit) * 1000 / max(rate, 1)) + 1
        return _FULL_PAUSE_MS if 0 < self.limits.spare_connections <= len(self._spare) else 0

    def refusal(self, address: str) -> Refusal | None:
        """Counts a new connection against the rate limit. Returns why it is refused, or None if it is accepted."""
        self._credit -= 1
        if self.limits.spare_connections and self._limit_of(address) > 0:
            return None  # its first request decides
        if self._is_full():
            first, self._full_logged = not self._full_logged, True
            return Refusal(TOO_MANY, self.limits.connections, first)
        if self._is_address_full(address):
            first = address not in self._logged_addresses
            self._logged_addresses.add(address)
            return Refusal(TOO_MANY_FROM_ADDRESS, self._limit_of(address), first)
        return None

    def add(self, connection: LimitedConnection, address: str, now_ms: int = 0) -> None:
        self._connections[connection] = address
        self._spare[connection] = now_ms
        self._admit_spare()
        if len(self._spare) > self.limits.spare_connections:
            self._refuse(next(iter(self._spare)))

    def identify(self, connection: LimitedConnection, kind: ConnectionKind, now_ms: int) -> bool:
        """Records whether a connection is a client's or a peer's. Returns False if it is closed for lack of room."""
        if connection in self._spare:
            if not self._has_room(connection, kind):
                idle = self._displaced_by(connection, kind, now_ms)
                if idle is None:
                    self._refuse(connection)
                    return False
                self._close(idle, DISPLACED, self._reached_limit(connection)[1])
            self._admit(connection)
        elif connection not in self._admitted:
            return False
        self._silent.pop(connection, None)
        self._admitted[connection] = kind
        if kind is ConnectionKind.CLIENT:
            self._clients.add(connection)
        else:
            self._clients.discard(connection)
        return True

    def expire_spare(self, now_ms: int) -> None:
        """Closes the spare connections whose first request is overdue."""
        for connection, accepted_ms in list(self._spare.items()):
            if now_ms - accepted_ms >= _FIRST_REQUEST_MS:
                self._refuse(connection)

    def _is_full(self) -> bool:
        return len(self._admitted) >= self.limits.connections or len(self._silent) >= _MAX_SILENT

    def _has_room(self, connection: LimitedConnection, kind: ConnectionKind) -> bool:
        """Whether a spare connection of this kind can be admitted without evicting another."""
        if self._is_address_full(self._connections[connection]):
            return False
        if kind is ConnectionKind.CLIENT and len(self._clients) < self.limits.reserved_for_clients:
            return True
        uncounted = len(self._protected()) if kind is ConnectionKind.PEER else 0
        return len(self._admitted) - uncounted < self.limits.connections

    def _protected(self) -> Collection[LimitedConnection]:
        """Returns the clients, if they are so few that peers must leave them alone."""
        return self._clients if len(self._clients) <= self.limits.reserved_for_clients else ()

    def _is_address_full(self, address: str) -> bool:
        return self._by_address[address] >= self._limit_of(address)

    def _limit_of(self, address: str) -> int:
        return self.limits.per_address_overrides.get(address, self.limits.connections_per_address)

    def _admit_spare(self) -> None:
        if not self._is_full():
            for connection in self._spare:
                if not self._is_address_full(self._connections[connection]):
                    self._admit(connection)
                    return

    def _admit(self, connection: LimitedConnection) -> None:
        self._silent[connection] = self._spare.pop(connection)
        self._admitted[connection] = ConnectionKind.SILENT
        self._by_address[self._connections[connection]] += 1

    def _displaced_by(
        self, connection: LimitedConnection, kind: ConnectionKind, now_ms: int
    ) -> LimitedConnection | None:
        """Returns the admitted connection that a spare connection may evict, if any."""
        admitted, address = self._admitted, self._connections[connection]
        candidates: Iterable[LimitedConnection] = admitted if kind is ConnectionKind.PEER else self._silent
        if self._is_address_full(address):
            candidates = (
                candidate
                for candidate in candidates
                if self._connections[candidate] == address and admitted[candidate] is not ConnectionKind.PEER
            )
        elif protected := self._protected():
            candidates = (candidate for candidate in candidates if candidate not in protected)
        if kind is ConnectionKind.PEER:
            return min(
                candidates,
                key=lambda candidate: (
                    admitted[candidate].value,
                    candidate.in_progress > 0,
                    candidate.active_ms,
                ),
                default=None,
            )
        oldest = next(iter(candidates), None)
        return oldest if oldest is not None and now_ms - self._silent[oldest] >= _FIRST_REQUEST_MS else None

    def _reached_limit(self, connection: LimitedConnection) -> tuple[str, int]:
        """Returns the warning and the limit that keep a spare connection from being admitted."""
        if self._is_address_full(self._connections[connection]):
            return TOO_MANY_FROM_ADDRESS, self._limit_of(self._connections[connection])
        is_at_limit = len(self._admitted) >= self.limits.connections
        return TOO_MANY, self.limits.connections if is_at_limit else _MAX_SILENT

    def _refuse(self, connection: LimitedConnection) -> None:
        self._close(connection, *self._reached_limit(connection))

    def _close(self, connection: LimitedConnection, why: str, limit: int) -> None:
        self._free_slot(connection)
        connection.refuse(Refusal(why, limit, first=True))

    def _free_slot(self, connection: LimitedConnection) -> None:
        if self._admitted.pop(connection, None) is not None:
            address = self._connections[connection]
            self._by_address[address] -= 1
            if not self._by_address[address]:
                del self._by_address[address]
        self._clients.discard(connection)
        self._silent.pop(connection, None)
        self._spare.pop(connection, None)

    def remove(self, connection: LimitedConnection) -> None:
        self._free_slot(connection)
        address = self._connections.pop(connection)
        self._admit_spare()
        self._full_logged = False
        self._logged_addresses.discard(address)
        self.release_unread(connection, connection.unread_bytes)
        self.pipelined -= max(0, connection.in_progress - 1)
        self._pipelines -= connection.in_progress > 1

    def is_at_its_share(self, connection: LimitedConnection) -> bool:
        """Whether the connection must wait for a response before it sends more.

        With many pipelining connections each gets a smaller share, because a new request queues behind all.
        """
        limits = self.limits
        if self._pipelines > _FEW_PIPELINES:
            return connection.in_progress > max(1, _REQUESTS_OF_MANY_PIPELINES // self._pipelines)
        return connection.in_progress >= limits.share and self.pipelined >= limits.pipelined

    def request_started(self, connection: LimitedConnection) -> None:
        """Counts another request of the connection as in progress."""
        if connection.in_progress:
            self.pipelined += 1
            self._pipelines += connection.in_progress == 1
        connection.in_progress += 1

    def request_finished(self, connection: LimitedConnection) -> None:
        connection.in_progress -= 1
        if connection.in_progress:
            self.pipelined -= 1
            self._pipelines -= connection.in_progress == 1

    def add_unread(self, connection: LimitedConnection, count: int) -> None:
        """Counts the bytes of an unread response, and closes the slowest connection if the total is over the limit."""
        connection.unread_bytes += count
        self.unread_bytes += count
        if self.unread_bytes > self.limits.total_unread_bytes:
            self._close_slowest()

    def _close_slowest(self) -> None:
        """Closes the connection with most unread bytes. Replicas have a reserve beyond the limit of the clients."""
        limit = self.limits.total_unread_bytes
        candidates = list(self._connections)
        if self.unread_bytes > limit + UNREAD_BYTES_OF_PEERS:
            limit += UNREAD_BYTES_OF_PEERS
        else:
            candidates = [
                candidate
                for candidate in candidates
                if self._admitted.get(candidate) is not ConnectionKind.PEER
            ]
        total = sum([candidate.unread_bytes for candidate in candidates])
        if total > limit:
            slowest = max(candidates, key=lambda candidate: candidate.unread_bytes)
            slowest.cut(
                f"the client has {slowest.unread_bytes} bytes of unread responses, the most of all clients; "
                f"together they have {total}, and the limit is {limit}"
            )

    def release_unread(self, connection: LimitedConnection, count: int) -> None:
        """Subtracts bytes that were read or discarded."""
        connection.unread_bytes -= count
        self.unread_bytes -= count
