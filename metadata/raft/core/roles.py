"""The roles of a replica, each with the state that it needs.

They are plain mutable values. The rule modules that list `role` write them, and
`CoreState.become` replaces them. All times are milliseconds of the clock that `step` gets.
"""

import attrs

from quorate.metadata.ids import FIRST_OFFSET, Endpoint, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.raft.core.events import Correlation, PeerFailure, ReadId, Token
from quorate.metadata.raft.core.holds import SnapshotHolds
from quorate.metadata.raft.core.messages import (
    AddVoterRequest,
    FetchRequest,
    FetchResponse,
    RemoveVoterRequest,
    UpdateVoterRequest,
    VersionsResponse,
)
from quorate.metadata.raft.core.pacing import Pace
from quorate.metadata.raft.core.transfers import ResponseSize
from quorate.metadata.raft.core.transitions import RoleName


@attrs.define(eq=False)
class Unattached:
    """Has no leader. `election_deadline_ms` is None for observers, which never stand for election."""

    election_deadline_ms: int | None
    name = RoleName.UNATTACHED


@attrs.define(eq=False)
class Prospective:
    """Requests pre-votes, before it may raise the epoch (KIP-996)."""

    election_deadline_ms: int
    granted: set[NodeId]
    rejected: set[NodeId] = attrs.Factory(set)
    resend_at_ms: dict[NodeId, int] = attrs.Factory(dict)
    """Peers whose request failed, and the time of the retry."""
    leader: "Follower | None" = None
    """Its former role: it returns to that leader of this epoch, unless the leader is down."""
    awaits_leader: bool = False
    """Whether it still waits for its leader's response, whatever votes are granted: until `election_deadline_ms`, which
    is then set again for the other responses."""
    granted_equal: bool = False
    """It granted the pre-vote of a peer with an equal log: both could win and split the vote, so it waits once more."""
    stand_at_ms: int | None = None
    """The end of that wait."""
    name = RoleName.PROSPECTIVE


@attrs.define(eq=False)
class Candidate:
    """Has raised the epoch and voted for itself. `retry_at_ms`: the backoff after a lost election."""

    election_deadline_ms: int
    granted: set[NodeId]
    rejected: set[NodeId] = attrs.Factory(set)
    resend_at_ms: dict[NodeId, int] = attrs.Factory(dict)
    retry_at_ms: int | None = None
    name = RoleName.CANDIDATE


@attrs.define(eq=False)
class Parked:
    """A Fetch that waits for records or a higher high watermark (Kafka: fetch purgatory)."""

    token: Token
    request: FetchRequest
    deadline_ms: int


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
    parked: Parked | None = None
    size: ResponseSize = attrs.Factory(ResponseSize)


@attrs.define(eq=False)
class VoterChange:
    """A change of the voters whose client waits for the response."""

    token: Token
    request: AddVoterRequest | RemoveVoterRequest
    deadline_ms: int
    offset: Offset | None = None
    """Of its record; None: not appended yet."""
    asked: Correlation | None = None
    """The VersionsRequest to the new replica: responses to those of earlier changes are ignored."""


@attrs.define(eq=False)
class AddressTrial:
    """The test of a voter's new address, before its UpdateRaftVoter is served."""

    token: Token
    request: UpdateVoterRequest
    at_new: Correlation | None = None
    """The VersionsRequest to the new address; the other one goes to the logged address."""
    open: set[Correlation] = attrs.Factory(set)
    found: dict[Correlation, VersionsResponse] = attrs.Factory(dict)
    failure: PeerFailure | None = None
    """Why the new address did not respond."""


@attrs.frozen
class DuplicateVoter:
    """Two processes with one voter's identity, at two addresses: neither counts while both run."""

    text: str
    until_ms: int


@attrs.frozen
class PendingRead:
    """`index`: everything below must be applied before the read is served."""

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
    asked: dict[Correlation, NodeId] = attrs.Factory(dict)
    agreed: set[NodeId] = attrs.Factory(set)
    retry_at_ms: int | None = None
    """Set when all have responded or failed without a majority."""


