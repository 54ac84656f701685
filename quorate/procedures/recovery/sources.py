"""Reads and ranks the sources for `storage recover`: backups, and directories of controllers, brokers or members.

It checks that they belong to one cluster and that their controllers are stopped, and ranks them by last epoch and end
offset. An *unserved attempt* is the log of an earlier recovery that no broker has served under.
"""

import glob
import pathlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import attrs

from quorate.disks.metadata_logs import kraft_log, set_aside
from quorate.disks.metadata_logs.backup_file import read_backup_file
from quorate.disks.metadata_logs.diff import (
    log_range_text,
)
from quorate.disks.metadata_logs.identity import check_cluster_id
from quorate.disks.metadata_logs.new_directory import is_unfinished
from quorate.disks.metadata_logs.offline_log import (
    read_consistently,
    running_on,
)
from quorate.disks.metadata_logs.retired_logs import is_retired_quorate_directory
from quorate.disks.metadata_logs.salvage import (
    UNKNOWN_CLUSTER,
    UNKNOWN_NODE,
    Salvage,
    batches_between,
    cluster_unknown,
    read_myid,
    salvage,
)
from quorate.ensemble.storage.new_ensemble import source_of_recovery
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import LOG_START, ZERO_UUID, Epoch, OffsetAndEpoch, ReplicaKey, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.path_checks import exists, is_dir, is_file
from quorate.metadata.records import QuorumRecoveryRecord, VotersRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.reporting import Warn, ignore
from quorate.procedures.backups.backup import Backup, replay_backup
from quorate.procedures.recovery.attempts import source_end, unserved_attempt
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import ENSEMBLE_FORMAT, MetaProperties, read_meta
from quorate.raft.log.layout import BOOTSTRAP, META_PROPERTIES, QUORUM_STATE
from quorate.raft.log.recovery import RecoveryReport

_ID_LENGTH: Final = 22


