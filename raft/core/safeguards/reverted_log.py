"""Detects that voters were restarted on older copies of their disks, and stops replication between the conflicting
logs.

Such voters count their epochs and offsets again, with the same recovery id and history id. A replica that kept its disk
then has other records at equal offsets and epochs, and Raft's log matching no longer holds. So it is checked:

- A replica's first Fetch from a leader has the append time of its last batch, and the leader compares it with its own.
  Equal last batches come from one leader's log, which makes all earlier ones equal too.
- The leader names its leadership by the time at which it began. Later Fetches only repeat that name, so they cost no
  lookup. A leader with the same id and epoch but another name asks for the append time again.
- A replica with records of a later epoch may have reached a deposed leader. The leader first confirms that it still
  leads (`read_index`).
- A replica whose committed records the leader lacks objects, instead of truncating them. The log stores the high
  watermark, so this also holds after a restart.

The side without a majority stops, and keeps its log: it may be the last copy of acknowledged records. Kafka nodes
send none of these fields. A controller judges Kafka brokers by `lacks_record`, before Raft sees them.
`controller/refused_logs.py` says when it can miss the conflict with such a broker's log.

Writes: `fetch_at_ms`, `role`.
"""

from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode, LogReverted
from quorate.metadata.ids import FIRST_OFFSET, Offset, OffsetAndEpoch
from quorate.raft.core import read_index
from quorate.raft.core.effects import Peer
from quorate.raft.core.events import RequestReceived
from quorate.raft.core.messages import UNKNOWN_TIME, FetchRequest, FetchResponse
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.safeguards.recovery_ids import EPOCHS_SKIPPED
from quorate.raft.core.safeguards.remedies import REVERTED_DISKS_HINT
from quorate.raft.core.state import CoreState, LogState

_OTHER_RECORDS: Final = ErrorCode.offset_out_of_range
_OTHER_LEADERSHIP: Final = ErrorCode.invalid_fetch_session_epoch
_RETRY_BACKOFF_MS: Final = 250
_FIRST_BATCH_END: Final = 3
"""The end offset of a log's first batch, which has the LeaderChange, KRaftVersion and Voters records."""


# ---- the leader's side -------------------------------------------------------------------------------


def reject_if_conflicting(
    core: CoreState, event: RequestReceived, request: FetchRequest, now_ms: int
) -> bool:
    """Rejects a Fetch whose log conflicts or must be compared again, and returns whether it did.

    Such a Fetch acknowledges nothing and gets no records.
    """
    role = core.role
    if not isinstance(role, Leader) or request.accepted_by == role.comparison.began_ms:
        return False
    if request.epoch < core.election.epoch or not 0 <= request.last_fetched_epoch <= request.epoch:
        return False
    if request.accepted_by is not None:
        core.respond(event.token, core.fetch_error(_OTHER_LEADERSHIP))
    elif request.last_append_ms is None:
        return False
    elif request.objects or _has_other_records(core, request, event.own_append_ms):
        _reject(core, role, request)
        core.respond(event.token, _rejection(core, role))
    elif request.epoch > core.election.epoch and _has_newer_records(core, request):
        read_index.respond_if_leading(core, role, event.token, _rejection(core, role), now_ms)
    else:
        return False
    return True


def _has_other_records(core: CoreState, request: FetchRequest, own_append_ms: int | None) -> bool:
    """Whether no single leader of the replica's last epoch can have written both logs."""
    log, offset, epoch = core.log, request.offset, request.last_fetched_epoch
    if epoch == core.election.epoch and offset > log.end.offset:
        return True
    if not max(1, log.start) <= offset <= log.end.offset:
        return False
    own_epoch = log.epoch_before(offset)
    if own_epoch == epoch:
        times = (own_append_ms or UNKNOWN_TIME, request.last_append_ms)
        return UNKNOWN_TIME not in times and own_append_ms != request.last_append_ms
    begins_later_here = any(start.epoch == epoch for start in log.epochs.starts)
    return offset > log.start and own_epoch < epoch and begins_later_here


def _has_newer_records(core: CoreState, request: FetchRequest) -> bool:
    """Whether the replica has records that only a successor of this leader can have written or committed."""
    if request.last_fetched_epoch > core.election.epoch:
        return True
    shared = core.log.epochs.end_for(request.last_fetched_epoch, core.log.end.offset)
    return shared is not None and (request.high_watermark or 0) > shared.offset


def _rejection(core: CoreState, role: Leader) -> FetchResponse:
    """Builds the response that rejects a conflicting log.

    The response has a high watermark only if this leader has committed a record, which shows that it has a
    majority.
    """
    committed = core.high_watermark if role.high_watermark_known else None
    return attrs.evolve(
        core.fetch_error(_OTHER_RECORDS), high_watermark=committed, began_ms=role.comparison.began_ms
    )


