"""The acceptor: the memory of Paxos. It stores each promise and each vote before it responds."""

from collections.abc import Iterable

from quorate.lab.protocols.paxos.messages import NO_BALLOT, Accepted, Ballot, Prepare, Promise, Rejected, Vote
from quorate.lab.protocols.process import Effects


class Acceptor:
    """An acceptor's promise and votes. One promise covers all slots."""

    def __init__(self, disk: Iterable[object]) -> None:
        self.promised = NO_BALLOT
        self.votes: dict[int, Vote] = {}
        """The latest vote of each slot."""
        for record in disk:
            self._apply(record)

    def prepare(self, prepare: Prepare, effects: Effects) -> Promise | Rejected:
        if prepare.ballot < self.promised:
            effects.notes.append(f"rejects Prepare {prepare.ballot}: it has promised {self.promised}")
            return Rejected(self.promised)
        if prepare.ballot > self.promised:
            self._store(prepare.ballot, effects)
            effects.notes.append(f"promises to reject ballots below {prepare.ballot}")
        votes = tuple(vote for slot, vote in self.votes.items() if slot >= prepare.first_slot)
        return Promise(prepare.ballot, votes)

    def accept(self, vote: Vote, effects: Effects) -> Accepted | Rejected:
        if vote.ballot < self.promised:
            effects.notes.append(f"rejects Accept {vote.ballot}: it has promised {self.promised}")
            return Rejected(self.promised)
        if self.votes.get(vote.slot) != vote:
            self._store(vote, effects)
            effects.notes.append(f"votes for {vote.value or 'a no-op'} in ballot {vote.ballot}")
        return Accepted(vote)

    def _store(self, record: Ballot | Vote, effects: Effects) -> None:
        effects.store.append(record)
        self._apply(record)

    def _apply(self, record: object) -> None:
        if isinstance(record, Ballot):
            self.promised = record
        elif isinstance(record, Vote):
            # A vote is a promise too. Otherwise a late Accept of a lower ballot could replace it.
            self.promised = record.ballot
            self.votes[record.slot] = record
