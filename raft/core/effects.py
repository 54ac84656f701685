"""What the Raft core wants done after an event: writes to the disk, messages, and news for the state machine.

The core does no I/O. Each step returns one `Effects`, and `effects_executor.effect_steps` executes its fields in their
order here; only notes and warnings are logged first. If an effect fails the process exits, because the core already
believes that it has happened.
"""

import uuid

import attrs

from quorate.metadata.ids import FIRST_OFFSET, Endpoint, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.values import value_class
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import Correlation, ReadId, Token
from quorate.raft.core.messages import Request, Response
from quorate.raft.core.voters import VoterSet


@attrs.define(kw_only=True)
class Effects:
    """The effects of one step. The core fills it during the step, and does not touch it afterwards.

    Safety rule: a vote is on disk before it is sent. `election` comes before `send`, and the core has no other way to
    send. Otherwise, with voters A, B and C:

    1. B sends A its vote in epoch 5, and crashes before the vote is on disk.
    2. B restarts, knows of no vote, and gives C its vote in epoch 5.
    3. A and C each have two votes of three, and both lead epoch 5.

    Records are different: `send` comes before `flush`, so that a leader and its followers flush at the same time. That
    is safe because a replica acknowledges records only in a later step, after the event `LogFlushed`.
    """

    election: ElectionState | None = None
    """The new epoch, leader and vote. The quorum-state file is replaced and synced before the next effect begins."""
    truncate_to: Offset | None = None
    """Removes the records from this offset on, because the leader's log does not have them."""
    snapshot_chunk: SnapshotChunk | None = None
    """Stores a part of the leader's snapshot."""
    install_snapshot: OffsetAndEpoch | None = None
    """Replaces the log with that snapshot, which is now complete."""
    append: list[RecordBatch] = attrs.Factory(list)
    """Writes these batches to the log. They are not durable until a flush has ended."""
    flushed_to: Offset = FIRST_OFFSET
    """Written before each appended batch: the end offset that is known to be durable."""
    send: list[Outgoing] = attrs.Factory(list)
    flush: Flush | None = None
    """Starts an fsync of the log. The event `LogFlushed` reports its end."""
    committed: Offset | None = None
    """The new high watermark: everything below is committed and may be applied."""
    reads: list[ReadResult] = attrs.Factory(list)
    drop_prefix: DropPrefix | None = None
    """Deletes old records and snapshots, which a newer snapshot covers."""
    superseded_by: uuid.UUID | None = None
    """The recovery that replaced this node's log: the node stops, and restarts without its copy of the log."""
    notes: list[str] = attrs.Factory(list)
    """Decisions and their reasons, for logs and transcripts."""
    warnings: list[str] = attrs.Factory(list)
    """Messages for operators."""


@attrs.frozen
class Peer:
    """The receiver of a request. A bootstrap server, whose node id is unknown, has a negative id."""

    id: NodeId
    endpoint: Endpoint
    replica: ReplicaKey | None = None
    """The expected replica (`addresses`): nothing is sent to any other process. None: any replica."""
    must_identify: bool = False
    """Whether a process that does not report its identity is rejected."""
    voters: VoterSet | None = None
    """With `replica` None: the accepted replicas. None: any replica."""
    is_guess: bool = attrs.field(default=False, eq=False, repr=False)
    """Whether neither the log nor the replica names this address. Another node there is then not a mistake."""

    def accepts(self, identified: ReplicaKey | None) -> bool:
        """Whether a request may be sent to a process with this identity (None: not reported).

        A replica of another log has another quorum name. It may always get the request: it rejects it and says why.
        """
        if self.replica is None:
            return identified is None or self.voters is None or self.voters.contains(identified)
        return not self.must_identify if identified is None else identified.matches(self.replica)


@value_class
class SendRequest:
    """Sends a request. The response, or the failure, comes back as an event with the same `correlation`."""

    peer: Peer
    correlation: Correlation
    request: Request


@value_class
class SendResponse:
    """Responds to the request that arrived with this `token`."""

    token: Token
    response: Response


@attrs.frozen
class RejectClusterId:
    """The response INCONSISTENT_CLUSTER_ID at the top level, for any request."""

    token: Token


Outgoing = SendRequest | SendResponse | RejectClusterId


@attrs.frozen
class SnapshotChunk:
    snapshot_id: OffsetAndEpoch
    position: int
    data: bytes = attrs.field(repr=lambda data: f"<{len(data)} bytes>")


@value_class
class Flush:
    """Make everything below `end_offset` durable; LogFlushed reports the same two values."""

    end_offset: Offset
    generation: int
    """Rises with each truncation, so that the report of an earlier flush is ignored."""


@attrs.frozen
class DropPrefix:
    start: Offset
    snapshots: tuple[OffsetAndEpoch, ...]


@attrs.frozen
class ReadResult:
    """The result of a linearizable read: it may be served once all below `index` is applied. None means not leader."""

    read_id: ReadId
    index: Offset | None