def _reject(core: CoreState, role: Leader, request: FetchRequest) -> None:
    """Records a replica with a conflicting log. Raises LogReverted if too few voters are left for a first commit."""
    core.warn_once(
        f"does not serve node {request.replica.id}: its log has other records. {REVERTED_DISKS_HINT}"
    )
    voters = core.voters
    if role.high_watermark_known or request.replica.id == core.id or not voters.contains(request.replica):
        return
    role.comparison.other_logs.add(request.replica.id)
    if len(voters) - len(role.comparison.other_logs) < voters.majority:
        others = ", ".join(map(str, sorted(role.comparison.other_logs)))
        raise LogReverted(
            f"it leads epoch {core.election.epoch}, but no majority can follow it: these voters have other "
            f"records at the offsets of its log: {others}"
        )


# ---- what an offset and an epoch show ----------------------------------------------------------------


def lacks_record(log: LogState, certain_end: Offset, other_end: OffsetAndEpoch) -> bool:
    """Tells whether the last record of another log can never be in this one, which is final below `certain_end`.

    A log from before a recovery or an import is not judged here: the operator has chosen where that history ends.
    """
    if other_end.offset <= 0 or certain_end <= log.start:
        return False
    if other_end.offset <= log.start:
        return other_end.epoch > log.epoch_before(Offset(log.start + 1))
    own_epoch = log.epoch_before(min(other_end.offset, certain_end))
    if own_epoch < other_end.epoch:
        return other_end.offset <= certain_end
    return 0 < own_epoch - other_end.epoch < EPOCHS_SKIPPED


def has_kept_its_voters(log: LogState, other_end: OffsetAndEpoch) -> bool:
    """Whether every replica that may have led since the two logs diverged is still a voter."""
    shared = [
        start.offset
        for start in log.epochs.starts
        if start.epoch <= other_end.epoch and start.offset < other_end.offset
    ]
    since = Offset(max(log.start, _FIRST_BATCH_END, *shared))
    _, first = log.voters.at(since)
    later = [voters for offset, voters in log.voters.sets if offset >= since]
    former_keys = {key for voters in (first, *later) for key in voters.keys.values()}
    return len(first) > 0 and former_keys <= set(log.voters.last.keys.values())


# ---- the follower's side -----------------------------------------------------------------------------


def handle_rejection(core: CoreState, peer: Peer, response: FetchResponse, now_ms: int) -> bool:
    """Handles an error response of any epoch. Returns True if it rejects this log; the rest of it is then ignored.

    Raises:
        LogReverted: a leader with a majority has other records.
    """
    role, leader = core.role, response.leader
    if response.error is _OTHER_RECORDS and response.began_ms is not None:
        why = f"its log ends at {core.log.end}, and leader {leader.leader_id} of epoch {leader.epoch} has other records"
        _stop_or_wait(core, response, why, now_ms)
        return True
    if not isinstance(role, Follower):
        return False
    if response.error is _OTHER_LEADERSHIP:
        role.comparison.accepted_by = None
    if peer.id == role.leader_id and leader.epoch < core.election.epoch:
        core.warn_once(
            f"leader {peer.id} of epoch {core.election.epoch} is back in an older epoch. {REVERTED_DISKS_HINT}"
        )
        role.suspicion.reconnecting = (
            role.suspicion.reconnecting or not core.is_voter
        )  # an observer tries another server next
    return False


def committed_end(core: CoreState) -> Offset:
    """The end of the records that are known to be committed. A broker only gets such records."""
    if core.config.durable or core.is_voter or core.election.was_voter:
        return max(core.high_watermark or FIRST_OFFSET, core.log.stored_high_watermark)
    return core.log.end.offset


def object_to(core: CoreState, role: Follower, response: FetchResponse, why: str, now_ms: int) -> None:
    """Refuses a response that would remove committed records. The next Fetch tells the leader.

    Raises:
        LogReverted: the leader has a majority, or is a Kafka controller.
    """
    if response.began_ms is None:
        raise LogReverted(why)
    role.comparison.objects, role.comparison.accepted_by = True, None
    _stop_or_wait(core, response, why, now_ms)


def _stop_or_wait(core: CoreState, response: FetchResponse, why: str, now_ms: int) -> None:
    """Raises LogReverted if the leader has committed a record. Otherwise it waits, as the leader may have to stop."""
    if response.high_watermark is not None:
        raise LogReverted(why)
    core.warn_once(f"does not follow: {why}. {REVERTED_DISKS_HINT}")
    core.fetch_at_ms = now_ms + _RETRY_BACKOFF_MS
