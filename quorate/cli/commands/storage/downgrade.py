"""`quorate storage downgrade`: rewrites a stopped node's snapshots and metadata log in the format of an earlier
Quorate release, and reports the records and settings that this release would reject.
"""

import pathlib
from collections.abc import Iterable, Sequence
from typing import Annotated, Any, Final

import typer

from quorate.admin.text.wording import plural
from quorate.broker.config import BrokerConfig
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.node_files import load_either
from quorate.cli.terminal.output import Printer
from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.context import MIN_ISR
from quorate.controller.handlers.eligible_leaders import NO_MIN_ISR, STORE_MIN_ISR, lacks_min_isr
from quorate.disks.metadata_logs.backup_file import is_backup
from quorate.disks.metadata_logs.earlier_releases import (
    FIRST_RELEASE,
    RELEASES,
    Obstacle,
    Release,
    obstacles,
    release_needed_by_recovery,
)
from quorate.disks.metadata_logs.offline_log import (
    LogFiles,
    describe_any_directory,
    described,
    refuse_kafka_directory,
)
from quorate.disks.metadata_logs.unwrapping import WrappedBatches, find_wrapped, unwrap_log
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import Files, RealFiles, failing_storage
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.packed import RECORDS_FORMAT
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.snapshot_files import FileSnapshotWriter, SnapshotReader
from quorate.server.config.node import NodeConfig
from quorate.server.snapshot_formats import in_format_1, stored_format, unwrapped
from quorate.server.voter_kinds import registered_as_kafka

_LOST_LOG: Final = (
    "this voter has lost its log and has not caught up yet. A release before 0.6.0 lets it vote anyway, which can "
    "lose acknowledged writes. Run it with the current release until it has caught up"
)
_STATIC_VOTER: Final = (
    "this controller is a voter of a static quorum, in which no release before 0.7.0 can vote. Stay on this release, "
    "return to Kafka with `quorate storage hand-back`, or first make the quorum dynamic (docs/static-quorum.md)"
)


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
    """Rewrites a directory for an earlier release.

    The node must be stopped. Its snapshots, and the batches that Kafka controllers wrote, get format 1, with the same
    records. Each file is replaced atomically, so an interrupted command can be run again. Records that an earlier
    release cannot replay get a warning, and so do the settings in CONFIG that it does not support.
    """
    target = _target(release)
    if is_backup(path):
        describe_any_directory(path)  # refuses it
    config = None if path.is_dir() else load_either(path)
    directory = path if config is None else config.metadata_log_dir
    refuse_kafka_directory(directory)
    info = described(directory)  # before the lock file is created in a directory that is not a node's
    printer.warn([*_voter_warnings(info, target), *_check_min_isr(directory, info, config)])
    settings = {} if config is None else _unsupported_settings(config, target)
    printer.warn(settings.values())
    reminder = _settings_reminder(target) if config is None else []
    if not target.needs_conversion:
        if info.log.end.offset:
            _tolerable_obstacles(directory, release)
        text = f"Release {target.title} reads {directory} as it is. Nothing was changed."
        printer.show(_document(directory, (), WrappedBatches(), (), settings), text, *reminder)
        return
    lock = DirectoryLock.take(RealFiles(), directory)
    try:
        info = described(directory)
        is_empty = not info.log.end.offset
        wrapped = WrappedBatches() if is_empty else find_wrapped(directory, info.log)
        blockers = [] if is_empty else _tolerable_obstacles(directory, release)
        warnings = _mixed_warnings(directory, info.voters) if wrapped.log_batches else []
        converted = _convert(RealFiles(), directory, info.log.snapshots, wrapped)
    finally:
        lock.release()
    printer.warn(warnings)
    printer.warn(
        f"{obstacle.release.title} cannot run on this directory: {obstacle.why}. To go back to it: {obstacle.remedy}"
        for obstacle in blockers
    )
    printer.show(
        _document(directory, converted, wrapped, blockers, settings),
        f"Converted {plural(len(converted), 'snapshot')}. All snapshots in {directory} have format 1.",
        *_log_lines(wrapped),
        *reminder,
    )


def _voter_warnings(info: DirectoryInfo, target: Release) -> list[str]:
    if info.meta.static_voters and info.kraft_version == 0 and target.number < (0, 7, 0):
        return [_STATIC_VOTER]
    if info.election is not None and info.election.has_lost_log and target.number < (0, 6, 0):
        return [_LOST_LOG]
    return []


def _check_min_isr(directory: pathlib.Path, info: DirectoryInfo, config: NodeConfig | None) -> list[str]:
    """Refuses a controller that would assume more than 1 where none is stored. Without `config`, it warns."""
    is_harmless = config is not None and (
        not isinstance(config, ControllerConfig) or parse_min_isr(config.static.get(MIN_ISR)) == 1
    )
    if is_harmless or not info.log.end.offset or not lacks_min_isr(LogFiles.at(directory).image()):
        return []
    why = f"{NO_MIN_ISR}. An earlier release assumes the controller's own value, and can lose messages if it is above 1"
    if config is None:
        return [f"{why}. In that case, first {STORE_MIN_ISR}"]
    raise Refused(
        "An earlier release cannot safely lead this cluster yet.",
        where=str(directory),
        why=why,
        remedy=f"start this controller again, and\n{STORE_MIN_ISR}",
    )


