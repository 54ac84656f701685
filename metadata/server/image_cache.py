"""The image cache: a node's own copy of a large image, which it loads at the speed of the disk (shell).

A snapshot has a record for each partition, so millions take many seconds to write and to load. The cache has the image
as it is in memory (`image.packed`). It is cheap enough to follow the log closely, so a restart replays little.

Nothing depends on the cache. It is never sent, and no log is deleted because of it. A node uses it only if its log has
the cache's last record: equal offset and epoch mean equal logs up to there (Raft paper, 5.3). Otherwise, or if the file
is damaged or older than the newest snapshot, the node loads that snapshot.

    file   frame(header) frame(block) … frame(nothing)
    frame  length u32 · crc32c u32 · bytes; each CRC continues the one before
"""

import contextlib
import struct
from collections.abc import Awaitable, Callable, Generator, Iterator
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

import attrs
import structlog
import trio
from crc32c import crc32c

from quorate.metadata.ids import LOG_START, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.packed import FORM, pack_image, unpack_image
from quorate.metadata.network.supervision import keep_running
from quorate.metadata.raft.core.log_state import LogState
from quorate.metadata.raft.log.files import MAX_UNFLUSHED_BYTES, File, Files, read_fully, write_fully
from quorate.metadata.raft.log.layout import IMAGE_CACHE, PART_SUFFIX
from quorate.metadata.raft.replica import Replica
from quorate.metadata.raft.state_machine import Resumed
from quorate.metadata.server.image_machine import ImageMachine
from quorate.metadata.server.old_objects import freeze_as_topics_change
from quorate.metadata.slices import Slices

MIN_PARTITIONS: Final = 50_000
"""A smaller image gets no cache: its snapshot loads within a second."""
_PARTITIONS_PER_RECORD: Final = 50
"""Replaying a record takes about as long as caching this many partitions."""
_MIN_RECORDS: Final = 20_000
_BYTES_PER_PARTITION: Final = 200
"""A generous estimate, for the check of free space."""
_REST: Final = 2
_REST_UNDER_LOAD: Final = 14
"""The ratios of pause to CPU time while writing."""
_CHECK_S: Final = 1.0
_MAX_WAIT_S: Final = 60.0
"""The next cache waits as long as the last one took, but no longer than this."""
_FRAME: Final = struct.Struct(">II")
_POSITION: Final = struct.Struct(">qiqqq")

_log = structlog.get_logger("raft")


@attrs.frozen
class Cached:
    """An image, and the size of the log between the node's last snapshot and that image."""

    image: MetadataImage
    bytes_since_snapshot: int
    snapshot_end: int = 0

    def bytes_since(self, snapshot_end: int) -> int:
        """The same size for a snapshot that may have been finished later, estimated by the number of records."""
        end = self.image.offset + 1
        return self.bytes_since_snapshot * (end - snapshot_end) // max(end - self.snapshot_end, 1)


