"""The six roles of a replica, each with the state that only this role needs.

A replica is a node with a copy of the log. Voters elect the leader, and a record is committed when a majority of them
has it. Observers, such as brokers, only copy the log. The usual ways through the roles are:

    Unattached ── timeout ──▶ Prospective ── pre-votes ──▶ Candidate ── votes ──▶ Leader ── steps down ──▶ Resigned
        │                         ▲
        │ finds a leader          │ loses its leader
        └──────▶ Follower ────────┘

A change of role replaces the whole object (`CoreState.become`), so no count of votes or acknowledgements survives into
another epoch. Roles are not stored. The epoch and the vote, which must survive a restart, are in `ElectionState`.

Except for the wall-clock `began_ms` and `accepted_by`, times are milliseconds of the clock that `RaftCore.step` gets.
A name in parentheses, such as (`pacing`), is the module of this folder that uses the field; a first reading can skip
those fields.
"""

import attrs

from quorate.metadata.ids import FIRST_OFFSET, Endpoint, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.raft.core.events import Correlation, PeerFailure, ReadId, Token
from quorate.raft.core.flow_control.holds import SnapshotHolds
from quorate.raft.core.flow_control.pacing import Pace
from quorate.raft.core.flow_control.transfers import ResponseSize
from quorate.raft.core.messages import (
    AddVoterRequest,
    BeginQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    RemoveVoterRequest,
    UpdateVoterRequest,
    VersionsResponse,
)
from quorate.raft.core.transitions import RoleName


@attrs.define(eq=False)
class Unattached:
    """The role of a replica without a leader. Observers are never elected, so they have no election deadline."""

    election_deadline_ms: int | None
    name = RoleName.UNATTACHED


@attrs.define(eq=False)
class Prospective:
    """The role of a replica that requests pre-votes. It raises the epoch only if a majority grants them.

    Without this role, a voter that is cut off would raise its epoch at each timeout. On its return, that epoch would
    depose a healthy leader (KIP-996).
    """

    election_deadline_ms: int
    granted: set[NodeId]
    rejected: set[NodeId] = attrs.Factory(set)
    resend_at_ms: dict[NodeId, int] = attrs.Factory(dict)
    """Peers whose request failed, and the time of the retry."""
    leader: "Follower | None" = None
    """The former Follower role, to which the replica returns unless that leader is down."""
    awaits_leader: bool = False
    """Whether the replica still waits for its leader's response, whatever pre-votes are granted.

    It waits until `election_deadline_ms`, which is then set again for the other responses.
    """
    granted_equal: bool = False
    """Whether it granted a pre-vote to a peer with an equal log. It then waits once more, to avoid a split vote."""
    candidacy_at_ms: int | None = None
    """When it becomes a candidate, if it has to wait after winning the pre-vote."""
    name = RoleName.PROSPECTIVE


@attrs.define(eq=False)
class Candidate:
    """The role of a replica that has raised the epoch and requests votes.

    After a lost election, it backs off until `retry_at_ms`.
    """

    election_deadline_ms: int
    granted: set[NodeId]
    rejected: set[NodeId] = attrs.Factory(set)
    resend_at_ms: dict[NodeId, int] = attrs.Factory(dict)
    retry_at_ms: int | None = None
    name = RoleName.CANDIDATE


