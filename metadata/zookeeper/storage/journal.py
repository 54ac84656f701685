"""The server's transaction log and snapshots on disk, and their recovery at startup (shell, synchronous).

    journal.<last zxid before it, 16 hex digits>     frames of transactions; the newest file is appended to
    snapshot.<its zxid, 16 hex digits>               the whole tree; written to snapshot.new, flushed, renamed

`append` buffers in memory. `seal` selects what the next `flush` writes, as one durable frame. Only `flush` may run in
another thread, between two calls of `seal`. A failed flush is fatal.
"""

import contextlib
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import attrs

from quorate.metadata.errors import InvariantViolated, RemoteProtocolError, check
from quorate.metadata.raft.core.log_interface import nothing_more
from quorate.metadata.raft.log.errors import StorageRefused
from quorate.metadata.raft.log.file_checks import FileLost, TailProbe, check_named, checking
from quorate.metadata.raft.log.files import File, Files, RealFiles, failing_storage, read_whole, write_fully
from quorate.metadata.raft.log.identity import DirectoryLock
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.state import TICK_MS, ServerState
from quorate.metadata.zookeeper.steps import Steps, finish
from quorate.metadata.zookeeper.storage.journal_format import (
    END,
    ROWS,
    SESSIONS,
    Damaged,
    Scan,
    group,
    scan,
    snapshot_frames,
)
from quorate.metadata.zookeeper.storage.records import read_nodes, read_sessions, write_transaction_in_steps
from quorate.metadata.zookeeper.transactions import Transaction
from quorate.metadata.zookeeper.tree import Node, ZnodeTree

_PREALLOCATE_BYTES: Final = 4 * 1024 * 1024
"""Preallocation: an fdatasync within the file size need not write the inode."""
_REMEDY: Final = (
    "restore a copy of the directory; or a dump that was made with\n"
    "`quorate zookeeper dump` can be loaded into an empty server with `quorate zookeeper load`"
)


class JournalRefused(StorageRefused):
    """The directory lacks acknowledged writes."""


@attrs.frozen
class Recovered:
    """The result of recovery."""

    snapshot_zxid: int
    transactions: int
    """Replayed after the snapshot."""
    notes: tuple[str, ...]
    """Truncated data, for the log."""


