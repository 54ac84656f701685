"""A follower's early suspicion that its leader is down, from failed connections; `elections` acts on it."""

from typing import TYPE_CHECKING

from quorate.metadata.raft.core.events import Failure
from quorate.metadata.raft.core.roles import Follower

if TYPE_CHECKING:
    from quorate.metadata.raft.core.core import RaftCore


def on_leader_connection_lost(core: "RaftCore", role: Follower, failure: Failure, now_ms: int) -> None:
    """A Fetch to the leader failed. The first reset reconnects; a refused connection or second reset is suspicion."""
    if failure is Failure.RESET and not role.reconnecting:
        role.reconnecting = True
        core.fetch_at_ms = now_ms
        return
    if failure is Failure.REFUSED:
        role.has_fetched = False  # the leader is down: other replicas may get a pre-vote immediately
    if failure in (Failure.REFUSED, Failure.RESET):
        _suspect(core, role, f"connection {failure.value}", now_ms)


def on_leader_denies(core: "RaftCore", role: Follower, now_ms: int) -> None:
    """The leader reports that it does not lead this epoch: it resigned or restarted."""
    role.has_fetched = False
    _suspect(core, role, "it says that it does not lead", now_ms)


def _suspect(core: "RaftCore", role: Follower, why: str, now_ms: int) -> None:
    if not core.may_stand or now_ms < role.no_suspicion_before_ms or role.suspect_at_ms is not None:
        return
    role.no_suspicion_before_ms = now_ms + core.config.suspicion_interval_ms
    role.suspect_at_ms = now_ms + core.rng.randint(*core.config.suspicion_delay_ms)
    core.note(f"suspects leader {role.leader_id}: {why}")
