"""Records on disk that a node has met a *successor*: a quorum that replaced its own in a recovery or restore
(shell).

`quorate storage forget-successor` deletes that file.

Safety rule, for controllers and for the members of an ensemble: a node that has seen a successor does not serve,
even with a majority, after a restart, or when the successor stops responding. Otherwise: two of three voters return
after a recovery on the third, and stop serving. They are restarted while the third is unreachable, elect a leader,
and acknowledge writes that the successor's clients never see.
"""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import structlog

from quorate.metadata.files import Files, RealFiles, failing_storage, read_whole, replace_file
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.layout import SUCCESSOR

FORGET: Final = "`quorate storage forget-successor`"

_log = structlog.get_logger("node")


class MetSuccessors:
    """Stores the successor quorums that a node has met, in a file of its data directory.

    The file names the node's own quorum, so it does not affect a later log in that directory.
    """

    def __init__(self, directory: Path, own_quorum: str, files: Files | None = None) -> None:
        """Reads the file. Raises StorageRefused if it is damaged, and StorageFailed after an I/O error."""
        self._files = files or RealFiles()
        self._path = directory / SUCCESSOR
        self._own_quorum = own_quorum
        self.by_address: Mapping[str, str] = self._read()
        """The name of each successor, by the address or the server line at which it was met."""

    def note(self, address: str, successor: str | None) -> None:
        """Records the successor that has responded at this address, or None if the node there belongs to none."""
        if self.by_address.get(address) == successor:
            return
        others = {where: name for where, name in self.by_address.items() if where != address}
        self.by_address = others if successor is None else others | {address: successor}
        try:
            if self.by_address:
                content = json.dumps({"quorum": self._own_quorum, "successors": self.by_address})
                replace_file(self._files, self._path, f"{content}\n".encode())
            else:
                _remove(self._files, self._path)
        except OSError as error:  # a full disk must not make the node go on serving
            _log.error("cannot store which successor it has met", file=str(self._path), why=error.strerror)

    def _read(self) -> dict[str, str]:
        with failing_storage("Reading the file", self._path):
            try:
                content = read_whole(self._files, self._path)
            except FileNotFoundError:
                return {}
        try:
            stored = json.loads(content)
            if stored["quorum"] != self._own_quorum:
                return {}
            return {address: str(name) for address, name in stored["successors"].items()}
        except ValueError, KeyError, TypeError, AttributeError, RecursionError:
            raise StorageRefused(
                f"The file {SUCCESSOR} is damaged",
                where=self._path,
                why="a node writes it when a recovery or a restore has replaced its quorum",
                remedy=f"if no other quorum of this cluster may run, run {FORGET}",
            ) from None


def forget_successors(files: Files, directory: Path) -> bool:
    """Lets a stopped node serve its log again. Returns whether it had met a successor.

    Raises:
        DirectoryLocked: the node is running. StorageFailed: an I/O error.
    """
    with DirectoryLock.held(files, directory), failing_storage("Removing the file", directory / SUCCESSOR):
        if SUCCESSOR not in files.names(directory):
            return False
        _remove(files, directory / SUCCESSOR)
        return True


def _remove(files: Files, path: Path) -> None:
    files.remove(path)
    files.sync_directory(path.parent)
