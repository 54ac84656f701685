"""Replays a metadata log, and finds the image at an offset or a time (pure)."""

from typing import Final

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.history.moments import Moment
from quorate.history.times import Tick, TimeFinder, Wording, snapshot_tick
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.runs import records_and_runs
from quorate.metadata.records import SnapshotHeaderRecord
from quorate.metadata.records.batch import RecordBatch

type Piece = LoadedSnapshot | RecordBatch

_WORDING: Final = Wording(offset="--at", backup="--backup FILE")


def end_of(piece: Piece) -> Moment:
    """Returns the offset and the time of the last record that a piece covers."""
    if isinstance(piece, RecordBatch):
        return Moment(piece.end_offset - 1, piece.append_time_ms)
    header = piece.batches[0].records()[0]
    time_ms = header.last_contained_log_timestamp if isinstance(header, SnapshotHeaderRecord) else 0
    return Moment(piece.id.offset - 1, time_ms if time_ms > 0 else None)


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


class TimeSearch(Search):
    """Keeps the image at a time. It reads to the log's end, because a clock that is set back repeats its times."""

    def __init__(self, time_ms: int) -> None:
        super().__init__()
        self._finder = TimeFinder(time_ms, lambda _: self.builder.image())

    def take(self, piece: Piece) -> bool:
        if isinstance(piece, RecordBatch):
            self._finder.take(Tick(piece.end_offset - 1, piece.append_time_ms))
            return super().take(piece)
        super().take(piece)
        self.has_stopped = not self._finder.take(snapshot_tick(piece.id, self.builder.image()))
        return not self.has_stopped

    def image(self, *, is_current: bool) -> MetadataImage | None:
        """Returns the image of `TimeFinder.state`, and raises as that does."""
        state = self._finder.state(_WORDING, is_current=is_current)
        return state.image if state else None
