"""Verifies a metadata directory: that it is intact, and that its snapshots equal its log.

`LogFormat.describe` refuses damage that must never be skipped: damaged batches below the flushed offset, gaps,
snapshots with a wrong footer. In addition, every record is replayed, and at each snapshot the image from the log must
equal the image from the snapshot. Only this finds a snapshot that is intact but wrong.
"""

import pathlib

import attrs

from quorate.admin.cli.errors import Refused
from quorate.admin.directories.image import ImageBuilder
from quorate.admin.directories.offline_log import LogFiles, locate, steady
from quorate.metadata.ids import LOG_START, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.writer import digest
from quorate.metadata.raft.log.directory import DirectoryInfo
from quorate.metadata.raft.log.layout import META_PROPERTIES


@attrs.frozen(kw_only=True)
class VerifiedSnapshot:
    """An intact snapshot. `agrees`: whether it equals the log; None: that part of the log was deleted."""

    id: OffsetAndEpoch
    records: int
    digest: str
    agrees: bool | None


@attrs.frozen(kw_only=True)
class Verified:
    """A verified directory and its image."""

    directory: pathlib.Path
    info: DirectoryInfo
    snapshots: tuple[VerifiedSnapshot, ...]
    offset: int
    digest: str


def verify_directory(directory: pathlib.Path) -> Verified:
    """Reads everything, changes nothing; also works while the node is running.

    Raises:
        StorageRefused: a node would not start with it.
        Refused: a snapshot that differs from the log.
        InvariantViolated, ReplayError: inconsistent records.
    """
    if not (directory / META_PROPERTIES).exists():
        LogFiles.at(directory)  # reports what is missing if this is not a metadata directory
    if directory.is_file():
        raise Refused(
            "Only a whole directory can be verified.",
            where=str(directory),
            remedy="name the directory of this file; `quorate log dump` reads a single file",
        )
    return steady(directory, lambda: _verify(directory))


def _verify(directory: pathlib.Path) -> Verified:
    format, path = locate(directory)
    info = format.describe(path)
    format.check_votes(path, info)
    snapshots = tuple(
        _verify_snapshot(directory, snapshot_id, info)
        for snapshot_id in info.log.snapshots
        if snapshot_id.offset
    )
    for one in snapshots:
        if one.agrees is False:
            raise Refused(
                f"Snapshot {one.id} differs from the log.",
                where=str(directory),
                why="both are intact, but the log's records give another image at the snapshot's end",
                remedy="compare it with another node's directory, keep both, and report this",
            )
    image = LogFiles.at(directory).image()
    return Verified(
        directory=directory,
        info=info,
        snapshots=snapshots,
        offset=image.offset,
        digest=digest(image).hex(),
    )


def _verify_snapshot(
    directory: pathlib.Path, snapshot_id: OffsetAndEpoch, info: DirectoryInfo
) -> VerifiedSnapshot:
    load = SnapshotLoad(snapshot_id)
    files = LogFiles.at(directory)
    for _ in load.steps(files.snapshot_batches(snapshot_id)):
        pass
    own = digest(load.image())
    records = sum(batch.record_count for batch in files.snapshot_batches(snapshot_id) if not batch.is_control)
    other = _image_before(directory, snapshot_id, info)
    return VerifiedSnapshot(
        id=snapshot_id,
        records=records,
        digest=own.hex(),
        agrees=None if other is None else digest(other) == own,
    )


def _image_before(directory: pathlib.Path, end: OffsetAndEpoch, info: DirectoryInfo) -> MetadataImage | None:
    """The image at a snapshot's end without that snapshot: from the previous one, if any, and the log."""
    older = [one for one in info.log.snapshots if one.offset < end.offset]
    start = older[-1] if older else LOG_START
    if info.log.start > start.offset or info.log.end.offset < end.offset:
        return None
    builder, files = ImageBuilder(), LogFiles.at(directory)
    if start.offset > 0:
        builder.load_snapshot(start, files.snapshot_batches(start))
    at = start.offset
    for batch in files.batches(start.offset):
        if batch.base_offset >= end.offset:
            break
        if batch.base_offset > at:
            return None  # deleted by a running node
        at = batch.end_offset
        builder.add(batch)
    return builder.image()
