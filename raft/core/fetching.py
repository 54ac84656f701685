"""Implements the follower's side of log replication, also for observers (KIP-595; Raft paper 5.3).

It also follows the leader's high watermark, and schedules an early election if failed fetches suggest that the
leader is down.

In the Raft paper the leader pushes records. Here the follower pulls them, in a loop:

1. `_fetch` sends the end offset of its log and the epoch of its last record.
2. `on_fetch_response` appends the records that follow. If the logs diverge it truncates instead, and if the leader has
   deleted those records it fetches a snapshot.
3. `may_fetch` holds the next Fetch back until the log is flushed.

There is no separate acknowledgement: a voter's Fetch at offset n says that everything below n is on its disk.

Writes: `fetch_at_ms`, `handover`, `high_watermark`, `leader_high_watermark`, `log`, `outstanding`, `request_size`,
`role`.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core import elections, joining, replication, snapshots
from quorate.raft.core.effects import Peer
from quorate.raft.core.events import PeerFailure, ResponseArriving
from quorate.raft.core.flow_control import pacing
from quorate.raft.core.messages import UNKNOWN_TIME, FetchRequest, FetchResponse, Response
from quorate.raft.core.roles import Follower, Unattached
from quorate.raft.core.safeguards import (
    addresses,
    handover,
    history_ids,
    participants,
    recovery_ids,
    reverted_log,
    static_quorum,
)
from quorate.raft.core.state import CoreState

_RETRY_WITHOUT_LEADER_MS: Final = 50
_RETRY_WITH_USED_ID_MS: Final = 1_000


def poll(core: CoreState, now_ms: int) -> None:
    """Sends the next Fetch, if it is due. A follower that an operator has asked to lead may send Vote instead."""
    if not may_fetch(core) or now_ms < core.fetch_at_ms:
        return
    if core.handover.move is not None and handover.is_candidacy_due(core.handover.move, now_ms):
        elections.stand_on_request(core, now_ms)
    else:
        _fetch(core, now_ms)


def may_fetch(core: CoreState) -> bool:
    """Whether to send a Fetch (or FetchSnapshot). Only one is open at a time: two could append an offset twice.

    Safety rule: a voter fetches only when its whole log is flushed, because the Fetch acknowledges it. Otherwise: B
    acknowledges x from memory, and leader A commits x. B loses power and restarts without x. A dies, and B and C elect
    a leader that lacks a committed record.
    """
    role = core.role
    is_searching = isinstance(role, Unattached) and (not core.is_voter or static_quorum.lacks_epoch(core))
    if not isinstance(role, Follower) and not is_searching:
        return False
    if (
        core.installing is not None
        or core.disk_low
        or core.duplicate.is_passive
        or core.log.flushed_end < core.log.end.offset
    ):
        return False
    for pending in core.outstanding.values():
        if isinstance(pending.request, FetchRequest) or snapshots.is_fetch(pending.request):
            return False
    return True


def _fetch(core: CoreState, now_ms: int) -> None:
    if static_quorum.lacks_epoch(core):
        static_quorum.request_epoch(core, now_ms)
        return
    role = core.role
    peer = _fetch_peer(core, now_ms)
    if peer is None:
        core.fetch_at_ms = now_ms + _RETRY_WITHOUT_LEADER_MS
        return
    if isinstance(role, Follower) and role.snapshot is not None and peer.id == role.leader_id:
        snapshots.fetch(core, role.snapshot, peer, now_ms)
        return
    request = FetchRequest(
        replica=core.config.replica,
        epoch=core.election.epoch,
        offset=core.log.end.offset,
        last_fetched_epoch=core.log.end.epoch,
        max_wait_ms=_max_wait_ms(core, now_ms),
        max_bytes=core.request_size.of(core.config.fetch_max_bytes),
        high_watermark=Offset(-1) if core.high_watermark is None else core.high_watermark,
        history_id=core.election.history_id,
        accepted_by=role.comparison.accepted_by if isinstance(role, Follower) else None,
        objects=isinstance(role, Follower) and role.comparison.objects,
        read_round=role.read_round if isinstance(role, Follower) else 0,
        is_static_voter=bool(core.config.static_voters),
    )
    core.send(peer, request, now_ms)


def _max_wait_ms(core: CoreState, now_ms: int) -> int:
    """Returns the wait time for the next Fetch.

    A short wait asks the leader to report commits without delay (`pacing`). A voter needs that only while it has
    uncommitted records, because the leader never delays the records themselves for a voter.
    """
    has_all_commits = core.is_voter and core.log.end.offset == core.high_watermark
    if now_ms < core.prompt_until_ms and not has_all_commits:
        return pacing.STEP_MS
    return core.config.fetch_max_wait_ms


def _fetch_peer(core: CoreState, now_ms: int) -> Peer | None:
    """Returns the peer to fetch from: the leader, or any server for an observer without a reachable leader."""
    role = core.role
    if isinstance(role, Follower) and (core.is_voter or not role.suspicion.reconnecting):
        return addresses.leader_of(core, role)
    return addresses.any_server(core)


def on_response_arriving(core: CoreState, event: ResponseArriving, now_ms: int) -> None:
    """Restarts the timeouts when a part of a large response arrives, so that a slow link causes no election.

    The response cannot be decoded yet, but only the leader of the request's epoch sends so much data (`transfers`).
    """
    pending, role, config = core.outstanding.get(event.correlation), core.role, core.config
    if pending is None:
        return
    core.outstanding[event.correlation] = attrs.evolve(
        pending, deadline_ms=now_ms + config.request_timeout_ms
    )
    core.request_size.on_arriving(event.bytes_per_s, min(config.request_timeout_ms, config.fetch_timeout_ms))
    if isinstance(role, Follower) and not role.leader_resigned:
        heard_ms = now_ms if role.transfer.arriving_ms is None else role.transfer.heard_ms
        core.on_leader_response(role, now_ms)
        role.transfer.heard_ms, role.transfer.arriving_ms = heard_ms, now_ms


def on_fetch_response(
    core: CoreState, peer: Peer, request: FetchRequest, response: Response, now_ms: int
) -> None:
    """Drops a response that is stale or an error. Otherwise it truncates, begins to fetch a snapshot, or appends."""
    if not isinstance(response, FetchResponse):
        raise InvariantViolated("a Fetch got a response of another type")
    if recovery_ids.is_from_another_log(core, response):
        recovery_ids.on_other_log(core, peer, response, now_ms)
        return
    if static_quorum.lacks_epoch(core):
        static_quorum.on_epoch_response(core, peer, response, now_ms)
        return
    if response.error is not ErrorCode.none and reverted_log.handle_rejection(core, peer, response, now_ms):
        return
    epoch_before = core.election.epoch
    elections.observe(core, response.leader, now_ms)
    role = core.role
    if core.election.epoch != epoch_before:
        return  # the response belongs to an epoch that this replica had not joined when it sent the request
    if (problem := _id_conflict(core, response)) is not None:
        core.warn_once(f"cannot follow {problem} the same node.id {core.id}. Give this node an unused one")
        core.fetch_at_ms = now_ms + _RETRY_WITH_USED_ID_MS
        return
    if response.leader.epoch < core.election.epoch or response.error is not ErrorCode.none:
        _on_fetch_error(core, peer, response, now_ms)
        return
    if not isinstance(role, Follower) or request.offset != core.log.end.offset:
        return
    if not _continues_log(core, response.batches):
        core.note(
            f"{peer.id} responded to a Fetch with batches that do not continue the log at {core.log.end}"
        )
        core.fetch_at_ms = now_ms + core.config.retry_backoff_ms
        return
    if (loss := _loss_of_commits(core, response)) is not None:
        reverted_log.object_to(core, role, response, loss, now_ms)
        return
    if not role.has_fetched and not core.is_voter:  # an observer gets no BeginQuorumEpoch
        addresses.on_leader_announced(core, response.leader.endpoint)
    core.on_leader_response(role, now_ms)
    role.read_round = response.read_round
    participants.on_fetched(core, response)
    history_ids.on_fetched(core, response)
    core.leader_high_watermark = response.high_watermark or core.leader_high_watermark
    if peer.replica is None:
        addresses.on_served(core, core.leader_key(role), peer.endpoint)
    if response.diverging is not None:
        _truncate(core, response.diverging)
    elif response.snapshot_id is not None:
        snapshots.begin(core, role, response.snapshot_id)
    else:
        if role.comparison.accepted_by is None:
            role.comparison.accepted_by = response.began_ms or UNKNOWN_TIME
        if core.request_size.limit is not None:
            core.request_size.on_complete(sum(len(batch.data) for batch in response.batches))
        replication.append(core, response.batches)
        _follow_high_watermark(core, response.high_watermark)
        if core.handover.move is not None:
            handover.on_fetched(core, core.handover.move, now_ms, has_records=bool(response.batches))


def _on_fetch_error(core: CoreState, peer: Peer, response: FetchResponse, now_ms: int) -> None:
    """Backs off after an error or a stale response, and notes what it says about the leader."""
    role = core.role
    pause = core.config.retry_backoff_ms if isinstance(role, Follower) else _RETRY_WITHOUT_LEADER_MS
    core.fetch_at_ms = now_ms + pause
    denied = response.error is ErrorCode.not_leader_or_follower and response.leader.leader_id is None
    if isinstance(role, Follower) and peer.id == role.leader_id and denied:
        _on_leader_denies(core, role, now_ms)
        role.suspicion.reconnecting = (
            role.suspicion.reconnecting or not core.is_voter
        )  # an observer tries another server next
    elif isinstance(role, Follower) and response.leader.leader_id == role.leader_id:
        role.suspicion.reconnecting = False  # another replica reports it as leader: it may respond again
        if not core.is_voter and response.leader.epoch == core.election.epoch:
            # Kafka nodes report no directory id. The one that this replica assumed may be that of a replaced disk.
            role.leader = ReplicaKey(role.leader_id, response.leader.directory_id or role.leader.directory_id)
        addresses.on_advertised(core, core.leader_key(role), response.leader.endpoint)


def _id_conflict(core: CoreState, response: FetchResponse) -> str | None:
    """Says who has this replica's id: a static voter, or a live leader. A Kafka leader responds with an error."""
    if response.error is ErrorCode.duplicate_voter:
        return "a static quorum in which a voter has"
    is_from_leader = response.error in (ErrorCode.none, ErrorCode.unknown_server_error)
    return "the leader, which has" if is_from_leader and response.leader.leader_id == core.id else None


