"""Converts the simulated Raft nodes' RPCs and log lines into the labelled messages and the narration that the lab's
web page shows.
"""

import re
from collections.abc import Callable

import attrs

from quorate.lab.models import paper_roles
from quorate.lab.scene import Line, Message, MessageKind
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core import messages as raft
from quorate.raft.core.transitions import Why
from quorate.sim import trace
from quorate.sim.node import SimNode
from quorate.sim.schedule import Schedule


def value_of(batch: RecordBatch) -> str:
    """Returns the value that a client wrote, or a star for the batch with which a leader starts its epoch."""
    record = batch.records()[0]
    return str(record.value) if isinstance(record, ConfigRecord) else "★"


class RaftTrace(trace.Trace):
    """Collects the messages and the narration of a run. The narration is what a real node would log."""

    def __init__(self, schedule: Schedule, show: Callable[[str], None] | None = None) -> None:
        super().__init__(schedule, show)
        self.messages: list[Message] = []
        self.lines: list[Line] = []
        self.after_step: Callable[[SimNode], None] = lambda node: None
        self.uses_paper_roles = False
        self.successors: set[tuple[str, int]] = set()
        """The nodes that became candidates because a resigning leader named them, each with that epoch."""
        self._pre_voters: set[str] = set()
        """The nodes whose latest decision was on a pre-vote. The response itself does not say."""
        self._fetch_offsets: dict[NodeId, int] = {}
        self._high_watermarks: dict[NodeId, int] = {}

    def line(self, who: str, text: str) -> None:
        if named := re.search(rf"epoch (\d+): {Why.SUCCESSOR.value}", text):
            self.successors.add((who, int(named[1])))
        if " its pre-vote in " in text:
            self._pre_voters.add(who)
        elif " its vote in " in text:
            self._pre_voters.discard(who)
        text = text.replace("->", "→")
        if text := paper_roles.narration(text) if self.uses_paper_roles else text:
            self.lines.append(Line(self._schedule.now_ms, who, text))

    def fault(self, who: str, text: str) -> None:
        self.lines.append(Line(self._schedule.now_ms, who, text, "bad"))

    def state(self, node: SimNode) -> None:
        self.after_step(node)

    def sent(
        self, source: NodeId, target: NodeId, message: attrs.AttrsInstance | str, arrives_ms: int | None
    ) -> trace.Message | None:
        if isinstance(message, raft.VersionsRequest | raft.VersionsResponse):
            return None  # these look for voters that have moved, and no voter moves here
        if self.uses_paper_roles and self._is_pre_vote(source, message):
            return None
        now_ms = self._schedule.now_ms
        label, kind = self._label(source, target, message)
        shown = Message(f"n{source}", f"n{target}", label, kind, now_ms, arrives_ms or now_ms + 40)
        shown.lost = arrives_ms is None
        self.messages.append(shown)
        return [shown]

    def failed(self, message: trace.Message | None, fate: str) -> None:
        if message is not None and message[0].arrives_ms >= self._schedule.now_ms:
            message[0].lost = True

    def _is_pre_vote(self, source: NodeId, message: object) -> bool:
        if isinstance(message, raft.VoteRequest):
            return message.pre_vote
        return isinstance(message, raft.VoteResponse) and f"n{source}" in self._pre_voters

    def _label(self, source: NodeId, target: NodeId, message: object) -> tuple[str, MessageKind]:
        match message:
            case raft.VoteRequest(pre_vote=pre_vote):
                return "pre-vote?" if pre_vote else "vote?", "vote"
            case raft.VoteResponse(granted=granted):
                return "yes" if granted else "no", "vote"
            case raft.BeginQuorumEpochRequest():
                return "I lead", "announce"
            case raft.EndQuorumEpochRequest():
                return "I resign", "announce"
            case raft.BeginQuorumEpochResponse(error=error) | raft.EndQuorumEpochResponse(error=error):
                return "ok" if error is ErrorCode.none else "old epoch", "announce"
            case raft.FetchRequest(offset=offset):
                before, self._fetch_offsets[source] = self._fetch_offsets.get(source, 0), offset
                return ("got it", "data") if offset > before else ("fetch", "heartbeat")
            case raft.FetchResponse():
                return self._fetch_response(target, message)
            case _:
                return type(message).__name__, "heartbeat"

    def _fetch_response(self, target: NodeId, response: raft.FetchResponse) -> tuple[str, MessageKind]:
        if response.error is not ErrorCode.none:
            return "not the leader", "heartbeat"
        if response.diverging is not None:
            return "logs differ", "data"
        before = self._high_watermarks.get(target, 0)
        high_watermark = self._high_watermarks[target] = response.high_watermark or 0
        if len(response.batches) > 2:
            return f"{len(response.batches)} entries", "data"
        if response.batches:
            return ", ".join(map(value_of, response.batches)), "data"
        if high_watermark > before:
            return "committed", "data"
        return "heartbeat", "announce" if self.uses_paper_roles else "heartbeat"
