"""Reads a Kafka broker's server.properties, and lists and checks its log directories, without changing them. It
detects a running broker and unexpected directories, reads offset checkpoints, and fingerprints the replicas so that
later changes show.

meta.properties          the broker's id; version 0 in ZooKeeper mode, 1 in KRaft mode
.lock                    a running broker holds an fcntl lock on it
.kafka_cleanshutdown     the broker shut down cleanly
TOPIC-N                  a replica
TOPIC-N.HEX-future       a replica that is being copied from another log directory
TOPIC-N.HEX-delete       a deleted replica; the next start removes it
TOPIC-N.HEX-stray        a replica that the broker set aside
"""

import contextlib
import hashlib
import os
import pathlib
import re
import stat
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NoReturn

import attrs

from quorate.disks.kafka_disks import segments
from quorate.disks.kafka_disks.checked_files import FINISH_WITH_OLD_RELEASE
from quorate.disks.kafka_disks.host_blockers import Blocked, host_blocker
from quorate.disks.kafka_disks.journal import JOURNAL, REVERTED, Journal, read_journal
from quorate.disks.kafka_disks.meta_properties import META, Meta, parse_exact_meta
from quorate.disks.kafka_disks.segments import Unreadable, read_small
from quorate.metadata import system
from quorate.metadata.configs.java_values import (
    BLANKS,
    split_list,
)
from quorate.metadata.findings import Finding
from quorate.metadata.ids import METADATA_TOPIC
from quorate.metadata.topic_names import is_topic_name
from quorate.server.config import files as config_files

METADATA_LOG: Final = f"{METADATA_TOPIC}-0"
LOCK: Final = ".lock"
CLEAN_SHUTDOWN: Final = ".kafka_cleanshutdown"
RECOVERY_POINTS: Final = "recovery-point-offset-checkpoint"
START_OFFSETS: Final = "log-start-offset-checkpoint"
HIGH_WATERMARKS: Final = "replication-offset-checkpoint"

Progress = Callable[[str, int], contextlib.AbstractContextManager[Callable[[int], None]]]
"""A progress reporter. It takes a title and a total, and yields a callback for the completed count."""

_REPLICA: Final = re.compile(r"(.+)-(0|[1-9][0-9]{0,8})")
_SET_ASIDE: Final = re.compile(r"[A-Za-z0-9._-]+-[0-9]+\.[0-9a-f]+-(future|delete|stray)")
_NOT_REPLICAS: Final = (METADATA_LOG, "remote-log-index-cache")
_LONGEST_NAME: Final = 255
_STRAY_SUFFIX_LENGTH: Final = 39
_NUMBER: Final = re.compile(r"[0-9]{1,10}")


@attrs.frozen(kw_only=True)
class LogDir:
    """The identity and the sorted subdirectory names of one log directory."""

    path: str
    meta: Meta
    """The contents of meta.properties. In a migration, these are the contents from before `prepare`."""
    journal: Journal | None
    reverted: Journal | None
    """The journal that `revert` has left after a start in KRaft mode."""
    clean_shutdown: bool
    has_metadata_log: bool
    replicas: tuple[str, ...]
    futures: tuple[str, ...]
    deleted: tuple[str, ...]
    strays: tuple[str, ...]
    unknown: tuple[str, ...]


@attrs.frozen(kw_only=True)
class Broker:
    """A Kafka broker's configuration, identity and log directories."""

    config: pathlib.Path
    settings: Mapping[str, str]
    id: int
    cluster_id: str | None
    directories: tuple[LogDir, ...]

    @property
    def replicas(self) -> int:
        return sum(len(log_dir.replicas) for log_dir in self.directories)

    @property
    def has_started(self) -> bool:
        """Whether a broker in KRaft mode has used the directories."""
        return any(
            log_dir.has_metadata_log or (log_dir.journal and log_dir.journal.started)
            for log_dir in self.directories
        )

    @property
    def reverted_from(self) -> str | None:
        """The digest of the manifest under which the broker ran in KRaft mode before `revert`."""
        return next((log_dir.reverted.manifest for log_dir in self.directories if log_dir.reverted), None)


def kraft_config_path(config: pathlib.Path) -> pathlib.Path:
    return config.with_name(config.name.removesuffix(".properties") + ".kraft.properties")


def read_settings(config: pathlib.Path) -> dict[str, str]:
    """Reads server.properties as Kafka does: a `#` or a quotation mark in a value is part of it."""
    return {key: text.value.strip(BLANKS) for key, text in config_files.read_as_kafka(config).items()}


