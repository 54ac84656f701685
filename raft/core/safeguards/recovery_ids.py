"""Keeps the replicas from before and after a disaster recovery apart, by comparing *recovery ids*.

A quorum gets a new recovery id when an operator recovers it without a majority of the old voters. This module
rejects requests from other clusters and logs, decides which of two quorums is the newer one, and builds the first
batch of a recovered log.

Two logs of one cluster with different recovery ids may disagree about acknowledged records, and Raft's rules do not
hold between them. Replicas therefore include the recovery id in the name of their quorum (`ids.quorum_name`). Requests
from another quorum are rejected before their epoch, vote or offset is read. In detail:

- An *observer* that fetches gets the recovery id in the response. If that recovery is newer than the observer's log
  (recovery raises the epoch by 1,000), the observer's copy is worthless, however long it is: the node deletes it and
  restarts (`Effects.superseded_by`).
- A *voter* never deletes its log: it may hold the last copy of records that the other log lacks. It does not take part,
  and its node stops once it has met a successor (`is_successor`).
- Operators' requests and readers that are not replicas send the cluster id alone, as Kafka's tools do.

Writes: `fetch_at_ms`, `role`.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, OffsetAndEpoch, is_quorum_of, quorum_name, split_quorum_name
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import (
    KRaftVersionRecord,
    LeaderChangeRecord,
    LeaderChangeVoter,
    VotersRecord,
)
from quorate.raft.core.effects import Peer, RejectClusterId
from quorate.raft.core.election_state import BEGAN_UNKNOWN, NOT_BEGUN
from quorate.raft.core.events import RequestReceived
from quorate.raft.core.messages import (
    AddVoterRequest,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    LeaderAndEpoch,
    RemoveVoterRequest,
    Response,
)
from quorate.raft.core.roles import Follower
from quorate.raft.core.safeguards import history_ids
from quorate.raft.core.state import CoreState

EPOCHS_SKIPPED: Final = 1_000
_RETRY_BACKOFF_MS: Final = 1_000
"""The backoff after a response from another log: without it there would be fifty requests a second."""


def is_for_this_log(core: CoreState, event: RequestReceived) -> bool:
    """Whether the request's cluster id, recovery id and history id allow this replica to handle it."""
    requested_quorum, history_id = event.cluster_id, history_ids.of_request(event.request)
    if history_id != core.election.history_id and (
        history_ids.differs(core, history_id)
        or (isinstance(event.request, FetchRequest) and history_ids.cannot_vouch_for(core, history_id))
    ):
        return False
    if requested_quorum is None or requested_quorum == core.quorum_name:
        return True
    match event.request:
        case AddVoterRequest() | RemoveVoterRequest():
            return requested_quorum == core.config.cluster_id
        case FetchRequest(replica=replica) | FetchSnapshotRequest(replica=replica):
            return replica.id < 0 and requested_quorum == core.config.cluster_id
        case _:
            return False


def reject(core: CoreState, event: RequestReceived) -> None:
    """Rejects a request. A replica of another log of this cluster gets this log's recovery id in the response."""
    requested_quorum, own_history = event.cluster_id or core.quorum_name, core.election.history_id
    if requested_quorum != core.quorum_name:
        core.warn_once(
            f"rejects requests for {_describe_quorum(requested_quorum)}: this is {_describe_quorum(core.quorum_name)}"
        )
    elif own_history is not None:
        peer_history = history_ids.of_request(event.request)
        core.warn_once(
            f"rejects requests for history {peer_history} of this cluster: this is history {own_history}"
        )
    else:  # see `history_ids.cannot_vouch_for`
        unknown = LeaderAndEpoch(Epoch(0))
        error = ErrorCode.not_leader_or_follower
        core.respond(
            event.token, FetchResponse(leader=unknown, error=error, recovery_id=core.config.recovery_id)
        )
        return
    if isinstance(event.request, FetchRequest) and is_quorum_of(requested_quorum, core.config.cluster_id):
        core.respond(event.token, core.fetch_error(ErrorCode.inconsistent_topic_id))
    else:
        core.effects.send.append(RejectClusterId(event.token))


