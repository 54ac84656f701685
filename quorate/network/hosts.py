"""Connects to a host name by trying up to `MAX_HOSTS` of its IP addresses (shell).

One name may stand for all controllers, or for several routes to one of them. An attempt succeeds only when the node
has responded, because a paused process or the wrong node also accepts connections. Attempts overlap, as in RFC
8305, so that an unresponsive address does not use up the timeout. If an address fails, or its node cannot serve the
caller, later connections of this process try it last.

The attempts begin at most 250 ms apart.
"""

import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

from quorate.network.addresses import Address
from quorate.network.failures import ConnectAgain, ConnectFailed, FailureKind, connect_error
from quorate.network.keepalive import configure_keepalive
from quorate.network.lookups import addresses_of

MAX_HOSTS: Final = 64
"""The most addresses that one attempt tries. The next attempt begins with the others."""
HEAD_START_S: Final = 0.25
"""The longest head start of an address before the next one is tried."""
RESOLVE_AGAIN_AFTER_S: Final = 10.0
"""A name with one address is resolved again once its node has been unable to serve the caller for this long."""
_SLOW_HANDSHAKE_MS: Final = 10_000
"""Kafka's default `socket.connection.setup.timeout.ms`."""
_MAX_TRIED_LAST: Final = 1024
_MOST_INFORMATIVE_FIRST: Final = (
    FailureKind.AUTHENTICATION_FAILED,
    FailureKind.DISCONNECTED,
    FailureKind.NOT_KAFKA,
    FailureKind.RESET,
    FailureKind.REFUSED,
    FailureKind.TIMED_OUT,
    FailureKind.WRONG_REPLICA,
    FailureKind.UNREACHABLE,
)

_TRIED_LAST: Final = trio.lowlevel.RunVar[dict[tuple[Address, str], None]]("hosts that are tried last")


class Route:
    """The IP address (`host`) that a connection uses, out of the `count` addresses that its name had at the time."""

    def __init__(self, address: Address, host: str, count: int) -> None:
        self.host: Final = host
        self.count: Final = count
        self._address = address
        self._opened = trio.current_time()
        self._useless_since = self._useless_last = -math.inf

    @property
    def age_s(self) -> float:
        return trio.current_time() - self._opened

    def pass_over(self) -> bool:
        """Records that this node could not serve the caller. Returns whether reconnecting may reach another node."""
        now = trio.current_time()
        if now - self._useless_last > RESOLVE_AGAIN_AFTER_S:
            self._useless_since = now
        self._useless_last = now
        may_have_moved = (
            self.host != self._address.host and now - self._useless_since >= RESOLVE_AGAIN_AFTER_S
        )
        if self.count < 2 and not may_have_moved:
            return False
        self.try_last()
        return True

    def try_last(self) -> None:
        """Makes later connections prefer the other addresses of the name."""
        _try_last(self._address, self.host)


async def connect_to_host[T](
    address: Address,
    timeout_ms: int,
    greet: Callable[[trio.abc.Stream], Awaitable[T]],
    discard: Callable[[T], Awaitable[None]],
    lookup_ms: int,
    *,
    may_be_slow: bool = False,
) -> tuple[T, Route]:
    """Connects to the addresses of a name, and returns the first result of `greet`. `discard` gets later ones.

    `greet` raises ConnectFailed, and closes its stream unless it returns. `timeout_ms` begins after the lookup of the
    name, for which it waits at most `lookup_ms`. `may_be_slow` raises the timeout to `_SLOW_HANDSHAKE_MS`
    once a host has accepted the connection. A paused process then delays the caller for that long too.

    Raises:
        ConnectFailed: all addresses failed; with the reason that tells most.
    """
    lookup = await addresses_of(address, lookup_ms)
    if not lookup.results:
        raise ConnectFailed(
            FailureKind.UNREACHABLE,
            f"cannot connect to {address}",
            why=f"the name does not resolve ({lookup.problem})",
            remedy="Check the name, and the name servers in /etc/resolv.conf.",
        )
    handshake_ms = max(timeout_ms, _SLOW_HANDSHAKE_MS) if may_be_slow else timeout_ms
    race = _Race(address, timeout_ms, handshake_ms, greet, discard)
    try:
        with race.timeout:
            await race.run(_in_order(address, lookup.results))
    except BaseException:
        if race.winner is not None:
            await discard(race.winner[0])
        raise
    try:
        return race.result()
    except ConnectFailed as failed:
        if lookup.problem is None:
            raise
        raise failed.with_remark(f"Its last known address was used, because {lookup.problem}") from failed


