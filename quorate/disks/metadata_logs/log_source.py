"""Reads metadata batches and images through one interface, from a directory or from a running cluster. It can
follow the log as it grows, and find its last records for `quorate log tail`.
"""

import pathlib
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

import trio

from quorate.admin.client.session import Session
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.disks.metadata_logs.log_format import Piece
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.topic_names import TopicNames, names_in_files, names_in_snapshot
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import LOG_START, Offset
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch

_POLL_INTERVAL_S: Final = 0.2


class LogSource(Protocol):
    """A source of batches and images."""

    topic_names: TopicNames
    """The names for the records that `next` has returned."""

    def rewind(self) -> None:
        """Moves the read position back to the oldest retained batch."""
        ...

    async def next(self, *, wait: bool) -> RecordBatch | None:
        """Returns the next batch, starting after the newest snapshot.

        At the end of the log it returns None, or with `wait` it waits for another batch.
        """
        ...

    async def image(self, last: Offset | None) -> MetadataImage:
        """The image at the end, or at the offset `last`. Inside a batch, that is the image before the batch.

        Raises:
            Refused: there is no such image (any more).
        """
        ...


class DirectorySource:
    """A log source that reads a local directory or a single file."""

    def __init__(self, path: pathlib.Path) -> None:
        self._files = LogFiles.at(path)
        self._start = (self._files.snapshots or (LOG_START,))[-1].offset
        self._pieces = self._files.pieces(self._start)
        self._last: Piece | None = None
        self.topic_names = TopicNames(names_in_files(path))

    def rewind(self) -> None:
        self._start, self._pieces, self._last = LOG_START.offset, self._files.pieces(), None

    async def next(self, *, wait: bool) -> RecordBatch | None:
        await trio.lowlevel.checkpoint_if_cancelled()
        while not isinstance(piece := next(self._pieces, None), Piece):
            if not wait:
                return None
            await trio.sleep(_POLL_INTERVAL_S)
            files = LogFiles.at(self._files.path)
            self._pieces = files.pieces(self._start) if self._last is None else files.pieces_after(self._last)
        self._last = piece
        self.topic_names.note(piece.batch)
        return piece.batch

    async def image(self, last: Offset | None) -> MetadataImage:
        return self._files.image(last)


class ClusterSource:
    """The committed log of a running cluster, read from its leader."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._log = LiveLog(session)
        self.topic_names = TopicNames()

    def rewind(self) -> None:
        self._log = LiveLog(self._session, oldest=True)

    async def next(self, *, wait: bool) -> RecordBatch | None:
        while isinstance(piece := await self._log.next(wait=wait), LoadedSnapshot):
            self.topic_names.add_search(names_in_snapshot(piece.id, piece.batches))
        if piece is not None:
            self.topic_names.note(piece)
        return piece

    async def image(self, last: Offset | None) -> MetadataImage:
        builder = ImageBuilder()
        offset, rewound = Offset(-1), False
        while (piece := await self._log.next(wait=False)) is not None:
            if offset < 0:
                await self._session.refuse_ensemble()
            if isinstance(piece, LoadedSnapshot):
                if last is not None and piece.id.offset > last + 1:
                    if not rewound:
                        self.rewind()
                        rewound = True
                        continue
                    raise Refused(
                        f"The image at offset {last} is no longer available.",
                        why=f"the oldest available one is that of snapshot {piece.id}",
                        remedy="name a later offset",
                    )
                builder.load_snapshot(piece.id, piece.batches)
                offset = Offset(piece.id.offset - 1)
                continue
            if last is not None and piece.end_offset > last + 1:
                return builder.image()
            builder.add(piece)
            offset = Offset(piece.end_offset - 1)
        if last is not None and offset != last:
            raise Refused(
                f"There is no image at offset {last}.",
                why=f"the committed log ends at offset {offset}",
                remedy="name an earlier offset, or leave out --offset for the newest image",
            )
        return builder.image()


async def newest(
    source: LogSource, min_records: int, count: Callable[[RecordBatch], int]
) -> list[RecordBatch]:
    """Returns the last batches that together have `min_records` records, or else all batches.

    `count` counts the records of a batch.
    """
    batches = await _last_batches(source, min_records, count)
    if sum(map(count, batches)) < min_records:
        source.rewind()
        return await _last_batches(source, min_records, count)
    return batches


async def _last_batches(
    source: LogSource, min_records: int, count: Callable[[RecordBatch], int]
) -> list[RecordBatch]:
    batches: deque[tuple[RecordBatch, int]] = deque()
    record_count = 0
    while (batch := await source.next(wait=False)) is not None:
        if records := count(batch):
            batches.append((batch, records))
            record_count += records
        while batches and record_count - batches[0][1] >= min_records:
            record_count -= batches.popleft()[1]
    return [batch for batch, _ in batches]
