"""Rebuilds the znode tree and sessions from the data directory or backup of a Quorate ZooKeeper server (an ensemble
member), and computes their digest.
"""

import hashlib
import pathlib
from collections.abc import Callable, Iterable
from typing import Any, Final

from quorate.disks.metadata_logs.backup_file import (
    BackupFile,
    check_digest,
    is_backup,
    read_backup_file,
    replaying,
)
from quorate.disks.metadata_logs.offline_log import LogFiles, read_consistently
from quorate.disks.metadata_logs.salvage import Salvage, salvage
from quorate.ensemble.records import read_entry, write_node
from quorate.ensemble.snapshot import load_state
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.ids import LOG_START, OffsetAndEpoch
from quorate.metadata.path_checks import is_dir, is_file
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import finish
from quorate.raft.log.layout import snapshot_id_of
from quorate.zookeeper.jute import Writer
from quorate.zookeeper.state import ServerState

_DIGEST_BYTES: Final = 32


class TreeBuilder:
    """Builds a znode tree by replaying a snapshot and batches. Raises `InvariantViolated` where a member would."""

    def __init__(self) -> None:
        self.state: ServerState[Any] = ServerState()
        self.end = LOG_START
        """The end offset and epoch of what has been replayed."""

    def load_snapshot(self, id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> None:
        self.state = ServerState()  # one tree in memory is enough
        self.state, self.end = finish(load_state(batches)), id

    def replay_until(self, files: LogFiles, offset: int) -> None:
        """Replays the log up to `offset`, or up to the first gap."""
        for batch in files.batches(self.end.offset):
            if batch.base_offset != self.end.offset or batch.end_offset > offset:
                return
            self.add(batch)

    def add(self, batch: RecordBatch) -> None:
        try:
            for record in () if batch.is_control else batch.records():
                if not isinstance(record, OpaqueRecord):
                    raise RemoteProtocolError(f"{type(record).__name__} is not a record of an ensemble")
                entry = finish(read_entry(record.data))
                finish(self.state.apply(entry.transaction, lambda *_: None))
                if entry.number and (session := self.state.sessions.get(entry.transaction.session)):
                    session.number = entry.number
        except (RemoteProtocolError, KeyError) as error:
            raise InvariantViolated(
                f"the batch at offset {batch.base_offset} cannot be applied: {error!r}"
            ) from error
        self.end = batch.end

    def digest(self) -> str:
        """Returns a digest of the znodes and sessions that does not depend on their order."""
        state = self.state
        total = _hashed(repr((state.last_zxid, state.is_bootstrapped)).encode())
        for path, node in state.tree.nodes.items():
            row = Writer()
            write_node(row, path, node)
            total += _hashed(row.done())
        for session_id, details in state.sessions.items():
            total += _hashed(
                repr(
                    (session_id, details.timeout_ms, details.password, details.attachment, details.number)
                ).encode()
            )
        return (total % (1 << 8 * _DIGEST_BYTES)).to_bytes(_DIGEST_BYTES).hex()


def read_state(path: pathlib.Path, warn: Callable[[Iterable[str]], None] | None = None) -> ServerState[Any]:
    """Reads the server state from a member's directory (even a running one), a snapshot, or an ensemble's backup.

    The last records of a directory may not be committed. `warn` gets the damage that has cost no record.

    Raises:
        Refused, StorageRefused: it is none of these, or damage has cost records.
    """
    if is_backup(path):
        return replay_tree(path, read_backup_file(path)).state
    files = LogFiles.at(path)
    if (id := snapshot_id_of(path.name)) is not None and is_file(path):
        tree = TreeBuilder()
        try:
            tree.load_snapshot(id, files.snapshot_batches(id))
        except InvariantViolated as error:
            raise Refused("This file has no tree of znodes.", where=str(path), why=str(error)) from None
        return tree.state
    salvaged, tree = read_consistently(path, lambda: _read_member(path))
    if warn is not None:
        warn(salvaged.damage)
    return tree.state


def _read_member(path: pathlib.Path) -> tuple[Salvage, TreeBuilder]:
    salvaged = salvage(path) if is_dir(path) else None
    if salvaged is None or not salvaged.is_member:
        raise Refused(
            "This is not the directory of a ZooKeeper member.",
            where=str(path),
            remedy="name a member's dataDir, or its dataLogDir if it has one;\n"
            "`quorate image ls --directory` reads the metadata of a controller or a broker",
        )
    salvaged.check_complete()
    return salvaged, salvaged_tree(salvaged)


def salvaged_tree(salvaged: Salvage) -> TreeBuilder:
    """Replays the log of a member. Raises as `Salvage.replay_into`."""
    tree = TreeBuilder()
    salvaged.replay_into(tree)
    return tree


def replay_tree(path: pathlib.Path, file: BackupFile) -> TreeBuilder:
    """Replays an ensemble's backup. Raises `Refused` if it is damaged or is a backup of cluster metadata."""
    if not file.is_of_ensemble:
        raise Refused(
            "This is the backup of a cluster's metadata.",
            where=str(path),
            why="it has no tree of znodes",
            remedy="`quorate console` reads it, and `quorate storage restore` makes a controller's directory of it",
        )
    tree = TreeBuilder()
    with replaying(path):
        tree.load_snapshot(file.snapshot_id, file.batches)
    check_digest(path, file, tree.digest())
    return tree


def _hashed(data: bytes) -> int:
    return int.from_bytes(hashlib.sha256(data).digest())
