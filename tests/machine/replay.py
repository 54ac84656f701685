"""Records the disk writes of a job, and rebuilds the disk as a power cut could have left it.

Killing QEMU loses only the guest's page cache. A real disk also loses or reorders the blocks in its own cache. So
QEMU's driver `blklogwrites` logs every write and flush, in the format of Linux's dm-log-writes. A cut just before a
flush keeps all that earlier flushes have made durable, and any part of the blocks that were written since.
"""

import hashlib
import json
import os
import random
import shutil
import struct
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from tests.machine import inside, recovery
from tests.machine.build import Disks, run
from tests.machine.guest import FILE_SYSTEM_BYTES, drive, escaped, restored
from tests.machine.inside import BLOCK, DATA, DATA_DISK

FILE_SYSTEMS: Final = ("ext4", "xfs")
SECTOR: Final = 512
FLUSH: Final = 1
DISCARD: Final = 4
_MAGIC: Final = 0x6A736677736872
_BEGIN: Final = "begin"

Block = tuple[int, bytes]
"""A position on the disk, and the bytes that were written there."""
Report = tuple[str, Any]
"""The kind and the value that a job has passed to `inside.report`."""


@attrs.frozen
class Interval:
    """What was written between two flushes."""

    blocks: tuple[Block, ...]
    reports: tuple[Report, ...]
    """All that the job had reported at the interval's end."""


@attrs.frozen
class Cut:
    """A power cut at the end of an interval."""

    interval: int
    survivors: tuple[int, ...]
    """The indexes of the interval's blocks that have reached the disk."""


@attrs.frozen
class Recording:
    empty_disk: Path
    intervals: tuple[Interval, ...]
    result: Any
    """What the job has returned."""
    file_system: str = "auto"

    @property
    def reports(self) -> tuple[Report, ...]:
        return self.intervals[-1].reports


@attrs.frozen
class Crash:
    """The files that the guest's kernel has recovered after a cut."""

    cut: Cut
    reports: tuple[Report, ...]
    folder: Path
    """A test may change it. The next crash replaces it."""
    digest: str
    """Of the names, owners, modes and contents. Many cuts leave the same files, which need only one judgement."""

    def values(self, kind: str) -> list[Any]:
        return [value for reported, value in self.reports if reported == kind]


def new_disk(path: Path, file_system: str) -> None:
    path.write_bytes(b"")
    os.truncate(path, FILE_SYSTEM_BYTES)
    options = ("-b4096", "-Elazy_itable_init=0") if file_system == "ext4" else ()
    run(f"mkfs.{file_system}", "-q", *options, path)
    run("fallocate", "--dig-holes", path)  # the empty journal would slow every copy
    os.truncate(path, FILE_SYSTEM_BYTES + BLOCK)


def record(
    disks: Disks,
    scratch: Path,
    file_system: str,
    job: Callable[..., Any],
    *arguments: object,
    files: Path | None = None,
) -> Recording:
    """Runs a job (see inside.py) on a new file system at `inside.DATA`, which starts with the contents of `files`."""
    scratch.mkdir(parents=True, exist_ok=True)
    empty, disk, log = scratch / "empty.img", scratch / "data.img", scratch / "writes.log"
    new_disk(empty, file_system)
    run("cp", "--sparse=always", empty, disk)
    log.write_bytes(b"")
    options = (
        f"driver=blklogwrites,log-sector-size={SECTOR},file.filename={escaped(disk)},log.filename={escaped(log)},"
        "file.cache.no-flush=on,log.cache.no-flush=on"
    )
    with restored(disks, scratch, options) as guest:
        guest.check(f"mount {DATA_DISK} {DATA} && rm -rf {DATA}/lost+found")
        if files:
            shutil.rmtree(scratch / "sparse", ignore_errors=True)
            run("cp", "-a", "--sparse=always", files, scratch / "sparse")  # the guest is slow to write zeros
            guest.put(scratch / "sparse", DATA)
        guest.check(f"sync --file-system {DATA} && sync {DATA_DISK}")
        guest.call(inside.report, _BEGIN)
        result = guest.call(job, *arguments)
    return Recording(empty, tuple(read_intervals(log)), result, file_system)


