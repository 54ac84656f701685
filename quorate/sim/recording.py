"""Records a simulation for later display: trace lines, messages, network partitions and the nodes' Raft states over
time.

The data is plain lists and numbers, ready for JSON. Repeated values are stored once in a `Pool` and
referenced by index.
"""

import re
from collections.abc import Hashable, Sequence
from typing import Any

from quorate.metadata.ids import NodeId
from quorate.raft.core.election_state import ElectionState
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation
from quorate.sim.trace import Message


class Pool:
    """Distinct values in insertion order."""

    def __init__(self) -> None:
        self.values: list[Any] = []
        self._index: dict[Hashable, int] = {}

    def index(self, value: Hashable) -> int:
        position = self._index.get(value)
        if position is None:
            position = self._index[value] = len(self.values)
            self.values.append(value)
        return position


class Recording:
    """Attaches itself to `world.trace`, which fills it from then on."""

    def __init__(self, world: Simulation) -> None:
        self.world = world
        self.lines: list[tuple[int, int, int, int, int]] = []
        """(event, ms, node, kind, text)."""
        self.messages: list[Message] = []
        self.states: list[tuple[int, ...]] = []
        """(seq, ms, node, followed by the fields of `_state_of`)."""
        self.cuts: list[list[Any]] = []
        """[from ms, to ms or None, ids inside, inward, outward]."""
        self.texts = Pool()
        self.histories = Pool()
        self.members = Pool()
        self._last: dict[NodeId, tuple[int, ...]] = {}
        self._open: dict[int, list[Any]] = {}
        world.trace.record_in(self)
        for node in world.nodes:
            self.state(node)

    # ---- called by the trace -----------------------------------------------------------------------------

    def line(self, events: int, who: str, kind: str, text: str) -> None:
        self.lines.append(
            (events, self._now, self._number(who), self.texts.index(kind), self.texts.index(text))
        )

    def message(
        self, source: NodeId, target: NodeId, kind: str, text: str, arrives_ms: int | None
    ) -> Message:
        fate = "" if arrives_ms is not None else "lost"
        entry = [
            self._now,
            arrives_ms,
            int(source),
            int(target),
            self.texts.index(kind),
            self.texts.index(text),
            fate,
            len(self.lines),
        ]
        self.messages.append(entry)
        return entry

    def state(self, node: SimNode) -> None:
        if node not in self.world.nodes:
            return  # a rival or a clone, which shares its id with a node of the cluster
        current_state = self._state_of(node)
        if self._last.get(node.id) != current_state:
            self._last[node.id] = current_state
            self.states.append((len(self.lines), self._now, int(node.id), *current_state))

    def cut_begins(self, number: int, side: Sequence[NodeId], *, inward: bool, outward: bool) -> None:
        self._open[number] = [self._now, None, [int(node_id) for node_id in side], inward, outward]
        self.cuts.append(self._open[number])

    def cut_ends(self, number: int | None = None) -> None:
        """Ends one network partition, or all if `number` is None."""
        for ended in list(self._open) if number is None else [number]:
            entry = self._open.pop(ended, None)
            if entry is not None:
                entry[1] = self._now

    # ---- encoding ----------------------------------------------------------------------------------------

    @property
    def _now(self) -> int:
        return self.world.schedule.now_ms

    @staticmethod
    def _number(who: str) -> int:
        """Returns 3 for node n3, 1000 for client c1000, and 0 for the simulator itself."""
        digits = re.sub(r"\D", "", who)
        return int(digits) if digits else 0

    def _state_of(self, node: SimNode) -> tuple[int, ...]:
        """Returns the node's state as numbers, with -1 for a missing value.

        The fields are status, role, epoch, leader, vote, log start, log end, flushed end, high watermark,
        latest snapshot, the log's epochs and the voters.
        """
        status = "down" if not node.up else "paused" if node.paused else "up"
        summary = node.disk.log.summary()
        election: ElectionState = node.disk.election
        role, high_watermark = "down", -1
        if node.up:
            election, role = node.core.election, node.core.role.name.value
            if role == "follower" and not node.core.is_voter:
                role = "observer"
            high_watermark = -1 if node.core.high_watermark is None else node.core.high_watermark
        snapshots = [snapshot.offset for snapshot in summary.snapshots if snapshot.offset > 0]
        flushed = node.disk.log.flushed_end if node.config.durable else summary.end.offset
        voters = node.core.voters.ids if node.up else ()
        return (
            self.texts.index(status),
            self.texts.index(role),
            election.epoch,
            -1 if election.leader_id is None else election.leader_id,
            -1 if election.voted is None else election.voted.id,
            summary.start,
            summary.end.offset,
            flushed,
            high_watermark,
            snapshots[-1] if snapshots else -1,
            self.histories.index(
                tuple((epoch_start.epoch, epoch_start.offset) for epoch_start in summary.epochs)
            ),
            self.members.index(voters),
        )
