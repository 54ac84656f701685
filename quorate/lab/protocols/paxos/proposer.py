"""The proposer: it wins a ballot in phase 1, and proposes at most one value for each slot in phase 2."""

import enum
from collections.abc import Iterable, Sequence

import attrs

from quorate.lab.protocols.paxos.messages import (
    NO_BALLOT,
    NO_OP,
    Accept,
    Ballot,
    Prepare,
    Promise,
    Vote,
    is_majority,
)
from quorate.lab.protocols.process import Effects
from quorate.metadata.ids import NodeId


class Phase(enum.Enum):
    IDLE = "idle"
    PREPARING = "phase 1"
    PROPOSING = "phase 2"


@attrs.frozen
class RoundUsed:
    """The disk record of a used round. Reusing a ballot after a restart could propose a second value in it."""

    round: int


class Proposer:
    """A proposer's current ballot, the promises that it has received, and its proposals."""

    def __init__(self, node_id: NodeId, acceptors: Sequence[NodeId], disk: Iterable[object]) -> None:
        self.phase = Phase.IDLE
        self.ballot = NO_BALLOT
        self.promises: dict[NodeId, Promise] = {}
        self.proposals: dict[int, Vote] = {}
        """The proposals of this ballot, by slot."""
        self.next_slot = 0
        self._id = node_id
        self._acceptors = acceptors
        self._highest_round = max(
            (record.round for record in disk if isinstance(record, RoundUsed)), default=0
        )

    def prepare(self, first_slot: int, effects: Effects) -> None:
        """Begins phase 1 with a ballot above all that it has seen."""
        self._highest_round += 1
        self.phase, self.ballot = Phase.PREPARING, Ballot(self._highest_round, self._id)
        self.promises, self.proposals, self.next_slot = {}, {}, first_slot
        effects.store.append(RoundUsed(self._highest_round))
        effects.broadcast(self._acceptors, Prepare(self.ballot, first_slot))
        effects.notes.append(f"asks for promises for ballot {self.ballot}")

    def count(self, acceptor: NodeId, promise: Promise, effects: Effects) -> bool:
        """Returns whether this promise completes phase 1."""
        if self.phase is not Phase.PREPARING or promise.ballot != self.ballot:
            return False
        self.promises[acceptor] = promise
        if not is_majority(len(self.promises), len(self._acceptors)):
            return False
        self.phase = Phase.PROPOSING
        highest = self._highest_votes()
        for slot in range(self.next_slot, max(highest, default=-1) + 1):
            value = highest[slot].value if slot in highest else NO_OP
            if value != NO_OP:
                effects.notes.append(f"adopts {value}: a promise reports a vote for it, so it may be chosen")
            self.propose(value, effects)
        return True

    def propose(self, value: str, effects: Effects) -> None:
        """Runs phase 2 for the next slot."""
        vote = self.proposals[self.next_slot] = Vote(self.ballot, self.next_slot, value)
        self.next_slot += 1
        effects.broadcast(self._acceptors, Accept(vote))
        effects.notes.append(f"proposes {value or 'a no-op'} in ballot {self.ballot}")

    def observe(self, ballot: Ballot, effects: Effects) -> bool:
        """Notes a ballot of any proposer. Returns whether it ends this proposer's ballot."""
        self._highest_round = max(self._highest_round, ballot.round)
        if self.phase is Phase.IDLE or ballot <= self.ballot:
            return False
        self.phase = Phase.IDLE
        effects.notes.append(f"gives up ballot {self.ballot}: {ballot} is higher")
        return True

    def _highest_votes(self) -> dict[int, Vote]:
        """Returns each slot's reported vote with the highest ballot. If a value is chosen, that vote has it."""
        votes = sorted(vote for promise in self.promises.values() for vote in promise.votes)
        return {vote.slot: vote for vote in votes}
