"""Finds records in __consumer_offsets and __transaction_state that an older release of Kafka cannot read.

A coordinator that meets one gives up loading the partition: all of its groups or transactions are lost. From 3.4.1 on
it reads newer values, and skips unknown keys (KIP-915).
"""

import os
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.disks.kafka_disks import segments
from quorate.disks.kafka_disks.segments import Batch, Unreadable
from quorate.metadata.varints import LONG_BYTES, read_varint, signed

Release = tuple[int, int, int]

FIRST_TOLERANT_RELEASE: Final[Release] = (3, 4, 1)
OFFSETS: Final = "__consumer_offsets"
TRANSACTIONS: Final = "__transaction_state"

_ALWAYS: Final[Release] = (0, 0, 0)
_OFFSET_VALUES: Final = (_ALWAYS, _ALWAYS, (2, 1, 0), (2, 1, 0))
_GROUP_VALUES: Final = (_ALWAYS, _ALWAYS, (2, 1, 0), (2, 3, 0))
_KINDS: Final[dict[tuple[str, int], tuple[str, tuple[Release, ...]]]] = {
    (OFFSETS, 0): ("a group's offset", _OFFSET_VALUES),
    (OFFSETS, 1): ("a group's offset", _OFFSET_VALUES),
    (OFFSETS, 2): ("a group's members", _GROUP_VALUES),
    (TRANSACTIONS, 0): ("a transaction's state", (_ALWAYS,)),
}
"""By topic and version of the key: what the record is, and the first release that reads each version of its value."""
_CONTROL: Final = 0x20
_CODEC: Final = 0x07
_GZIP: Final = 1
_MAX_BATCH_BYTES: Final = 128 * 1024 * 1024


class TooNewRecord(NamedTuple):
    """A record that an old release cannot read, with its segment and the release that it needs."""

    segment: str
    what: str
    needs: Release


def find_too_new_record(replica: str, topic: str, release: Release) -> TooNewRecord | None:
    """Finds the record that needs the newest Kafka release, among those that `release` cannot read.

    Raises:
        Unreadable
    """
    worst = None
    for base in segments.file_offsets(os.listdir(replica), ".log"):
        path = segments.segment_path(replica, base)
        for key, value in _versions_in(path):
            what, readers = _KINDS.get((topic, key), (f"a record with key version {key}", ()))
            if value is None and readers:  # a tombstone
                continue
            needs = readers[value] if value is not None and value < len(readers) else FIRST_TOLERANT_RELEASE
            if needs > (release if worst is None else worst.needs):
                worst = TooNewRecord(path, f"{what} in value version {value}" if readers else what, needs)
                if needs == FIRST_TOLERANT_RELEASE:
                    return worst
    return worst


def _versions_in(path: str) -> Iterator[tuple[int, int | None]]:
    with open(path, "rb") as file:
        for batch in segments.scan_batches(file, path):
            # Kafka truncates a torn end, and only the old release wrote the formats v0 and v1.
            if isinstance(batch, Batch) and batch.magic == 2 and not batch.attributes & _CONTROL:
                try:
                    if batch.size > _MAX_BATCH_BYTES:
                        raise ValueError("it is too large")
                    yield from _versions(
                        _decompressed(segments.batch_records(file, batch), batch), batch.records
                    )
                except (ValueError, IndexError, zlib.error) as error:
                    raise Unreadable(path, f"the batch at byte {batch.position}: {error}") from error


def _decompressed(data: bytes, batch: Batch) -> bytes:
    codec = batch.attributes & _CODEC
    if codec > _GZIP:
        raise ValueError("it is compressed, and not with gzip")
    return zlib.decompressobj(31).decompress(data, _MAX_BATCH_BYTES) if codec else data


def _versions(data: bytes, count: int) -> Iterator[tuple[int, int | None]]:
    """Yields the versions of each record's key and value. A tombstone's value version is None."""
    end = 0
    for _ in range(count):
        size, position = _varint(data, end)
        end = position + size
        _, position = _varint(data, position + 1)  # attributes, then the time
        _, position = _varint(data, position)  # the offset
        key_size, key = _varint(data, position)
        value_size, value = _varint(data, key + max(key_size, 0))
        if key_size < 2 or value_size in (0, 1) or not value + max(value_size, 0) <= end <= len(data):
            raise ValueError("a record is not a coordinator's")
        yield data[key] << 8 | data[key + 1], None if value_size < 0 else data[value] << 8 | data[value + 1]


def _varint(data: bytes, at: int) -> tuple[int, int]:
    """Reads a signed varint, and returns it with the position after it."""
    value, at = read_varint(data, at, LONG_BYTES)
    return signed(value), at


def release_text(release: Release) -> str:
    return ".".join(map(str, release))
