"""Writes and reads backups of a ZooKeeper ensemble's znode tree."""

import pathlib
from typing import Any

import attrs

from quorate.admin.text.wording import plural
from quorate.disks.metadata_logs.backup_file import (
    BackupFile,
    backup_content,
    read_backup_file,
    write_backup_file,
)
from quorate.disks.metadata_logs.member_log import TreeBuilder, replay_tree
from quorate.ensemble.storage.conversion import snapshot_batches
from quorate.metadata.records import SnapshotHeaderRecord
from quorate.zookeeper.state import ServerState


@attrs.frozen(kw_only=True)
class TreeSummary:
    """The last zxid and the size of an ensemble's tree."""

    zxid: int
    znodes: int
    sessions: int
    ephemerals: int

    @classmethod
    def of(cls, state: ServerState[Any]) -> TreeSummary:
        return cls(
            zxid=state.last_zxid,
            znodes=len(state.tree),
            sessions=len(state.sessions),
            ephemerals=sum(map(len, state.tree.owned.values())),
        )

    def document(self) -> dict[str, Any]:
        return {**attrs.asdict(self), "zxid": f"{self.zxid:#x}"}

    def text(self) -> str:
        sessions = f"{plural(self.sessions, 'session')} with {plural(self.ephemerals, 'ephemeral znode')}"
        return f"{plural(self.znodes, 'znode')} at zxid {self.zxid:#x}; {sessions}"


@attrs.frozen(kw_only=True)
class TreeBackup(BackupFile):
    """An ensemble's backup, with a summary of its replayed tree."""

    tree: TreeSummary
    time_ms: int

    def document(self) -> dict[str, Any]:
        return {
            "cluster_id": self.cluster_id,
            "snapshot_id": str(self.snapshot_id),
            "bytes": self.size,
            "time_ms": self.time_ms,
            **self.tree.document(),
            "sha256": self.sha256,
            "image_digest": self.image_digest,
        }

    def lines(self) -> list[str]:
        return [
            f"Ensemble      {self.cluster_id}",
            f"Snapshot      {self.snapshot_id}: {self.size:,} bytes",
            f"Tree          {self.tree.text()}",
            f"SHA-256       {self.sha256}",
            f"Tree digest   {self.image_digest}",
            *self.confirmation_lines(),
        ]


def write_tree_backup(
    path: pathlib.Path,
    cluster_id: str,
    tree: TreeBuilder,
    leader_confirmed: bool | None = None,
    *,
    history_id: int | None = None,
) -> TreeBackup:
    """Writes a backup, then reads it back and verifies it. It empties `tree`, so that only one tree is in memory.

    Raises:
        Refused: the file exists, or the written file differs from the tree.
    """
    for session in tree.state.sessions.values():
        session.password = b""  # it would resume a session of the running ensemble
    batches = snapshot_batches(tree.state, tree.end, None)
    write_backup_file(
        path,
        backup_content(
            cluster_id,
            tree.end,
            batches,
            tree.digest(),
            is_of_ensemble=True,
            leader_confirmed=leader_confirmed,
            history_id=history_id,
        ),
    )
    tree.state = ServerState()
    return replay_tree_backup(path, read_backup_file(path))[0]


def replay_tree_backup(path: pathlib.Path, file: BackupFile) -> tuple[TreeBackup, ServerState[Any]]:
    """Replays an ensemble's backup. Raises `Refused` if it is damaged or is a backup of cluster metadata."""
    state = replay_tree(path, file).state
    headers = [record for record in file.batches[0].records() if isinstance(record, SnapshotHeaderRecord)]
    backup = TreeBackup(
        **attrs.asdict(file, recurse=False),
        tree=TreeSummary.of(state),
        time_ms=headers[0].last_contained_log_timestamp,
    )
    return backup, state
