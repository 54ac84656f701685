"""Reads the files of one Kafka partition replica, to find its log end offset, leader epochs, topic id, highest
producer id and segment timestamps. It supports message formats v0, v1 and v2, and writes nothing.

    <20 digits>.log           a segment: batches (v2), or messages that may wrap others (v0, v1)
    <20 digits>.index         offset and position of some of its batches
    <20 digits>.timeindex     its highest timestamps; Kafka preallocates both indexes, and trims them when it stops
    <20 digits>.snapshot      the state of the producers up to that offset
    leader-epoch-checkpoint   the first offset of each leader epoch
    partition.metadata        the topic id

The end of a log is the one that Kafka will find at its next start: after an unclean stop it checks all segments from
the recovery point on, and truncates the log at the first batch that is not intact.
"""

import bisect
import contextlib
import os
import re
import uuid
import zlib
from collections.abc import Iterator, Sequence
from struct import Struct
from typing import BinaryIO, Final, NamedTuple

import attrs
from crc32c import crc32c

from quorate.metadata.ids import uuid_from_text, uuid_to_text

TOPIC_ID_FILE: Final = "partition.metadata"
EPOCHS_FILE: Final = "leader-epoch-checkpoint"
LAST_SEGMENT: Final = 2**63
"""As a recovery point: only the newest segment may be torn."""

_NUMBERED: Final = re.compile(r"[0-9]{20}\.(log|snapshot)")
_TOPIC_ID: Final = re.compile(rb"version: +0\r?\ntopic_id: +([A-Za-z0-9_-]{22})[\r\n]*")
_PREFIX: Final = Struct(">qiIb")
"""Offset, size, then the leader epoch (v2) or the checksum (v0, v1), and the format."""
_V2: Final = Struct(">Ihiqqqhii")
_V2_SUMMARY: Final = Struct(">qiibI2xi16xq")
"""Offset, size, leader epoch, format, checksum, the last record's offset delta, and the producer id."""
_V2_CHECKED_FROM: Final = 21
_LOG_OVERHEAD: Final = 12
_V2_HEADER: Final = _PREFIX.size + _V2.size
_MIN_BATCH_BYTES: Final = (26, 34, _V2_HEADER)
_INDEX_ENTRY: Final = Struct(">II")
_TIME_ENTRY: Final = Struct(">q4x")
_TWO_TIME_ENTRIES: Final = 2 * _TIME_ENTRY.size
_SNAPSHOT_HEADER: Final = Struct(">hIi")
_SNAPSHOT_ENTRY: Final = Struct(">q38x")
_CHUNK: Final = 1024 * 1024
_MAX_SMALL_FILE: Final = 256 * 1024 * 1024


class Unreadable(Exception):
    """A file is damaged, or does not have Kafka's format."""

    def __init__(self, path: str, why: str) -> None:
        super().__init__(f"{path}: {why}")
        self.path, self.why = path, why


class Batch(NamedTuple):
    """The header of an intact batch. v0 and v1 have neither an epoch nor a producer id: -1."""

    position: int
    size: int
    magic: int
    end_offset: int
    epoch: int = -1
    producer_id: int = -1
    attributes: int = 0
    records: int = 1


class Torn(NamedTuple):
    """Bytes that are neither a batch nor the zeros of a preallocated segment."""

    path: str
    position: int
    why: str


@attrs.frozen(kw_only=True)
class LogEnd:
    """The end of a replica's log, as Kafka will find it at its next start."""

    end_offset: int
    batch_epoch: int
    """The highest leader epoch of the batches that were read, or -1."""
    producer_id: int
    """The highest producer id in the producer state, or -1."""
    torn: Torn | None
    dropped_segments: int
    """The number of segments after `torn`, which Kafka deletes."""


def read_small(path: str) -> bytes | None:
    """Reads a whole file other than a segment. Returns None if it is missing."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    except FileNotFoundError:
        return None
    try:
        size = os.fstat(fd).st_size
        if size > _MAX_SMALL_FILE:
            raise Unreadable(path, f"it has {size:,} bytes, far more than Kafka writes there")
        return os.read(fd, size)
    except OSError as error:
        raise Unreadable(path, str(error.strerror)) from error
    finally:
        os.close(fd)


def topic_id_bytes(topic_id: uuid.UUID) -> bytes:
    return f"version: 0\ntopic_id: {uuid_to_text(topic_id)}".encode()


def read_topic_id(replica: str) -> uuid.UUID | None:
    """Reads a replica's topic id. Returns None if the file is missing, or has only zeros after a power loss."""
    path = f"{replica}/{TOPIC_ID_FILE}"
    data = read_small(path)
    if data is None or not data.strip(b"\0"):
        return None
    match = _TOPIC_ID.fullmatch(data)
    if match is None:
        raise Unreadable(path, "it is not the two lines `version: 0` and `topic_id: ID`")
    return uuid_from_text(match[1].decode())


