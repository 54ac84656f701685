"""`quorate storage downgrade`: prepares a stopped node's directory for an earlier release."""

import pathlib
from typing import Annotated

import typer

from quorate.admin.cli.make_command import offline_command
from quorate.admin.cli.node_files import load_either
from quorate.admin.cli.output import Printer
from quorate.admin.directories.backup_file import is_backup
from quorate.admin.directories.earlier_releases import (
    FIRST_RELEASE,
    RELEASES,
    Obstacle,
    has_raised_counters,
    obstacles,
)
from quorate.admin.directories.offline_log import described, described_either, refuse_kafka_directory
from quorate.admin.errors import Refused, WrongUsage
from quorate.admin.text.wording import plural
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.packed import RECORDS_FORMAT
from quorate.metadata.raft.log.files import Files, RealFiles, failing_storage
from quorate.metadata.raft.log.identity import DirectoryLock
from quorate.metadata.raft.log.snapshot_files import FileSnapshotWriter, SnapshotReader
from quorate.metadata.server.snapshot_formats import in_format_1, stored_format


@offline_command
def downgrade_storage(
    printer: Printer,
    path: Annotated[
        pathlib.Path,
        typer.Argument(metavar="CONFIG|DIRECTORY", help="A node's configuration, or a metadata directory."),
    ],
    release: Annotated[
        str | None,
        typer.Option(
            "--release",
            metavar="RELEASE",
            help=f"Refuse records that this release cannot replay: {', '.join(RELEASES)}.",
        ),
    ] = None,
) -> None:
    """Rewrites snapshots for an earlier release.

    The node must be stopped. Its snapshots get format 1, with the same metadata. Each is replaced atomically, so an
    interrupted command can be run again. Records that an earlier release cannot replay get a warning.
    """
    if release is not None and release not in RELEASES:
        raise WrongUsage(f"Unknown release {release!r}.", remedy=f"name one of {', '.join(RELEASES)}")
    if is_backup(path):
        described_either(path)  # refuses it
    directory = path if path.is_dir() else load_either(path).metadata_log_dir
    refuse_kafka_directory(directory)
    files = RealFiles()
    described(directory)  # before the lock file is created in a directory that is not a node's
    lock = DirectoryLock.take(files, directory)
    try:
        log = described(directory).log
        is_empty = not log.end.offset
        if not is_empty and has_raised_counters(directory):
            raise _recovered(directory)
        found = (
            [] if is_empty else obstacles(directory, FIRST_RELEASE if release is None else RELEASES[release])
        )
        if found and release is not None:
            raise _refused(directory, release, found)
        reader = SnapshotReader(files, directory)
        packed = [one for one in log.snapshots if stored_format(reader.batches(one)) != RECORDS_FORMAT]
        for snapshot_id in packed:
            _rewrite(files, directory, snapshot_id)
    finally:
        lock.release()
    printer.warn(
        f"{one.release.title} cannot run on this directory: {one.why}. To go back to it: {one.remedy}"
        for one in found
    )
    printer.show(
        {
            "directory": str(directory),
            "converted": [str(one) for one in packed],
            "unsupported_levels": [
                {"feature": one.feature, "level": one.level, "offset": one.offset} for one in found
            ],
        },
        f"Converted {plural(len(packed), 'snapshot')}. All snapshots in {directory} have format 1.",
    )


def _refused(directory: pathlib.Path, release: str, found: list[Obstacle]) -> Refused:
    other = "\nFor the second 0.1.0, name --release 2c718cc" if release == "0.1.0" else ""
    return Refused(
        f"This directory is not ready for {found[0].release.title}. Nothing was changed.",
        where=str(directory),
        why="\n".join(one.why for one in found),
        remedy=found[0].remedy + other,
    )


def _recovered(directory: pathlib.Path) -> Refused:
    return Refused(
        "No release before 0.4.0 can run on this directory. Nothing was changed.",
        where=str(directory),
        why="a recovery or a restore has raised its counters, and earlier releases would issue them again",
        remedy="stay on this release",
    )


def _rewrite(files: Files, directory: pathlib.Path, snapshot_id: OffsetAndEpoch) -> None:
    writer = FileSnapshotWriter(files, directory, snapshot_id, lambda held: None, failing_storage)
    try:
        for batch in in_format_1(SnapshotReader(files, directory).batches(snapshot_id)):
            writer.append(batch)
        writer.finish()
    finally:
        writer.abort()
