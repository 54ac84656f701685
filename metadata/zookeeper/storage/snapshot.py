"""Encodes a consistent snapshot of the tree while it keeps changing (pure).

Frames are bounded by count and by bytes, so that requests do not wait long. A znode that is about to change is copied
first, without its data (`ZnodeTree.before_change`), so the snapshot is the tree at the start.
"""

import copy
from typing import Any, Final

from quorate.metadata.errors import check
from quorate.metadata.zookeeper.jute import Writer
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.storage.journal_format import ROWS, SESSIONS, end_of_snapshot, frame
from quorate.metadata.zookeeper.storage.records import write_node, write_session
from quorate.metadata.zookeeper.tree import Node

FRAME_BYTES: Final = 256 * 1024
"""A frame ends with the znode that reaches this size."""


class SnapshotEncoder:
    """Active until `next_frame` returns None, or `close`."""

    def __init__(self, state: ServerState[Any]) -> None:
        check(state.tree.before_change is None, "another snapshot is in progress")
        self.zxid: Final = state.last_zxid
        self._tree: Final = state.tree
        self._paths = list(state.tree.nodes)
        self._written = 0
        self._originals: dict[str, Node] = {}
        self._sessions = list(state.sessions.sessions.values())
        self._started = self._ended = False
        state.tree.before_change = self._keep_original

    def next_frame(self, max_rows: int) -> bytes | None:
        """The next frame of the file; None: complete."""
        if self._ended:
            return None
        if self._sessions or not self._started:
            self._started = True
            return self._sessions_frame(max_rows)
        if self._written < len(self._paths):
            return self._nodes_frame(max_rows)
        self.close()
        return end_of_snapshot(self.zxid, len(self._paths))

    def close(self) -> None:
        self._ended = True
        self._tree.before_change = None

    def _sessions_frame(self, max_rows: int) -> bytes:
        rows = Writer().raw(SESSIONS)
        for session in self._sessions[:max_rows]:
            write_session(rows, session)
        del self._sessions[:max_rows]
        return frame(rows.done())

    def _nodes_frame(self, max_rows: int) -> bytes:
        rows = Writer().raw(ROWS)
        for path in self._paths[self._written : self._written + max_rows]:
            write_node(rows, path, self._originals.get(path) or self._tree.nodes[path])
            self._written += 1
            if len(rows) >= FRAME_BYTES:
                break
        return frame(rows.done())

    def _keep_original(self, path: str) -> None:
        node = self._tree.nodes[path]
        if node.czxid <= self.zxid and path not in self._originals:
            self._originals[path] = copy.copy(node)
