"""The leader epoch cache: where each epoch starts in the log.

A replica sends the epoch of its last record and its log end offset; the leader looks up where that epoch ended in its
own log (KIP-595, log reconciliation).
"""

from bisect import bisect_right
from collections.abc import Iterable

import attrs

from quorate.metadata.errors import check
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.raft.core.log_interface import EpochStart


@attrs.frozen
class EpochHistory:
    """The start offset of each leader epoch in the log. Epochs and offsets increase strictly."""

    starts: tuple[EpochStart, ...] = ()

    @classmethod
    def of(cls, starts: Iterable[EpochStart]) -> EpochHistory:
        history = cls()
        for start in starts:
            history = history.with_append(start.epoch, start.offset, start.time_ms)
        return history

    @property
    def last_epoch(self) -> Epoch:
        return self.starts[-1].epoch if self.starts else Epoch(0)

    def with_append(self, epoch: Epoch, offset: Offset, time_ms: int | None = None) -> EpochHistory:
        """Returns the history after a batch of `epoch` was appended at `offset`."""
        starts = self.starts
        if starts and epoch == starts[-1].epoch:
            return self
        last = self.last_epoch
        check(epoch >= last, f"epoch {epoch} is appended behind epoch {last}")
        return EpochHistory((*self.starts, EpochStart(epoch, offset, time_ms)))

    def truncated_to(self, end: Offset) -> EpochHistory:
        return EpochHistory(tuple(start for start in self.starts if start.offset < end))

    def from_start(self, start: Offset, log_end: Offset) -> EpochHistory:
        """Removes epochs that ended at or before `start`; the epoch that spans it now starts there.

        A log that is empty from `start` on has no epochs: its next record shows whether the last one continues.
        """
        if start >= log_end:
            return EpochHistory()
        retained = [entry for entry in self.starts if entry.offset >= start]
        older = [entry for entry in self.starts if entry.offset < start]
        if older and (not retained or retained[0].offset > start):
            retained.insert(0, EpochStart(older[-1].epoch, start))
        return EpochHistory(tuple(retained))

    def end_for(self, epoch: Epoch, log_end: Offset) -> OffsetAndEpoch | None:
        """Returns the largest known epoch ≤ `epoch` with its end offset, or None if every known epoch is larger."""
        index = bisect_right(self.starts, epoch, key=lambda start: start.epoch)
        if index == 0:
            return None
        end = self.starts[index].offset if index < len(self.starts) else log_end
        return OffsetAndEpoch(end, self.starts[index - 1].epoch)

    def epoch_before(self, end: Offset) -> Epoch:
        """The epoch of the record at end - 1; 0 if there is none."""
        index = bisect_right(self.starts, end - 1, key=lambda start: start.offset)
        return self.starts[index - 1].epoch if index else Epoch(0)
