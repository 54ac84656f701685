"""The effects of a step. They are executed in the order of the fields.

Safety depends on that order. A vote is on disk before its response is sent, because `election` comes before `send` in
the same value; no other code can send. Nothing in `send` promises that this node's *log* is durable: such promises (a
follower's next Fetch, the leader counting itself) are made only by the step that handles `LogFlushed`.

If an effect fails the process ends: a core that is ahead of its disk must never send again.
"""

import uuid

import attrs

from quorate.metadata.ids import FIRST_OFFSET, Endpoint, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import Correlation, ReadId, Token
from quorate.metadata.raft.core.messages import Request, Response
from quorate.metadata.raft.core.voters import VoterSet
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.values import value_class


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
    """Neither the log nor the replica names this address: another node there is nobody's mistake."""

    def accepts(self, found: ReplicaKey | None) -> bool:
        """Whether a request may be sent to a process with this identity (None: not reported).

        A replica of another log has another quorum name. It may always get the request: it rejects it and says why.
        """
        if self.replica is None:
            return found is None or self.voters is None or self.voters.contains(found)
        return not self.must_identify if found is None else found.matches(self.replica)


@value_class
class SendRequest:
    peer: Peer
    correlation: Correlation
    request: Request


@value_class
class SendResponse:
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


@attrs.frozen
class DropPrefix:
    start: Offset
    snapshots: tuple[OffsetAndEpoch, ...]


@attrs.frozen
class ReadResult:
    """A read may be served once everything below `index` is applied. None: this node is not the leader."""

    read_id: ReadId
    index: Offset | None


@attrs.define(kw_only=True)
class Effects:
    """Collected during a step; afterwards the caller owns it and the core does not touch it again."""

    election: ElectionState | None = None
    truncate_to: Offset | None = None
    snapshot_chunk: SnapshotChunk | None = None
    install_snapshot: OffsetAndEpoch | None = None
    append: list[RecordBatch] = attrs.Factory(list)
    flushed_to: Offset = FIRST_OFFSET
    """Written before each appended batch: the end offset that is known to be durable."""
    send: list[Outgoing] = attrs.Factory(list)
    flush: Flush | None = None
    committed: Offset | None = None
    """The new high watermark: everything below is committed and may be applied."""
    reads: list[ReadResult] = attrs.Factory(list)
    drop_prefix: DropPrefix | None = None
    superseded_by: uuid.UUID | None = None
    """The recovery that replaced this node's log: the node stops, and restarts without its copy of the log."""
    notes: list[str] = attrs.Factory(list)
    """Decisions and their reasons, for logs and transcripts."""
    warnings: list[str] = attrs.Factory(list)
    """Messages for operators."""