class Journal:
    """One directory, for one process."""

    def __init__(
        self, directory: Path, lock: DirectoryLock, files: Files, file: File, end: int, zxid: int
    ) -> None:
        self.directory: Final = directory
        self.bytes_since_snapshot = end
        self._files = files
        self._lock = lock
        self._file = file
        self._end = end
        self._allocated = file.size()
        self._appended_zxid = zxid
        self._flushed_zxid = zxid
        self._buffer = Writer()
        self._sealed: tuple[bytes, int] = (b"", zxid)
        self._path = directory / f"journal.{_numbered(files, directory, 'journal')[-1]:016x}"
        self._snapshot_zxid = max(_numbered(files, directory, "snapshot"), default=None)
        self._probe = TailProbe()

    @property
    def flushed_zxid(self) -> int:
        """All transactions up to this one are on disk."""
        return self._flushed_zxid

    @property
    def appended_zxid(self) -> int:
        return self._appended_zxid

    @property
    def unflushed_bytes(self) -> int:
        return len(self._buffer) + len(self._sealed[0])

    def append(self, transaction: Transaction) -> None:
        finish(self.append_in_steps(transaction))

    def append_in_steps(self, transaction: Transaction) -> Steps[None]:
        """`seal` may be called between the steps."""
        check(transaction.zxid == self._appended_zxid + 1, "transactions are appended one after the other")
        encoded = Writer()
        yield from write_transaction_in_steps(encoded, transaction)
        self._buffer.raw(encoded.done())
        self._appended_zxid = transaction.zxid

    def seal(self) -> int:
        """Selects all appended transactions for the next `flush`; returns the zxid that it makes durable."""
        self._sealed = (self._buffer.done(), self._appended_zxid)
        self._buffer = Writer()
        return self._appended_zxid

    def flush(self, durable: Callable[[], None] = nothing_more) -> None:
        """As `Log.flush`.

        Raises:
            StorageFailed: the process must exit.
        """
        data, zxid = self._sealed
        if data:
            self._write(group(self._flushed_zxid, data))
            self._flushed_zxid = zxid
            self._sealed = (b"", zxid)
        durable()

    def _write(self, data: bytes) -> None:
        with failing_storage("flushing the journal", self.directory):
            if self._end + len(data) > self._allocated:
                self._file.fallocate(
                    self._allocated, max(_PREALLOCATE_BYTES, self._end + len(data) - self._allocated)
                )
                self._allocated = max(self._file.size(), self._end + len(data))
            write_fully(self._file, [data], self._end)
            self._file.fdatasync()
        self._end += len(data)
        self.bytes_since_snapshot += len(data)

    def roll(self) -> None:
        """Starts a new file. Call it before each snapshot, while no flush runs."""
        with failing_storage("starting a journal file", self.directory):
            name = self.directory / f"journal.{self._flushed_zxid:016x}"
            if not self._end:  # this one is still empty
                return
            self._file.ftruncate(self._end)
            self._file.fsync()
            self._file.close()
            self._file, self._path = self._files.open(name, "replace"), name
            self._files.sync_directory(self.directory)
        self._end = self._allocated = 0
        self.bytes_since_snapshot = 0

    def open_snapshot(self) -> File:
        """The file for the frames of a snapshot; then call `finish_snapshot`."""
        with failing_storage("writing a snapshot", self.directory):
            return self._files.open(self.directory / "snapshot.new", "replace")

    def discard_snapshot(self) -> None:
        """Frees the space of a snapshot that could not be finished."""
        with contextlib.suppress(OSError):
            self._files.remove(self.directory / "snapshot.new")

    def finish_snapshot(self, file: File, zxid: int) -> None:
        """Renames the snapshot, and deletes older files. May run in any thread."""
        with failing_storage("writing a snapshot", self.directory):
            file.fsync()
            file.close()
            self._files.rename(self.directory / "snapshot.new", self.directory / f"snapshot.{zxid:016x}")
            self._files.sync_directory(self.directory)
            self._snapshot_zxid = zxid
            remove_superfluous(self._files, self.directory)

    def check_files(self) -> None:
        """Checks that a restart would find the journal and the newest snapshot.

        Raises:
            StorageFailed: a file was removed or replaced, or an I/O error.
        """
        needed, end = self._snapshot_zxid, self._end
        try:
            check_named(self._files, self._path, self._file, end)
            self._probe.check(self._path, self._file, end)
            with checking(self.directory):
                if needed and max(_numbered(self._files, self.directory, "snapshot"), default=0) < needed:
                    raise FileLost(self.directory / f"snapshot.{needed:016x}", "removed")
            self._lock.renew(self._files, self.directory)
        except FileLost as lost:
            raise FileLost(lost.path, lost.how, _REMEDY) from lost

    def close(self) -> None:
        """Unflushed transactions are lost; they were not acknowledged."""
        self._file.close()
        self._lock.release()


def open_journal(
    directory: Path, *, tick_ms: int = TICK_MS, now_ms: int = 0, files: Files | None = None
) -> tuple[Journal, ServerState[Any], Recovered]:
    """Creates the directory if it is missing.

    Raises:
        StorageRefused: another process uses it, or acknowledged writes are missing.
        StorageFailed: the disk failed.
    """
    files = RealFiles() if files is None else files
    with failing_storage("opening the journal", directory):
        files.make_directory(directory)
        lock = DirectoryLock.take(files, directory)
        try:
            return _open(directory, lock, files, tick_ms, now_ms)
        except BaseException:
            lock.release()
            raise