def read_checkpoint(path: str, columns: int) -> list[list[str]]:
    """Reads the rows of a Kafka checkpoint file. The last two columns of a row are numbers."""
    data = read_small(path)
    lines = [line.split() for line in (data or b"").decode("ascii", "replace").splitlines()]
    if not lines:
        return []
    rows = lines[2:]
    if lines[0] != ["0"]:
        raise Unreadable(path, "line 1 is not the version 0")
    if lines[1:2] != [[str(len(rows))]]:
        raise Unreadable(path, f"line 2 is not the number of lines after it, {len(rows)}")
    for number, row in enumerate(rows, 3):
        if len(row) != columns or not all(len(n) < 21 and n.removeprefix("-").isdigit() for n in row[-2:]):
            raise Unreadable(path, f"line {number} is not an entry of {columns} columns")
    return rows


def read_epochs(replica: str) -> list[tuple[int, int]]:
    """Reads a replica's leader epochs, each with its start offset."""
    return [(int(epoch), int(start)) for epoch, start in read_checkpoint(f"{replica}/{EPOCHS_FILE}", 2)]


def file_offsets(names: Sequence[str], suffix: str) -> list[int]:
    """Returns the sorted offsets in the names of segments (".log") or producer snapshots (".snapshot")."""
    return sorted(int(name[:20]) for name in names if name.endswith(suffix) and _NUMBERED.fullmatch(name))


def segment_path(replica: str, base: int) -> str:
    return f"{replica}/{base:020}.log"


def has_untrimmed_index(replica: str) -> bool:
    """Whether the newest time index ends in preallocated zeros. Timestamps rise, so no two entries are zero."""
    for base in file_offsets(os.listdir(replica), ".log")[-1:]:
        with contextlib.suppress(OSError), open(f"{replica}/{base:020}.timeindex", "rb", 0) as file:
            file.seek(-_TWO_TIME_ENTRIES, os.SEEK_END)  # fails if it is shorter
            return not any(file.read(_TWO_TIME_ENTRIES))
    return False


