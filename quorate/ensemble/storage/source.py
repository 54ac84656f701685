"""Defines `SourceTree`, a znode tree with its sessions that was read for an import, a format conversion or a restore.

The readers raise `SourceRefused` if the data is incomplete or unsupported.
"""

from typing import Any

import attrs

from quorate.raft.log.errors import StorageRefused
from quorate.zookeeper.state import ServerState


class SourceRefused(StorageRefused):
    """The directory lacks acknowledged writes, or has data that a member cannot hold."""


@attrs.frozen(kw_only=True)
class SourceTree:
    """A tree with its sessions, as it was read from another directory or from a backup."""

    state: ServerState[Any]
    snapshot: str | None
    """The name of the snapshot's file, or None if the tree was built from logs alone."""
    replayed: int
    """The number of transactions that were applied after the snapshot."""
    notes: tuple[str, ...]
    """Lines for the operator about what was left out, or has no effect here."""
    new_cluster_id: str | None = None
    """The id of the ensemble that gets this tree, if it is the successor of another one."""
