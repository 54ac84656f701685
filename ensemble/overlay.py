"""The znodes that a leader's uncommitted records will change (pure).

The tree holds only what is committed. The leader validates on the overlay first, and on the tree where the overlay has
no entry. That view does not change while a record is applied, because its entries leave only afterwards.
"""

from collections import deque
from typing import Final, NamedTuple

from quorate.ensemble.connection import MESSAGE_OVERHEAD
from quorate.ensemble.records import Entry
from quorate.metadata.steps import Steps, is_step_end
from quorate.metadata.zookeeper.pending_write import PendingNode


class _Proposal(NamedTuple):
    entry: Entry
    data: bytes
    nodes: dict[str, PendingNode]
    size_bytes: int
    changes: int


class Overlay:
    def __init__(self) -> None:
        self.nodes: Final[dict[str, PendingNode]] = {}
        self.size_bytes = self.changes = 0
        """Of the records that are not applied yet."""
        self._proposals: deque[_Proposal] = deque()

    def add(self, entry: Entry, data: bytes, nodes: dict[str, PendingNode]) -> None:
        """`data`: the entry's bytes."""
        size_bytes = len(data) + MESSAGE_OVERHEAD * (1 + len(nodes))
        changes = max(1, len(entry.transaction.changes), len(nodes))  # the end of a session is one change
        self.nodes.update(nodes)
        self.size_bytes += size_bytes
        self.changes += changes
        self._proposals.append(_Proposal(entry, data, nodes, size_bytes, changes))

    def entry_of(self, data: bytes) -> Entry | None:
        """The oldest record, if it has these bytes. So the leader does not decode what it has encoded."""
        return self._proposals[0].entry if self._proposals and self._proposals[0].data == data else None

    def syncs(self) -> int:
        """The requests that wait for their commit, and neither change anything nor were refused."""
        entries = [one.entry for one in self._proposals]
        return sum(bool(one.number) and not (one.error or one.transaction.changes) for one in entries)

    def remove_applied(self, zxid: int) -> Steps[None]:
        while self._proposals and self._proposals[0].entry.transaction.zxid <= zxid:
            proposal = self._proposals.popleft()
            self.size_bytes -= proposal.size_bytes
            self.changes -= proposal.changes
            for done, (path, node) in enumerate(proposal.nodes.items(), 1):
                if self.nodes.get(path) is node:  # otherwise a later record changes it again
                    del self.nodes[path]
                if is_step_end(done):
                    yield
