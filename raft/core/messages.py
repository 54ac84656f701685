"""The Raft requests and responses of KIP-595, 630, 853 and 996, without Kafka's nesting by topic.

`protocol.raft` has the same messages in Kafka's nested shape; `messages_codec` converts. A response with log or
snapshot bytes says what to read (`LogRead`, `SnapshotRead`): the core never holds record data. The shell reads it when
it sends the response, after the appends of the same step.
"""

import uuid
from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import FIRST_OFFSET, Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.values import value_class

UNKNOWN_TIME: Final = 0
"""The value for an append time that a node does not know."""


@attrs.frozen
class LeaderAndEpoch:
    """The leader of an epoch and its endpoint, as far as the sender knows."""

    epoch: Epoch
    leader_id: NodeId | None = None
    endpoint: Endpoint | None = None
    directory_id: uuid.UUID | None = attrs.field(default=None, eq=False)
    """The leader's directory id, if the sender knows it."""

    def for_kafka(self, receiver_id: NodeId | None) -> LeaderAndEpoch:
        """Omits a leader that has no endpoint or is the receiver itself. Either would make a Kafka node exit."""
        if self.endpoint is None or self.leader_id == receiver_id:
            return LeaderAndEpoch(self.epoch)
        return self

    def __str__(self) -> str:
        return f"epoch {self.epoch}, leader {'unknown' if self.leader_id is None else self.leader_id}"


@attrs.frozen(kw_only=True)
class VoteRequest:
    """A request for a vote. A pre-vote raises no epoch and stores no vote (KIP-996)."""

    epoch: Epoch
    candidate: ReplicaKey
    voter: ReplicaKey
    last: OffsetAndEpoch
    pre_vote: bool
    endpoint: Endpoint | None = None
    """The endpoint that the candidate advertises."""
    history_id: int | None = None
    """The sender's history id, if it has one, here and in other messages (`history_ids`)."""
    participants: frozenset[uuid.UUID] = frozenset()
    """The directory ids of the voters that have stored a committed record (`participants`)."""


@attrs.frozen(kw_only=True)
class VoteResponse:
    leader: LeaderAndEpoch
    granted: bool = False
    error: ErrorCode = ErrorCode.none


@attrs.frozen(kw_only=True)
class BeginQuorumEpochRequest:
    """A leader's announcement, which tells a voter whom to fetch from."""

    epoch: Epoch
    leader_id: NodeId
    voter: ReplicaKey
    endpoints: tuple[Endpoint, ...] = ()
    new_endpoint: Endpoint | None = None
    """The endpoint that the leader advertises, if the log has another one: the voter tests it."""
    leader_directory_id: uuid.UUID | None = None
    history_id: int | None = None
    participants: frozenset[uuid.UUID] = frozenset()


@attrs.frozen(kw_only=True)
class BeginQuorumEpochResponse:
    leader: LeaderAndEpoch
    error: ErrorCode = ErrorCode.none
    new_endpoint_works: bool = False
    """The voter has reached the leader at `new_endpoint`."""
    replaying: bool = False
    """The voter is far behind with replaying its log (`handover`)."""
    receiving: bool = False
    """The response to the voter's last fetch is still arriving, so it cannot fetch again yet (`transfers`)."""
    short_of_space: bool = False
    """The voter's disk is below its free-space floor (`handover`)."""
    unfit: bool = False
    """The voter declines the leadership (`handover`)."""
    recently_stalled: bool = False
    """A flush of the voter was recently overdue (`handover`)."""


@attrs.frozen(kw_only=True)
class EndQuorumEpochRequest:
    """The leader resigns; `preferred` are the other voters, longest log first."""

    epoch: Epoch
    leader_id: NodeId
    preferred: tuple[ReplicaKey, ...]
    endpoints: tuple[Endpoint, ...] = ()
    """The leader's endpoints. A Kafka controller exits if neither the request nor its log has them."""
    history_id: int | None = None
    is_handover: bool = False
    """The leader resigns because its first successor has a better rank (`handover`)."""
    is_inconclusive: bool = False
    """Observers may still be waiting for an earlier leader, so this does not count for `Handover.leader_has_left`."""


@attrs.frozen(kw_only=True)
class EndQuorumEpochResponse:
    leader: LeaderAndEpoch
    error: ErrorCode = ErrorCode.none


@value_class(kw_only=True)
class FetchRequest:
    """A replica fetches from its log end offset. From a voter it acknowledges everything below `offset` as durable."""

    replica: ReplicaKey
    epoch: Epoch
    offset: Offset
    last_fetched_epoch: Epoch
    max_wait_ms: int
    max_bytes: int
    high_watermark: Offset | None = None
    """The high watermark that the replica knows; None: a version of Fetch (< 18) without this field."""
    history_id: int | None = None
    accepted_by: int | None = None
    """The `began_ms` of the leader that has compared the logs (`reverted_log`)."""
    last_append_ms: int | None = None
    """The append time of the batch before `offset`. The shell fills it in while `accepted_by` is None."""
    objects: bool = False
    """Whether the replica rejected the leader's last response, which would have removed committed records."""
    read_round: int = 0
    """The round number from the leader's last response, which confirms its leadership (`read_index`)."""
    is_static_voter: bool = False
    """Whether the sender is configured as a static voter. A standby or a broker may have such a voter's id."""


@value_class
class LogRead:
    """A log range to read for a response: whole batches from `start` below `end`, about `max_bytes`, at least one."""

    start: Offset
    end: Offset
    max_bytes: int