@attrs.frozen(kw_only=True)
class RecoverySource:
    """A directory or a backup. If it cannot be read, `problem` has the reason."""

    directory: pathlib.Path
    """The node's directory, or the backup file."""
    is_controller: bool
    """Whether it belongs to a controller or to an ensemble member."""
    is_member: bool = False
    salvage: Salvage | None = None
    problem: StorageRefused | None = None
    process: str | None = None
    """The process that uses it."""
    backup: Backup | None = None
    attempt: QuorumRecoveryRecord | None = None
    """The recovery that has made this log, if no broker has served under it."""
    is_set_aside: bool = False
    """Whether an earlier command moved this log out of one of the given directories."""

    @classmethod
    def of_backup(cls, path: pathlib.Path, backup: Backup) -> RecoverySource:
        attempt = unserved_attempt(backup.image, backup.snapshot_id)
        return cls(directory=path, is_controller=False, backup=backup, attempt=attempt)

    @property
    def info(self) -> DirectoryInfo | None:
        if self.backup is not None:
            return _as_directory(self.backup)
        return None if self.salvage is None else self.salvage.info

    @property
    def end(self) -> OffsetAndEpoch:
        return LOG_START if self.info is None else self.info.log.end

    @property
    def history_end(self) -> OffsetAndEpoch:
        """The end of the history that this source knows.

        For a recovered log that no broker has served under, it is the end of the original log.
        """
        return self.end if self.attempt is None else source_end(self.attempt)

    @property
    def known_epoch(self) -> Epoch:
        return self.end.epoch if self.salvage is None else self.salvage.known_epoch

    @property
    def is_recovered(self) -> bool:
        return self.info is not None and self.info.meta.recovery_id is not None and not self.is_member

    def image(self) -> MetadataImage:
        """Returns the source's image. Raises `StorageRefused` if its log cannot be replayed.

        The image of a log is not cached, so that many sources fit into memory.
        """
        if self.backup is not None:
            return self.backup.image
        if self.salvage is None:
            return MetadataImage.EMPTY
        if self.process is None:
            return self.salvage.built().image()
        # A running broker may have deleted the files that were listed.
        return read_consistently(self.directory, lambda: salvage(self.directory).built()).image()

    def readable_image(self) -> MetadataImage:
        """Like `image`, but returns an empty image if the log cannot be replayed."""
        try:
            return self.image()
        except StorageRefused:
            return MetadataImage.EMPTY

    def batches(self) -> Iterator[RecordBatch]:
        if self.salvage is not None:
            yield from batches_between(self.salvage.files, self.salvage.info.log.start, self.end.offset)

    @property
    def is_kafka(self) -> bool:
        return self.salvage is not None and self.salvage.files.is_kafka

    @property
    def is_retired(self) -> bool:
        return self.salvage is not None and self.salvage.is_retired

    @property
    def has_identity(self) -> bool:
        return self.backup is not None if self.salvage is None else self.salvage.has_identity

    @property
    def is_complete(self) -> bool:
        """Whether all records that its node had are still there."""
        return self.backup is not None if self.salvage is None else self.salvage.cut_short is None

    def findings(self) -> list[str]:
        salvaged = self.salvage
        if salvaged is None:
            return []
        lines = [*salvaged.info.log.lines()[1:], *salvaged.damage]
        if not salvaged.has_identity:
            lines.append("nothing in the directory proves which cluster it belongs to")
        if salvaged.cut_short is not None:
            lines.append(f"RECORDS LOST TO DAMAGE: {salvaged.cut_short}")
        return lines

    @property
    def may_be_chosen(self) -> bool:
        return self.info is not None and self.info.log.end.offset > 0

    @property
    def role(self) -> str:
        if self.backup is not None:
            return "backup"
        return "member" if self.is_member else "controller" if self.is_controller else "broker"

    @property
    def source(self) -> pathlib.Path:
        """The directory that contains the log."""
        return source_of_recovery(self.directory)

    @property
    def rank(self) -> tuple[int, ...]:
        """The key that ranks sources by Raft's rule: the last epoch, then the length.

        Ties prefer, in this order: an original over an attempt made from it, a log over a backup, a live log
        over a retired one, a Quorate log over a Kafka log (which lacks Quorate's own records), a controller's log, and
        the log that is flushed furthest.
        """
        if self.info is None:
            return (-1,)
        return (
            self.history_end.epoch,
            self.history_end.offset,
            self.attempt is None,
            self.backup is None,
            not self.is_retired,
            not self.is_kafka,
            self.is_controller,
            self.info.log.flushed_to,
        )

    def text(self) -> str:
        if self.info is None:
            return f"{self.directory}: cannot be read: {self.problem.what if self.problem else ''}"
        if self.backup is not None:
            return f"{self.directory}: backup, snapshot {self.end}"
        return f"{self.directory}: {self.role} {self.info.meta.node_id}, {log_range_text(self.info)}"

    def document(self) -> dict[str, Any]:
        info, problem = self.info, self.problem
        return {
            "directory": str(self.directory),
            "role": self.role,
            "node_id": None if self.salvage is None else self.salvage.info.meta.node_id,
            "directory_id": None if info is None else uuid_to_text(info.meta.directory_id),
            "recovery_id": None if info is None else _id_text(info.meta),
            "voter": None if info is None else is_voter(info),
            "log_start": None if info is None else info.log.start,
            "log_end": None if info is None else info.log.end.offset,
            "last_epoch": None if info is None else info.log.end.epoch,
            "flushed_to": None if info is None else info.log.flushed_to,
            "findings": self.findings(),
            "error": None if problem is None else problem.what,
        }


def _as_directory(backup: Backup) -> DirectoryInfo:
    """Describes a backup as a directory with no node identity, one snapshot and an empty log."""
    voters_records = [record for record in backup.batches[0].records() if isinstance(record, VotersRecord)]
    end = backup.snapshot_id
    return DirectoryInfo(
        meta=MetaProperties(cluster_id=backup.cluster_id, node_id=UNKNOWN_NODE, directory_id=ZERO_UUID),
        election=None,
        log=RecoveryReport(
            start=end.offset,
            end=end,
            flushed_to=end.offset,
            segments=0,
            batches=0,
            snapshots=(end,),
            torn=None,
            dropped=None,
            removed_parts=(),
        ),
        kraft_version=1 if voters_records else 0,
        voters=VoterSet.of(voter for record in voters_records for voter in record.voters),
        process=None,
    )


def _id_text(meta: MetaProperties) -> str | None:
    return None if meta.recovery_id is None else uuid_to_text(meta.recovery_id)


def is_voter(info: DirectoryInfo) -> bool:
    """Whether this directory is a voter's, according to its own files."""
    return info.voters.contains(ReplicaKey(info.meta.node_id, info.meta.directory_id))


