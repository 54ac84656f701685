"""A follower's early suspicion that its leader is down, from failed connections; `elections` acts on it."""

from typing import TYPE_CHECKING

from quorate.metadata.raft.core.events import PeerFailure
from quorate.metadata.raft.core.roles import Follower

if TYPE_CHECKING:
    from quorate.metadata.raft.core.core import RaftCore


def on_leader_connection_lost(core: "RaftCore", role: Follower, failure: PeerFailure, now_ms: int) -> None:
    """A Fetch to the leader failed. The first reset reconnects; a refused connection or second reset is suspicion."""
    if failure is PeerFailure.RESET and not role.reconnecting:
        role.reconnecting = True
        core.fetch_at_ms = now_ms
        return
    if failure is PeerFailure.REFUSED:
        role.has_fetched = False  # the leader is down: other replicas may get a pre-vote immediately
    if failure in (PeerFailure.REFUSED, PeerFailure.RESET):
        _suspect(core, role, f"connection {failure.value}", now_ms)


def on_leader_denies(core: "RaftCore", role: Follower, now_ms: int) -> None:
    """The leader reports that it does not lead this epoch: it resigned or restarted."""
    role.has_fetched = False
    _suspect(core, role, "it says that it does not lead", now_ms)


def _suspect(core: "RaftCore", role: Follower, why: str, now_ms: int) -> None:
    if not core.may_stand or now_ms < role.no_suspicion_before_ms or role.suspect_at_ms is not None:
        return
    role.no_suspicion_before_ms = now_ms + core.config.suspicion_interval_ms
    role.suspect_at_ms = now_ms + _delay_ms(core, role)
    if role.has_fetched:  # a dying process may have accepted the connection; the next attempt is refused
        core.fetch_at_ms = now_ms
    core.note(f"suspects leader {role.leader_id}: {why}")


def _delay_ms(core: "RaftCore", role: Follower) -> int:
    """All followers lose their leader at once. The next voter by id asks first, so that they rarely split the vote."""
    shortest, longest = core.config.suspicion_delay_ms
    if not core.config.suspects_in_order:
        return core.rng.randint(shortest, longest)
    ids, span = core.voters.ids, longest - shortest
    if core.id == min([one for one in ids if one > role.leader_id] or ids):
        return core.rng.randint(shortest, shortest + span // 10)
    return core.rng.randint(shortest + span // 2, longest)
