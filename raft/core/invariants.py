"""Checks Raft's invariants on one replica's state (`check_state`) and across one step (`check_step`), for tests.

After logcabin's RaftConsensusInvariants. Tests run both after every step; the simulator adds the invariants of a whole
cluster (one leader per epoch, equal committed records). Each function checks one invariant, and for each there is a bug
that only it catches (`tests/sim/test_laws.py`): an invariant that never fails first is removed.

Writes: nothing.
"""

from collections.abc import Callable
from itertools import pairwise
from typing import Final

import attrs

from quorate.metadata.errors import check
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.roles import Candidate, Follower, Leader, Prospective, Resigned, Unattached
from quorate.raft.core.state import CoreState
from quorate.raft.core.transitions import RoleName


@attrs.frozen
class Summary:
    """The state of a core that `check_step` compares."""

    election: ElectionState
    role: RoleName
    high_watermark: Offset | None
    end: OffsetAndEpoch
    generation: int


def summarize(core: CoreState) -> Summary:
    log = core.log
    return Summary(
        election=core.election,
        role=core.role.name,
        high_watermark=core.high_watermark,
        end=log.end,
        generation=log.generation,
    )


def check_state(core: CoreState) -> None:
    """Checks every invariant of a replica's current state.

    Raises:
        InvariantViolated: an invariant is violated.
    """
    for invariant in STATE_INVARIANTS:
        invariant(core)


def check_step(before: Summary, after: Summary) -> None:
    """Checks every invariant that relates the states before and after a step.

    Raises:
        InvariantViolated: an invariant is violated.
    """
    for invariant in STEP_INVARIANTS:
        invariant(before, after)


# ---- one moment --------------------------------------------------------------------------------------


def high_watermark_is_in_the_log(core: CoreState) -> None:
    """Checks that the log reaches the high watermark, and so that committed records are never truncated."""
    high_watermark = core.high_watermark
    check(
        high_watermark is None or high_watermark <= core.log.end.offset or core.installing is not None,
        "the high watermark lies beyond the log",
    )


def snapshot_covers_the_deleted_log(core: CoreState) -> None:
    log = core.log
    check(
        log.start == 0 or any(snapshot.offset >= log.start for snapshot in log.snapshots),
        "no snapshot covers the deleted start of the log",
    )


def epochs_rise_along_the_log(core: CoreState) -> None:
    starts = core.log.epochs.starts
    check(
        all(
            earlier.epoch < later.epoch and earlier.offset < later.offset
            for earlier, later in pairwise(starts)
        ),
        "epochs do not rise along the log",
    )


def leader_is_in_the_election_state(core: CoreState) -> None:
    check(not core.leads or core.election.leader_id == core.id, "a leader is not on record as leader")


def a_leader_has_a_record_of_its_epoch(core: CoreState) -> None:
    check(
        not core.leads or core.log.end.epoch == core.election.epoch, "a leader has no record of its own epoch"
    )


def a_candidate_votes_for_itself(core: CoreState) -> None:
    check(
        not isinstance(core.role, Candidate) or core.election.voted == core.config.replica,
        "a candidate has not voted for itself",
    )


def followed_leader_is_in_the_election_state(core: CoreState) -> None:
    """Checks that the leader of a Follower or a Prospective is the one in the election state."""
    match core.role:
        case Follower(leader_id=leader_id) | Prospective(leader=Follower(leader_id=leader_id)):
            check(core.election.leader_id == leader_id, "a replica follows somebody else than is on record")


def resigned_replica_was_leader(core: CoreState) -> None:
    check(
        not isinstance(core.role, Resigned) or core.election.leader_id == core.id,
        "a resigned leader never was leader",
    )


def observer_never_stands_for_election(core: CoreState) -> None:
    match core.role:
        case Unattached(election_deadline_ms=None) | Follower() | Leader() | Resigned():
            pass  # a leader that removed itself leads until its removal is committed
        case _:
            check(core.is_electable, "a replica without a vote stands for election")


STATE_INVARIANTS: Final[tuple[Callable[[CoreState], None], ...]] = (
    high_watermark_is_in_the_log,
    snapshot_covers_the_deleted_log,
    epochs_rise_along_the_log,
    leader_is_in_the_election_state,
    a_leader_has_a_record_of_its_epoch,
    a_candidate_votes_for_itself,
    followed_leader_is_in_the_election_state,
    resigned_replica_was_leader,
    observer_never_stands_for_election,
)


# ---- one step ----------------------------------------------------------------------------------------


def _same_epoch(before: Summary, after: Summary) -> bool:
    return before.election.epoch == after.election.epoch


def epoch_never_decreases(before: Summary, after: Summary) -> None:
    check(after.election.epoch >= before.election.epoch, "the epoch went back")


def one_vote_per_epoch(before: Summary, after: Summary) -> None:
    voted = before.election.voted
    check(
        voted is None or after.election.voted == voted or not _same_epoch(before, after),
        "a vote was taken back, or given a second time in its epoch",
    )


def one_leader_per_epoch(before: Summary, after: Summary) -> None:
    leader_id = before.election.leader_id
    check(
        leader_id is None or after.election.leader_id == leader_id or not _same_epoch(before, after),
        "the leader of an epoch was forgotten, or is another one",
    )


def resigned_leader_never_leads_its_epoch_again(before: Summary, after: Summary) -> None:
    again = before.role is RoleName.RESIGNED and after.role is RoleName.LEADER
    check(not again or not _same_epoch(before, after), "an epoch is led a second time after resignation")


def high_watermark_never_decreases(before: Summary, after: Summary) -> None:
    high_watermark = before.high_watermark
    check(
        high_watermark is None or (after.high_watermark or 0) >= high_watermark,
        "the high watermark went back",
    )


def leader_never_truncates(before: Summary, after: Summary) -> None:
    """Checks that a leader only appends to its log (Raft paper, 5.3)."""
    is_same_leadership = (
        before.role is RoleName.LEADER and after.role is RoleName.LEADER and _same_epoch(before, after)
    )
    check(not is_same_leadership or after.generation == before.generation, "a leader truncated its own log")


def truncation_invalidates_running_flushes(before: Summary, after: Summary) -> None:
    check(
        after.end.offset >= before.end.offset or after.generation > before.generation,
        "the log was truncated and earlier flushes still count",
    )


STEP_INVARIANTS: Final[tuple[Callable[[Summary, Summary], None], ...]] = (
    epoch_never_decreases,
    one_vote_per_epoch,
    one_leader_per_epoch,
    resigned_leader_never_leads_its_epoch_again,
    high_watermark_never_decreases,
    leader_never_truncates,
    truncation_invalidates_running_flushes,
)