def configured_id(settings: Mapping[str, str]) -> int | None:
    """Returns the configured broker id, or None if Kafka generates it."""
    id_text = settings.get("broker.id", settings.get("node.id", ""))
    return int(id_text) if _NUMBER.fullmatch(id_text) else None


def configured_paths(config: pathlib.Path, settings: Mapping[str, str]) -> list[str]:
    """Returns the paths of the log directories. Raises `Blocked` if they are missing, not absolute or repeated."""
    key = "log.dirs" if "log.dirs" in settings else "log.dir"
    paths = [os.path.normpath(path) for path in split_list(settings.get(key))]
    why = None
    if not paths:
        why = "it sets neither log.dirs nor log.dir"
    elif invalid_paths := [path for path in paths if not os.path.isabs(path) or "${" in path or "\0" in path]:
        why = f"{key} has {invalid_paths[0]!r}, which is not an absolute path"
    elif len(set(map(os.path.realpath, paths))) < len(paths):
        why = f"{key} names one directory twice"
    if why is not None:
        remedy = "name the broker's server.properties, with the absolute path of each directory in log.dirs"
        _block(None, "log-dirs", str(config), why, remedy)
    return paths


def require_old_config(config: pathlib.Path, settings: Mapping[str, str]) -> None:
    if settings.get("process.roles"):
        why = "it has process.roles: it is a configuration for KRaft mode"
        _block(None, "kraft-config", str(config), why, "name the server.properties of ZooKeeper mode")


def read_broker(config: pathlib.Path, settings: Mapping[str, str], *, in_kraft: bool = False) -> Broker:
    """Lists the log directories.

    Raises:
        Blocked: one is missing, or they are not those of one broker in ZooKeeper mode, or with `in_kraft` in that one.
    """
    configured = configured_id(settings)
    directories = tuple(
        _read_directory(path, configured, in_kraft) for path in configured_paths(config, settings)
    )
    id = directories[0].meta.broker_id if configured is None else configured
    cluster_id = next((log_dir.meta.cluster_id for log_dir in directories if log_dir.meta.cluster_id), None)
    directory_ids = [log_dir.meta.directory_id for log_dir in directories]
    for log_dir in directories:
        meta, why = log_dir.meta, None
        if meta.broker_id != id:
            why = f"the directory belongs to broker {meta.broker_id}"
        elif meta.cluster_id not in (None, cluster_id):
            why = f"the directory belongs to cluster {meta.cluster_id}, and another one to {cluster_id}"
        elif meta.directory_id is not None and directory_ids.count(meta.directory_id) > 1:
            why = f"another directory has the id {meta.directory_id} too"
        if why is not None:
            _block(
                id, "identity", f"{log_dir.path}/{META}", why, f"check log.dirs in {config}, and the mounts"
            )
    return Broker(config=config, settings=settings, id=id, cluster_id=cluster_id, directories=directories)


def running(broker: Broker) -> Iterable[Finding]:
    """Yields a blocker for each log directory that a running broker has locked.

    It never takes a lock, because Kafka fails to start if another process holds one even briefly.
    """
    for log_dir in broker.directories:
        with (
            contextlib.suppress(FileNotFoundError, IsADirectoryError),
            open(f"{log_dir.path}/{LOCK}", "rb") as file,
        ):
            if (holder := system.lock_holder(file.fileno())) is not None:
                yield in_use(log_dir.path, holder)


def read_only(paths: Iterable[str]) -> Iterable[Finding]:
    """Yields a blocker for each read-only path. It checks the mode, which root could ignore but the broker cannot."""
    for path in paths:
        if os.statvfs(path).f_flag & os.ST_RDONLY or not os.stat(path).st_mode & stat.S_IWUSR:
            message, remedy = (
                "it is read-only",
                "mount it for writing, and give its owner the permission to write",
            )
            yield host_blocker(code="read-only", path=path, message=message, remedy=remedy)


def in_use(directory: str, holder: int | None) -> Finding:
    return host_blocker(
        code="running",
        path=f"{directory}/{LOCK}",
        message=f"the broker is running: {f'process {holder}' if holder else 'another process'} holds this lock",
        remedy="stop the broker, and keep its service manager from starting it again",
    )


