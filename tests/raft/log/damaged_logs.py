"""Logs with each kind of damage that recovery must refuse."""

from collections.abc import Sequence
from pathlib import Path

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records.batch import HEADER_BYTES, RecordBatch
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.layout import (
    FLUSHED,
    PREFIX_BYTES,
    pack_flushed_offset,
    pack_prefix,
    segment_name,
    snapshot_name,
)
from quorate.raft.log.recovery import RecoveryReport
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.log.building import batch, point, row, snapshot_batches, snapshot_bytes
from tests.raft.log.golden import Case

CONFIG = LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
ONE_EACH = LogConfig(segment_bytes=1, preallocate_bytes=4096, reserve_bytes=4096)
BATCH = PREFIX_BYTES + len(batch(0).data)
"""The size of one batch in a segment."""


def open_log(directory: Path, config: LogConfig = CONFIG) -> tuple[SegmentedLog, RecoveryReport]:
    return SegmentedLog.open(RealFiles(), directory, config)


def log_of(
    directory: Path, batches: Sequence[RecordBatch], *, flushed: int = 0, config: LogConfig = CONFIG
) -> None:
    """A closed log of these batches; those below `flushed` are known to be flushed, by the mark."""
    log, _ = open_log(directory, config)
    log.append(batches, Offset(0))
    log.flush()
    log.close()
    mark(directory, flushed)


def mark(directory: Path, flushed: int) -> None:
    (directory / FLUSHED).write_bytes(pack_flushed_offset(Offset(flushed)))


def segment(directory: Path, base: int = 0) -> Path:
    return directory / segment_name(Offset(base))


def flip(path: Path, position: int) -> None:
    data = bytearray(path.read_bytes())
    data[position] ^= 0x10
    path.write_bytes(data)


def overwrite(path: Path, position: int, new: bytes) -> None:
    data = bytearray(path.read_bytes())
    data[position : position + len(new)] = new
    path.write_bytes(data)


def placed(one: RecordBatch, *, base: int, position: int, flushed: int = 0) -> bytes:
    """A batch with the prefix that this node would give it there."""
    return pack_prefix(Offset(base), position, Offset(flushed), one.data) + one.data


def opening_error(directory: Path) -> str:
    try:
        log, _ = open_log(directory)
    except StorageRefused as refused:
        return str(refused)
    log.close()
    raise AssertionError("this log was not refused")


def _bad_below_mark(directory: Path) -> str:
    log_of(directory, row(4), flushed=6)
    flip(segment(directory), BATCH + 40)
    return opening_error(directory)


def _bad_below_prefix(directory: Path) -> str:
    log_of(directory, row(3))
    flip(segment(directory), BATCH + 3)
    overwrite(segment(directory), 3 * BATCH, placed(batch(6), base=0, position=3 * BATCH, flushed=6))
    return opening_error(directory)


def _short(directory: Path) -> str:
    log_of(directory, row(4), flushed=8)
    with segment(directory).open("r+b") as file:
        file.truncate(3 * BATCH)
    return opening_error(directory)


def _segment_missing(directory: Path) -> str:
    log_of(directory, row(4), config=ONE_EACH, flushed=8)
    segment(directory, 4).unlink()
    return opening_error(directory)


def _all_missing(directory: Path) -> str:
    log_of(directory, row(4), flushed=8)
    segment(directory).unlink()
    return opening_error(directory)


def _overlap(directory: Path) -> str:
    log_of(directory, row(4), flushed=8)
    segment(directory, 4).write_bytes(placed(batch(4), base=4, position=0))
    return opening_error(directory)


def hole_inside(directory: Path) -> str:
    log_of(directory, row(2))
    overwrite(segment(directory), 2 * BATCH, placed(batch(6), base=0, position=2 * BATCH))
    return opening_error(directory)


def _epochs_backwards(directory: Path) -> str:
    log_of(directory, row(2, epoch=5))
    overwrite(segment(directory), 2 * BATCH, placed(batch(4, 3), base=0, position=2 * BATCH))
    return opening_error(directory)


def _epochs_backwards_between_segments(directory: Path) -> str:
    log_of(directory, row(2, epoch=5))
    segment(directory, 4).write_bytes(placed(batch(4, 3), base=4, position=0))
    return opening_error(directory)


