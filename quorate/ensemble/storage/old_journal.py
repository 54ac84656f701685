"""Reads the directory of the ZooKeeper server of release 0.1, without changing it (shell, synchronous).

    journal.<last zxid before it, 16 hex digits>     frames of transactions
    snapshot.<its zxid, 16 hex digits>               the whole tree
    snapshot.new                                     an unfinished snapshot

The tree is the newest snapshot with all later transactions. Their zxids are consecutive, so a gap shows a lost file.
"""

import re
from collections.abc import Iterable
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final

from quorate.ensemble.storage.old_format import Damaged, Scan, read_snapshot, scan_journal
from quorate.ensemble.storage.source import SourceRefused, SourceTree
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.files import Files, read_whole
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Transaction

FENCE: Final = "snapshot.ffffffffffffffff"
"""A file that keeps releases 0.1 out. They take it for their newest snapshot, find it damaged, and do not start."""
_NAME: Final = re.compile(r"(journal|snapshot)\.[0-9a-f]{16}|snapshot\.new")
_REMEDY: Final = (
    "restore a copy of the directory; or a dump that was made with\n"
    "`quorate zookeeper dump` can be loaded into an empty server with `quorate zookeeper load`"
)


def old_files(names: Iterable[str]) -> list[str]:
    """Returns those of the names that belong to releases 0.1. They are sorted, and so each kind is in zxid order."""
    return sorted(name for name in names if _NAME.fullmatch(name) and name != FENCE)


def read_old_directory(files: Files, directory: Path) -> SourceTree:
    """Returns the tree and the sessions that the old server would have started with.

    Raises:
        SourceRefused: acknowledged writes are missing.
        OSError: a file cannot be read.
    """
    names = old_files(files.names(directory))
    journals = [name for name in names if name.startswith("journal.")]
    snapshots = [name for name in names if name.startswith("snapshot.") and name != "snapshot.new"]
    snapshot = max(snapshots, default=None)
    state: ServerState[Any] = ServerState() if snapshot is None else _snapshot(files, directory / snapshot)
    snapshot_zxid = state.last_zxid
    notes = []
    for name, next_name in zip_longest(journals, journals[1:]):
        is_last = next_name is None
        if not is_last and _zxid_of(next_name) <= snapshot_zxid:
            continue  # the snapshot has all of its transactions
        path = directory / name
        if _zxid_of(name) > state.last_zxid:
            raise _gap_error(state, _zxid_of(name) + 1, path)
        scan = _scan(files, path, is_last=is_last)
        for transaction in scan.transactions:
            if transaction.zxid > state.last_zxid:
                _replay(state, transaction, path)
        if scan.torn is not None:
            notes.append(f"{name}: {scan.torn}; left out: it was not acknowledged")
    replayed = state.last_zxid - snapshot_zxid
    return SourceTree(state=state, snapshot=snapshot, replayed=replayed, notes=tuple(notes))


def _zxid_of(name: str) -> int:
    return int(name.removeprefix("journal."), 16)


def _gap_error(state: ServerState[Any], zxid: int, path: Path) -> SourceRefused:
    return SourceRefused(
        f"The journal has a gap between zxid {state.last_zxid:#x} and {zxid:#x}.",
        where=path,
        why="a file is missing",
        remedy=_REMEDY,
    )


def _replay(state: ServerState[Any], transaction: Transaction, path: Path) -> None:
    if transaction.zxid != state.last_zxid + 1:
        raise _gap_error(state, transaction.zxid, path)
    try:
        state.replay(transaction)
    except (KeyError, InvariantViolated) as error:
        raise SourceRefused(
            f"Transaction {transaction.zxid:#x} cannot be applied to the tree.",
            where=path,
            why=f"{type(error).__name__}: {error}",
            remedy=_REMEDY,
        ) from None


def _scan(files: Files, path: Path, *, is_last: bool) -> Scan:
    """Reads a journal file. A crash can tear only the last one, so an invalid end of an earlier one is damage."""
    try:
        scan = scan_journal(read_whole(files, path))
        if scan.torn is not None and not is_last:
            raise Damaged(scan.end, scan.torn)
    except Damaged as error:
        raise SourceRefused(
            "The journal is damaged: writes that were acknowledged are lost.",
            where=f"{path}, byte {error.position}",
            why=str(error),
            remedy=_REMEDY,
        ) from None
    return scan


def _snapshot(files: Files, path: Path) -> ServerState[Any]:
    try:
        return read_snapshot(read_whole(files, path))
    except Damaged as error:
        raise SourceRefused(
            "The newest snapshot is damaged.", where=path, why=str(error), remedy=_REMEDY
        ) from None