@attrs.define(eq=False)
class Leader:
    """Leads this epoch. `epoch_start` is the offset of its LeaderChange record."""

    epoch_start: Offset
    begin_quorum_at_ms: int
    check_quorum_at_ms: int | None
    """None: this is the only voter."""
    endpoint: Endpoint | None = None
    """The endpoint that this leader reports for the whole epoch."""
    began_ms: int = 0
    """Wall clock. It tells this leadership from an earlier one with the same id and epoch (`set_back`)."""
    other_logs: set[NodeId] = attrs.Factory(set)
    """The voters whose logs contradict this one."""
    progress: dict[ReplicaKey, Progress] = attrs.Factory(dict)
    prompt: dict[ReplicaKey, Progress] = attrs.Factory(dict)
    """The replicas whose last Fetch is not paced (`pacing`)."""
    pace: Pace = attrs.Factory(Pace)
    holds: SnapshotHolds = attrs.Factory(SnapshotHolds)
    forget_at_ms: int = 0
    """The next search for observers that no longer fetch."""
    replaying: dict[NodeId, bool] = attrs.Factory(dict)
    """What each voter last reported (`takeover`)."""
    fetched_since_check: set[NodeId] = attrs.Factory(set)
    high_watermark_known: bool = False
    """Whether a record of this epoch is committed: before that, other replicas may know a higher high watermark."""
    change: VoterChange | None = None
    trials: dict[Correlation, "AddressTrial"] = attrs.Factory(dict)
    """Running tests of voters' new addresses."""
    duplicates: dict[ReplicaKey, "DuplicateVoter"] = attrs.Factory(dict)
    new_endpoint_works: bool = False
    """Another voter has reached this leader at its new address, which is not in the log yet."""
    waiting_reads: list[PendingRead | HeldResponse] = attrs.Factory(list)
    """For the next round."""
    read_round: ReadRound | None = None
    name = RoleName.LEADER


@attrs.define(eq=False)
class SnapshotFetch:
    """A snapshot that is being fetched."""

    snapshot_id: OffsetAndEpoch
    position: int = 0


@attrs.define(eq=False)
class Follower:
    """Fetches from the leader of this epoch."""

    leader: ReplicaKey
    """Its directory id may be unknown."""
    endpoint: Endpoint
    """As reported by the leader for the whole epoch; its real address may differ (`addresses`)."""
    fetch_deadline_ms: int
    has_fetched: bool = False
    """A Fetch succeeded in this epoch, and the leader has seemed alive since: then no pre-vote is granted."""
    remembered: bool = False
    """The leader comes from the quorum-state file, or from before a failed pre-vote, and has not responded yet."""
    reconnecting: bool = False
    """The connection was reset once; the next Fetch goes out immediately and shows whether the leader is alive.
    An observer without a response tries another server instead."""
    suspect_at_ms: int | None = None
    """When the suspicion starts an election."""
    no_suspicion_before_ms: int = 0
    snapshot: SnapshotFetch | None = None
    arriving_ms: int | None = None
    """When a part of an incomplete response last arrived."""
    heard_ms: int = 0
    """The leader's last sign of life. Parts of a response are none: buffers deliver them long after its death."""
    leader_resigned: bool = False
    update_at_ms: int = 0
    """The earliest time of the next request to update its voter entry."""
    join_backoff_ms: int = 0
    accepted_by: int | None = None
    """As in a Fetch; `UNKNOWN_TIME` for a leader of an earlier release, which compares nothing."""
    objects: bool = False
    name = RoleName.FOLLOWER

    @property
    def leader_id(self) -> NodeId:
        return self.leader.id


@attrs.define(eq=False)
class Resigned:
    """Was leader of this epoch, never appends in it again, and notifies the voters with EndQuorumEpoch."""

    election_deadline_ms: int
    unacknowledged: set[NodeId]
    preferred: tuple[ReplicaKey, ...] = ()
    resend_at_ms: dict[NodeId, int] = attrs.Factory(dict)
    name = RoleName.RESIGNED


Role = Unattached | Prospective | Candidate | Leader | Follower | Resigned
