"""Reads the version-2/ directories of an Apache ZooKeeper server, without changing them (shell, synchronous).

    dataDir/version-2/snapshot.<zxid in hex>[.gz|.snappy]   all transactions up to that one, and parts of later ones
    dataDir/version-2/currentEpoch, acceptedEpoch           only a member of an ensemble has these
    dataLogDir/version-2/log.<first zxid in hex>            dataLogDir is dataDir unless it is configured

The tree is the newest intact snapshot with all later transactions. A zxid has the leader's epoch in its upper half,
and a counter in its lower half. The counter rises by one, so a gap shows that writes are missing, and is refused.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from crc32c import crc32c

from quorate.ensemble.storage.apache_format import (
    Snapshot,
    Transaction,
    TransactionLogReader,
    Unreadable,
    read_snapshot,
)
from quorate.ensemble.storage.apache_replay import Replay
from quorate.ensemble.storage.compression import TooLarge, unpacked
from quorate.ensemble.storage.old_journal import FENCE
from quorate.ensemble.storage.source import SourceRefused, SourceTree
from quorate.metadata.files import Files, failing_storage, read_whole
from quorate.zookeeper.paths import QUOTA, name_of, parent_of
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.znodes import JUTE_MAXBUFFER, shortened

VERSION_2: Final = "version-2"
_MAX_SNAPSHOT_BYTES: Final = 2 * 1024**3
"""The limit of an unpacked snapshot. The tree of a larger one would be above `ServerLimits.tree_bytes`."""
_SNAPSHOT: Final = re.compile(r"snapshot\.(?P<zxid>[0-9a-f]{1,16})(?:\.gz|\.snappy)?")
_LOG: Final = re.compile(r"log\.(?P<zxid>[0-9a-f]{1,16})")
_FIRST_ZXIDS: Final = (1, 1 << 32 | 1)
"""The zxid of the very first transaction of a standalone server, and that of an ensemble."""
_SCHEMES: Final = frozenset({"world", "digest", "ip", "sasl", "x509", "super"})
_MAX_LISTED: Final = 10
"""A message lists at most this many files or paths."""
_REMEDY: Final = (
    "import the directory of another server of the ensemble. Or start Apache's server on a copy and check its tree:\n"
    "it writes a new snapshot when it starts"
)


class _File(NamedTuple):
    """A snapshot or a log, with the zxid in its name."""

    zxid: int
    path: Path


def has_apache_data(files: Files, directory: Path) -> bool:
    """Tells whether a version-2/ directory has a snapshot or a log."""
    with failing_storage("Reading the directory", directory):
        return any(_list_files(files, directory, pattern) for pattern in (_SNAPSHOT, _LOG))


def log_fingerprint(files: Files, directory: Path) -> bytes:
    """Returns a line that changes with every write of the server. It is empty if the directory has no log."""
    logs = _list_files(files, directory, _LOG)
    if not logs:
        return b""
    newest = logs[-1].path
    checksum = crc32c(read_whole(files, newest))
    return f"{newest.name} {checksum:08x}\n".encode()


def read_apache_directory(files: Files, snapshots: Path, logs: Path | None) -> SourceTree:
    """Reads the tree from two version-2/ directories, which may be the same. Without `logs` it reads only a snapshot.

    Raises:
        SourceRefused: writes would be missing.
        OSError: a file cannot be read.
    """
    snapshot_files = _list_files(files, snapshots, _SNAPSHOT)
    log_files = [] if logs is None else _list_files(files, logs, _LOG)
    _check_present(snapshots, logs, has_snapshots=bool(snapshot_files), has_logs=bool(log_files))
    notes: list[str] = []
    snapshot, replay = _newest_snapshot(files, snapshot_files, notes)
    if snapshot is None:
        _check_logs_are_complete(snapshots, log_files, notes)
    last_zxid = 0 if snapshot is None else snapshot.zxid
    replayed = 0
    for path, transaction in _transactions(files, log_files, last_zxid, notes):
        if transaction.zxid <= last_zxid:
            continue
        _check_no_zxid_gap(last_zxid, transaction.zxid, path)
        try:
            replay.apply(transaction)
        except Unreadable as error:
            raise _mismatch_error(path, error) from None
        last_zxid = transaction.zxid
        replayed += 1
    try:
        state = replay.finish(last_zxid)
    except Unreadable as error:
        raise _mismatch_error(snapshots if snapshot is None else snapshot.path, error) from None
    if state.last_zxid > last_zxid:
        notes.append(
            f"the logs end at zxid {last_zxid:#x}, but the snapshot has changes up to {state.last_zxid:#x}: "
            "other changes between the two may be missing"
        )
    # A leader tells clients the zxid 0 of its epoch, which no transaction has. New zxids must be above that too.
    state.last_zxid = max(state.last_zxid, _stored_epoch(files, snapshots) << 32)
    notes += _notes_on_tree(state)
    snapshot_name = None if snapshot is None else snapshot.path.name
    return SourceTree(state=state, snapshot=snapshot_name, replayed=replayed, notes=tuple(notes))


def _list_files(files: Files, directory: Path, pattern: re.Pattern[str]) -> list[_File]:
    """Returns the snapshots or the logs in a directory, the oldest first."""
    try:
        names = files.names(directory)
    except FileNotFoundError, NotADirectoryError:
        return []
    matching_files = []
    for name in names:
        match = pattern.fullmatch(name)
        if match is not None and name != FENCE:  # a member's fence is named like a snapshot
            matching_files.append(_File(zxid=int(match["zxid"], 16), path=directory / name))
    return sorted(matching_files)


def _check_present(snapshots: Path, logs: Path | None, *, has_snapshots: bool, has_logs: bool) -> None:
    if not has_snapshots and not has_logs:
        raise SourceRefused(
            "There is no data of Apache ZooKeeper",
            where=snapshots,
            why="it has no file snapshot.* or log.*",
            remedy="name the server's dataDir with --from. After `storage set-aside`, name the folder that it printed",
        )
    if logs is not None and not has_logs:
        raise SourceRefused(
            "There are no transaction logs",
            where=logs,
            why="it has no file log.*, so the writes after the snapshot would be missing",
            remedy="name the server's dataLogDir with --logs-from; or import only the snapshot with --without-logs",
        )


def _check_logs_are_complete(snapshots: Path, log_files: Sequence[_File], notes: Sequence[str]) -> None:
    """Refuses logs that need a snapshot. `notes` say why each snapshot was left out."""
    if not log_files or log_files[0].zxid not in _FIRST_ZXIDS:
        raise SourceRefused(
            "There is no intact snapshot, and the logs do not begin with the first transaction",
            where=snapshots,
            why="; ".join(notes[:_MAX_LISTED]) or "it has no file snapshot.*",
            remedy="name the server's dataDir, or import the directory of another server of the ensemble",
        )


def _mismatch_error(where: Path, error: Unreadable) -> SourceRefused:
    what = "The snapshot and the logs do not fit together"
    return SourceRefused(what, where=where, why=str(error), remedy=_REMEDY)


def _newest_snapshot(
    files: Files, snapshots: Sequence[_File], notes: list[str]
) -> tuple[_File | None, Replay]:
    """Returns the newest intact snapshot, and a replay that begins with it; or None, and one that begins empty.

    Each damaged snapshot on the way adds a line to `notes`.
    """
    for snapshot in reversed(snapshots):
        try:
            content = read_snapshot(unpacked(read_whole(files, snapshot.path), _MAX_SNAPSHOT_BYTES))
            return snapshot, Replay(content)
        except Unreadable as error:
            notes.append(f"{snapshot.path.name} is left out: {error}")
        except TooLarge:
            raise SourceRefused(
                "The snapshot is too large for a member",
                where=snapshot.path,
                why=f"it has more than {_MAX_SNAPSHOT_BYTES:,} bytes",
                remedy="delete znodes on Apache's server, restart it so that it writes a snapshot, and stop it",
            ) from None
    return None, Replay(Snapshot(nodes={}, timeouts_ms={}))


def _transactions(
    files: Files, logs: Sequence[_File], snapshot_zxid: int, notes: list[str]
) -> Iterator[tuple[Path, Transaction]]:
    """Yields transactions with their files, from the start of the file that has the first one after the snapshot.

    Each file with a torn end adds a line to `notes`.
    """
    first_needed = max((log.zxid for log in logs if log.zxid <= snapshot_zxid + 1), default=0)
    for log in logs:
        if log.zxid < first_needed:
            continue
        reader = TransactionLogReader(read_whole(files, log.path))
        try:
            for transaction in reader.transactions():
                yield log.path, transaction
        except Unreadable as error:
            raise SourceRefused("A log is damaged", where=log.path, why=str(error), remedy=_REMEDY) from None
        if reader.torn is not None:
            notes.append(f"{log.path.name}: {reader.torn}; left out: this server did not acknowledge it")


def _check_no_zxid_gap(last_zxid: int, zxid: int, path: Path) -> None:
    """Refuses a transaction that is neither the next of its epoch, nor the first of a later one."""
    is_later_epoch = (zxid >> 32) > (last_zxid >> 32)
    counter = zxid & 0xFFFF_FFFF
    begins_epoch = is_later_epoch and counter <= 1
    if zxid != last_zxid + 1 and not begins_epoch:
        raise SourceRefused(
            f"The transactions between zxid {last_zxid:#x} and {zxid:#x} are missing",
            where=path,
            why="a log file was removed, or the snapshot that has them is missing or damaged",
            remedy=_REMEDY,
        )


def _stored_epoch(files: Files, directory: Path) -> int:
    """Returns the highest epoch that the server has noted in its two files for that, or 0."""
    names = {"currentEpoch", "acceptedEpoch"}.intersection(files.names(directory))
    texts = [read_whole(files, directory / name).strip() for name in names]
    return max((int(text) for text in texts if text.isdigit() and len(text) <= 10), default=0)


def _notes_on_tree(state: ServerState[Any]) -> Iterator[str]:
    """Yields a line for each kind of znode that is imported, but behaves differently here."""
    with_quota = []
    above_request_limit = []
    with_unknown_scheme = []
    for path, node in state.tree.nodes.items():
        if path.startswith(f"{QUOTA}/") and name_of(path) == "zookeeper_limits":
            with_quota.append(parent_of(path).removeprefix(QUOTA))
        if len(node.data or b"") > JUTE_MAXBUFFER:
            above_request_limit.append(path)
        if any(entry.scheme not in _SCHEMES for entry in node.stored_acl):
            with_unknown_scheme.append(path)
    for paths, text in (
        (with_quota, "quotas have no effect, but their znodes are kept"),
        (
            above_request_limit,
            f"znodes above {JUTE_MAXBUFFER:,} bytes can be read; to write them, raise jute.maxbuffer",
        ),
        (with_unknown_scheme, "ACL entries of other authentication providers match no client"),
    ):
        if paths:
            yield f"{text}: {_list_some(paths)}"


def _list_some(paths: Sequence[str]) -> str:
    listed = ", ".join(shortened(path) for path in sorted(paths)[:_MAX_LISTED])
    if len(paths) > _MAX_LISTED:
        return f"{listed} and {len(paths) - _MAX_LISTED} more"
    return listed