def read_intervals(log: Path) -> Iterator[Interval]:
    """Splits the log at its flushes. The count in its first sector is not used, because it lags behind."""
    blocks: list[Block] = []
    reports: list[Report] = []
    with log.open("rb") as file:
        if struct.unpack_from("<Q", file.read(SECTOR)) != (_MAGIC,):
            raise ValueError(f"{log} is not a log of disk writes")
        while any(header := file.read(SECTOR)):  # the power may be cut while an entry is being logged
            sector, sectors, flags = struct.unpack_from("<QQQ", header)
            if flags & FLUSH:
                yield Interval(tuple(blocks), tuple(reports))
                blocks = []
            elif not flags & DISCARD:  # which has no data
                position, data = sector * SECTOR, file.read(sectors * SECTOR)
                if position == FILE_SYSTEM_BYTES:
                    reports.append(tuple(json.loads(data.rstrip(b"\0"))))
                else:
                    blocks += [(position + at, data[at : at + BLOCK]) for at in range(0, len(data), BLOCK)]
    yield Interval(tuple(blocks), tuple(reports))


def choose_cuts(
    recording: Recording,
    *,
    at_least: int = 20,
    at_most: int | None = None,
    where: Callable[[Sequence[Report]], bool] = lambda _: True,
    seed: int = 0,
) -> list[Cut]:
    """Chooses different cuts during the job and after its end, in the intervals whose reports satisfy `where`.

    Each interval gets a cut that loses all its blocks, and at least one that keeps a random part of them.
    `at_most` takes a sample, which prefers the first cut after a report, because that one loses the most of what was
    promised.
    """
    chance, intervals = random.Random(seed), recording.intervals
    numbers = [
        number
        for number, interval in enumerate(intervals)
        if (_BEGIN, None) in interval.reports and where(interval.reports)
    ]
    cuts = dict.fromkeys(Cut(number, ()) for number in numbers)
    for _ in range(at_least * 10):  # small intervals have only few different parts
        for number in numbers:
            indexes = range(len(intervals[number].blocks))
            share = chance.uniform(0.3, 1)
            cuts[Cut(number, tuple(index for index in indexes if chance.random() < share))] = None
        if len(cuts) >= at_least:
            break

    def is_first_after_report(cut: Cut) -> bool:
        return not cut.survivors and intervals[cut.interval].reports != intervals[cut.interval - 1].reports

    shuffled = chance.sample(list(cuts), len(cuts))
    if at_most is not None:
        preferred = list(filter(is_first_after_report, shuffled))[: at_most // 2]
        shuffled = list(dict.fromkeys(preferred + shuffled))[:at_most]
    return sorted(shuffled, key=attrs.astuple)


def crashed_disks(recording: Recording, cuts: Sequence[Cut], disk: Path) -> Iterator[Cut]:
    """Makes `disk` what each of the cuts leaves, in the order of time."""
    durable, flushed = disk.with_name("durable.img"), 0
    run("cp", "--sparse=always", recording.empty_disk, durable)
    for cut in sorted(cuts, key=attrs.astuple):
        for interval in recording.intervals[flushed : cut.interval]:
            _write(durable, interval.blocks)
        flushed = cut.interval
        run("cp", "--sparse=always", durable, disk)
        _write(disk, [recording.intervals[cut.interval].blocks[index] for index in cut.survivors])
        yield cut


def _write(disk: Path, blocks: Sequence[Block]) -> None:
    with disk.open("r+b") as file:
        for position, data in blocks:
            os.pwrite(file.fileno(), data, position)


def crashes(disks: Disks, recording: Recording, cuts: Sequence[Cut]) -> Iterator[Crash]:
    """Lets the guest's kernel recover the disk of each cut, and yields its files. Close the iterator to stop early."""
    scratch = recording.empty_disk.parent
    disk, folder = scratch / "crashed.img", scratch / "recovered"
    run("cp", "--sparse=always", recording.empty_disk, disk)
    with restored(disks, scratch, drive(disk), with_quorate=False) as guest:
        for cut in crashed_disks(recording, cuts, disk):
            shutil.rmtree(folder, ignore_errors=True)
            guest.call(recovery.mount, recording.file_system)
            guest.get(DATA, folder)
            guest.check(f"umount {DATA}")
            reports = recording.intervals[cut.interval].reports
            yield Crash(cut, reports, folder, _digest(folder))


def _digest(folder: Path) -> str:
    digest = hashlib.sha256()
    for path in sorted(folder.rglob("*")):
        stats = path.lstat()
        digest.update(repr((path.relative_to(folder), stats.st_mode, stats.st_uid, stats.st_gid)).encode())
        if path.is_file():
            with path.open("rb") as file:
                digest.update(hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()