def _continues_log(core: CoreState, batches: Sequence[RecordBatch]) -> bool:
    """Whether the batches follow the log's end without a gap, with epochs in order. If not, the peer is faulty."""
    end, epoch = core.log.end.offset, core.log.end.epoch
    for batch in batches:
        if batch.base_offset != end or not epoch <= batch.epoch <= core.election.epoch:
            return False
        end, epoch = batch.end_offset, batch.epoch
    return True


def on_fetch_failure(core: CoreState, peer: Peer, failure: PeerFailure, now_ms: int) -> None:
    """Schedules the retry of a failed Fetch or FetchSnapshot, and may begin to suspect that the leader is down."""
    core.fetch_at_ms = now_ms + core.config.retry_backoff_ms
    role = core.role
    if isinstance(role, Follower) and peer.id == role.leader_id:
        role.comparison.accepted_by = None  # another process may answer the next Fetch
        _on_leader_connection_lost(core, role, failure, now_ms)
        if not core.is_voter:
            role.suspicion.reconnecting = True  # an observer tries another server next
    elif not isinstance(role, Follower):
        core.fetch_at_ms = now_ms + _RETRY_WITHOUT_LEADER_MS
    if failure is PeerFailure.TIMED_OUT and not core.is_voter:
        addresses.probe_voter_addresses(core, now_ms, silent=peer.endpoint)


