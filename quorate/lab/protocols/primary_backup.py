"""Primary-backup replication: a leader and its followers, which never ask a majority (pure).

The leader acknowledges a write from its own disk, and copies it to the followers with its next heartbeat. A follower
appends copies as they arrive. It promotes itself when it hears no leader. Of two leaders the lower id stays, and a
node takes the log of each new leader. All this works while nothing fails.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.lab.protocols.process import DeadlineReached, Effects, Event, Received, WriteRequested
from quorate.metadata.ids import NodeId

HEARTBEAT_MS: Final = 400
TIMEOUT_MS: Final = 1000
STAGGER_MS: Final = 300
"""Each node waits this much longer than the one before it, so usually only one promotes itself."""


@attrs.frozen
class Heartbeat:
    log: tuple[str, ...]


@attrs.frozen
class Copy:
    value: str


@attrs.frozen
class Stored:
    """On disk: `values` replace the log from `offset` on."""

    offset: int
    values: tuple[str, ...]


def stored_log(disk: Sequence[object]) -> list[str]:
    log: list[str] = []
    for record in disk:
        if isinstance(record, Stored):
            log[record.offset :] = record.values
    return log


class Server:
    """A node that is the primary or a backup. Its results are the acknowledged values."""

    def __init__(self, node_id: NodeId, nodes: Sequence[NodeId], disk: Sequence[object], now_ms: int) -> None:
        self.log = stored_log(disk)
        self.leader: NodeId | None = None
        self._id = node_id
        self._others = [node for node in nodes if node != node_id]
        self._timeout_ms = TIMEOUT_MS + STAGGER_MS * nodes.index(node_id)
        self._copied = 0
        self.deadline_ms = now_ms + self._timeout_ms

    @property
    def leads(self) -> bool:
        return self.leader == self._id

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case WriteRequested(value) if self.leads:
                self._store(len(self.log), (value,), effects)
                effects.results.append(value)
                effects.notes.append(f"acknowledges {value} without asking another node")
            case WriteRequested(value):
                effects.notes.append(f"rejects the write of {value}: it is not the leader")
            case DeadlineReached():
                self._heartbeat(now_ms, effects)
            case Received(sender, Heartbeat(log)):
                if self.leader is None or sender < self.leader or self._leader_has_timed_out(sender, now_ms):
                    self._follow(sender, log, effects)
                if sender == self.leader:
                    self.deadline_ms = now_ms + self._timeout_ms
            case Received(sender, Copy(value)) if sender == self.leader:
                self._store(len(self.log), (value,), effects)
                effects.notes.append(f"appends {value}")
            case _:
                pass
        return effects

    def _leader_has_timed_out(self, sender: NodeId, now_ms: int) -> bool:
        """Whether this follower's leader is another node than the sender, and has missed its heartbeats."""
        heard_ms = self.deadline_ms - self._timeout_ms
        return self.leader not in (self._id, sender) and now_ms - heard_ms > 2 * HEARTBEAT_MS

    def _heartbeat(self, now_ms: int, effects: Effects) -> None:
        if not self.leads:
            self.leader, self._copied = self._id, len(self.log)
            effects.notes.append("hears no leader, and promotes itself without a vote")
        effects.broadcast(self._others, Heartbeat(tuple(self.log[: self._copied])))
        for value in self.log[self._copied :]:
            effects.broadcast(self._others, Copy(value))
        self._copied = len(self.log)
        self.deadline_ms = now_ms + HEARTBEAT_MS

    def _follow(self, leader: NodeId, log: tuple[str, ...], effects: Effects) -> None:
        dropped = ", ".join((Counter(self.log) - Counter(log)).elements())
        self.leader = leader
        self._store(0, log, effects)
        effects.notes.append(
            f"follows node {leader}" + (f", takes its log and drops {dropped}" if dropped else "")
        )

    def _store(self, offset: int, values: tuple[str, ...], effects: Effects) -> None:
        self.log[offset:] = values
        effects.store.append(Stored(offset, values))