def read_sources(
    paths: Sequence[pathlib.Path],
    cluster_id: str | None = None,
    warn: Warn = ignore,
    *,
    inspected_cluster: str | None = None,
) -> tuple[RecoverySource, ...]:
    """Reads every directory and backup. Unreadable ones are reported.

    `cluster_id` is for directories that have lost their identity. Without it, that of the inventories is taken.

    Raises:
        Refused: several clusters, or no usable log.
    """
    sources = _with_logs_set_aside(
        [_read_source(path) for path in dict.fromkeys(path.absolute() for path in paths)]
    )
    clusters = {
        source.info.meta.cluster_id for source in sources if source.info is not None and source.has_identity
    }
    for source in sources:
        if source.salvage is not None:
            source.salvage.check_cluster(cluster_id)
    if cluster_id is not None:
        check_cluster_id(cluster_id, warn)
        clusters.add(cluster_id)
    if not clusters and inspected_cluster is not None:
        clusters.add(inspected_cluster)
    if len({source.is_member for source in sources if source.may_be_chosen}) > 1:
        raise Refused(
            "These directories belong to different clusters.",
            where=", ".join(str(source.directory) for source in sources),
            why="some have the tree of a ZooKeeper ensemble, and others Kafka's metadata",
            remedy="name the directories of one cluster",
        )
    if len(clusters) > 1:
        raise Refused(
            "These directories belong to different clusters.",
            where=", ".join(str(source.directory) for source in sources),
            why="their cluster ids are " + ", ".join(sorted(clusters)),
            remedy="name the directories of one cluster. If a meta.properties is garbled, move that file away",
        )
    if not any(source.may_be_chosen for source in sources):
        problems = [
            f"{source.directory}: {source.problem.why}" for source in sources if source.problem is not None
        ]
        problems += [f"{source.directory}: its log is empty" for source in sources if source.info is not None]
        kind = "member's" if any(source.is_member for source in sources) else "metadata"
        raise Refused(
            f"There is no {kind} log to recover from.",
            where=", ".join(str(source.directory) for source in sources),
            why="\n".join(problems),
            remedy="name the metadata.log.dir of a controller or a broker, or a member's dataDir (its dataLogDir,\n"
            "if it has one). If it is damaged, restore a copy of it, or a backup (`quorate storage restore`)",
        )
    if not clusters and not most_up_to_date(sources).is_member:  # a recovered ensemble gets a new id anyway
        raise cluster_unknown(most_up_to_date(sources).directory)
    return tuple(_with_identity(source, min(clusters, default=UNKNOWN_CLUSTER)) for source in sources)


def _with_logs_set_aside(named_sources: Sequence[RecoverySource]) -> tuple[RecoverySource, ...]:
    """Adds logs that a premature, interrupted or repeated step has moved out of the given directories."""
    sources = {source.directory: source for source in named_sources}
    for source in named_sources:
        for replacement in _replacement_logs(source):
            sources.setdefault(replacement.directory, replacement)
    return tuple(sources.values())


def _replacement_logs(named_source: RecoverySource) -> list[RecoverySource]:
    if named_source.attempt is not None:
        old_logs = logs_set_aside([named_source.directory])
        return [source for source in old_logs if source.end == named_source.history_end]
    if named_source.may_be_chosen or named_source.is_member:
        return []
    old_logs = logs_set_aside([named_source.directory])
    return [most_up_to_date(old_logs)] if old_logs else []


def logs_set_aside(directories: Iterable[pathlib.Path]) -> list[RecoverySource]:
    """Reads the metadata logs that `storage set-aside`, `join` and `recover` have moved out of these directories."""
    paths: list[pathlib.Path] = []
    for directory in directories:
        home = directory.resolve()
        renamed = sorted(home.parent.glob(f"{glob.escape(home.name)}.before-{'?' * _ID_LENGTH}"))
        paths += renamed
        paths += [
            folder for parent in (*renamed, directory) for folder in set_aside.set_aside_folders(parent)
        ]
    sources = (attrs.evolve(_read_source(path), is_set_aside=True) for path in dict.fromkeys(paths))
    return [source for source in sources if source.may_be_chosen and not source.is_member]


def holds_a_retired_log(directory: pathlib.Path) -> bool:
    """Tells whether a Quorate directory is retired, or was so until an interrupted recovery set its files aside."""
    if is_unfinished(RealFiles(), directory):
        return any(map(is_retired_quorate_directory, set_aside.set_aside_folders(directory)[-1:]))
    return is_retired_quorate_directory(set_aside.current_or_set_aside_log(directory))


def holds_a_recovery(directory: pathlib.Path) -> bool:
    try:
        return read_meta(RealFiles(), directory).recovery_id is not None
    except StorageRefused:
        return False