def _follow_high_watermark(core: CoreState, reported: Offset | None) -> None:
    """Adopts the leader's high watermark, as far as this log reaches.

    Safety rule: only a response that has found the two logs matching may move the high watermark. Otherwise: B has x at
    offset 10 from a deposed leader, and the new leader has committed y there. B hears "committed below 11" before it
    has truncated, and applies x. So `on_fetch_response` calls this only when the logs match.
    """
    if reported is None:
        return
    reachable = min(reported, core.log.end.offset)
    current = core.high_watermark
    if current is not None and reachable < current and reported < current:
        raise InvariantViolated(
            f"the leader's high watermark {reported} is behind {current}, which an earlier leader reported"
        )
    if current is None or reachable > current:
        core.high_watermark = Offset(reachable)
        core.effects.committed = Offset(reachable)


def _loss_of_commits(core: CoreState, response: FetchResponse) -> str | None:
    """Describes how the response contradicts locally committed records, or returns None if it does not.

    Raft rules this out while disks keep their data. It happens when voters return to older copies of their disks.
    Truncating might then destroy the last copy of those records, so the follower objects (`reverted_log`).
    """
    if response.diverging is not None:
        committed, end = reverted_log.committed_end(core), _truncation_offset(core, response.diverging)
        if end < committed:
            return f"the leader lacks its committed records from offset {end} on, below the high watermark {committed}"
        if committed == core.log.end.offset > 0:
            return f"the leader lacks its last committed record, which ends at {core.log.end}"
    elif (offered := response.snapshot_id) is not None:
        committed = reverted_log.committed_end(core)
        if offered.offset < committed:
            return f"the leader offers snapshot {offered}, below the high watermark {committed}"
        if offered.offset == committed and (epoch := core.log.epoch_before(committed)) != offered.epoch:
            return f"the leader offers snapshot {offered}, and its committed record there has epoch {epoch}"
    return None


