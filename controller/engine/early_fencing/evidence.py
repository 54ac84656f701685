"""Tracks the evidence for fencing a crashed broker before its session expires: the broker's heartbeat and fetch
connections, its fetch offset, and the results and schedule of probes of its ports.
"""

from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.controller.engine.early_fencing.proof import is_proven, ports_to_probe
from quorate.controller.engine.events import PortState, Probe
from quorate.controller.engine.sessions import HEARTBEATS_OF_LIVE_PROCESS
from quorate.metadata.image.cluster import BrokerRegistration

PORT_RECHECK_MS: Final = 5_000
"""The interval between probes of the ports that accept."""
MAX_DISCOVERY_BACKOFF_MS: Final = 10_000
"""The longest interval between probes of the other ports."""
MAX_ACCEPTANCE_AGE_MS: Final = 15_000
"""An accepted probe counts for this long, so that delayed or suspended rechecks leave no stale evidence."""


@attrs.define
class ProbeSeries:
    """The schedule of repeated probes: one at a time, with exponential backoff."""

    backoff_ms: int
    max_backoff_ms: int
    due_ms: int = 0
    started_ms: int = 0
    attempts: int = 0
    in_flight: Probe | None = None

    def is_due(self, now_ms: int) -> bool:
        return self.in_flight is None and self.due_ms <= now_ms

    def on_start(self, probe: Probe, now_ms: int) -> None:
        self.in_flight = probe
        self.started_ms = now_ms
        self.attempts += 1

    def on_result(self, now_ms: int) -> None:
        self.in_flight = None
        self.due_ms = now_ms + self.backoff_ms
        self.backoff_ms = min(2 * self.backoff_ms, self.max_backoff_ms)


def _discovery() -> ProbeSeries:
    """Returns the probe series that finds open ports. Its first retries are quick, because a Kafka broker opens its
    ports shortly after it is unfenced.
    """
    return ProbeSeries(backoff_ms=100, max_backoff_ms=MAX_DISCOVERY_BACKOFF_MS)


def _rechecks(due_ms: int = 0) -> ProbeSeries:
    return ProbeSeries(backoff_ms=PORT_RECHECK_MS, max_backoff_ms=PORT_RECHECK_MS, due_ms=due_ms)


@attrs.define
class BrokerEvidence:
    """The observations of one registration, by one active controller."""

    broker_epoch: int
    assumes_no_proxy: bool
    host: str = ""
    """The source address of the last heartbeat."""
    ports: tuple[int, ...] = ()
    """The registered ports that may be probed at `host`."""
    proven_ports: frozenset[int] = frozenset()
    """The ports that the broker is known to hold itself, not through a proxy. Only these are probed."""
    accepted_ms: dict[int, int] = attrs.Factory(dict)
    """When the last successful probe of each accepting port started."""
    failed_ports: set[int] = attrs.Factory(set)
    """The ports whose last probe failed. That may be the first sign of a crash, so an accepting port still counts
    until the broker's next request."""
    shared_ports: frozenset[int] = frozenset()
    """The ports that another broker has also used at `host`. They stay here when that broker stops: they may then
    refuse although this one is alive."""
    discovery: ProbeSeries = attrs.Factory(_discovery)
    """The probes of the ports that do not accept."""
    rechecks: ProbeSeries = attrs.Factory(_rechecks)
    """The probes of `accepting_ports`. They are separate, so that they need not wait for a port that times out."""
    heartbeat_connection: Callable[[], bool] | None = None
    fetch_connection: Callable[[], bool] | None = None
    fetch_offset: int = -1
    heartbeats_since_first_fetch: int = 0
    is_fenced_early: bool = False

    def on_heartbeat(self, broker: BrokerRegistration, host: str, connection: Callable[[], bool]) -> None:
        if host != self.host:
            self.host = host
            self.ports = ports_to_probe(broker.listeners, host)
            self.proven_ports = frozenset(
                port for port in self.ports if self.assumes_no_proxy or is_proven(broker, host, port)
            )
            self.accepted_ms.clear()
            self.failed_ports.clear()
            self.shared_ports = frozenset()
            self.discovery, self.rechecks = _discovery(), _rechecks()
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

    def on_probed(self, probe: Probe, states: Mapping[int, PortState], started_ms: int) -> None:
        if not self.accepted_ms:
            self.rechecks = _rechecks(started_ms + PORT_RECHECK_MS)
        for port in probe.ports:
            if states.get(port) is PortState.ACCEPTED:
                self.accepted_ms[port] = started_ms
                self.failed_ports.discard(port)
            else:
                self.failed_ports.add(port)

    def forget_stale_ports(self, now_ms: int) -> list[int]:
        """Forgets and returns the ports that no longer accept, although a request has just come from the broker.

        Safety rule: otherwise a firewall rule would make every later connection reset look like a crash.
        """
        stale = [
            port
            for port, accepted_ms in self.accepted_ms.items()
            if now_ms - accepted_ms > MAX_ACCEPTANCE_AGE_MS
            or (port in self.failed_ports and not self.is_disconnected)
        ]
        for port in stale:
            del self.accepted_ms[port]
        if stale:
            self.discovery = _discovery()
        return stale

    @property
    def accepting_ports(self) -> frozenset[int]:
        """The ports that have recently accepted a probe. A refusal by any other may come from NAT or a firewall."""
        return frozenset(self.accepted_ms)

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

    def needs_recheck(self, now_ms: int) -> bool:
        return bool(self.accepted_ms) and self.rechecks.is_due(now_ms) and not self.is_disconnected

    def needs_discovery(self, now_ms: int) -> bool:
        has_other_ports = len(self.accepted_ms) < len(self.proven_ports)
        return has_other_ports and self.discovery.is_due(now_ms) and self.is_connected

    def has_fetched(self, offset: int) -> bool:
        """Tells whether the registered process has received the record at this offset, and is still connected."""
        return self.fetch_offset > offset and self.owns_fetch_connection and self.is_connected