def unexpected_directories(broker: Broker) -> Iterable[Finding]:
    """Yields blockers for directories that would prevent a start, or that the other metadata mode might mishandle."""
    log_dir_by_replica: dict[str, str] = {}
    for log_dir in broker.directories:
        for name in log_dir.replicas:
            if log_dir_by_replica.setdefault(name, log_dir.path) != log_dir.path:
                message = (
                    f"{log_dir_by_replica[name]} has this replica too, and Kafka does not start with both"
                )
                remedy = "move the outdated one out of the log directories"
                yield host_blocker(
                    code="duplicate", path=f"{log_dir.path}/{name}", message=message, remedy=remedy
                )
    for log_dir in broker.directories:
        for name in log_dir.unknown:
            message, remedy = "it is not the directory of a replica", "move it out of the log directory"
            yield host_blocker(
                code="unknown-directory", path=f"{log_dir.path}/{name}", message=message, remedy=remedy
            )
        for name in log_dir.futures:
            remedy = "start the broker as it last ran until the move has ended"
            if (home := log_dir_by_replica.get(replica_of(name))) is not None:
                remedy += f", or move this partial copy out of the log directory: the replica is in {home}"
            message = "a move of this replica between log directories has not ended"
            yield host_blocker(code="future", path=f"{log_dir.path}/{name}", message=message, remedy=remedy)
    yield from false_clean_shutdowns(broker)


def false_clean_shutdowns(broker: Broker) -> Iterable[Finding]:
    """Yields a blocker for each log directory that claims a clean shutdown but has an untrimmed index.

    Kafka trusts the indexes after a clean shutdown. It does not close a stray replica, though, and a copied replica
    may come from a killed broker.
    """
    for log_dir in broker.directories:
        replicas = log_dir.replicas if log_dir.clean_shutdown else ()
        if name := next(
            (name for name in replicas if segments.has_untrimmed_index(f"{log_dir.path}/{name}")), None
        ):
            message = (
                f"it claims a clean shutdown, but {name} was not closed: Kafka would date its messages to 1970, and "
                "retention would delete them"
            )
            remedy = "delete this file, so that the broker rebuilds its indexes at the next start"
            yield host_blocker(
                code="not-closed", path=f"{log_dir.path}/{CLEAN_SHUTDOWN}", message=message, remedy=remedy
            )


def unreadable(error: Unreadable) -> Finding:
    remedy = (
        f"let the old broker repair it: remove {CLEAN_SHUTDOWN}, start it and stop it. If it cannot and another "
        "broker has this partition in sync, move the replica's directory out of the log directory"
    )
    return host_blocker(code="unreadable", path=error.path, message=error.why, remedy=remedy)


def checkpoint(directory: LogDir, name: str) -> dict[str, int]:
    """Reads a checkpoint file's offsets by replica. An unreadable file counts as empty, since Kafka then uses 0."""
    try:
        rows = segments.read_checkpoint(f"{directory.path}/{name}", 3)
    except Unreadable:
        return {}
    return {f"{topic}-{partition}": int(offset) for topic, partition, offset in rows}


def replica_of(set_aside: str) -> str:
    """Returns the TOPIC-N part of a directory name such as TOPIC-N.HEX-stray."""
    return set_aside.rpartition(".")[0]


def name_in_stray(replica: str) -> str:
    """Returns a replica's name as it appears in a -stray directory. Kafka truncates the topic to fit the suffix."""
    topic, dash, index = replica.rpartition("-")
    return topic[: _LONGEST_NAME - _STRAY_SUFFIX_LENGTH - len(dash + index)] + dash + index


class Fingerprint:
    """Computes a fingerprint of the names and content of a log directory's replicas: `DIGEST:EPOCHS`.

    EPOCHS is the sum of their last leader epochs. It may fall, because a start forgets epochs without messages.
    """

    def __init__(self, directory: LogDir) -> None:
        self._path = directory.path
        self._hash = hashlib.sha256()
        self._epochs = 0

    def add(self, replica: str) -> tuple[list[str], int]:
        """Returns the names of the replica's files, and its last epoch in the checkpoint, or -1.

        Raises:
            Unreadable
        """
        path = f"{self._path}/{replica}"
        names = os.listdir(path)
        epoch = max([-1, *(epoch for epoch, _ in segments.read_epochs(path))])
        self._hash.update(ascii((replica, segments.content_signature(path, names))).encode())
        self._epochs += epoch + 1
        return names, epoch

    def text(self) -> str:
        return f"{self._hash.hexdigest()[:32]}:{self._epochs}"


def fingerprint_of(directory: LogDir, progress: Progress) -> str:
    """Returns a log directory's fingerprint, or an empty string if a replica cannot be read."""
    fingerprint = Fingerprint(directory)
    with progress(f"Checking {directory.path}", len(directory.replicas)) as advance:
        for index, name in enumerate(directory.replicas):
            try:
                fingerprint.add(name)
            except Unreadable:
                return ""
            advance(index)
    return fingerprint.text()