@value_class(kw_only=True)
class FetchResponse:
    """The response to a Fetch. It has at most one of a diverging epoch, a snapshot id and records.

    The sender names the records in `read`, and the receiver gets them in `batches`.
    """

    leader: LeaderAndEpoch
    error: ErrorCode = ErrorCode.none
    high_watermark: Offset | None = None
    log_start: Offset = FIRST_OFFSET
    diverging: OffsetAndEpoch | None = None
    snapshot_id: OffsetAndEpoch | None = None
    read: LogRead | None = None
    batches: tuple[RecordBatch, ...] = attrs.field(
        default=(), repr=lambda batches: f"<{len(batches)} batches>"
    )
    recovery_id: uuid.UUID | None = None
    """The recovery that created this log: None if the quorum was never recovered without a majority."""
    history_id: int | None = None
    began_ms: int | None = None
    """When the sender became the leader, which identifies its leadership. Sent in response to `last_append_ms`."""
    read_round: int = 0
    """The number of a round that the voter shall confirm with its next Fetch, or 0 (`read_index`)."""
    is_participant: bool = False
    """Whether the receiver has stored a committed record before. Only a new directory is told (`participants`)."""


@attrs.frozen(kw_only=True)
class FetchSnapshotRequest:
    replica: ReplicaKey
    epoch: Epoch
    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int
    snapshot_format: int = attrs.field(default=1, repr=False)
    """The newest format that the sender reads. A server converts newer ones before the core sees the request."""
    is_converted: bool = attrs.field(default=False, repr=False)
    """Whether the server converts the snapshot. `position` then refers to the converted snapshot."""


@attrs.frozen
class SnapshotRead:
    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int


@attrs.frozen(kw_only=True)
class FetchSnapshotResponse:
    """A chunk of a snapshot, or an error. The sender sets `read`, and the receiver gets `size` and `data`."""

    leader: LeaderAndEpoch
    snapshot_id: OffsetAndEpoch
    position: int
    error: ErrorCode = ErrorCode.none
    read: SnapshotRead | None = None
    converted_read: SnapshotRead | None = attrs.field(default=None, repr=False)
    """The range to read from the converted snapshot. It replaces `read` if the request `is_converted`."""
    size: int = 0
    data: bytes = attrs.field(default=b"", repr=lambda data: f"<{len(data)} bytes>")


@attrs.frozen(kw_only=True)
class AddVoterRequest:
    """A request to add a voter (KIP-853). A `timeout_ms` of 0 means the quorum's request timeout."""

    voter: ReplicaKey
    endpoints: tuple[Endpoint, ...]
    timeout_ms: int = 0
    ack_when_committed: bool = True


@attrs.frozen(kw_only=True)
class AddVoterResponse:
    leader: LeaderAndEpoch
    error: ErrorCode = ErrorCode.none
    message: str | None = None
    offset: Offset | None = attrs.field(default=None, eq=False, repr=False)
    """The offset at which the leader appended the change, which may be set despite an error. It is not sent."""


@attrs.frozen(kw_only=True)
class RemoveVoterRequest:
    """A request to remove a voter. The directory id ensures that no replacement is removed."""

    voter: ReplicaKey
    timeout_ms: int = 0


@attrs.frozen(kw_only=True)
class RemoveVoterResponse:
    leader: LeaderAndEpoch
    error: ErrorCode = ErrorCode.none
    message: str | None = None
    offset: Offset | None = attrs.field(default=None, eq=False, repr=False)
    """The offset at which the leader appended the change, which may be set despite an error. It is not sent."""


@attrs.frozen(kw_only=True)
class UpdateVoterRequest:
    """A voter reports its endpoints and its supported kraft.versions (from, to) to the leader."""

    epoch: Epoch
    voter: ReplicaKey
    endpoints: tuple[Endpoint, ...]
    kraft_versions: tuple[int, int]
    history_id: int | None = None
    is_from_kafka: bool = attrs.field(default=False, repr=False)
    """Whether a Kafka controller sent it. Those report no identity, so the address test cannot require one."""


@attrs.frozen(kw_only=True)
class UpdateVoterResponse:
    leader: LeaderAndEpoch
    error: ErrorCode = ErrorCode.none


@attrs.frozen
class VersionsRequest:
    """Requests the identity and kraft.versions of a process. On the wire ApiVersions, which changes nothing."""


@attrs.frozen(kw_only=True)
class VersionsResponse:
    """The identity and supported kraft.versions of a process. `kraft_versions` is None if it lacks the feature."""

    kraft_versions: tuple[int, int] | None
    replica: ReplicaKey | None = None
    """The identity of the process, or None if it does not report one."""
    incarnation_id: uuid.UUID | None = None
    leader: LeaderAndEpoch = LeaderAndEpoch(Epoch(0))


Request = (
    VoteRequest
    | BeginQuorumEpochRequest
    | EndQuorumEpochRequest
    | FetchRequest
    | FetchSnapshotRequest
    | AddVoterRequest
    | RemoveVoterRequest
    | UpdateVoterRequest
    | VersionsRequest
)
Response = (
    VoteResponse
    | BeginQuorumEpochResponse
    | EndQuorumEpochResponse
    | FetchResponse
    | FetchSnapshotResponse
    | AddVoterResponse
    | RemoveVoterResponse
    | UpdateVoterResponse
    | VersionsResponse
)