class ImageCache:
    """The cache of one metadata directory."""

    def __init__(self, files: Files, directory: Path, owner: str, floor_bytes: int = 0) -> None:
        """`owner`: names the log (cluster, recovery, directory). `floor_bytes`: the free space that must remain."""
        self._files = files
        self._path = directory / IMAGE_CACHE
        self._label = f"form {FORM} of {owner}".encode()
        self._floor_bytes = floor_bytes
        self._offset: int | None = None
        self._writing = trio.Lock()
        self._applied: Callable[[], int | None] = lambda: None

    async def keep_current(self, current: Callable[[], Cached | None]) -> None:
        """Runs until cancelled."""
        self._applied = lambda: None if (now := current()) is None else now.image.offset
        spent_s = 0.0
        while True:
            await trio.sleep(_CHECK_S + min(spent_s, _MAX_WAIT_S))
            async with self._writing:
                began, cached = trio.current_time(), current()
                if cached is not None and self._is_due(cached.image, cached.snapshot_end):
                    await self.write(cached, self._applied)
                del cached  # an old image must not stay in memory
                spent_s = trio.current_time() - began

    async def catch_up(self, cached: Cached) -> None:
        """Replaces an older cache by the image of a snapshot that is about to be finished, and would outdate it."""
        async with self._writing:
            if self._offset is not None and self._offset < cached.image.offset:
                await self.write(cached, self._applied)

    def give_way(self) -> None:
        """Deletes the cache, because the log or a snapshot needs its disk space."""
        self._remove(self._path)

    def _is_due(self, image: MetadataImage, snapshot_end: int) -> bool:
        count = image.topics.partition_count
        if self._offset is None:
            return count >= MIN_PARTITIONS
        behind = max(_MIN_RECORDS, count // _PARTITIONS_PER_RECORD)
        return self._offset + 1 < snapshot_end or image.offset - self._offset >= behind

    def load(self, log: LogState) -> Generator[None, None, Cached | None]:
        """Reads the cache in steps. None: there is none that fits this log."""
        try:
            with contextlib.closing(self._files.open(self._path, "read")) as file:
                frames = _read_frames(file)
                header = next(frames, b"")
                if header[_POSITION.size :] != self._label:
                    raise ValueError("it belongs to another log or another release")
                offset, epoch, time_ms, bytes_since, snapshot_end = _POSITION.unpack_from(header)
                end = OffsetAndEpoch(Offset(offset + 1), Epoch(epoch))
                _check_in_log(log, end)
                at = Provenance(offset=offset, epoch=epoch, append_time_ms=time_ms)
                image = yield from unpack_image(frames, at)
                _check_in_log(log, end)  # the node has run meanwhile
        except FileNotFoundError:
            return None
        except Exception as error:  # noqa: BLE001 - whatever is wrong with it, the snapshot has the same image
            _log.info("the image cache is not used", file=str(self._path), why=str(error))
            self._remove(self._path)
            return None
        self._offset = offset
        return Cached(image, bytes_since, snapshot_end)

    async def write(self, cached: Cached, applied: Callable[[], int | None] = lambda: None) -> None:
        """Replaces the cache, if the disk has room. An error only costs the next start time.

        `applied`: the node's current offset. While it moves, the cache is written slowly.
        """
        self._offset = cached.image.offset
        part = self._path.with_name(IMAGE_CACHE + PART_SUFFIX)
        size = cached.image.topics.partition_count * _BYTES_PER_PARTITION
        try:
            if self._files.free_bytes(part.parent) < 2 * (self._floor_bytes + size):
                self._remove(self._path)
                return
            with contextlib.closing(self._files.open(part, "replace")) as file:
                await self._write_frames(file, cached, applied)
            await trio.to_thread.run_sync(self._files.rename, part, self._path)
        except OSError as error:
            _log.warning("the image cache could not be written", file=str(part), why=str(error))
        finally:
            self._remove(part)

    async def _write_frames(self, file: File, cached: Cached, applied: Callable[[], int | None]) -> None:
        at = cached.image.provenance
        header = _POSITION.pack(
            at.offset, at.epoch, at.append_time_ms, cached.bytes_since_snapshot, cached.snapshot_end
        )
        waiting: list[bytes] = []
        position = crc = 0
        rest, offset = _REST_UNDER_LOAD, applied()
        slices = Slices()
        for block in chain([header + self._label], pack_image(cached.image), [b""]):
            crc = crc32c(block, crc)
            waiting += (_FRAME.pack(len(block), crc), block)
            await slices.pause_if_due(rest)
            if sum(map(len, waiting)) >= MAX_UNFLUSHED_BYTES or not block:
                position = await trio.to_thread.run_sync(_write_and_flush, file, waiting, position)
                waiting, before, offset = [], offset, applied()
                rest = _REST if offset == before else _REST_UNDER_LOAD
                slices.restart()

    def _remove(self, path: Path) -> None:
        with contextlib.suppress(OSError):
            self._files.remove(path)


class CachedStart:
    """The `node.WarmStart` of a state machine with an image cache."""

    def __init__(self, cache: ImageCache, machine: ImageMachine) -> None:
        self._cache = cache
        self._machine = machine

    def give_way(self) -> None:
        self._cache.give_way()

    def load(self, log: LogState) -> Generator[None, None, Resumed | None]:
        cached = yield from self._cache.load(log)
        if cached is None:
            return None
        end = OffsetAndEpoch(Offset(cached.image.offset + 1), Epoch(cached.image.provenance.epoch))
        self._machine.load_image(end, cached.image)
        _log.info(f"loaded the image cache, which ends at {end}")
        return Resumed(end.offset, cached.bytes_since((log.newest_snapshot or LOG_START).offset))

    async def run(self, replica: Replica) -> None:
        keep = partial(self._cache.keep_current, partial(self._current, replica))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_running, "writing the image cache", keep)
            nursery.start_soon(
                keep_running, "collecting garbage", freeze_as_topics_change, self._machine.complete_image
            )

    def before_snapshot(self, replica: Replica) -> Callable[[], Awaitable[None]] | None:
        cached = self._current(replica)
        return None if cached is None else partial(self._cache.catch_up, cached)

    def _current(self, replica: Replica) -> Cached | None:
        image = None if replica.is_catching_up else self._machine.complete_image()
        if image is None or image.offset < 0:
            return None
        return Cached(image, replica.snapshots.schedule.bytes_since, replica.snapshot_end)


def _write_and_flush(file: File, buffers: list[bytes], position: int) -> int:
    end = write_fully(file, buffers, position)
    file.fdatasync()
    return end


def _check_in_log(log: LogState, end: OffsetAndEpoch) -> None:
    newest = log.newest_snapshot or LOG_START
    is_later = (
        newest.offset < end.offset <= log.end.offset and log.epochs.epoch_before(end.offset) == end.epoch
    )
    if end != newest and not is_later:
        raise ValueError(f"the log does not continue it at {end}")


def _read_frames(file: File) -> Iterator[bytes]:
    """Raises ValueError if the file is damaged or incomplete."""
    position, crc, size = 0, 0, file.size()
    while position + _FRAME.size <= size:
        length, expected = _FRAME.unpack(read_fully(file, _FRAME.size, position))
        block = read_fully(file, min(length, size), position + _FRAME.size)
        crc = crc32c(block, crc)
        if crc != expected or len(block) != length:
            break
        if not block:
            return
        yield block
        position += _FRAME.size + length
    raise ValueError(f"it is damaged at byte {position}")