def _open(
    directory: Path, lock: DirectoryLock, files: Files, tick_ms: int, now_ms: int
) -> tuple[Journal, ServerState[Any], Recovered]:
    state: ServerState[Any]
    snapshots = _numbered(files, directory, "snapshot")
    if snapshots:
        state = _read_snapshot(files, directory / f"snapshot.{snapshots[-1]:016x}", tick_ms, now_ms)
    else:
        state = ServerState(tick_ms=tick_ms)
    snapshot_zxid = state.last_zxid
    notes: list[str] = []
    replayed, end = 0, 0
    starts = _numbered(files, directory, "journal")
    for index, start in enumerate(starts):
        is_last = index == len(starts) - 1
        if not is_last and starts[index + 1] <= snapshot_zxid:
            continue
        path = directory / f"journal.{start:016x}"
        found = _scan(files, path, is_last=is_last)
        for transaction in found.transactions:
            if transaction.zxid > state.last_zxid:
                _replay(state, transaction, path, now_ms)
                replayed += 1
        end = found.end
        if found.torn is not None:
            notes.append(f"{path.name}: {found.torn}; truncated: it was not acknowledged")
    name = directory / f"journal.{starts[-1] if starts else state.last_zxid:016x}"
    file = files.open(name, "update")
    if file.size() > end:
        file.ftruncate(end)
    file.fsync()
    files.sync_directory(directory)
    journal = Journal(directory, lock, files, file, end, state.last_zxid)
    return journal, state, Recovered(snapshot_zxid, replayed, tuple(notes))


def _replay(state: ServerState[Any], transaction: Transaction, path: Path, now_ms: int) -> None:
    if transaction.zxid != state.last_zxid + 1:
        raise JournalRefused(
            f"The journal has a gap between zxid {state.last_zxid:#x} and {transaction.zxid:#x}.",
            where=path,
            why="a file is missing",
            remedy=_REMEDY,
        )
    try:
        state.replay(transaction, now_ms=now_ms)
    except (KeyError, InvariantViolated) as e:
        raise JournalRefused(
            f"Transaction {transaction.zxid:#x} cannot be applied to the tree.",
            where=path,
            why=f"{type(e).__name__}: {e}",
            remedy=_REMEDY,
        ) from None


def _scan(files: Files, path: Path, *, is_last: bool) -> Scan:
    try:
        found = scan(read_whole(files, path))
        if found.torn is not None and not is_last:
            raise Damaged(found.end, found.torn)
    except Damaged as e:
        raise JournalRefused(
            "The journal is damaged: writes that were acknowledged are lost.",
            where=f"{path}, byte {e.position}",
            why=str(e),
            remedy=_REMEDY,
        ) from None
    return found


def _read_snapshot(files: Files, path: Path, tick_ms: int, now_ms: int) -> ServerState[Any]:
    nodes: dict[str, Node] = {}
    sessions: list[tuple[int, int, bytes]] = []
    zxid, count = -1, -1
    try:
        for kind, rows in snapshot_frames(read_whole(files, path)):
            reader = Reader(rows)
            if kind == ROWS:
                nodes.update(read_nodes(reader))
            elif kind == SESSIONS:
                sessions += read_sessions(reader)
            elif kind == END:
                zxid, count = reader.i64(), reader.i64()
        if count != len(nodes):
            raise Damaged(0, f"its footer counts {count} znodes, but it has {len(nodes)}")
        tree = ZnodeTree(nodes)
    except (Damaged, RemoteProtocolError, InvariantViolated) as e:
        raise JournalRefused(
            "The newest snapshot is damaged.", where=path, why=str(e), remedy=_REMEDY
        ) from None
    state: ServerState[Any] = ServerState(tree, tick_ms=tick_ms, last_zxid=zxid)
    for session, timeout_ms, password in sessions:
        state.sessions.add(session, timeout_ms, password, now_ms)
    return state


def remove_superfluous(files: Files, directory: Path) -> None:
    """Deletes older snapshots, and journals that end before the newest snapshot."""
    snapshots = _numbered(files, directory, "snapshot")
    for zxid in snapshots[:-1]:
        files.remove(directory / f"snapshot.{zxid:016x}")
    starts = _numbered(files, directory, "journal")
    for start, following in pairwise(starts):
        if snapshots and following <= snapshots[-1]:
            files.remove(directory / f"journal.{start:016x}")
    files.sync_directory(directory)


def _numbered(files: Files, directory: Path, kind: str) -> list[int]:
    """The zxids in the names of such files, lowest first."""
    numbers = []
    for name in files.names(directory):
        head, dot, digits = name.partition(".")
        if head == kind and dot and len(digits) == 16:
            try:
                numbers.append(int(digits, 16))
            except ValueError:
                continue
    return sorted(numbers)
