"""Looks up and caches the append time of the log batch that ends at an offset (pure).

`safeguards.reverted_log` compares these times between replicas. They reveal different records at the same offset and
epoch, which can occur after disks were restored from old copies.
"""

from typing import Final

from quorate.metadata.ids import Offset
from quorate.raft.core.damage import DamagedRecords
from quorate.raft.core.log_interface import Log
from quorate.raft.core.messages import UNKNOWN_TIME

INSIDE_A_BATCH: Final = -1
"""The result if no batch ends at the offset. It differs from every append time."""


def append_time_before(log: Log, offset: Offset) -> int:
    """Returns the append time of the batch that ends at `offset`, or `INSIDE_A_BATCH` if none ends there.

    It comes from the log, or from a snapshot that ends at the log start. It is `UNKNOWN_TIME` if neither has it.
    """
    summary = log.summary()
    if summary.start < offset <= summary.end.offset:
        try:
            (batch,) = log.read(Offset(offset - 1), summary.end.offset, 1, 1)
        except DamagedRecords:
            return UNKNOWN_TIME
        return max(UNKNOWN_TIME, batch.append_time_ms) if batch.end_offset == offset else INSIDE_A_BATCH
    if offset != summary.start:
        return UNKNOWN_TIME
    exact_times = (
        snapshot.time_ms
        for snapshot in log.use().snapshots
        if snapshot.id.offset == offset and snapshot.is_time_exact
    )
    return next(exact_times, UNKNOWN_TIME)


class AppendTimes:
    """Caches the last lookup of an append time.

    All replicas ask a new leader for the same offset, and the batch to read may have 8 MiB.
    """

    def __init__(self, log: Log) -> None:
        self._log = log
        self._cached_key: tuple[Offset, int] | None = None
        self._cached_time_ms = UNKNOWN_TIME

    def before(self, offset: Offset, generation: int) -> int:
        """Returns the append time before `offset`. A new log `generation`, as after a truncation, forces a lookup."""
        if self._cached_key != (offset, generation) or self._cached_time_ms == UNKNOWN_TIME:
            self._cached_key, self._cached_time_ms = (
                (offset, generation),
                append_time_before(self._log, offset),
            )
        return self._cached_time_ms
