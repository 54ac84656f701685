"""Reads the batches of one segment up to the first invalid one.

`recovery` decides whether that is the end of the log, a torn tail or corruption.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import attrs

from quorate.metadata.files import File, only_zeros, read_fully
from quorate.metadata.ids import Offset
from quorate.metadata.records.batch import MAX_STORED_BATCH_BYTES, CorruptBatch, RecordBatch
from quorate.raft.log.layout import MAGIC, PREFIX_BYTES, PREFIX_CHECK_BYTES, BadPrefix, unpack_prefix

_CHUNK: Final = 1024 * 1024
_LENGTH_BYTES: Final = 4


@attrs.frozen
class ScannedBatch:
    """A valid batch, its position, and the flushed end offset when it was written."""

    position: int
    flushed_to: Offset
    batch: RecordBatch

    @property
    def end(self) -> int:
        """The position after it."""
        return self.position + PREFIX_BYTES + len(self.batch.data)


@attrs.frozen
class Stop:
    """The end of a segment's valid batches. Always the last item of `scan`."""

    position: int
    bad: str | None
    """Why the next bytes are invalid; None: the file ends, or the rest is zeros."""


class Window:
    """Reads a file sequentially in large chunks."""

    def __init__(self, file: File, size: int) -> None:
        self._file = file
        self._size = size
        self._start = 0
        self._data = b""

    def at(self, position: int, need: int) -> memoryview:
        """The bytes from `position` on: at least `need`, unless the file ends before."""
        begin = position - self._start
        if begin < 0 or begin + need > len(self._data):
            length = min(max(need, _CHUNK), self._size - position)
            self._data = read_fully(self._file, length, position) if length > 0 else b""
            self._start = position
            begin = 0
        return memoryview(self._data)[begin:]


def scan(file: File, base: Offset, position: int, size: int) -> Iterator[ScannedBatch | Stop]:
    """Yields the valid batches from `position`, a batch boundary, up to `size`, and then one `Stop`."""
    window = Window(file, size)
    while position < size:
        try:
            entry = _read_one(window, base, position)
        except (BadPrefix, CorruptBatch) as error:
            yield Stop(position, None if only_zeros(file, position, size) else str(error))
            return
        yield entry
        position = entry.end
    yield Stop(position, None)


def has_batch_at(file: File, base: Offset, position: int, size: int) -> bool:
    """Reads the file anew, and tells whether a valid batch begins at `position`."""
    return isinstance(next(scan(file, base, position, size)), ScannedBatch)


def next_intact(file: File, base: Offset, position: int, size: int) -> ScannedBatch | None:
    """Returns the first valid batch after the invalid bytes at `position`, if there is one before `size`.

    Its prefix proves that this node wrote it at this place, so bytes inside a record cannot pass for a batch.
    """
    window = Window(file, size)
    for at, _ in prefixes_from(file, base, position + 1, size):
        with suppress(BadPrefix, CorruptBatch):
            return _read_one(window, base, at)
    return None


def _read_one(window: Window, base: Offset, position: int) -> ScannedBatch:
    head = window.at(position, PREFIX_CHECK_BYTES)
    flushed_to = unpack_prefix(base, position, head)
    length = _LENGTH_BYTES + int.from_bytes(head[PREFIX_BYTES : PREFIX_BYTES + _LENGTH_BYTES], "big")
    whole = window.at(position, PREFIX_BYTES + min(length, MAX_STORED_BATCH_BYTES))
    return ScannedBatch(position, flushed_to, RecordBatch.decode(whole, PREFIX_BYTES))


def prefixes_from(file: File, base: Offset, position: int, size: int) -> Iterator[tuple[int, Offset]]:
    """Yields the position and `flushed_to` of every valid prefix from `position` on, skipping corrupt bytes.

    A batch after a corrupt one may prove that the corrupt one had been flushed: its prefix has the flushed end offset
    of the time when it was written.
    """
    overlap = PREFIX_CHECK_BYTES - 1
    while position < size:
        chunk = read_fully(file, min(_CHUNK + overlap, size - position), position)
        at = chunk.find(MAGIC)
        while 0 <= at < _CHUNK:
            try:
                flushed_to = unpack_prefix(base, position + at, chunk[at : at + PREFIX_CHECK_BYTES])
            except BadPrefix:
                pass  # the magic number by chance, inside other data
            else:
                yield position + at, flushed_to
            at = chunk.find(MAGIC, at + 1)
        position += _CHUNK