def is_unchanged(
    directory: LogDir, fingerprint: str, progress: Progress, *, may_have_led: bool = False
) -> bool:
    """Returns whether a directory still matches a fingerprint. `may_have_led` ignores new, empty leader epochs."""
    digest, _, epochs = fingerprint.partition(":")
    current_digest, _, current_epochs = fingerprint_of(directory, progress).partition(":")
    return (
        bool(current_digest)
        and current_digest == digest
        and (may_have_led or (len(current_epochs), current_epochs) <= (len(epochs), epochs))
    )


def metadata_end(broker: Broker) -> int | None:
    """Returns the end offset of the broker's copy of the metadata log, or None if it is unknown."""
    ends = []
    for log_dir in broker.directories:
        if log_dir.has_metadata_log:
            path = f"{log_dir.path}/{METADATA_LOG}"
            for last in segments.file_offsets(os.listdir(path), ".log")[-1:]:
                with contextlib.suppress(Unreadable):
                    ends.append(segments.read_log_end(path, [f"{last:020}.log"], last).end_offset)
        ends += (
            journal.metadata_end
            for journal in (log_dir.journal, log_dir.reverted)
            if journal and journal.metadata_end
        )
    return max(ends, default=None)


def _read_directory(path: str, broker: int | None, in_kraft: bool) -> LogDir:
    try:
        data = read_small(f"{path}/{META}")
        journal = None if in_kraft else read_journal(path)
        reverted = None if in_kraft else read_journal(path, REVERTED)
        if data is None:
            remedy = "mount the disk. If the broker never used this directory, take it out of log.dirs"
            if in_kraft:
                remedy += ". Do the same for a disk that is lost"
            _block(broker, "no-identity", f"{path}/{META}", "the file is missing", remedy)
        meta = parse_exact_meta(
            f"{path}/{META}", data if journal is None else journal.old_meta.encode("latin-1")
        )
    except Unreadable as error:
        _block(broker, "unreadable", error.path, error.why, "restore the file from a copy")
    if journal is not None and journal.fingerprint and ":" not in journal.fingerprint:
        why = (
            "Quorate 0.2.0 prepared this directory, and this release cannot tell whether it has changed since"
        )
        _block(meta.broker_id, "earlier-release", f"{path}/{JOURNAL}", why, FINISH_WITH_OLD_RELEASE)
    if in_kraft and meta.version == 0:
        why = "it has version 0: the directory is of a broker in ZooKeeper mode"
        _block(
            meta.broker_id,
            "zookeeper-directory",
            f"{path}/{META}",
            why,
            "use `quorate migrate offline inspect`",
        )
    if not in_kraft and meta.version != 0:
        why = "it has version 1, and there is no journal of `prepare`: the directory is of a KRaft node"
        remedy = "check log.dirs and the mounts. For a recovery or a restore, use `quorate storage inspect`"
        _block(meta.broker_id, "kraft-directory", f"{path}/{META}", why, remedy)
    kinds: dict[str, list[str]] = {kind: [] for kind in ("replica", "future", "delete", "stray", "unknown")}
    with os.scandir(path) as entries:
        names = sorted(entry.name for entry in entries if entry.is_dir())
    for name in names:
        if name not in _NOT_REPLICAS:
            suffix_match = None if name[-1].isdigit() else _SET_ASIDE.fullmatch(name)
            kinds[suffix_match[1] if suffix_match else "replica" if _is_replica(name) else "unknown"].append(
                name
            )
    return LogDir(
        path=path,
        meta=meta,
        journal=journal,
        reverted=reverted,
        clean_shutdown=os.path.exists(f"{path}/{CLEAN_SHUTDOWN}"),
        has_metadata_log=METADATA_LOG in names,
        replicas=tuple(kinds["replica"]),
        futures=tuple(kinds["future"]),
        deleted=tuple(kinds["delete"]),
        strays=tuple(kinds["stray"]),
        unknown=tuple(kinds["unknown"]),
    )


def _block(broker: int | None, code: str, path: str, message: str, remedy: str) -> NoReturn:
    raise Blocked(broker, [host_blocker(code=code, path=path, message=message, remedy=remedy)])


def _is_replica(name: str) -> bool:
    match = _REPLICA.fullmatch(name)
    return match is not None and is_topic_name(match[1])
