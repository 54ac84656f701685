"""What the readers of other directories return, and how they refuse one."""

from typing import Any

import attrs

from quorate.metadata.raft.log.errors import StorageRefused
from quorate.metadata.zookeeper.state import ServerState


class SourceRefused(StorageRefused):
    """The directory lacks acknowledged writes, or has data that a member cannot hold."""


@attrs.frozen(kw_only=True)
class Source:
    state: ServerState[Any]
    snapshot: str | None
    """The name of the file that was read."""
    replayed: int
    """The transactions after it."""
    notes: tuple[str, ...]
    """What was left out, or has no effect."""
    new_cluster_id: str | None = None
    """The id of the ensemble that gets this tree, if it is the successor of another one."""
