"""Keeps a voter from voting when its lost directory was created again with the same directory id.

A repeated format, restore or import with `--initial-controllers` gives a directory that looks like that of an initial
voter which starts late. Only the other voters can tell the two apart. So the leader lists the *participants*, the
voters that have stored a committed record. Vote and BeginQuorumEpoch carry that list. Each voter keeps it in its
election state, because the list is needed after a restart, before any leader has said which records are committed.

Safety rule: a participant without any record neither votes nor stands for election until it has caught up with a
leader. Otherwise: A commits x with W, and stops. W is restored again and elects B, which lacks x.

Safety rule: it counts for no leader until a majority without it has confirmed one, because it has also forgotten its
epoch. Otherwise: leader L freezes, and A commits x with W in a later epoch. W is formatted again, L continues, and the
two commit other records. The confirmed leader sends the history id, and W's stored epoch fences all older leaders.

Committed records are never truncated, so the rules cannot affect a voter with an intact disk. It does not help if B has
never heard that W took part: B and W then have exactly the state of a quorum in which W starts late. A
then keeps x when it returns (`reverted_log`, `log.discarded`).

Nor does it help if the whole directory was replaced by an older copy, if the candidate, the voter or every leader so
far runs Kafka, or if release 0.1.0 created the quorum. With only two voters, W may catch up with a deposed leader.

Writes: `election`.
"""

import uuid
from collections.abc import Collection

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    VoteRequest,
)
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.state import CoreState


def on_fetch(core: CoreState, request: FetchRequest) -> None:
    """Adds the sender and the leader to the participants, once both have this epoch's committed first record."""
    role, listed = core.role, core.election.participants
    if not isinstance(role, Leader) or not role.high_watermark_known or core.election.history_id is None:
        return
    directory_ids = {request.replica.directory_id, core.config.replica.directory_id}
    if directory_ids <= listed or not core.voters.contains(request.replica):
        return
    progress = role.progress.get(request.replica)
    if progress is not None and min(progress.end_offset or 0, core.log.flushed_end) > role.epoch_start:
        _add(core, directory_ids)


def on_request(core: CoreState, request: VoteRequest | BeginQuorumEpochRequest) -> None:
    """Compares the sender's participants with this replica's log, and stores those of its own history."""
    if request.history_id is None or not core.answers_for(request.voter):
        return
    if request.history_id == core.election.history_id:
        _add(core, request.participants)
    if core.config.replica.directory_id in request.participants:
        _on_listed(core)


def is_known_without_history(core: CoreState, request: FetchRequest) -> bool:
    """Tells whether a participant fetches like a new directory, which has no history id yet."""
    return request.history_id is None and request.replica.directory_id in core.election.participants


def needs_confirmed_leader(core: CoreState, request: FetchRequest) -> bool:
    """Tells whether this is the first Fetch of a voter that has lost its log.

    A Kafka voter never has a history id, and sends no append time. Of two voters, neither can depose the other alone.
    """
    if not is_known_without_history(core, request) or request.last_append_ms is None:
        return False
    has_records = core.election.origin is not None and request.offset > core.election.origin
    return not has_records and request.epoch == core.election.epoch and len(core.voters) > 2


def confirmation(core: CoreState, role: Leader) -> FetchResponse:
    """Returns the response to that Fetch: the history id, without records or a high watermark."""
    return attrs.evolve(
        core.fetch_error(ErrorCode.none), began_ms=role.comparison.began_ms, is_participant=True
    )


def confirmed_leader(core: CoreState) -> LeaderAndEpoch:
    """Returns the leader to name in a BeginQuorumEpoch response, which `read_index` counts as a confirmation."""
    if core.election.has_lost_log and core.election.history_id is None:
        return LeaderAndEpoch(core.election.epoch)
    return core.leader_and_epoch


def on_fetched(core: CoreState, response: FetchResponse) -> None:
    """Handles the participant flag of a Fetch response. A voter that finds the leader gets records before any list."""
    if response.is_participant:
        _on_listed(core)


def _on_listed(core: CoreState) -> None:
    """Marks the log as lost if this replica has no records, although a peer lists it as a participant."""
    origin = core.election.origin
    has_no_record = origin is not None and core.log.end.offset <= origin
    if has_no_record and not core.election.has_lost_log:
        core.election = core.effects.election = attrs.evolve(core.election, has_lost_log=True)


def poll_lost_log(core: CoreState) -> None:
    """Lets this voter vote again once it has flushed all that a leader has committed. Until then, it warns."""
    is_static = core.log.voters.is_static
    # A snapshot is not enough: until it accepts a Fetch, the leader counts what the lost disk has acknowledged.
    # So an earlier leader's high watermark may be too low, and only a record of this epoch follows all its commits.
    is_accepted = not is_static or (
        isinstance(core.role, Follower)
        and core.role.comparison.accepted_by is not None
        and core.log.epoch_before(core.log.flushed_end) == core.election.epoch
    )
    if is_accepted and 0 < core.leader_high_watermark <= min(core.high_watermark or 0, core.log.flushed_end):
        core.election = core.effects.election = attrs.evolve(core.election, has_lost_log=False)
        core.note("has caught up with the leader, and votes again")
    elif is_static:
        core.warn_once(
            "is a static voter with a new directory, and does not vote until it has caught up with a leader. Start "
            "all other voters. If the quorum has kraft.version 1, format an empty directory instead. If the cluster "
            "has never had a leader, stop all controllers at once, and format empty directories for them "
            "(docs/static-quorums.md#a-static-voter-that-lost-its-disk)"
        )
    elif not core.log.voters.static:
        core.warn_once(
            "has lost its log: another voter knows that this directory id has acknowledged records, so the directory "
            "was created a second time. This voter does not vote until it has caught up with a leader. Start all other "
            'voters. If too many are permanently lost, see "A voter that lost its disk" in docs/recovery.md'
        )


def _add(core: CoreState, directory_ids: Collection[uuid.UUID | None]) -> None:
    """Adds directory ids to the participants. Only current voters are kept, which bounds the list."""
    listed = core.election.participants
    voters = (key.directory_id for key in core.voters.keys.values() if key.directory_id is not None)
    updated = frozenset(voter for voter in voters if voter in listed or voter in directory_ids)
    if not updated <= listed:
        core.election = core.effects.election = attrs.evolve(core.election, participants=updated)
