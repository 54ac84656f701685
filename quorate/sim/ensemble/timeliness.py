"""Checks that an overloaded but fault-free simulated ZooKeeper ensemble starves no client. Responses, watch events,
replication and the expiry of dead sessions must meet time limits, and live clients must keep their sessions.
"""

from collections import Counter
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.leases import grace_ms
from quorate.metadata.errors import check
from quorate.sim.ensemble.safety_checks import EnsembleInvariants
from quorate.sim.schedule import Schedule

LATE_MS: Final = 1000
"""The longest backlog of a member: one long read, and the records that the leader has in flight."""
RESPONSE_MS: Final = 3500
"""The longest wait for a response. A write also waits for two Forward requests of each member."""
CONFIRMATION_MS: Final = 1500
"""The longest wait for a session touch to be confirmed: it follows the previous one, and needs a busy majority."""


class Timeliness:
    """Checks latency bounds. The checks are active only if `applies` is set, which means a run without faults."""

    def __init__(
        self, invariants: EnsembleInvariants, schedule: Schedule, marks: Counter[str], *, applies: bool
    ) -> None:
        self._invariants, self._schedule, self._marks, self._applies = invariants, schedule, marks, applies
        self._committed_ms: dict[int, int] = {}
        """When the first member applied each zxid."""
        invariants.on_apply = self._on_apply

    def _on_apply(self, member: str, zxid: int) -> None:
        if self._applies:
            late_ms = self._schedule.now_ms - self._committed_ms.setdefault(zxid, self._schedule.now_ms)
            check(late_ms <= LATE_MS, f"{member} falls {late_ms} ms behind another member")

    def on_expiry(self, client: str) -> None:
        """Fails a fault-free run, because the session that a live client has or tries to resume has expired."""
        check(not self._applies, f"the session of {client} expires, although it is alive and its link works")

    def awaits_leader(self, connection: Connection) -> bool:
        """Whether the client's last message came so late that the leader could not confirm it in time."""
        lease = connection.lease
        ends_ms = lease.confirmed_ms + connection.timeout_ms + grace_ms(connection.timeout_ms) // 2
        is_late = lease.confirmed_ms < lease.heard_ms > ends_ms - CONFIRMATION_MS
        return is_late and self._schedule.now_ms >= ends_ms

    def on_disconnect(self, client: str, *, was_connected: bool) -> None:
        check(not (self._applies and was_connected), f"{client} loses its connection without a fault")

    def on_death(self, client: str, session: int, timeout_ms: int) -> None:
        def check_end() -> None:
            self._marks["dead client's session ends in time"] += 1
            check(
                session not in self._invariants.reference.sessions,
                f"the session of the dead {client} outlasts its bound",
            )

        if self._applies:
            self._schedule.after(timeout_ms + grace_ms(timeout_ms) + LATE_MS, check_end)

    def on_response(self, client: str, since_ms: int) -> None:
        waited_ms = self._schedule.now_ms - since_ms
        check(
            not self._applies or waited_ms <= RESPONSE_MS,
            f"{client} waits {waited_ms} ms behind other clients",
        )

    def on_event(self, client: str, zxid: int) -> None:
        if self._applies and zxid in self._committed_ms:
            late_ms = self._schedule.now_ms - self._committed_ms[zxid]
            self._marks["event in time"] += 1
            check(late_ms <= LATE_MS, f"{client} gets an event {late_ms} ms after its change")
