"""What the core knows of its own log (pure)."""

import attrs

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.raft.core.epochs import EpochHistory
from quorate.metadata.raft.core.log_interface import LogSummary
from quorate.metadata.raft.core.voters import VoterHistory


@attrs.define(eq=False)
class LogState:
    """The core's metadata of its own log; the shell holds the bytes."""

    start: Offset
    end: OffsetAndEpoch
    epochs: EpochHistory
    snapshots: tuple[OffsetAndEpoch, ...]
    voters: VoterHistory
    flushed_end: Offset
    generation: int = 0
    """Raised by each truncation, install and reset: flushes that began earlier are ignored."""
    flush_running: bool = False
    flush_began_ms: int = 0

    @classmethod
    def of(cls, summary: LogSummary) -> "LogState":
        """From disk. Recovery ends with an fsync, so all of it is durable."""
        return cls(
            start=summary.start,
            end=summary.end,
            epochs=EpochHistory.of(summary.epochs),
            snapshots=summary.snapshots,
            voters=VoterHistory.of(summary.control),
            flushed_end=summary.end.offset,
        )

    @property
    def newest_snapshot(self) -> OffsetAndEpoch | None:
        """The newest snapshot that may be sent: 0-0 never is."""
        return self.snapshots[-1] if self.snapshots and self.snapshots[-1].offset > 0 else None

    def epoch_before(self, end: Offset) -> Epoch:
        """The epoch of the record before `end`: from the log, or of the snapshot at the log start."""
        if end > self.start:
            return self.epochs.epoch_before(end)
        return next((one.epoch for one in reversed(self.snapshots) if one.offset == end), Epoch(0))