def _truncation_offset(core: CoreState, diverging: OffsetAndEpoch) -> Offset:
    """Returns the offset to truncate to. `diverging` is the end of an epoch in the leader's log.

    If epoch 3 ends at offset 10 on the leader and at 14 here, the result is 10. If this log has no epoch 3, the
    result is the end of its last earlier epoch, and the next Fetch compares the logs again.
    """
    log = core.log
    if diverging.epoch == 0:
        return min(diverging.offset, log.end.offset)
    own_end = log.epochs.end_for(diverging.epoch, log.end.offset)
    if own_end is None:
        return log.start
    return min(own_end.offset, diverging.offset) if own_end.epoch == diverging.epoch else own_end.offset


def _truncate(core: CoreState, diverging: OffsetAndEpoch) -> None:
    """Truncates a log that diverges from the leader's. Can take several rounds."""
    log, end = core.log, _truncation_offset(core, diverging)
    if end >= log.end.offset:
        return
    was_voter = core.is_voter
    core.note(f"truncates its log from {log.end} to {end}: it diverges from the leader's")
    log.epochs = log.epochs.truncated_to(end)
    log.voters = log.voters.truncated_to(end)
    log.end = OffsetAndEpoch(end, core.log.epoch_before(end))
    log.flushed_end = min(log.flushed_end, end)
    log.generation += 1
    core.effects.truncate_to = end
    if was_voter and not core.is_voter:
        joining.forget(core)


# ---- suspicion: failed connections show early that the leader is down ---------------------------------


def _on_leader_connection_lost(core: CoreState, role: Follower, failure: PeerFailure, now_ms: int) -> None:
    """Reconnects after the first reset. Suspects the leader after a second reset or a refused connection."""
    if failure is PeerFailure.RESET and not role.suspicion.reconnecting:
        role.suspicion.reconnecting = True
        core.fetch_at_ms = now_ms
        return
    if failure is PeerFailure.REFUSED:
        role.has_fetched = False  # the leader is down: other replicas may get a pre-vote immediately
        core.handover.leader_has_left = True
    if failure in (PeerFailure.REFUSED, PeerFailure.RESET):
        _suspect(core, role, f"connection {failure.value}", now_ms)


def _on_leader_denies(core: CoreState, role: Follower, now_ms: int) -> None:
    """Suspects a leader that says it does not lead this epoch, because it resigned or restarted."""
    role.has_fetched = False
    _suspect(core, role, "it says that it does not lead", now_ms, has_resigned=True)


def _suspect(core: CoreState, role: Follower, why: str, now_ms: int, *, has_resigned: bool = False) -> None:
    """Schedules an early pre-vote, because the leader seems to be down."""
    if (
        not core.may_start_election
        or now_ms < role.suspicion.no_suspicion_before_ms
        or role.suspicion.suspect_at_ms is not None
    ):
        return
    role.suspicion.no_suspicion_before_ms = now_ms + core.config.suspicion_interval_ms
    role.suspicion.suspect_at_ms = now_ms + _suspicion_delay_ms(core, role, has_resigned=has_resigned)
    if role.has_fetched:  # a dying process may have accepted the connection; the next attempt is refused
        core.fetch_at_ms = now_ms
    core.note(f"suspects leader {role.leader_id}: {why}")


def _suspicion_delay_ms(core: CoreState, role: Follower, *, has_resigned: bool) -> int:
    """Returns how long to wait before the pre-vote when the leader seems to be down.

    All followers lose their leader at once. With `suspects_in_order`, the next voter by id asks first, so that they
    rarely split the vote. If the leader has resigned, all wait longer: its EndQuorumEpoch names a successor, and may
    still be on its way.
    """
    shortest, longest = core.config.suspicion_delay_ms
    if not core.config.suspects_in_order:
        return core.rng.randint(shortest, longest)
    ids, span = core.voters.ids, longest - shortest
    is_next = core.id == min([voter_id for voter_id in ids if voter_id > role.leader_id] or ids)
    if is_next and not has_resigned:
        return core.rng.randint(shortest, shortest + span // 10)
    return core.rng.randint(shortest + span // 2, longest)
