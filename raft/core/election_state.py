"""Defines the content of the quorum-state file: the epoch, its leader and this replica's vote (pure).

The file also records whether this directory was ever a voter, and the ids that reveal a repeated format or restore.
"""

import uuid
from typing import Final

import attrs

from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey

BEGAN_UNKNOWN: Final = -1
"""The start time of a log that predates history ids. It sorts before every log that has an id."""
MAX_EPOCH: Final = 2**31 - 1
"""The highest epoch. Epochs are stored in 32 bits, and cannot wrap around because they order the log."""
NOT_BEGUN: Final = 2**63 - 1
"""The start time of a log without a commit. It sorts after every log that has one."""


@attrs.frozen
class ElectionState:
    """The epoch, its leader if known, this replica's vote in it, and the directory's history as a voter.

    Vote and leader are stored together (KIP-996): a follower that becomes Prospective must still know that it has
    voted in this epoch.
    """

    epoch: Epoch
    leader_id: NodeId | None = None
    voted: ReplicaKey | None = None
    was_voter: bool = attrs.field(default=False, eq=False)
    """Whether this directory was ever a voter, which tells a removed voter from a new observer (`joining`).
    Comparisons ignore it, because it is not part of an election.
    """
    origin: Offset | None = attrs.field(default=None, eq=False)
    """The log end offset of an initial voter when its directory was created (`history_ids`)."""
    history_id: int | None = attrs.field(default=None, eq=False)
    participants: frozenset[uuid.UUID] = attrs.field(default=frozenset(), eq=False)
    """The directory ids of the voters that are known to have stored a committed record (`participants`)."""
    has_lost_log: bool = attrs.field(default=False, eq=False)
    """Whether this directory replaces a lost one with the same id, and has not caught up yet."""

    @property
    def log_began_ms(self) -> int:
        """The time of the log's first commit, which is its history id. It orders logs by age."""
        if self.history_id is not None:
            return self.history_id
        return BEGAN_UNKNOWN if self.origin is None else NOT_BEGUN

    @classmethod
    def primordial(cls) -> ElectionState:
        """Returns the state of a new directory: epoch 0, which never has a leader or records."""
        return cls(Epoch(0))
