"""The parts of the state of a leader or a follower. A name in parentheses is the module that owns the part."""

import attrs

from quorate.metadata.ids import FIRST_OFFSET, NodeId, Offset, OffsetAndEpoch, ReplicaKey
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


@attrs.define(eq=False)
class Progress:
    """The leader's state for one replica.

    `end_offset`: the offset of its last *valid* Fetch; everything below is in its log, for a voter durably.
    Invariant: never decreases within an epoch of leadership, unless a static voter loses its disk.
    """

    key: ReplicaKey
    end_offset: Offset | None = None
    last_fetch_ms: int | None = None
    last_caught_up_ms: int | None = None
    leader_end_at_last_fetch: Offset = FIRST_OFFSET
    high_watermark_sent: Offset | None = None
    read_round_sent: int = 0
    parked: Parked | None = None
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


# ---- of a leader -------------------------------------------------------------------------------------


@attrs.define(eq=False)
class Reads:
    """The linearizable reads at a leader (`read_index`)."""

    waiting: list[PendingRead | HeldResponse] = attrs.Factory(list)
    """The reads that wait for the next confirmation that this replica still leads."""
    round: ReadRound | None = None
    rounds_begun: int = 0
    undialable: set[NodeId] = attrs.Factory(set)
    """The voters whose last BeginQuorumEpoch has failed. They may still fetch."""


@attrs.define(eq=False)
class LeaderMembership:
    """The changes of the voters and of their addresses that are in progress (`membership`)."""

    change: VoterChange | None = None
    trials: dict[Correlation, AddressTrial] = attrs.Factory(dict)
    """Running tests of voters' new addresses."""
    duplicates: dict[ReplicaKey, DuplicateVoter] = attrs.Factory(dict)
    new_endpoint_works: bool = False
    """Another voter has reached this leader at its new address, which is not in the log yet."""


@attrs.define(eq=False)
class LeaderHandover:
    """What a leader needs to choose a better successor (`handover`)."""

    reports: dict[NodeId, BeginQuorumEpochResponse] = attrs.Factory(dict)
    """The last response of each voter, which gives its rank."""
    may_serve: bool = False
    """Whether its state machine may become active. It then stays so for the whole epoch."""
    predecessor_has_left: bool = False
    """The value of `Handover.leader_has_left` at its election."""
    drains_until_ms: int = 0
    """The time until which writes wait, so that the voters in `drains_for` can fetch the whole log."""
    drains_for: tuple[NodeId, ...] = ()


@attrs.define(eq=False)
class LeaderComparison:
    """The leader's side of the comparison of logs (`reverted_log`)."""

    began_ms: int = 0
    """The wall-clock time of the election. It tells apart leaderships with the same id and epoch."""
    other_logs: set[NodeId] = attrs.Factory(set)
    """The voters whose logs contradict this one."""


@attrs.define(eq=False)
class Flow:
    """What bounds a leader's work and memory for many or slow replicas (`replication`)."""

    unpaced_replicas: dict[ReplicaKey, Progress] = attrs.Factory(dict)
    """The replicas whose last Fetch is not paced."""
    pace: Pace = attrs.Factory(Pace)
    holds: SnapshotHolds = attrs.Factory(SnapshotHolds)
    forget_at_ms: int = 0
    """The next search for observers that no longer fetch."""


# ---- of a follower -----------------------------------------------------------------------------------


@attrs.define(eq=False)
class Suspicion:
    """The early signs that the leader is down (`fetching`)."""

    reconnecting: bool = False
    """The connection was reset once; the next Fetch goes out immediately and shows whether the leader is alive.
    An observer without a response tries another server instead."""
    suspect_at_ms: int | None = None
    """When it asks for pre-votes early, because failed connections suggest that the leader is down."""
    no_suspicion_before_ms: int = 0


@attrs.define(eq=False)
class Transfer:
    """The arrival of a response that takes longer than the fetch timeout (`fetching`)."""

    arriving_ms: int | None = None
    """When a part of an incomplete response last arrived."""
    heard_ms: int = 0
    """When the leader was last heard from. Partial responses do not count: buffers deliver them long after a crash."""


@attrs.define(eq=False)
class FollowerMembership:
    """A follower's requests to update its voter entry, or to become a voter (`membership`, `joining`)."""

    update_at_ms: int = 0
    """The earliest time of the next request to update its voter entry."""
    has_updated_entry: bool = False
    """Whether this leader has accepted a request to update the voter entry."""
    join_backoff_ms: int = 0


@attrs.define(eq=False)
class FollowerComparison:
    """The follower's side of the comparison of logs (`reverted_log`)."""

    accepted_by: int | None = None
    """The `began_ms` of the leader that has compared this log with its own. It is `UNKNOWN_TIME` for a
    Kafka leader, which compares nothing."""
    objects: bool = False
    """Whether it objects to this leader, because the leader lacks records that are committed here."""