async def open_tcp_stream(ip_address: str, port: int) -> trio.abc.Stream:
    """Connects to one IP address. Trio's function leaves a reference cycle if it is cancelled just after a refusal."""
    targets = await trio.socket.getaddrinfo(ip_address, port, type=trio.socket.SOCK_STREAM)
    family, kind, protocol, _, target = targets[0]
    sock = trio.socket.socket(family, kind, protocol)
    try:
        await sock.connect(target)
        return trio.SocketStream(sock)
    except BaseException:
        sock.close()
        raise


def _in_order(address: Address, resolved: Sequence[Address]) -> list[str]:
    """Orders a name's IP addresses as the resolver did, except that those which failed before come last."""
    hosts = list(dict.fromkeys(candidate.host for candidate in resolved))
    if len(hosts) > 1:
        ranks = {host: rank for rank, (name, host) in enumerate(_TRIED_LAST.get({})) if name == address}
        hosts.sort(key=lambda host: ranks.get(host, -1))
    return hosts


def _try_last(address: Address, host: str) -> None:
    last = _TRIED_LAST.get({})
    last.pop((address, host), None)
    last[address, host] = None
    if len(last) > _MAX_TRIED_LAST:
        del last[next(iter(last))]
    _TRIED_LAST.set(last)


class _Race[T]:
    """Races overlapping connection attempts to the addresses of one name."""

    def __init__(
        self,
        address: Address,
        timeout_ms: int,
        handshake_ms: int,
        greet: Callable[[trio.abc.Stream], Awaitable[T]],
        discard: Callable[[T], Awaitable[None]],
    ) -> None:
        self._address, self._timeout_ms, self._greet, self._discard = address, timeout_ms, greet, discard
        self._handshake_ms = handshake_ms
        self._began = trio.current_time()
        self.timeout: Final = trio.move_on_at(self._began + timeout_ms / 1000)
        self._count = 0
        self._attempted: list[str] = []
        self._accepted: set[str] = set()
        self._failed: dict[str, ConnectFailed] = {}
        self.winner: tuple[T, Route] | None = None

    async def run(self, hosts: list[str]) -> None:
        self._count, hosts = len(hosts), hosts[:MAX_HOSTS]
        if len(hosts) == 1:
            await self._attempt(hosts[0])
            return

        async def attempt(host: str, ended: trio.Event) -> None:
            await self._attempt(host)
            ended.set()
            if self.winner is not None:
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for host in hosts:
                nursery.start_soon(attempt, host, ended := trio.Event())
                with trio.move_on_after(min(HEAD_START_S, self._timeout_ms / 2000 / len(hosts))):
                    await ended.wait()
                await trio.lowlevel.checkpoint_if_cancelled()

    async def _connect(self, host: str) -> T:
        stream = await open_tcp_stream(host, self._address.port)
        self._accepted.add(host)
        self.timeout.deadline = self._began + self._handshake_ms / 1000
        if isinstance(stream, trio.SocketStream):
            configure_keepalive(stream.socket)
        return await self._greet(stream)

    async def _attempt(self, host: str) -> None:
        self._attempted.append(host)
        try:
            try:
                greeted = await self._connect(host)
            except ConnectAgain:
                greeted = await self._connect(host)
        except OSError as error:
            self._failed[host] = connect_error(self._address, error)
        except ConnectFailed as failed:
            self._failed[host] = failed.copy()
        else:
            if self.winner is None:
                self.winner = greeted, Route(self._address, host, self._count)
            else:
                await self._discard(greeted)

    def result(self) -> tuple[T, Route]:
        """Returns the winning attempt, or raises the most informative ConnectFailed."""
        for host in self._attempted if self._count > 1 else ():
            if self.winner is not None and host == self.winner[1].host:
                break
            if not self._has_another_node(host):  # which other connections may want
                _try_last(self._address, host)
        if self.winner is not None:
            return self.winner
        problems = {host: self._failed.get(host) or self._timed_out(host) for host in self._attempted or [""]}

        def rank(host: str) -> tuple[bool, int]:
            is_reached = host in self._accepted and not self._has_another_node(host)
            return not is_reached, _MOST_INFORMATIVE_FIRST.index(problems[host].failure.kind)

        first = problems[min(problems, key=rank)]
        other = next((problems[host] for host in problems if self._has_another_node(host)), None)
        if other is None or first.failure.kind is FailureKind.WRONG_REPLICA:
            raise first.copy()
        raise first.with_remark(f"At another address of that name: {other}")

    def _has_another_node(self, host: str) -> bool:
        return host in self._failed and self._failed[host].failure.kind is FailureKind.WRONG_REPLICA

    def _timed_out(self, host: str) -> ConnectFailed:
        accepted = host in self._accepted
        symptom = "accepted the connection but did not respond" if accepted else "did not accept a connection"
        return ConnectFailed(
            FailureKind.TIMED_OUT,
            f"{self._address} {symptom} within {self._handshake_ms if accepted else self._timeout_ms} ms",
            remedy="Check whether the node is overloaded, paused or behind a firewall",
        )