def _payload(directory: Path, old: bytes, new: bytes) -> str:
    """An intact batch with a record that only a later release could write."""
    good = batch(4)
    payload = bytes(good.payload)
    assert payload.count(old) == 1
    other = RecordBatch.seal_payload(
        payload.replace(old, new), record_count=2, base_offset=Offset(4), epoch=Epoch(1), append_time_ms=1
    )
    log_of(directory, row(2), flushed=4)
    overwrite(segment(directory), 2 * BATCH, placed(other, base=0, position=2 * BATCH))
    return opening_error(directory)


def unknown_type(directory: Path) -> str:
    return _payload(directory, b"\x82\x14\x00", b"\x82\x18\x63\x00")  # NoOp's api key 20 becomes 99


def _unknown_version(directory: Path) -> str:
    return _payload(directory, b"\x82\x14\x00", b"\x82\x14\x09")


def _snapshot(directory: Path, content: bytes) -> str:
    log_of(directory, row(4), flushed=8)
    (directory / snapshot_name(point(4, 1))).write_bytes(content)
    return opening_error(directory)


def _snapshot_no_footer(directory: Path) -> str:
    return _snapshot(directory, b"".join(one.data for one in snapshot_batches(point(4, 1))[:-1]))


def snapshot_digest(directory: Path) -> str:
    """Every batch is intact, but one is from another snapshot. Only the footer's digest shows it."""
    batches = snapshot_batches(point(4, 1))
    other = snapshot_batches(point(4, 1), fill=21)
    batches[2] = other[2]
    return _snapshot(directory, b"".join(one.data for one in batches))


def _snapshot_count(directory: Path) -> str:
    batches = snapshot_batches(point(4, 1))
    fewer = snapshot_batches(point(4, 1), data=2)[-1].data
    moved = RecordBatch.seal_payload(
        bytes(fewer[HEADER_BYTES:]),
        record_count=1,
        base_offset=batches[-1].base_offset,
        epoch=Epoch(1),
        append_time_ms=7_000,
        is_control=True,
    )
    return _snapshot(directory, b"".join(one.data for one in (*batches[:-1], moved)))


def _snapshot_flipped(directory: Path) -> str:
    data = bytearray(snapshot_bytes(point(4, 1)))
    data[len(data) // 2] ^= 1
    return _snapshot(directory, bytes(data))


def _snapshot_empty(directory: Path) -> str:
    return _snapshot(directory, b"")


def _snapshot_of_another_id(directory: Path) -> str:
    return _snapshot(directory, snapshot_bytes(point(6, 1)))


def starts_too_late(directory: Path) -> str:
    log_of(directory, row(4), config=ONE_EACH, flushed=8)
    (directory / snapshot_name(point(4, 1))).write_bytes(snapshot_bytes(point(4, 1)))
    for base in (0, 2, 4):
        segment(directory, base).unlink()
    return opening_error(directory)


def _starts_too_late_without_snapshot(directory: Path) -> str:
    log_of(directory, row(4), config=ONE_EACH, flushed=8)
    segment(directory, 0).unlink()
    return opening_error(directory)


REFUSALS: dict[str, Case] = {
    "bad-below-mark": _bad_below_mark,
    "bad-below-prefix": _bad_below_prefix,
    "short": _short,
    "segment-missing": _segment_missing,
    "all-missing": _all_missing,
    "overlap": _overlap,
    "hole-inside": hole_inside,
    "epochs-backwards": _epochs_backwards,
    "epochs-backwards-between-segments": _epochs_backwards_between_segments,
    "unknown-type": unknown_type,
    "unknown-version": _unknown_version,
    "snapshot-no-footer": _snapshot_no_footer,
    "snapshot-digest": snapshot_digest,
    "snapshot-count": _snapshot_count,
    "snapshot-flipped": _snapshot_flipped,
    "snapshot-empty": _snapshot_empty,
    "snapshot-of-another-id": _snapshot_of_another_id,
    "starts-too-late": starts_too_late,
    "starts-too-late-without-snapshot": _starts_too_late_without_snapshot,
}