def largest_timestamp_ms(segment: str) -> int:
    """Returns the highest timestamp of a segment, or a lower one if its index lacks the last batches.

    Kafka dates a segment without timestamps by its file.
    """
    with open(segment, "rb") as file:
        head = file.read(_V2_HEADER)
    of_first_batch = 0
    if len(head) == _V2_HEADER:
        _, _, _, magic = _PREFIX.unpack_from(head)
        _, _, _, _, max_timestamp, *_ = _V2.unpack_from(head, _PREFIX.size)
        of_first_batch = max_timestamp if magic == 2 else 0
    highest = max(of_first_batch, _last_indexed_time_ms(segment))
    return highest if highest > 0 else max(os.stat(segment).st_mtime_ns // 1_000_000, 0)


def _last_indexed_time_ms(segment: str) -> int:
    """Returns 0 if the time index is missing or empty. A killed broker leaves preallocated zeros at its end."""
    with (
        contextlib.suppress(FileNotFoundError),
        open(segment.removesuffix(".log") + ".timeindex", "rb") as file,
    ):

        def timestamp(at: int) -> int:
            (value,) = _TIME_ENTRY.unpack(os.pread(file.fileno(), _TIME_ENTRY.size, at * _TIME_ENTRY.size))
            return int(value)

        entries = range(os.fstat(file.fileno()).st_size // _TIME_ENTRY.size)
        if used := bisect.bisect_left(entries, True, key=lambda at: timestamp(at) == 0):
            return timestamp(used - 1)
    return 0


def read_log_end(
    replica: str, names: Sequence[str], recovery_point: int | None, up_since_ms: int | None = None
) -> LogEnd:
    """Finds the log end that Kafka will see at its next start. `names` lists the replica's files.

    `recovery_point` is None after a clean shutdown, when only the tail is read.

    A power loss can leave a hole anywhere after the recovery point, but a killed process tears only its last write. So
    of a segment that was written after `up_since_ms` only the tail is read too, and only its producers are seen.
    """
    bases = file_offsets(names, ".log")
    if not bases:
        return LogEnd(end_offset=0, batch_epoch=-1, producer_id=-1, torn=None, dropped_segments=0)
    snapshot_offset, producer_id = _newest_producers(replica, file_offsets(names, ".snapshot"))
    start = snapshot_offset if recovery_point is None else min(snapshot_offset, recovery_point)
    first = max(bisect.bisect_right(bases, start) - 1, 0)
    checked = 0 if recovery_point is None else max(bisect.bisect_right(bases, recovery_point) - 1, 0)
    end, epoch, torn, index = 0, -1, None, first
    for index in range(first, len(bases)):
        path, end = segment_path(replica, bases[index]), bases[index]
        with open(path, "rb") as file:
            position = (
                _indexed_position(file, path, end, start) if index == first and recovery_point is None else 0
            )
            if recovery_point is not None and _was_written_since(file, up_since_ms):
                position = _indexed_position(file, path, end, LAST_SEGMENT)
            for piece in _scan_summarized(file, path, position, end):
                if isinstance(piece, Torn):
                    torn = piece
                elif piece.end_offset <= end:
                    raise Unreadable(
                        path, f"the batch at byte {piece.position} is not after offset {end - 1}"
                    )
                else:
                    end, epoch = piece.end_offset, max(epoch, piece.epoch)
                    producer_id = max(producer_id, piece.producer_id)
        if torn is not None:
            if recovery_point is None or index < checked:
                raise Unreadable(
                    path, f"byte {torn.position}: {torn.why}; Kafka will not recover this segment at startup"
                )
            break
    return LogEnd(
        end_offset=end,
        batch_epoch=epoch,
        producer_id=producer_id,
        torn=torn,
        dropped_segments=len(bases) - 1 - index,
    )


def _was_written_since(file: BinaryIO, time_ms: int | None) -> bool:
    return time_ms is not None and os.fstat(file.fileno()).st_mtime_ns // 1_000_000 > time_ms


def _scan_summarized(file: BinaryIO, path: str, position: int, end: int) -> Iterator[Batch | Torn]:
    """Scans a segment like `scan_batches`, but summarizes consecutive batches as one. The first batch must end
    after offset `end`.
    """
    while (run := _summarize_batches(os.pread(file.fileno(), _CHUNK, position), position, end)) is not None:
        yield run
        position, end = position + run.size, run.end_offset
    yield from scan_batches(file, path, position)


def _summarize_batches(data: bytes, position: int, end: int) -> Batch | None:
    """Sums up the intact, ascending batches of format v2 with which the data begins. Returns None if there is none.

    It takes one read and one object for a megabyte, where `scan_batches` takes three reads and an object per batch.
    """
    view, at, highest_epoch, highest_producer = memoryview(data), 0, -1, -1
    while at + _V2_HEADER <= len(data):
        offset, counted, epoch, magic, checksum, last, producer_id = _V2_SUMMARY.unpack_from(data, at)
        following = at + counted + _LOG_OVERHEAD
        if magic != 2 or not at + _V2_HEADER <= following <= len(data):
            break
        if offset + last < end or crc32c(view[at + _V2_CHECKED_FROM : following]) != checksum:
            break
        at, end = following, offset + last + 1
        highest_epoch, highest_producer = max(highest_epoch, epoch), max(highest_producer, producer_id)
    return Batch(position, at, 2, end, highest_epoch, highest_producer) if at else None


def content_signature(replica: str, names: Sequence[str]) -> tuple[object, ...]:
    """Returns a signature of a log's content: its segments with their sizes, and the header of its last intact
    batch.

    The signature survives a start in which the broker serves nothing. Such a start changes only file times,
    indexes, checkpoints and a torn or preallocated tail.
    """
    bases = file_offsets(names, ".log")
    for at in reversed(range(len(bases))):
        path, last = segment_path(replica, bases[at]), None
        with open(path, "rb") as file:
            size, position = os.fstat(file.fileno()).st_size, _indexed_position(file, path, bases[at], 2**63)
            file.seek(position)
            while isinstance(batch := _batch(file, position, size - position), Batch):
                last, position = position, position + batch.size
            if last is not None:
                earlier = [(base, os.path.getsize(segment_path(replica, base))) for base in bases[:at]]
                return earlier, bases[at], last, os.pread(file.fileno(), _PREFIX.size + 4, last)
    return (max(bases, default=0),)


def oldest_format(replica: str, names: Sequence[str]) -> int:
    """Returns the message format of the first batch, or -1 if there is none."""
    for base in file_offsets(names, ".log"):
        with open(segment_path(replica, base), "rb", buffering=0) as file:
            head = file.read(_PREFIX.size)
        if len(head) == _PREFIX.size:
            _, counted, _, magic = _PREFIX.unpack(head)
            if counted > 0 and magic in (0, 1, 2):
                return int(magic)
    return -1


def scan_batches(file: BinaryIO, path: str, position: int = 0) -> Iterator[Batch | Torn]:
    """Yields the intact batches from a position on, followed by a `Torn` if the rest is not all zeros."""
    size = os.fstat(file.fileno()).st_size
    while position < size:
        file.seek(position)
        batch = _batch(file, position, size - position)
        if isinstance(batch, str):
            file.seek(position)
            if any(chunk.count(0) != len(chunk) for chunk in iter(lambda: file.read(_CHUNK), b"")):
                yield Torn(path, position, batch)
            return
        yield batch
        position += batch.size


def batch_records(file: BinaryIO, batch: Batch) -> bytes:
    """Reads the records of a v2 batch, without its header."""
    return os.pread(file.fileno(), batch.size - _V2_HEADER, batch.position + _V2_HEADER)


def _batch(file: BinaryIO, position: int, remaining: int) -> Batch | str:
    """Reads and verifies the batch at the file's position. Returns the reason if it is invalid."""
    head = file.read(_MIN_BATCH_BYTES[0])
    if len(head) < _MIN_BATCH_BYTES[0]:
        return f"{len(head)} bytes are too few for a batch"
    offset, counted, epoch_or_crc, magic = _PREFIX.unpack_from(head)
    size = counted + _LOG_OVERHEAD
    if magic not in (0, 1, 2):
        return f"message format {magic} is unknown"
    if not _MIN_BATCH_BYTES[magic] <= size <= remaining:
        return f"a batch of {size} bytes cannot be here, where {remaining} are left"
    if magic < 2:
        checksum, expected = zlib.crc32(head[16:]), epoch_or_crc
        batch = Batch(position, size, magic, offset + 1)  # a wrapper has the offset of its last message
    else:
        head += file.read(_V2_HEADER - len(head))
        expected, attributes, last, _, _, producer_id, _, _, count = _V2.unpack_from(head, _PREFIX.size)
        checksum, epoch = crc32c(head[_V2_CHECKED_FROM:]), -1 if epoch_or_crc >> 31 else epoch_or_crc
        batch = Batch(position, size, magic, offset + last + 1, epoch, producer_id, attributes, count)
    for start in range(len(head), size, _CHUNK):
        chunk = file.read(min(_CHUNK, size - start))
        checksum = zlib.crc32(chunk, checksum) if magic < 2 else crc32c(chunk, checksum)
    return batch if checksum == expected else "the checksum of the batch is wrong"


def _indexed_position(file: BinaryIO, path: str, base: int, before: int) -> int:
    """Looks up the position of a batch before offset `before` in the offset index, or returns 0. An index has no
    checksum, so the batch is verified.
    """
    try:
        fd = os.open(path.removesuffix(".log") + ".index", os.O_RDONLY)
    except FileNotFoundError:
        return 0
    try:

        def entry(at: int) -> tuple[int, int]:
            relative, position = _INDEX_ENTRY.unpack(os.pread(fd, _INDEX_ENTRY.size, at * _INDEX_ENTRY.size))
            return (base + relative, position) if relative or position else (before, 0)  # zeros: preallocated

        entries = range(os.fstat(fd).st_size // _INDEX_ENTRY.size)
        entries_before = bisect.bisect_left(entries, before, key=lambda at: entry(at)[0])
        if entries_before == 0:
            return 0
        position = entry(entries_before - 1)[1]
    finally:
        os.close(fd)
    file.seek(position)
    batch = _batch(file, position, os.fstat(file.fileno()).st_size - position)
    return position if isinstance(batch, Batch) and base < batch.end_offset <= before else 0


def _newest_producers(replica: str, offsets: Sequence[int]) -> tuple[int, int]:
    """Returns the offset and the highest producer id of the newest intact producer snapshot. Kafka skips damaged
    ones too.
    """
    for offset in reversed(offsets):
        data = read_small(f"{replica}/{offset:020}.snapshot") or b""
        if len(data) >= _SNAPSHOT_HEADER.size:
            version, checksum, count = _SNAPSHOT_HEADER.unpack_from(data)
            entries = data[_SNAPSHOT_HEADER.size :]
            if version == 1 and len(entries) == count * _SNAPSHOT_ENTRY.size and crc32c(data[6:]) == checksum:
                return offset, max((id for (id,) in _SNAPSHOT_ENTRY.iter_unpack(entries)), default=-1)
    return 0, -1
