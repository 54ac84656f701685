"""The persistent election state: the content of the quorum-state file (pure)."""

import uuid
from typing import Final

import attrs

from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey

BEGAN_UNKNOWN: Final = -1
"""A log from before history ids is older than all that have one."""
MAX_EPOCH: Final = 2**31 - 1
"""Epochs are sent and stored in 32 bits. They order the log, so they cannot wrap around."""
NOT_BEGUN: Final = 2**63 - 1
"""A log without a commit is younger than all that have one."""


@attrs.frozen
class ElectionState:
    """The epoch, its leader if known, and this replica's one vote in it.

    Vote and leader are stored together (KIP-996): a follower that becomes Prospective must still know that it has
    voted in this epoch.
    """

    epoch: Epoch
    leader_id: NodeId | None = None
    voted: ReplicaKey | None = None
    was_voter: bool = attrs.field(default=False, eq=False)
    """Whether this directory was ever a voter: if it is none now, it was removed (`joining`). Not compared, because it
    is no part of an election."""
    origin: Offset | None = attrs.field(default=None, eq=False)
    """Where the log of a first voter ended when its directory was created (`history_ids`)."""
    history_id: int | None = attrs.field(default=None, eq=False)
    participants: frozenset[uuid.UUID] = attrs.field(default=frozenset(), eq=False)
    """The directory ids of the voters that are known to have stored a committed record (`participants`)."""
    has_lost_log: bool = attrs.field(default=False, eq=False)
    """Whether this directory replaces a lost one with the same id, and has not caught up yet."""

    @property
    def log_began_ms(self) -> int:
        """Orders logs by their age. The history id is the time of a log's first commit."""
        if self.history_id is not None:
            return self.history_id
        return BEGAN_UNKNOWN if self.origin is None else NOT_BEGUN

    @classmethod
    def primordial(cls) -> "ElectionState":
        """Epoch 0, which never has a leader or records."""
        return cls(Epoch(0))