def _read_source(path: pathlib.Path) -> RecoverySource:
    if is_file(path):
        return _read_backup(path)
    if is_dir(path):
        set_aside.current_or_set_aside_log(path)  # it refuses a log that is only half moved
    if is_unfinished(RealFiles(), path):
        problem = StorageRefused(
            "This directory is unfinished",
            where=path,
            why="an interrupted recovery or restore has left it",
            remedy="repeat that command with the same sources",
        )
        return RecoverySource(directory=path, is_controller=False, problem=problem)
    source = _read_directory(path)
    if not source.is_recovered:
        return source
    return attrs.evolve(source, attempt=unserved_attempt(source.readable_image(), source.end))


def _read_backup(path: pathlib.Path) -> RecoverySource:
    try:
        file = read_backup_file(path)
    except Refused as error:
        problem = StorageRefused(
            "This file is neither an intact backup nor an inventory",
            where=path,
            why=error.why or error.what,
            remedy="name a node's directory, or another backup",
        )
        return RecoverySource(directory=path, is_controller=False, problem=problem)
    if file.is_of_ensemble:
        raise WrongUsage(
            "This is the backup of a ZooKeeper ensemble.",
            where=str(path),
            remedy="restore it with `quorate storage restore FILE zoo.cfg` (docs/ensemble-recovery.md)",
        )
    return RecoverySource.of_backup(path, replay_backup(path, file))


def _read_directory(directory: pathlib.Path) -> RecoverySource:
    candidate = RecoverySource(directory=directory, is_controller=exists(directory / BOOTSTRAP))
    try:
        read_meta(RealFiles(), candidate.source, ENSEMBLE_FORMAT)
        candidate = attrs.evolve(candidate, is_controller=True, is_member=True)
    except StorageRefused:
        pass
    try:
        salvaged = salvage(candidate.source)
    except StorageRefused as problem:
        return attrs.evolve(candidate, problem=_check_kafka_directory_has_log(directory) or problem)
    if salvaged.is_member:
        candidate = attrs.evolve(candidate, is_controller=True, is_member=True)
    elif salvaged.files.is_kafka:  # Kafka formats its brokers with a bootstrap file too
        candidate = attrs.evolve(
            candidate, is_controller=salvaged.info.meta.node_id in salvaged.info.voters.ids
        )
    return attrs.evolve(candidate, salvage=salvaged, process=running_on(directory))


def _check_kafka_directory_has_log(directory: pathlib.Path) -> StorageRefused | None:
    names = RealFiles().names(directory) if is_dir(directory) else []
    if META_PROPERTIES not in names or kraft_log.PARTITION in names or QUORUM_STATE in names:
        return None
    if kraft_log.is_quorate_directory(directory):
        return None
    return StorageRefused(
        "This Kafka directory has no metadata log",
        where=directory,
        why=f"it lacks {kraft_log.PARTITION}. If you have moved it, name its new path",
        remedy="name the broker's metadata.log.dir, which is by default the first of its log.dirs",
    )


def _with_identity(candidate: RecoverySource, cluster_id: str) -> RecoverySource:
    """Completes the identity of a directory that has lost meta.properties."""
    salvaged = candidate.salvage
    if salvaged is None or salvaged.has_identity:
        return candidate
    meta = attrs.evolve(salvaged.info.meta, cluster_id=cluster_id)
    if candidate.is_member:  # the copy that an interrupted recovery has left has no myid
        meta = attrs.evolve(meta, node_id=read_myid(candidate.directory, otherwise=meta.node_id))
    return attrs.evolve(
        candidate, salvage=attrs.evolve(salvaged, info=attrs.evolve(salvaged.info, meta=meta))
    )


def most_up_to_date(sources: Sequence[RecoverySource]) -> RecoverySource:
    """Returns the usable directory or backup with the highest `rank`."""
    return max((source for source in sources if source.may_be_chosen), key=lambda source: source.rank)


def missing_path_warnings(sources: Sequence[RecoverySource]) -> list[str]:
    """Returns a warning for each path that does not exist. It is no error, because its disk may be lost."""
    return [
        f"{source.directory} does not exist. If that is a typing error, the newest log may have been left out"
        for source in sources
        if not exists(source.directory)
    ]


def check_all_stopped(sources: Sequence[RecoverySource]) -> None:
    """Raises `Refused` if a process uses a controller's directory. Brokers may keep running."""
    for source in sources:
        if source.process is not None and source.is_controller:
            raise Refused(
                f"A {source.role} is using one of these directories.",
                where=str(source.directory),
                why=f"its lock is held by process {source.process}",
                remedy=f"stop all {source.role}s first: a running one may append to its log, and may form a quorum",
            )