def is_from_another_log(core: CoreState, response: Response) -> bool:
    return isinstance(response, FetchResponse) and (
        response.recovery_id != core.config.recovery_id or history_ids.differs(core, response.history_id)
    )


def on_other_log(core: CoreState, peer: Peer, response: FetchResponse, now_ms: int) -> None:
    """Handles a response from a log with another recovery id or history id. The rest of the response is ignored."""
    core.fetch_at_ms = now_ms + _RETRY_BACKOFF_MS
    role, peer_recovery = core.role, response.recovery_id
    if isinstance(role, Follower) and not core.is_voter:
        role.suspicion.reconnecting = True  # the next Fetch goes to another server
    name = _describe_quorum(quorum_name(core.config.cluster_id, peer_recovery))
    if peer_recovery == core.config.recovery_id and response.history_id is not None:
        history_ids.on_other_history(core, peer, response.history_id)
    elif peer_recovery is None or response.leader.epoch <= core.election.epoch:
        core.warn_once(
            f"does not follow {peer.endpoint}: it serves {name}, which was left behind (epoch "
            f"{response.leader.epoch}, here {core.election.epoch})",
        )
    elif core.is_voter:
        core.warn_once(
            f"takes no part: {peer.endpoint} serves {name}, and this directory is older. If that recovery was "
            f"intended: {core.config.remedies.newer_recovery}",
        )
    else:
        end = core.log.end
        outcome = f"discards its copy of the log, which ends at {end}" if end.offset else "has no log yet"
        core.note(
            f"{outcome}: {peer.endpoint} serves {name}, epoch {response.leader.epoch}, which it fetches now"
        )
        core.effects.superseded_by = peer_recovery


# ---- which log replaces which ------------------------------------------------------------------------


class Generation(NamedTuple):
    """The values that order the successive quorums of one cluster."""

    quorum_name: str
    epoch: int
    """The quorum's epoch, or -1 for a release that does not report it."""
    began_ms: int = BEGAN_UNKNOWN
    """See `ElectionState.log_began_ms`."""


def is_successor(other: Generation, own: Generation, cluster_id: str) -> bool:
    """Tells whether a recovery or a restore has made the other quorum after this one.

    A recovery skips epochs, so a large lead decides whatever the clocks say. Two attempts from one copy begin with the
    same epoch, and the earlier one may have had more elections since. Between them, the later first commit decides.
    """
    if other.quorum_name == cluster_id or not is_quorum_of(other.quorum_name, cluster_id):
        return False
    lead = other.epoch - own.epoch
    if other.quorum_name != own.quorum_name and other.epoch >= 0 and abs(lead) >= EPOCHS_SKIPPED // 2:
        return lead > 0
    return BEGAN_UNKNOWN < own.began_ms < other.began_ms < NOT_BEGUN


# ---- how such a log begins ---------------------------------------------------------------------------


def first_epoch(reported_epochs: Iterable[int]) -> Epoch:
    """Returns a recovered log's first epoch: so far above every reported epoch that no unreported one can reach it."""
    return Epoch(max(reported_epochs, default=0) + EPOCHS_SKIPPED)


def unelected_epoch(end: OffsetAndEpoch, epoch: Epoch, voters: VotersRecord, time_ms: int) -> RecordBatch:
    """The batch that begins an epoch with voters that an operator chose. It names the lowest id as the leader."""
    voter_entries = tuple(
        LeaderChangeVoter(voter_id=voter.voter_id, voter_directory_id=voter.voter_directory_id)
        for voter in voters.voters
    )
    leader_id = min(voter.voter_id for voter in voter_entries)
    change = LeaderChangeRecord(version=1, leader_id=leader_id, voters=voter_entries, granting_voters=())
    records = (change, KRaftVersionRecord(k_raft_version=1), voters)
    return RecordBatch.seal(
        records, base_offset=end.offset, epoch=epoch, append_time_ms=time_ms, is_control=True
    )


# ---- texts -------------------------------------------------------------------------------------------


def _describe_quorum(quorum: str) -> str:
    cluster, recovery = split_quorum_name(quorum)
    return f"cluster {cluster}" + (f", recovery {recovery}" if recovery else "")