@attrs.define(eq=False)
class Leader:
    """The role of the epoch's winner: it alone adds new records, and it decides when they are committed."""

    epoch_start: Offset
    """The offset of its first record, the LeaderChange. All records below are those of earlier leaders."""
    begin_quorum_at_ms: int
    """When it next announces itself to the voters, with BeginQuorumEpoch."""
    check_quorum_at_ms: int | None
    """When the leader resigns unless a majority has fetched, since it could not commit. None for a sole voter."""
    endpoint: Endpoint | None = None
    """The endpoint that this leader reports for the whole epoch."""
    began_ms: int = 0
    """The wall-clock time of the election. It tells apart leaderships with the same id and epoch (`reverted_log`)."""
    other_logs: set[NodeId] = attrs.Factory(set)
    """The voters whose logs contradict this one (`reverted_log`)."""
    progress: "dict[ReplicaKey, Progress]" = attrs.Factory(dict)
    """How much of the log each other replica has. The high watermark is computed from this."""
    unpaced_replicas: "dict[ReplicaKey, Progress]" = attrs.Factory(dict)
    """The replicas whose last Fetch is not paced (`pacing`)."""
    pace: Pace = attrs.Factory(Pace)
    holds: SnapshotHolds = attrs.Factory(SnapshotHolds)
    forget_at_ms: int = 0
    """The next search for observers that no longer fetch."""
    reports: dict[NodeId, BeginQuorumEpochResponse] = attrs.Factory(dict)
    """The last response of each voter, which gives its rank (`handover`)."""
    may_serve: bool = False
    """Whether its state machine may become active. It then stays so for the whole epoch (`handover`)."""
    drains_until_ms: int = 0
    """The time until which writes wait, so that the voters in `drains_for` can fetch the whole log (`handover`)."""
    drains_for: tuple[NodeId, ...] = ()
    undialable: set[NodeId] = attrs.Factory(set)
    """The voters whose last BeginQuorumEpoch has failed. They may still fetch (`read_index`)."""
    fetched_since_check: set[NodeId] = attrs.Factory(set)
    """The voters that have fetched since `check_quorum_at_ms` was last postponed."""
    high_watermark_known: bool = False
    """Whether a record of this epoch is committed: before that, other replicas may know a higher high watermark."""
    change: "VoterChange | None" = None
    trials: dict[Correlation, "AddressTrial"] = attrs.Factory(dict)
    """Running tests of voters' new addresses (`membership`)."""
    duplicates: dict[ReplicaKey, "DuplicateVoter"] = attrs.Factory(dict)
    new_endpoint_works: bool = False
    """Another voter has reached this leader at its new address, which is not in the log yet."""
    waiting_reads: "list[PendingRead | HeldResponse]" = attrs.Factory(list)
    """The reads that wait for the next confirmation that this replica still leads (`read_index`)."""
    read_round: "ReadRound | None" = None
    rounds_begun: int = 0
    name = RoleName.LEADER


@attrs.define(eq=False)
class Follower:
    """The role of a replica that fetches from the leader of this epoch."""

    leader: ReplicaKey
    """A node id and a directory id, which tells a replaced disk from the old one. The latter may be unknown."""
    endpoint: Endpoint
    """The endpoint that the leader reports for the whole epoch. Its real address may differ (`addresses`)."""
    fetch_deadline_ms: int
    """When a voter gives up on its leader and asks for pre-votes. Each successful Fetch postpones it."""
    has_fetched: bool = False
    """A Fetch succeeded in this epoch, and the leader has seemed alive since: then no pre-vote is granted."""
    remembered: bool = False
    """The leader comes from the quorum-state file, or from before a failed pre-vote, and has not responded yet."""
    reconnecting: bool = False
    """The connection was reset once; the next Fetch goes out immediately and shows whether the leader is alive.
    An observer without a response tries another server instead."""
    suspect_at_ms: int | None = None
    """When it asks for pre-votes early, because failed connections suggest that the leader is down."""
    no_suspicion_before_ms: int = 0
    snapshot: "SnapshotFetch | None" = None
    arriving_ms: int | None = None
    """When a part of an incomplete response last arrived."""
    heard_ms: int = 0
    """When the leader was last heard from. Partial responses do not count: buffers deliver them long after a crash."""
    leader_resigned: bool = False
    update_at_ms: int = 0
    """The earliest time of the next request to update its voter entry."""
    has_updated_entry: bool = False
    """Whether this leader has accepted a request to update the voter entry."""
    join_backoff_ms: int = 0
    accepted_by: int | None = None
    """The `began_ms` of the leader that has compared this log with its own (`reverted_log`). It is `UNKNOWN_TIME` for a
    leader of an earlier release, which compares nothing."""
    objects: bool = False
    """Whether it objects to this leader, because the leader lacks records that are committed here (`reverted_log`)."""
    read_round: int = 0
    """The number in the leader's last response, which the next Fetch repeats (`read_index`)."""
    name = RoleName.FOLLOWER

    @property
    def leader_id(self) -> NodeId:
        return self.leader.id


