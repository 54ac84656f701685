"""Tracks the evidence for fencing a crashed broker before its session expires: the broker's heartbeat and fetch
connections, its fetch offset, and the results and schedule of probes of its ports.
"""

import ipaddress
from collections.abc import Callable
from typing import Final

import attrs

from quorate.controller.engine.events import Probe
from quorate.controller.engine.sessions import HEARTBEATS_OF_LIVE_PROCESS
from quorate.metadata.image.cluster import BrokerRegistration

MAX_PORTS: Final = 8
"""A broker with more listeners is not probed."""
MAX_ATTEMPTS: Final = 12
"""The number of probes in one series."""


@attrs.define
class ProbeSeries:
    """A bounded number of probes, one at a time, with exponential backoff."""

    backoff_ms: int
    max_backoff_ms: int
    due_ms: int = 0
    attempts: int = 0
    in_flight: Probe | None = None

    @property
    def may_continue(self) -> bool:
        return self.in_flight is None and self.attempts < MAX_ATTEMPTS

    def on_result(self, now_ms: int) -> None:
        self.in_flight = None
        self.due_ms = now_ms + min(self.backoff_ms << self.attempts, self.max_backoff_ms)
        self.attempts += 1


def _discovery() -> ProbeSeries:
    """Returns the probe series that finds open ports. It lasts for minutes, because a Kafka broker opens its ports
    some time after it is unfenced.
    """
    return ProbeSeries(backoff_ms=100, max_backoff_ms=60_000)


@attrs.define
class BrokerEvidence:
    """The observations of one registration, by one active controller."""

    broker_epoch: int
    host: str = ""
    """The source address of the last heartbeat."""
    ports: tuple[int, ...] = ()
    """The registered ports that may be probed at `host`."""
    accepting_ports: frozenset[int] = frozenset()
    """The ports that have accepted a probe. A refusal by any other port may come from NAT or a firewall."""
    shared_ports: frozenset[int] = frozenset()
    """The ports that another broker has also used at `host`. They stay here when that broker stops: they may then
    refuse although this one is alive."""
    discovery: ProbeSeries = attrs.Factory(_discovery)
    """The probes that look for `accepting_ports`."""
    heartbeat_connection: Callable[[], bool] | None = None
    fetch_connection: Callable[[], bool] | None = None
    fetch_offset: int = -1
    heartbeats_since_first_fetch: int = 0
    is_fenced_early: bool = False

    def on_heartbeat(self, broker: BrokerRegistration, host: str, connection: Callable[[], bool]) -> None:
        if host != self.host:
            self.host = host
            self.ports = _ports_to_probe(broker, host)
            self.accepting_ports = self.shared_ports = frozenset()
            self.discovery = _discovery()
        if connection != self.heartbeat_connection and not self.owns_fetch_connection:
            self.heartbeats_since_first_fetch = 0  # each connection may have had a heartbeat in flight
        self.heartbeat_connection = connection
        if self.fetch_connection is not None:
            self.heartbeats_since_first_fetch += 1

    def on_fetch(self, offset: int, connection: Callable[[], bool]) -> None:
        if connection != self.fetch_connection:
            self.fetch_connection = connection
            self.heartbeats_since_first_fetch = 0
        self.fetch_offset = offset

    @property
    def owns_fetch_connection(self) -> bool:
        """Whether the registered process was still alive after the fetch connection had been opened.

        Safety rule: only then does a fetch count, because it carries no broker epoch. Otherwise a follower that has
        lost power and unflushed messages would pass for its previous process, since it fetches before it registers.
        """
        return self.heartbeats_since_first_fetch >= HEARTBEATS_OF_LIVE_PROCESS

    @property
    def is_connected(self) -> bool:
        """Whether the connections of the last heartbeat and the last fetch are both open."""
        if self.heartbeat_connection is None or self.fetch_connection is None:
            return False
        return self.heartbeat_connection() and self.fetch_connection()

    @property
    def is_disconnected(self) -> bool:
        """Whether both connections have existed, and are closed."""
        if self.heartbeat_connection is None or self.fetch_connection is None:
            return False
        return not self.heartbeat_connection() and not self.fetch_connection()

    @property
    def has_own_port(self) -> bool:
        """Whether a probe has reached this broker at a port that no other broker uses."""
        return not self.accepting_ports <= self.shared_ports

    @property
    def needs_discovery(self) -> bool:
        has_untested_ports = len(self.accepting_ports) < len(self.ports)
        return has_untested_ports and self.discovery.may_continue and self.is_connected

    def has_fetched(self, offset: int) -> bool:
        """Tells whether the registered process has received the record at this offset, and is still connected."""
        return self.fetch_offset > offset and self.owns_fetch_connection and self.is_connected


def _ports_to_probe(broker: BrokerRegistration, host: str) -> tuple[int, ...]:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return ()
    if len(broker.listeners) > MAX_PORTS:
        return ()
    return tuple(sorted({listener.port for listener in broker.listeners if listener.port > 0}))
