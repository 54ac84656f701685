"""Names the files of a metadata directory, and encodes the prefix of each stored batch and the `flushed` offset
file.

    meta.properties                                 identity, written last by `storage format`
    .lock                                           held by a running node; contains its process id
    .reserved-id                                    the future directory id of a controller that is bootstrapping
    quorum-state                                    epoch, leader, vote
    bootstrap.checkpoint                            the cluster's first records, for its first leader
    <20-digit base offset>.log                      a segment: (prefix, batch), (prefix, batch), …, zeros
    <20-digit end offset>-<10-digit epoch>.checkpoint   a snapshot: batches, with the same bytes as on the wire
    flushed                                         lower bounds of the flushed end offset and of the high watermark;
                                                    appends do not fsync it
    .discarded/<end offset>-<epoch>/                records that were removed because the leader's log differs
    <segment or snapshot>.damaged                   a file that was set aside because of damage (`damage`)
    reserve                                         disk space for a controlled shutdown when the disk is full
    successor                                       a recovered quorum has replaced this node's, so it must not serve
    joins                                           from `storage join` or a first start: the controller makes itself
                                                    a voter, once
    refused-logs                                    the log ends of Kafka brokers whose fetches are rejected, because
                                                    they have committed records that this quorum lacks

Prefix: `magic u32 · flushed_to i64 · crc32c u32`. `flushed_to` is the flushed end offset when the batch was written. So
a corrupt batch below any such bound is lost data, not a torn tail. The CRC also covers the position (segment, byte) and
the batch's own length and CRC: a prefix proves that this batch was written at this position. A block that the disk
wrote or read at the wrong place cannot prove that, nor can bytes inside a record's value.
"""

import re
import struct
from collections.abc import Iterable
from typing import Final

from crc32c import crc32c

from quorate.metadata.ids import FIRST_OFFSET, Epoch, Offset, OffsetAndEpoch

META_PROPERTIES: Final = "meta.properties"
STAGED_META: Final = f".{META_PROPERTIES}.new"
"""The marker of an unfinished directory. A recovery, restore or import writes it first and renames it last."""
LOCK: Final = ".lock"
QUORUM_STATE: Final = "quorum-state"
BOOTSTRAP: Final = "bootstrap.checkpoint"
FLUSHED: Final = "flushed"
IMAGE_CACHE: Final = "image.cache"
"""A cache file that early releases may have left. Nothing reads it."""
RESERVE: Final = "reserve"
SUCCESSOR: Final = "successor"
JOINS: Final = "joins"
REFUSED_LOGS: Final = "refused-logs"
SETTING_ASIDE: Final = ".setting-aside"
"""The folder into which `storage set-aside` is moving the files."""
SET_ASIDE_PREFIX: Final = ".set-aside-"
DISCARDED: Final = ".discarded"
RESERVED_ID: Final = ".reserved-id"
TEMPORARY_SUFFIX: Final = ".tmp"
OWN_PART_SUFFIX: Final = ".own.part"
FETCHED_PART_SUFFIX: Final = ".fetched.part"
PART_SUFFIX: Final = ".part"
DAMAGED_SUFFIX: Final = ".damaged"

_SEGMENT: Final = re.compile(r"(\d{20})\.log")
_SNAPSHOT: Final = re.compile(r"(\d{20})-(\d{10})\.checkpoint")

MAGIC: Final = b"\xf1Qb1"
_PREFIX: Final = struct.Struct(">4sqI")
_COVERED: Final = struct.Struct(">qqq8s")  # segment, position, flushed_to, the batch's length and CRC
_MARK: Final = struct.Struct(">qI")
_BOTH_OFFSETS: Final = struct.Struct(">qq")
PREFIX_BYTES: Final = _PREFIX.size
MARK_BYTES: Final = _MARK.size
_BATCH_HEAD: Final = 8
PREFIX_CHECK_BYTES: Final = PREFIX_BYTES + _BATCH_HEAD
"""The number of bytes that are needed to check a prefix."""