@attrs.define(eq=False)
class Resigned:
    """The role of this epoch's former leader. It never appends in it again, and sends EndQuorumEpoch to the voters."""

    election_deadline_ms: int
    unacknowledged: set[NodeId]
    preferred: tuple[ReplicaKey, ...] = ()
    """Its successors, the best one first."""
    endpoints: tuple[Endpoint, ...] = ()
    """The endpoints that it announced as the leader."""
    resend_at_ms: dict[NodeId, int] = attrs.Factory(dict)
    is_handover: bool = False
    name = RoleName.RESIGNED


Role = Unattached | Prospective | Candidate | Leader | Follower | Resigned


# ---- parts of the state of a leader or a follower -------------------------------------------------------


@attrs.define(eq=False)
class Progress:
    """The leader's state for one replica.

    `end_offset`: the offset of its last *valid* Fetch; everything below is in its log, for a voter durably.
    Invariant: never decreases within an epoch of leadership.
    """

    key: ReplicaKey
    end_offset: Offset | None = None
    last_fetch_ms: int | None = None
    last_caught_up_ms: int | None = None
    leader_end_at_last_fetch: Offset = FIRST_OFFSET
    high_watermark_sent: Offset | None = None
    read_round_sent: int = 0
    parked: "Parked | None" = None
    size: ResponseSize = attrs.Factory(ResponseSize)


@attrs.define(eq=False)
class Parked:
    """A Fetch that waits for records or a higher high watermark (Kafka: fetch purgatory)."""

    token: Token
    request: FetchRequest
    deadline_ms: int


@attrs.define(eq=False)
class VoterChange:
    """A change of the voters whose client waits for the response."""

    token: Token
    request: AddVoterRequest | RemoveVoterRequest
    deadline_ms: int
    offset: Offset | None = None
    """The offset of its record; None: not appended yet."""
    correlation: Correlation | None = None
    """The VersionsRequest to the new replica: responses to those of earlier changes are ignored."""


@attrs.define(eq=False)
class AddressTrial:
    """The test of a voter's new address, before its UpdateRaftVoter is served."""

    token: Token
    request: UpdateVoterRequest
    at_new: Correlation | None = None
    """The VersionsRequest to the new address; the other one goes to the logged address."""
    open: set[Correlation] = attrs.Factory(set)
    responses: dict[Correlation, VersionsResponse] = attrs.Factory(dict)
    failure: PeerFailure | None = None
    """Why the new address did not respond."""


@attrs.frozen
class DuplicateVoter:
    """Two processes with one voter's identity, at two addresses: neither counts while both run."""

    text: str
    until_ms: int


@attrs.frozen
class PendingRead:
    """A linearizable read that awaits confirmation of the leadership. All below `index` must be applied first."""

    id: ReadId
    index: Offset


@attrs.frozen
class HeldResponse:
    """The response to a Fetch, which only a confirmed leader may send."""

    token: Token
    response: FetchResponse


@attrs.define(eq=False)
class ReadRound:
    """A round of requests to confirm leadership, sent after these reads arrived."""

    reads: list[PendingRead | HeldResponse]
    number: int
    """Rounds count from 1 in each epoch."""
    pending: dict[Correlation, NodeId] = attrs.Factory(dict)
    agreed: set[NodeId] = attrs.Factory(set)
    retry_at_ms: int | None = None
    """Set when all have responded or failed without a majority."""


@attrs.define(eq=False)
class SnapshotFetch:
    """A snapshot that is being fetched."""

    snapshot_id: OffsetAndEpoch
    position: int = 0
