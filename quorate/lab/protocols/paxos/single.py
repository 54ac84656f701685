"""Implements single-decree Paxos for the lab, with the proposer, acceptor and learner as separate simulated
processes. They choose one value, in slot 0.
"""

import random
from collections.abc import Iterable

import attrs

from quorate.lab.protocols.paxos.acceptor import Acceptor
from quorate.lab.protocols.paxos.learner import Learner
from quorate.lab.protocols.paxos.messages import Accept, Accepted, Prepare, Promise, Rejected
from quorate.lab.protocols.paxos.proposer import Phase, Proposer
from quorate.lab.protocols.process import DeadlineReached, Effects, Event, Received, WriteRequested
from quorate.metadata.ids import NodeId


@attrs.frozen(kw_only=True)
class SingleConfig:
    acceptors: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]
    timeout_ms: int = 1500
    backoff_ms: int = 0
    """The longest random wait after a rejection. Without it, two proposers can overtake each other forever."""


class ProposerProcess:
    """Tries higher and higher ballots until a majority votes in one of them."""

    def __init__(
        self, node_id: NodeId, config: SingleConfig, disk: Iterable[object], rng: random.Random
    ) -> None:
        self.proposer = Proposer(node_id, config.acceptors, disk)
        self.learner = Learner(len(config.acceptors))
        self.wanted = ""
        self.deadline_ms: int | None = None
        self._config = config
        self._rng = rng

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case WriteRequested(value):
                self.wanted, self.learner = value, Learner(len(self._config.acceptors))
                self._begin(now_ms, effects)
            case DeadlineReached():
                self._begin(now_ms, effects)
            case Received(sender, Promise() as promise):
                if self.proposer.count(sender, promise, effects) and not self.proposer.proposals:
                    self.proposer.propose(self.wanted, effects)
            case Received(sender, Accepted(vote)) if vote.ballot == self.proposer.ballot:
                if self.learner.count(sender, vote, effects):
                    self.proposer.phase, self.deadline_ms = Phase.IDLE, None
            case Received(_, Rejected(promised)):
                if self.proposer.observe(promised, effects):
                    self.deadline_ms = now_ms + self._rng.randint(0, self._config.backoff_ms)
            case _:
                pass
        return effects

    def _begin(self, now_ms: int, effects: Effects) -> None:
        self.proposer.prepare(0, effects)
        self.deadline_ms = now_ms + self._config.timeout_ms


class AcceptorProcess:
    """Responds to the proposer, and sends its votes to the learners too."""

    deadline_ms = None

    def __init__(self, config: SingleConfig, disk: Iterable[object]) -> None:
        self.acceptor = Acceptor(disk)
        self._learners = config.learners

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case Received(sender, Prepare() as prepare):
                effects.send.append((sender, self.acceptor.prepare(prepare, effects)))
            case Received(sender, Accept(vote)):
                response = self.acceptor.accept(vote, effects)
                effects.send.append((sender, response))
                if isinstance(response, Accepted):
                    effects.broadcast(self._learners, response)
            case _:
                pass
        return effects


class LearnerProcess:
    """Counts the acceptors' votes. If it misses them, it learns the value from the next ballot."""

    deadline_ms = None

    def __init__(self, config: SingleConfig) -> None:
        self.learner = Learner(len(config.acceptors))

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        if isinstance(event, Received) and isinstance(event.message, Accepted):
            self.learner.count(event.sender, event.message.vote, effects)
        return effects
