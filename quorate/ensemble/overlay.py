"""Tracks the znode changes that the leader has proposed but not applied, so that later writes see them (pure).

The tree holds only what is committed. The leader validates a write on the overlay, and on the tree where the overlay
has no entry. That view does not change while a record is applied, because its entries leave the overlay only
afterwards.
"""

from collections import deque
from typing import Final

from quorate.ensemble.limits import MESSAGE_OVERHEAD
from quorate.ensemble.records import Entry
from quorate.metadata.steps import Steps, is_step_end
from quorate.metadata.values import value_class
from quorate.zookeeper.pending_write import PendingNode
from quorate.zookeeper.znodes import ErrorCode


@value_class
class _Proposal:
    """A record that is not applied yet."""

    entry: Entry
    data: bytes
    nodes: dict[str, PendingNode]
    """The state of the affected znodes after this record."""
    size_bytes: int
    changes: int


class Overlay:
    """The leader's unapplied records, and the znode states that they produce."""

    def __init__(self) -> None:
        self.nodes: Final[dict[str, PendingNode]] = {}
        """The state of each changed znode after the newest record, by path."""
        self.size_bytes = 0
        """The approximate memory of the records that are not applied yet."""
        self.changes = 0
        """The number of tree changes in those records. Each record counts at least once."""
        self._proposals: deque[_Proposal] = deque()

    def add(self, entry: Entry, data: bytes, nodes: dict[str, PendingNode]) -> None:
        """Takes the newest record. `data` is its encoded form."""
        size_bytes = len(data) + MESSAGE_OVERHEAD * (1 + len(nodes))
        # The end of a session is one change in the record, but removes all of its ephemeral znodes.
        changes = max(1, len(entry.transaction.changes), len(nodes))
        self.nodes.update(nodes)
        self.size_bytes += size_bytes
        self.changes += changes
        self._proposals.append(_Proposal(entry, data, nodes, size_bytes, changes))

    def entry_of(self, data: bytes) -> Entry | None:
        """Returns the oldest record if it has these bytes. So the leader does not decode what it has encoded."""
        if self._proposals and self._proposals[0].data == data:
            return self._proposals[0].entry
        return None

    def syncs(self) -> int:
        """Returns the number of `sync` requests that wait for their commit."""
        return sum(_is_sync(proposal.entry) for proposal in self._proposals)

    def remove_applied(self, zxid: int) -> Steps[None]:
        """Drops the records up to this zxid, which the tree has now."""
        while self._proposals and self._proposals[0].entry.transaction.zxid <= zxid:
            proposal = self._proposals.popleft()
            self.size_bytes -= proposal.size_bytes
            self.changes -= proposal.changes
            for count, (path, node) in enumerate(proposal.nodes.items(), 1):
                # If a later record changes the znode again, later writes must still see that state.
                if self.nodes.get(path) is node:
                    del self.nodes[path]
                if is_step_end(count):
                    yield


def _is_sync(entry: Entry) -> bool:
    """Tells whether the entry is a sync: a client request that succeeds and changes nothing."""
    return entry.number != 0 and entry.error is ErrorCode.OK and not entry.transaction.changes
