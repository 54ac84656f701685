"""The learner: it counts votes. It stores nothing, since the acceptors keep every chosen value."""

from quorate.lab.protocols.paxos.messages import Ballot, Vote, is_majority
from quorate.lab.protocols.process import Effects
from quorate.metadata.ids import NodeId


class Learner:
    """Counts votes to learn the chosen value of each slot. Each learned vote is a result in the effects."""

    def __init__(self, acceptors: int) -> None:
        self.chosen: dict[int, Vote] = {}
        self.end = 0
        """The first slot whose value is unknown."""
        self._acceptors = acceptors
        self._voters: dict[int, dict[Ballot, set[NodeId]]] = {}

    def count(self, acceptor: NodeId, vote: Vote, effects: Effects) -> bool:
        """Returns whether this vote completes a majority."""
        if vote.slot in self.chosen:
            return False
        # Votes of different ballots do not add up, even for one value: a ballot between them may still win.
        voters = self._voters.setdefault(vote.slot, {}).setdefault(vote.ballot, set())
        voters.add(acceptor)
        if not is_majority(len(voters), self._acceptors):
            return False
        self.learn(vote, effects)
        return True

    def learn(self, vote: Vote, effects: Effects) -> None:
        if vote.slot in self.chosen:
            return
        self.chosen[vote.slot] = vote
        self._voters.pop(vote.slot, None)
        while self.end in self.chosen:
            self.end += 1
        effects.results.append(vote)
        effects.notes.append(f"learns that {vote.value or 'a no-op'} is chosen")