class BadPrefix(ValueError):
    """Raised when bytes are not a batch prefix, or are the prefix of another position or another batch."""


def occupants(names: Iterable[str]) -> list[str]:
    """The names that make a directory non-empty.

    A new volume has lost+found; others have .snapshot, .DS_Store, Kubernetes' ..data. No node stores data under such
    names: all that start with a dot are ignored, including the lock.
    """
    return [name for name in names if not name.startswith(".") and name != "lost+found"]


def segment_name(base: Offset) -> str:
    return f"{base:020}.log"


def snapshot_name(snapshot_id: OffsetAndEpoch) -> str:
    return f"{snapshot_id.offset:020}-{snapshot_id.epoch:010}.checkpoint"


def segment_base(name: str) -> Offset | None:
    """Returns the base offset in a segment's file name, or None if it is not a segment's."""
    match = _SEGMENT.fullmatch(name)
    return Offset(int(match[1])) if match else None


def snapshot_id_of(name: str) -> OffsetAndEpoch | None:
    """Returns the snapshot id in a file name, or None if it is not a snapshot's."""
    match = _SNAPSHOT.fullmatch(name)
    return OffsetAndEpoch(Offset(int(match[1])), Epoch(int(match[2]))) if match else None


def pack_prefix(base: Offset, position: int, flushed_to: Offset, batch: bytes) -> bytes:
    """The prefix of a batch at `position` of the segment `base`."""
    crc = crc32c(_COVERED.pack(base, position, flushed_to, batch[:_BATCH_HEAD]))
    return _PREFIX.pack(MAGIC, flushed_to, crc)


def unpack_prefix(base: Offset, position: int, buffer: bytes | memoryview) -> Offset:
    """`flushed_to` of the prefix at the start of `buffer`, which was read at `position` of the segment `base`.

    Raises:
        BadPrefix: this node wrote no batch there.
    """
    if len(buffer) < PREFIX_CHECK_BYTES:
        raise BadPrefix(f"only {len(buffer)} bytes are left")
    magic, flushed_to, crc = _PREFIX.unpack_from(buffer)
    if magic != MAGIC:
        raise BadPrefix("no batch begins here")
    head = bytes(buffer[PREFIX_BYTES:PREFIX_CHECK_BYTES])
    if crc32c(_COVERED.pack(base, position, flushed_to, head)) != crc:
        raise BadPrefix("the crc of the batch prefix does not match")
    return Offset(flushed_to)


def pack_flushed_offset(flushed_to: Offset, high_watermark: Offset = FIRST_OFFSET) -> bytes:
    """Returns the content of the `flushed` file: the flushed end offset, then the end of the committed part.

    Releases before 0.6.0 overwrite only the first half. The second CRC covers both halves, so a high watermark is
    ignored once such a release has changed the log.
    """
    first = _MARK.pack(flushed_to, crc32c(_MARK.pack(flushed_to, 0)))
    committed = min(high_watermark, flushed_to)
    return first + _MARK.pack(committed, crc32c(_BOTH_OFFSETS.pack(flushed_to, committed)))


def unpack_high_watermark(content: bytes) -> Offset:
    """Returns the high watermark in the `flushed` file, or 0 if it has no valid one."""
    flushed_to = unpack_flushed_offset(content)
    if flushed_to is None or len(content) < 2 * MARK_BYTES:
        return FIRST_OFFSET
    committed = Offset(max(0, _MARK.unpack_from(content, MARK_BYTES)[0]))
    return committed if content.startswith(pack_flushed_offset(flushed_to, committed)) else FIRST_OFFSET


def unpack_flushed_offset(content: bytes) -> Offset | None:
    """Returns the offset in the `flushed` file, or None if it is invalid.

    A crash can leave it invalid, because appends do not fsync it. A write that lowers the offset does.
    """
    if len(content) < MARK_BYTES:
        return None
    flushed_to, crc = _MARK.unpack_from(content)
    return Offset(flushed_to) if crc32c(_MARK.pack(flushed_to, 0)) == crc and flushed_to >= 0 else None
