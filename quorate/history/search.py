"""Replays a metadata log, and finds the image at an offset or a time (pure)."""

from typing import Final, NamedTuple

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.history.moments import Moment
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.runs import records_and_runs
from quorate.metadata.records import SnapshotHeaderRecord
from quorate.metadata.records.batch import RecordBatch

type Piece = LoadedSnapshot | RecordBatch

MAX_SILENCE_MS: Final = 30_000
"""A quorum appends a record twice a second, so after a longer silence it was down, or its clock has jumped."""
_MAX_PASSES: Final = 10


def end_of(piece: Piece) -> Moment:
    """Returns the offset and the time of the last record that a piece covers."""
    if isinstance(piece, RecordBatch):
        return Moment(piece.end_offset - 1, piece.append_time_ms)
    header = piece.batches[0].records()[0]
    time_ms = header.last_contained_log_timestamp if isinstance(header, SnapshotHeaderRecord) else 0
    return Moment(piece.id.offset - 1, time_ms if time_ms > 0 else None)


def begins_recovery(snapshot: LoadedSnapshot, image: MetadataImage) -> bool:
    """Whether a recovery wrote this snapshot. The log then knows nothing of the time until its next record."""
    return bool(image.recoveries) and image.recoveries[-1].epoch == snapshot.id.epoch


class Search:
    """Replays a whole log. Its subclasses also keep an earlier image."""

    def __init__(self) -> None:
        self.builder = ImageBuilder()
        self.has_stopped = False

    def take(self, piece: Piece) -> bool:
        if isinstance(piece, LoadedSnapshot):
            self.builder.load_snapshot(piece.id, piece.batches)
        else:
            self.builder.add_records(piece, () if piece.is_control else records_and_runs(piece))
        return True


class OffsetSearch(Search):
    """Keeps the image after the record at an offset, and stops there.

    For an offset inside a batch, it is the image before that batch. A part of a batch was never in effect, and could
    have an ALLOW without the DENY that was removed with it.
    """

    def __init__(self, offset: int) -> None:
        super().__init__()
        self._offset = offset
        self.image: MetadataImage | None = None

    def take(self, piece: Piece) -> bool:
        end = end_of(piece).offset
        assert end is not None
        if end <= self._offset:
            super().take(piece)
        self.has_stopped = end >= self._offset
        if end == self._offset or (self.has_stopped and isinstance(piece, RecordBatch)):
            self.image = self.builder.image()
        return not self.has_stopped


class _Pass(NamedTuple):
    """A place where the times of the log pass the one that is wanted, with the state before it."""

    image: MetadataImage
    is_silent: bool
    recovered_at: Moment | None


class TimeSearch(Search):
    """Keeps the image at a time. It reads to the log's end, because a clock that is set back repeats its times."""

    def __init__(self, time_ms: int) -> None:
        super().__init__()
        self._time_ms = time_ms
        self._passes: list[_Pass] = []
        self._previous_ms: int | None = None
        self._follows_recovery = False
        self._latest_ms = 0
        self._latest: MetadataImage | None = None
        """The image with the latest time up to the wanted one, unless the builder still has that."""
        self._is_at_latest = False

    def take(self, piece: Piece) -> bool:
        end = end_of(piece)
        if isinstance(piece, RecordBatch):
            self._before_batch(end, piece.append_time_ms)
        elif piece.id.offset and (end.time_ms is None or end.time_ms > self._time_ms):
            self._is_at_latest, self.has_stopped = False, True
            return False
        else:
            self._latest, self._is_at_latest, self._latest_ms = None, bool(end.time_ms), end.time_ms or 0
        super().take(piece)
        self._previous_ms = end.time_ms
        self._follows_recovery = isinstance(piece, LoadedSnapshot) and begins_recovery(
            piece, self.builder.image()
        )
        return True

    def _before_batch(self, end: Moment, time_ms: int) -> None:
        previous_ms = self._previous_ms
        if previous_ms is not None and previous_ms <= self._time_ms < time_ms:
            is_in_gap = self._follows_recovery and previous_ms < self._time_ms
            is_silent = time_ms - previous_ms > MAX_SILENCE_MS
            del self._passes[_MAX_PASSES - 1 :]
            self._passes.append(_Pass(self.builder.image(), is_silent, end if is_in_gap else None))
        if self._latest_ms <= time_ms <= self._time_ms:
            self._latest, self._is_at_latest, self._latest_ms = None, True, time_ms
        elif self._is_at_latest:
            self._latest, self._is_at_latest = self.builder.image(), False

    @property
    def ends_before(self) -> bool:
        """Whether the log ends with the last record before the time."""
        return self._is_at_latest and not self._passes

    def image(self) -> MetadataImage | None:
        """Returns the image, or None if the log begins later. A clock that has jumped over the time hides no state.

        Raises:
            Refused: the log has several states for the time, or has lost it in a recovery.
        """
        passes = [place for place in self._passes if not place.is_silent] or self._passes
        if not passes:
            return self.builder.image() if self._is_at_latest else self._latest
        wanted, (first, *others) = Moment(time_ms=self._time_ms), passes
        if any(not other.image.same_metadata(first.image) for other in others):
            raise Refused(
                f"The log passes {wanted} more than once.",
                why="a controller's clock was set back, and the states at that time differ",
                remedy=f"choose {' or '.join(f'--at {place.image.offset}' for place in passes)}",
            )
        if first.recovered_at:
            kept = Moment(first.image.offset, first.image.provenance.append_time_ms)
            raise Refused(
                f"The log has no state for {wanted}.",
                why=f"the quorum was recovered from {kept},\nand the changes from then until "
                f"{Moment(time_ms=first.recovered_at.time_ms)} are lost",
                remedy=f"choose --at {kept.offset} for the state that was recovered, or --at "
                f"{first.recovered_at.offset}\nfor the first one after it. A later backup may have more: --backup FILE",
            )
        return first.image
