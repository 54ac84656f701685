"""Verifies a metadata directory: that it is intact, and that its snapshots equal its log.

`LogFormat.describe` raises for damage that must never be skipped: damaged batches below the flushed offset, gaps,
snapshots with a wrong footer. In addition, every record is replayed, and at each snapshot the image from the log must
equal the image from the snapshot. Only this finds a snapshot that is intact but wrong. Apache Kafka's snapshots may
differ in the ways that `kraft_snapshots` lists.
"""

import pathlib
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

import attrs

from quorate.disks.metadata_logs.image_differences import image_differences
from quorate.disks.metadata_logs.kraft_snapshots import KafkaAllowances
from quorate.disks.metadata_logs.offline_log import (
    LogFiles,
    describe_member_directory,
    locate,
    read_consistently,
)
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import LOG_START, OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import digest
from quorate.metadata.path_checks import exists, is_file
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.errors import with_ensemble_remedies
from quorate.raft.log.layout import META_PROPERTIES

_SHOWN_DIFFERENCES: Final = 10


@attrs.frozen(kw_only=True)
class VerifiedSnapshot:
    """An intact snapshot. `agrees` says whether it matches the log, and is None if that part of the log was
    deleted.
    """

    id: OffsetAndEpoch
    records: int
    digest: str
    agrees: bool | None
    differences: tuple[str, ...] = ()
    """The first few differences from the log."""


@attrs.frozen(kw_only=True)
class Verified:
    """A verified directory and its image."""

    directory: pathlib.Path
    info: DirectoryInfo
    snapshots: tuple[VerifiedSnapshot, ...]
    offset: int
    digest: str

    def findings(self) -> tuple[str, ...]:
        """Returns the anomalies that do not prevent a node from starting."""
        return self.info.log.lines()[1:]


def verify_directory(directory: pathlib.Path) -> Verified:
    """Verifies all files of a directory without changing them. The node may be running.

    Raises:
        StorageRefused: a file is damaged, or a node would not start with it for another reason.
        Refused: a snapshot that differs from the log.
        InvariantViolated, ReplayError: inconsistent records.
    """
    if not exists(directory / META_PROPERTIES):
        LogFiles.at(directory)  # reports what is missing if this is not a metadata directory
    if is_file(directory):
        raise Refused(
            "Only a whole directory can be verified.",
            where=str(directory),
            remedy="name the directory of this file; `quorate log dump` reads a single file",
        )
    return read_consistently(directory, lambda: _verify(directory))


def _verify(directory: pathlib.Path) -> Verified:
    format, path = locate(directory)
    member_info = describe_member_directory(directory, as_for_start=True)
    if member_info is not None:
        with with_ensemble_remedies():
            format.check_votes(path, member_info)
            return _verify_member(directory, member_info)
    info = format.describe(path)
    format.check_votes(path, info)
    if info.log.damage:
        LogFiles.at(directory).image()  # the refusal says that a node starts with the rest, so that must load
        info.log.refuse_damage(path)
    snapshots = tuple(_verified_snapshots(LogFiles.at(directory), info))
    _check_snapshots(directory, snapshots)
    image = LogFiles.at(directory).image()
    return Verified(
        directory=directory,
        info=info,
        snapshots=snapshots,
        offset=image.offset,
        digest=digest(image).hex(),
    )


def _verify_member(directory: pathlib.Path, info: DirectoryInfo) -> Verified:
    from quorate.disks.metadata_logs.member_log import TreeBuilder  # imports ZooKeeper's protocol

    files, tree, snapshots = LogFiles.at(directory), TreeBuilder(), []
    if info.log.damage:  # as in `_verify`
        tree.load_snapshot(files.newest_state, files.snapshot_batches(files.newest_state))
        tree.replay_until(files, info.log.end.offset)
        info.log.refuse_damage(directory)
    for id in (id for id in info.log.snapshots if id.offset):
        tree.replay_until(files, id.offset)
        from_log = tree.digest() if tree.end.offset == id.offset else None
        tree.load_snapshot(id, files.snapshot_batches(id))
        snapshot_digest, rows = tree.digest(), len(tree.state.tree) + len(tree.state.sessions)
        agrees = None if from_log is None else from_log == snapshot_digest
        snapshots.append(VerifiedSnapshot(id=id, records=rows, digest=snapshot_digest, agrees=agrees))
        _check_snapshots(directory, snapshots[-1:])
    tree.replay_until(files, info.log.end.offset)
    return Verified(
        directory=directory,
        info=info,
        snapshots=tuple(snapshots),
        offset=tree.end.offset,
        digest=tree.digest(),
    )


def _check_snapshots(directory: pathlib.Path, snapshots: Iterable[VerifiedSnapshot]) -> None:
    for snapshot in snapshots:
        if snapshot.agrees is False:
            raise Refused(
                f"Snapshot {snapshot.id} differs from the log.",
                where=str(directory),
                why="\n".join(
                    [
                        "both are intact, but the log's records give another image at the snapshot's end:",
                        *snapshot.differences,
                    ]
                ),
                remedy="compare it with another node's directory, keep both, and report this",
            )


def _verified_snapshots(files: LogFiles, info: DirectoryInfo) -> Iterator[VerifiedSnapshot]:
    """Compares each snapshot with the previous one plus the log between them.

    The log is read once: with the default settings one segment spans a week of hourly snapshots.
    """
    builder, next_offset = ImageBuilder(), LOG_START.offset
    kafka = KafkaAllowances(builder.image()) if files.is_kafka else None
    batches = files.batches(info.log.start)
    batch = next(batches, None)
    for id in (id for id in info.log.snapshots if id.offset):
        while batch is not None and batch.base_offset < id.offset:
            if batch.base_offset == next_offset:  # otherwise the log before it was deleted
                _replay(batch, builder, kafka)
                next_offset = batch.end_offset
            batch = next(batches, None)
        from_log = builder.image() if next_offset >= id.offset else None
        load = builder.load_snapshot(id, files.snapshot_batches(id))
        snapshot_digest, next_offset = digest(builder.image()), id.offset
        if kafka is not None:
            from_log = from_log and kafka.expected(from_log, builder.image())
            kafka = KafkaAllowances(builder.image())
        verified = VerifiedSnapshot(
            id=id,
            records=load.record_count,
            digest=snapshot_digest.hex(),
            agrees=None,
        )
        yield verified if from_log is None else _compare_with_log(verified, from_log, builder.image())


def _replay(batch: RecordBatch, builder: ImageBuilder, kafka: KafkaAllowances | None) -> None:
    if kafka is None or batch.is_control:
        builder.add(batch)
    else:
        records = batch.records()
        builder.add_records(batch, records)
        kafka.add(records)


def _compare_with_log(
    verified: VerifiedSnapshot, log: MetadataImage, snapshot: MetadataImage
) -> VerifiedSnapshot:
    if digest(log).hex() == verified.digest:
        return attrs.evolve(verified, agrees=True)
    lines = image_differences(log, snapshot)
    shown = tuple(islice(lines, _SHOWN_DIFFERENCES))
    more = sum(1 for _ in lines)
    return attrs.evolve(verified, agrees=False, differences=(*shown, f"and {more:,} more") if more else shown)
