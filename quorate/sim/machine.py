"""Defines the interface of the state machines that run on simulated Raft nodes, and a small key-value state machine
that replaces the controller in Raft-only simulations.

Values are unique within a run, which identifies each write. Keys are few, so snapshots drop overwritten
values as real ones do.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Protocol

from quorate.metadata.ids import FIRST_OFFSET, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records import AnyRecord, ConfigRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.replica import Replica
from quorate.raft.state_machine import SnapshotSource, StateMachine

KEYS = 6
State = dict[str, str]
Digest = tuple[tuple[str, str], ...]


class SimMachine(StateMachine, Protocol):
    """What the simulator needs of a state machine, besides what a replica needs."""

    @property
    def applied(self) -> Offset:
        """The offset after the last applied record, by the state machine's own count."""
        ...

    def attach(self, replica: Replica) -> None: ...

    def stop(self) -> None:
        """Begins a graceful shutdown."""
        ...

    def serve(self, request: Any, respond: Callable[[Any], None], connected: Callable[[], bool]) -> None: ...


Proposal = Callable[[Offset, Epoch], Sequence[RecordBatch]]
"""Seals batches for this offset and epoch."""


class Values:
    """Creates records with unique values. Caches each batch's records to avoid decoding."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._content: dict[bytes, tuple[AnyRecord, ...]] = {}

    def batch(self, count: int, *, base: Offset, epoch: Epoch, now_ms: int) -> RecordBatch:
        records = tuple(self._record() for _ in range(count))
        batch = RecordBatch.seal(records, base_offset=base, epoch=epoch, append_time_ms=now_ms)
        self._content[batch.data] = records
        return batch

    def _record(self) -> ConfigRecord:
        number = next(self._numbers)
        return ConfigRecord(
            resource_type=2, resource_name="sim", name=f"key-{number % KEYS}", value=f"value-{number}"
        )

    def records(self, batch: RecordBatch) -> tuple[AnyRecord, ...]:
        cached = self._content.get(batch.data)
        return batch.records() if cached is None else cached


class Machine(StateMachine):
    """The state of one node: committed records, applied in order. A leader proposes even before it is active."""

    def __init__(self, values: Values) -> None:
        self._values = values
        self.at = OffsetAndEpoch(FIRST_OFFSET, Epoch(0))
        self.state: State = {}
        self._append_time_ms = 0
        self._leads: Epoch | None = None
        self._proposals: list[Proposal] = []

    def attach(self, replica: Replica) -> None:
        self._id = replica.id

    @property
    def applied(self) -> Offset:
        return self.at.offset

    @property
    def digest(self) -> Digest:
        return tuple(sorted(self.state.items()))

    def propose(self, proposal: Proposal) -> None:
        """Queues a proposal for the next turn. It is dropped if this node does not lead then."""
        self._proposals.append(proposal)

    def prepare(self, batch: RecordBatch) -> Iterator[None]:
        yield

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        for batch in batches:
            if not batch.is_control:
                self.state.update(_values_in(self._values.records(batch)))
            self.at, self._append_time_ms = batch.end, batch.append_time_ms

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        state: State = {}
        for batch in batches:
            if not batch.is_control:
                state.update(_values_in(batch.records()))
            yield
        self.state, self.at = state, snapshot_id

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        self._leads = leader.epoch if leader.leader_id == self._id else None

    def on_active(self, epoch: Epoch, next_offset: Offset) -> None:
        """Does nothing, because proposals do not depend on the state."""

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        batches: list[RecordBatch] = []
        proposals, self._proposals = self._proposals, []
        if self._leads is not None:
            for proposal in proposals:
                batches += proposal(batches[-1].end_offset if batches else log_end, self._leads)
        return batches

    def next_deadline(self) -> int | None:
        return None

    def snapshot_source(self) -> SnapshotSource | None:
        records = [
            ConfigRecord(resource_type=2, resource_name="sim", name=name, value=value)
            for name, value in self.digest
        ]
        return SnapshotSource(self.at, self._append_time_ms, iter(records)) if self.at.offset else None

    def stop(self) -> None:
        """Needs no shutdown work."""

    def serve(self, request: Any, respond: Callable[[Any], None], connected: Callable[[], bool]) -> None:
        raise AssertionError(f"a bare quorum serves no requests: {request}")


def _values_in(records: Iterable[object]) -> State:
    return {
        record.name: record.value
        for record in records
        if isinstance(record, ConfigRecord) and record.value is not None
    }
