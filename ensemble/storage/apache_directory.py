"""Reads the version-2/ directories of an Apache ZooKeeper server, without changing them (shell, synchronous).

dataDir/version-2/snapshot.<zxid in hex>[.gz|.snappy]    it has all transactions up to that one, and parts of later ones
dataDir/version-2/currentEpoch, acceptedEpoch            of a member of an ensemble
dataLogDir/version-2/log.<first zxid in hex>             dataLogDir is dataDir unless it is configured
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from crc32c import crc32c

from quorate.ensemble.records import FORMAT_1_BYTES
from quorate.ensemble.storage.apache_format import LogReader, Snapshot, Transaction, Unreadable, read_snapshot
from quorate.ensemble.storage.apache_replay import Replay
from quorate.ensemble.storage.compression import TooLarge, unpacked
from quorate.ensemble.storage.old_journal import FENCE
from quorate.ensemble.storage.source import Source, SourceRefused
from quorate.metadata.raft.log.files import Files, failing_storage, read_whole
from quorate.metadata.zookeeper.acls import acl_bytes
from quorate.metadata.zookeeper.paths import QUOTA, name_of, parent_of
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER, path_bytes, shortened

VERSION_2: Final = "version-2"
_MAX_SNAPSHOT_BYTES: Final = 2 * 1024**3
"""Unpacked. The tree would be above `ServerLimits.tree_bytes`."""
_SNAPSHOT: Final = re.compile(r"snapshot\.([0-9a-f]{1,16})(?:\.gz|\.snappy)?")
_LOG: Final = re.compile(r"log\.([0-9a-f]{1,16})")
_FIRST_ZXIDS: Final = (1, 1 << 32 | 1)
"""Of a standalone server, and of an ensemble."""
_SCHEMES: Final = frozenset({"world", "digest", "ip", "sasl", "x509", "super"})
_NAMED: Final = 10
_REMEDY: Final = (
    "import the directory of another server of the ensemble. Or start Apache's server on a copy and check its tree:\n"
    "it writes a new snapshot when it starts"
)


def has_apache_data(files: Files, directory: Path) -> bool:
    """Whether a version-2/ directory has a snapshot or a log."""
    with failing_storage("Reading the directory", directory):
        return any(_numbered(files, directory, name) for name in (_SNAPSHOT, _LOG))


def log_fingerprint(files: Files, directory: Path) -> bytes:
    """A line that changes with every write of the server; empty if this version-2/ directory has no log."""
    logs = _numbered(files, directory, _LOG)
    return f"{logs[-1][1].name} {crc32c(read_whole(files, logs[-1][1])):08x}\n".encode() if logs else b""


def read_apache_directory(files: Files, snapshots: Path, logs: Path | None) -> Source:
    """Both are version-2/ directories. `logs` None: only the snapshot is read.

    Raises:
        SourceRefused: writes would be missing.
        OSError: a file cannot be read.
    """
    candidates = _numbered(files, snapshots, _SNAPSHOT)
    log_files = [] if logs is None else _numbered(files, logs, _LOG)
    _check_present(snapshots, logs, has_snapshots=bool(candidates), has_logs=bool(log_files))
    notes: list[str] = []
    last_zxid, path, replay = _newest_snapshot(files, candidates, notes)
    if path is None and (not log_files or log_files[0][0] not in _FIRST_ZXIDS):
        raise SourceRefused(
            "There is no intact snapshot, and the logs do not begin with the first transaction",
            where=snapshots,
            why="; ".join(notes[:_NAMED]) or "it has no file snapshot.*",
            remedy="name the server's dataDir, or import the directory of another server of the ensemble",
        )
    replayed, where = 0, path or snapshots
    try:
        for where, transaction in _transactions(files, log_files, last_zxid, notes):
            if transaction.zxid > last_zxid:
                _check_follows(last_zxid, transaction.zxid, where)
                replay.apply(transaction)
                last_zxid, replayed = transaction.zxid, replayed + 1
        where = path or snapshots
        state = replay.finish(last_zxid)
    except Unreadable as error:
        what = "The snapshot and the logs do not fit together"
        raise SourceRefused(what, where=where, why=str(error), remedy=_REMEDY) from None
    if state.last_zxid > last_zxid:
        notes.append(
            f"the logs end at zxid {last_zxid:#x}, but the snapshot has changes up to {state.last_zxid:#x}: "
            "other changes between the two may be missing"
        )
    # A leader tells clients the zxid 0 of its epoch, which no transaction has.
    state.last_zxid = max(state.last_zxid, _epoch(files, snapshots) << 32)
    notes += _without_effect(state)
    return Source(state=state, snapshot=path.name if path else None, replayed=replayed, notes=tuple(notes))


def _numbered(files: Files, directory: Path, pattern: re.Pattern[str]) -> list[tuple[int, Path]]:
    """With the zxids in their names, the lowest first."""
    try:
        names = files.names(directory)
    except (FileNotFoundError, NotADirectoryError):
        return []
    return sorted(
        (int(found[1], 16), directory / name)
        for name in names
        if name != FENCE and (found := pattern.fullmatch(name))
    )


def _check_present(snapshots: Path, logs: Path | None, *, has_snapshots: bool, has_logs: bool) -> None:
    if not has_snapshots and not has_logs:
        raise SourceRefused(
            "There is no data of Apache ZooKeeper",
            where=snapshots,
            why="it has no file snapshot.* or log.*",
            remedy="name the server's dataDir with --from",
        )
    if logs is not None and not has_logs:
        raise SourceRefused(
            "There are no transaction logs",
            where=logs,
            why="it has no file log.*, so the writes after the snapshot would be missing",
            remedy="name the server's dataLogDir with --logs-from; or import only the snapshot with --without-logs",
        )


def _newest_snapshot(
    files: Files, candidates: Sequence[tuple[int, Path]], notes: list[str]
) -> tuple[int, Path | None, Replay]:
    for zxid, path in reversed(candidates):
        try:
            return zxid, path, Replay(read_snapshot(unpacked(read_whole(files, path), _MAX_SNAPSHOT_BYTES)))
        except Unreadable as error:
            notes.append(f"{path.name} is left out: {error}")
        except TooLarge:
            raise SourceRefused(
                "The snapshot is too large for a member",
                where=path,
                why=f"it has more than {_MAX_SNAPSHOT_BYTES:,} bytes",
                remedy="delete znodes on Apache's server, restart it so that it writes a snapshot, and stop it",
            ) from None
    return 0, None, Replay(Snapshot({}, {}))


def _transactions(
    files: Files, logs: Sequence[tuple[int, Path]], after: int, notes: list[str]
) -> Iterator[tuple[Path, Transaction]]:
    """From the file that begins before the snapshot: it may go on after it."""
    first = max((zxid for zxid, _ in logs if zxid <= after + 1), default=0)
    for path in [path for zxid, path in logs if zxid >= first]:
        reader = LogReader(read_whole(files, path))
        try:
            for transaction in reader.transactions():
                yield path, transaction
        except Unreadable as error:
            raise SourceRefused("A log is damaged", where=path, why=str(error), remedy=_REMEDY) from None
        if reader.torn is not None:
            notes.append(f"{path.name}: {reader.torn}; left out: this server did not acknowledge it")


def _check_follows(last_zxid: int, zxid: int, path: Path) -> None:
    begins_epoch = zxid >> 32 > last_zxid >> 32 and zxid & 0xFFFF_FFFF <= 1
    if zxid != last_zxid + 1 and not begins_epoch:
        raise SourceRefused(
            f"The transactions between zxid {last_zxid:#x} and {zxid:#x} are missing",
            where=path,
            why="a log file was removed, or the snapshot that has them is missing or damaged",
            remedy=_REMEDY,
        )


def _epoch(files: Files, directory: Path) -> int:
    names = {"currentEpoch", "acceptedEpoch"}.intersection(files.names(directory))
    texts = [read_whole(files, directory / name).strip() for name in names]
    return max((int(text) for text in texts if text.isdigit() and len(text) <= 10), default=0)


def _without_effect(state: ServerState[Any]) -> Iterator[str]:
    quotas, large, huge, foreign = [], [], [], []
    for path, node in state.tree.nodes.items():
        if path.startswith(f"{QUOTA}/") and name_of(path) == "zookeeper_limits":
            quotas.append(parent_of(path).removeprefix(QUOTA))
        if len(node.data or b"") > JUTE_MAXBUFFER:
            large.append(path)
            if len(node.data or b"") + path_bytes(path) + acl_bytes(node.stored_acl) > FORMAT_1_BYTES:
                huge.append(path)
        if any(entry.scheme not in _SCHEMES for entry in node.stored_acl):
            foreign.append(path)
    for paths, text in (
        (quotas, "quotas have no effect, but their znodes are kept"),
        (large, f"znodes above {JUTE_MAXBUFFER:,} bytes can be read; to write them, raise jute.maxbuffer"),
        (huge, f"znodes above {FORMAT_1_BYTES:,} bytes need release 0.3 or later on every member"),
        (foreign, "ACL entries of other authentication providers match no client"),
    ):
        if paths:
            more = f" and {len(paths) - _NAMED} more" if len(paths) > _NAMED else ""
            yield f"{text}: {', '.join(map(shortened, sorted(paths)[:_NAMED]))}{more}"
