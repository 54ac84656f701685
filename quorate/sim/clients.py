"""Simulates the clients of a Raft quorum that runs without controller logic. They propose records to a leader and
track the results.

A proposal is acknowledged if it commits and rejected if it is overwritten. Its result stays unknown if the
node crashes or loads a snapshot over it. `safety_checks` checks each commit before a client gets its response.
"""

import random
from collections import Counter
from typing import cast

import attrs

from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records.batch import RecordBatch
from quorate.sim.machine import Machine, Values
from quorate.sim.node import SimNode
from quorate.sim.schedule import Schedule


@attrs.define(eq=False)
class Proposal:
    node: SimNode
    incarnation: int
    batch: RecordBatch


class Clients:
    """The pending and acknowledged proposals of all clients."""

    def __init__(self, schedule: Schedule, values: Values, marks: Counter[str], rng: random.Random) -> None:
        self.acknowledged: list[RecordBatch] = []
        self.acknowledged_by: list[SimNode] = []
        self._waiting: dict[SimNode, list[Proposal]] = {}
        self._schedule, self._values = schedule, values
        self._marks, self._rng = marks, rng

    def propose(self, node: SimNode, count: int | None = None) -> None:
        """Proposes a few records to `node`. `resolve` reports the result."""

        def seal(base: Offset, epoch: Epoch) -> list[RecordBatch]:
            batches = []
            for _ in range(self._rng.choice([1, 1, 1, 2, 3]) if count is None else 1):
                records = self._rng.choice([1, 1, 2, 4]) if count is None else count
                batches.append(
                    self._values.batch(records, base=base, epoch=epoch, now_ms=self._schedule.now_ms)
                )
                base = batches[-1].end_offset
            self._waiting.setdefault(node, []).extend(
                Proposal(node, node.incarnation, batch) for batch in batches
            )
            return batches

        cast(Machine, node.machine).propose(seal)
        node.when_running(node.replica.turn_soon)

    def resolve(self, node: SimNode) -> None:
        """Completes the proposals below the node's new high watermark."""
        waiting = self._waiting.get(node)
        if not waiting:
            return
        high_watermark = node.core.high_watermark or 0
        still_waiting = []
        for proposal in waiting:
            batch = proposal.batch
            if proposal.incarnation != node.incarnation or batch.base_offset < node.disk.log.start:
                self._marks["client never learns"] += 1
            elif batch.end_offset <= high_watermark:
                self._complete(node, batch)
            else:
                still_waiting.append(proposal)
        self._waiting[node] = still_waiting

    def _complete(self, node: SimNode, batch: RecordBatch) -> None:
        stored_batch = node.disk.log.at(batch.base_offset)
        if stored_batch is not None and stored_batch.data == batch.data:
            self.acknowledged.append(batch)
            self.acknowledged_by.append(node)
            self._marks["write acknowledged"] += 1
        else:
            self._marks["write replaced"] += 1
