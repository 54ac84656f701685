"""The six roles of a replica, each with the state that only this role needs.

A replica is a node with a copy of the log. Voters elect the leader, and a record is committed when a majority of them
has it. Observers, such as brokers, only copy the log. The usual ways through the roles are:

    Unattached ── timeout ──▶ Prospective ── pre-votes ──▶ Candidate ── votes ──▶ Leader ── steps down ──▶ Resigned
        │                         ▲
        │ finds a leader          │ loses its leader
        └──────▶ Follower ────────┘

A change of role replaces the whole object (`CoreState.become`), so no count of votes or acknowledgements survives into
another epoch. Roles are not stored. The epoch and the vote, which must survive a restart, are in `ElectionState`.

Times are milliseconds of the clock that `RaftCore.step` gets. The last fields of `Leader` and `Follower` group the
state of side topics (`role_parts`); a first reading can skip them.
"""

import attrs

from quorate.metadata.ids import Endpoint, NodeId, Offset, ReplicaKey
from quorate.raft.core import role_parts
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
    leader: Follower | None = None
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
    fetched_since_check: set[NodeId] = attrs.Factory(set)
    """The voters that have fetched since `check_quorum_at_ms` was last postponed."""
    progress: dict[ReplicaKey, role_parts.Progress] = attrs.Factory(dict)
    """How much of the log each other replica has. The high watermark is computed from this."""
    high_watermark_known: bool = False
    """Whether a record of this epoch is committed: before that, other replicas may know a higher high watermark."""
    endpoint: Endpoint | None = None
    """The endpoint that this leader reports for the whole epoch."""

    reads: role_parts.Reads = attrs.Factory(role_parts.Reads)
    membership: role_parts.LeaderMembership = attrs.Factory(role_parts.LeaderMembership)
    handover: role_parts.LeaderHandover = attrs.Factory(role_parts.LeaderHandover)
    comparison: role_parts.LeaderComparison = attrs.Factory(role_parts.LeaderComparison)
    flow: role_parts.Flow = attrs.Factory(role_parts.Flow)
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
    leader_resigned: bool = False
    snapshot: role_parts.SnapshotFetch | None = None
    read_round: int = 0
    """The number in the leader's last response, which the next Fetch repeats (`read_index`)."""

    suspicion: role_parts.Suspicion = attrs.Factory(role_parts.Suspicion)
    transfer: role_parts.Transfer = attrs.Factory(role_parts.Transfer)
    membership: role_parts.FollowerMembership = attrs.Factory(role_parts.FollowerMembership)
    comparison: role_parts.FollowerComparison = attrs.Factory(role_parts.FollowerComparison)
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
    is_inconclusive: bool = False
    name = RoleName.RESIGNED


Role = Unattached | Prospective | Candidate | Leader | Follower | Resigned
