"""Multi-Paxos: a replicated log. The leader runs phase 1 once, and then only phase 2 for each value.

Heartbeats keep the other replicas from starting ballots. That serves progress only: two leaders are safe.
"""

import random
from collections.abc import Sequence

import attrs

from quorate.lab.protocols.paxos.acceptor import Acceptor
from quorate.lab.protocols.paxos.learner import Learner
from quorate.lab.protocols.paxos.messages import (
    Accept,
    Accepted,
    Ballot,
    CatchUp,
    Chosen,
    Heartbeat,
    Prepare,
    Promise,
    Rejected,
)
from quorate.lab.protocols.paxos.proposer import Phase, Proposer
from quorate.lab.protocols.process import DeadlineReached, Effects, Event, Received, WriteRequested
from quorate.metadata.ids import NodeId


@attrs.frozen(kw_only=True)
class MultiConfig:
    replicas: tuple[NodeId, ...]
    heartbeat_ms: int = 500
    timeout_ms: tuple[int, int] = (1000, 2000)
    """A replica starts a ballot when it has heard no leader for a random time in this range."""


class Replica:
    """Proposer, acceptor and learner in one process. It sends messages to itself as to any other replica."""

    def __init__(
        self, node_id: NodeId, config: MultiConfig, disk: Sequence[object], rng: random.Random, now_ms: int
    ) -> None:
        self.proposer = Proposer(node_id, config.replicas, disk)
        self.acceptor = Acceptor(disk)
        self.learner = Learner(len(config.replicas))
        self.deadline_ms = now_ms + rng.randint(*config.timeout_ms)
        self._others = [replica for replica in config.replicas if replica != node_id]
        self._config = config
        self._rng = rng
        self._overdue_end = 0
        """Slots below it were proposed before the last heartbeat."""

    @property
    def leads(self) -> bool:
        return self.proposer.phase is Phase.PROPOSING

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case Received(sender, message):
                self._receive(sender, message, now_ms, effects)
            case WriteRequested(value) if self.leads:
                self.proposer.propose(value, effects)
            case WriteRequested(value):
                effects.notes.append(f"rejects the write of {value}: it is not the leader")
            case DeadlineReached() if self.leads:
                self._heartbeat(now_ms, effects)
            case DeadlineReached():
                self.proposer.observe(self.acceptor.promised, effects)
                self.proposer.prepare(self.learner.end, effects)
                self._reset_election_timer(now_ms)
            case _:
                pass
        return effects

    def _receive(self, sender: NodeId, message: object, now_ms: int, effects: Effects) -> None:
        match message:
            case Prepare(ballot):
                effects.send.append((sender, self.acceptor.prepare(message, effects)))
                self._defer_to(ballot, now_ms, effects)
            case Promise():
                if self.proposer.count(sender, message, effects):
                    effects.notes.append(f"leads: a majority has promised {message.ballot} for all slots")
                    self._overdue_end = 0
                    self._heartbeat(now_ms, effects)
            case Accept(vote):
                effects.send.append((sender, self.acceptor.accept(vote, effects)))
                self._defer_to(vote.ballot, now_ms, effects)
            case Accepted(vote):
                if self.learner.count(sender, vote, effects):
                    effects.broadcast(self._others, Chosen((vote,)))
            case Rejected(promised):
                self._defer_to(promised, now_ms, effects)
            case Heartbeat(ballot) if ballot < self.acceptor.promised:
                effects.send.append((sender, Rejected(self.acceptor.promised)))
            case Heartbeat(ballot, end):
                self._defer_to(ballot, now_ms, effects)
                if self.learner.end < end:
                    effects.send.append((sender, CatchUp(self.learner.end)))
            case CatchUp(first_slot):
                missed = tuple(self.learner.chosen[slot] for slot in range(first_slot, self.learner.end))
                effects.send.append((sender, Chosen(missed)))
            case Chosen(votes):
                for vote in votes:
                    self.learner.learn(vote, effects)
            case _:
                pass

    def _heartbeat(self, now_ms: int, effects: Effects) -> None:
        """Sends a heartbeat, and repeats the proposals whose messages may have been lost."""
        effects.broadcast(self._others, Heartbeat(self.proposer.ballot, self.learner.end))
        for slot in range(self.learner.end, self._overdue_end):
            if slot not in self.learner.chosen:
                effects.broadcast(self._config.replicas, Accept(self.proposer.proposals[slot]))
        self._overdue_end = self.proposer.next_slot
        self.deadline_ms = now_ms + self._config.heartbeat_ms

    def _defer_to(self, ballot: Ballot, now_ms: int, effects: Effects) -> None:
        """Gives the owner of the highest ballot time to work."""
        self.proposer.observe(ballot, effects)
        if self.proposer.phase is Phase.IDLE and ballot >= self.acceptor.promised:
            self._reset_election_timer(now_ms)

    def _reset_election_timer(self, now_ms: int) -> None:
        self.deadline_ms = now_ms + self._rng.randint(*self._config.timeout_ms)
