"""A simulated disk: the log and the quorum state. `MemoryLog.crash` models a power failure.

The disk can fill up, flip a bit or misdirect a write. Nodes share immutable batches, so corruption replaces a
batch with a copy and affects one node only.
"""

import random
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.metadata.ids import Offset
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.log.memory import MemoryLog
from quorate.metadata.records.batch import CorruptBatch, RecordBatch

NO_SPACE: Final = "no space left on the disk"


class SimLog(MemoryLog):
    """The log of a simulated node."""

    def __init__(self) -> None:
        super().__init__()
        self.full = False

    def append(self, batches: Sequence[RecordBatch], flushed_to: Offset) -> None:
        if self.full:
            raise StorageFailed(NO_SPACE)
        super().append(batches, flushed_to)

    def rot(self, rng: random.Random, *, misdirected: bool) -> bool:
        """Corrupts one flushed batch: flips a bit, or substitutes the bytes of another batch."""
        batches = self._batches.batches
        if len(batches) < (2 if misdirected else 1):
            return False
        index = rng.randrange(len(batches))
        victim = batches[index]
        if misdirected:
            other = batches[(index + rng.randrange(1, len(batches))) % len(batches)]
            data = other.data
        else:
            data = flip_a_bit(victim.data, rng)
        self._batches._batches[index] = attrs.evolve(victim, data=data)
        return True

    def damage(self) -> str | None:
        """Describes the first corrupt or misplaced batch, as log recovery would."""
        for batch in self._batches.batches:
            try:
                found = RecordBatch.decode(batch.data)
            except CorruptBatch as problem:
                return str(problem)
            if (found.base_offset, found.epoch) != (batch.base_offset, batch.epoch):
                return f"a batch of offset {found.base_offset} lies where {batch.base_offset} belongs"
        return None


def flip_a_bit(data: bytes, rng: random.Random) -> bytes:
    damaged = bytearray(data)
    damaged[rng.randrange(len(damaged))] ^= 1 << rng.randrange(8)
    return bytes(damaged)


class Disk:
    """The state that survives a restart."""

    def __init__(self, election: ElectionState, log: SimLog) -> None:
        self.election = election
        self.log = log

    def copy(self) -> "Disk":
        """Returns a backup, including unflushed writes."""
        return Disk(self.election, self.log.copy())