def _target(release: str | None) -> Release:
    if release is not None and release not in RELEASES:
        raise WrongUsage(f"Unknown release {release!r}.", remedy=f"name one of {', '.join(RELEASES)}")
    return FIRST_RELEASE if release is None else RELEASES[release]


def _unsupported_settings(config: NodeConfig, release: Release) -> dict[str, str]:
    """Returns a warning for each key that the release does not support. It omits the value, which may be a secret."""
    return {
        key: f"{text.origin}: {key}: {release.title} does not support this setting. Remove it before the rollback"
        for key, text in sorted(config.source.raw.texts.items())
        if release.rejects(key, text.value)
    }


def _settings_reminder(release: Release) -> list[str]:
    """Names all keys that the release rejects, for a directory whose configuration is unknown."""
    keys = sorted(filter(release.rejects, ControllerConfig.used_keys() | BrokerConfig.used_keys()))
    if not keys:
        return []
    return [f"If the node has any of these settings, remove them for {release.title}: {', '.join(keys)}."]


def _document(
    directory: pathlib.Path,
    converted: Sequence[OffsetAndEpoch],
    wrapped: WrappedBatches,
    blockers: Sequence[Obstacle],
    settings: Iterable[str],
) -> dict[str, Any]:
    return {
        "directory": str(directory),
        "converted": [str(snapshot) for snapshot in converted],
        "converted_batches": wrapped.log_batches,
        "unsupported_levels": [
            {"feature": obstacle.feature, "level": obstacle.level, "offset": obstacle.offset}
            for obstacle in blockers
        ],
        "unsupported_settings": list(settings),
    }


def _tolerable_obstacles(directory: pathlib.Path, release: str | None) -> list[Obstacle]:
    """Returns the levels that only get a warning, because no release was named.

    Raises:
        Refused: the named release, or each one that needs a conversion, cannot run on the directory.
    """
    target = _target(release)
    if needed := release_needed_by_recovery(directory, target):
        raise _recovered(directory, needed)
    blockers = obstacles(directory, target)
    if blockers and release is not None:
        raise _refused(directory, release, blockers)
    return blockers


def _convert(
    files: Files, directory: pathlib.Path, snapshots: Iterable[OffsetAndEpoch], wrapped: WrappedBatches
) -> list[OffsetAndEpoch]:
    """Rewrites the snapshots and the log. Returns the snapshots that it has changed."""
    reader = SnapshotReader(files, directory)
    converted = []
    for snapshot_id in snapshots:
        if snapshot_id in wrapped.snapshots:
            batches = unwrapped(reader.batches(snapshot_id))
        elif stored_format(reader.batches(snapshot_id)) != RECORDS_FORMAT:
            batches = in_format_1(reader.batches(snapshot_id))
        else:
            continue
        _rewrite(files, directory, snapshot_id, batches)
        converted.append(snapshot_id)
    if wrapped.log_batches:
        unwrap_log(files, directory)
    return converted


def _log_lines(wrapped: WrappedBatches) -> list[str]:
    if not wrapped.log_batches:
        return []
    return [
        f"Converted {plural(wrapped.log_batches, 'batch', 'batches')} of Kafka controllers in the log.",
        "Earlier releases cannot fetch them, so convert every node before you start one (docs/upgrading-archive.md).",
    ]


def _mixed_warnings(directory: pathlib.Path, voters: VoterSet) -> list[str]:
    kafka_voters = registered_as_kafka(LogFiles.at(directory).image().cluster, voters)
    if not kafka_voters:
        return []
    warning = (
        f"this log has voters of Apache Kafka: {', '.join(map(str, kafka_voters))}. No release before 0.4.0 can follow "
        "them or vote with them, so replace them first"
    )
    return [warning]


def _refused(directory: pathlib.Path, release: str, blockers: list[Obstacle]) -> Refused:
    other = "\nFor the second 0.1.0, name --release 2c718cc" if release == "0.1.0" else ""
    return Refused(
        f"This directory is not ready for {blockers[0].release.title}. Nothing was changed.",
        where=str(directory),
        why="\n".join(obstacle.why for obstacle in blockers),
        remedy=blockers[0].remedy + other,
    )


def _recovered(directory: pathlib.Path, needed: str) -> Refused:
    return Refused(
        f"No release before {needed} can run on this directory. Nothing was changed.",
        where=str(directory),
        why="it has records of a recovery or a restore that earlier releases cannot read",
        remedy=f"run {needed} or a later release, which needs no conversion (docs/upgrading.md)",
    )


def _rewrite(
    files: Files, directory: pathlib.Path, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]
) -> None:
    writer = FileSnapshotWriter(files, directory, snapshot_id, lambda _: None, failing_storage)
    try:
        for batch in batches:
            writer.append(batch)
        writer.finish()
    finally:
        writer.abort()
