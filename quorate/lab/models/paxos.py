"""Defines the lab models of single-value Paxos and Multi-Paxos. They run `protocols.paxos` on simulated hosts,
check its invariants, and describe the nodes and messages for the web page.
"""

from collections.abc import Callable, Sequence
from typing import Final, cast

import attrs

from quorate.lab.model import FAULTS, WRITE, Action, Click, Options
from quorate.lab.models.cluster import CALM, DUPLICATE, REORDER, Cluster, Host, in_row
from quorate.lab.models.paxos_invariants import PaxosInvariants
from quorate.lab.models.replicated_log import ReplicatedLog
from quorate.lab.protocols.paxos.acceptor import Acceptor
from quorate.lab.protocols.paxos.messages import (
    NO_BALLOT,
    NO_OP,
    Accept,
    Accepted,
    Chosen,
    Heartbeat,
    Prepare,
    Promise,
    Rejected,
    Vote,
)
from quorate.lab.protocols.paxos.multi import MultiConfig, Replica
from quorate.lab.protocols.paxos.proposer import Phase
from quorate.lab.protocols.paxos.single import AcceptorProcess, LearnerProcess, ProposerProcess, SingleConfig
from quorate.lab.protocols.process import Effects
from quorate.lab.scene import Durability, Entry, Look, MessageKind, NodeView, Outcome, Scene, Tone
from quorate.metadata.ids import NodeId
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule

Role = ProposerProcess | AcceptorProcess | LearnerProcess

PROPOSERS: Final = ("P1", "P2")
LEARNERS: Final = ("L1", "L2")
_LOOKS: Final[dict[Phase, Look]] = {
    Phase.IDLE: "plain",
    Phase.PREPARING: "candidate",
    Phase.PROPOSING: "leader",
}


class Paxos(Cluster[Role]):
    """Single-value Paxos with two proposers and two learners. The options are `acceptors` and `backoff_ms`."""

    log_title = "Votes and learned values"
    epoch_name = "ballot"
    committed_name = "learned"

    def __init__(self, seed: int, options: Options, world: WorldOptions = CALM) -> None:
        count = options.get("acceptors", 3)
        acceptors = tuple(f"A{index + 1}" for index in range(count))
        self.config = SingleConfig(
            acceptors=tuple(NodeId(3 + index) for index in range(count)),
            learners=(NodeId(3 + count), NodeId(4 + count)),
            backoff_ms=options.get("backoff_ms", 500),
        )
        self.actions = (
            *FAULTS,
            attrs.evolve(WRITE, label="Propose", only=PROPOSERS),
            Action("erase", "Erase its disk", when=("down",), only=acceptors),
            DUPLICATE,
            REORDER,
        )
        self.invariants = PaxosInvariants(count)
        self.learned: dict[str, str] = {}
        self.ballots = 0
        self._erased = False
        """Whether a disk was erased. The invariants assume durable disks, so they are then no longer checked."""
        super().__init__(seed, (*PROPOSERS, *acceptors, *LEARNERS), world)

    def boot(self, node_id: NodeId, disk: Sequence[object]) -> Role:
        if node_id in self.config.acceptors:
            return AcceptorProcess(self.config, disk)
        if node_id in self.config.learners:
            return LearnerProcess(self.config)
        return ProposerProcess(node_id, self.config, disk, self.rng)

    def apply(self, click: Click) -> None:
        if click.action == "erase":
            host = self.host(click.node)
            host.disk, host.process, self._erased = [], self.boot(host.id, ()), True
            self.say(host.name, "loses its disk, with its promise and its vote", "bad")
            return
        if click.action == "write":
            self.invariants.requested.add(click.value)
        super().apply(click)

    def follow(self, click: Click) -> Callable[[], Outcome]:
        if click.action != "write":
            return super().follow(click)

        def response() -> Outcome:
            proposal = f"You proposed {click.value} at {click.node}"
            vote = cast(ProposerProcess, self.host(click.node).process).learner.chosen.get(0)
            if vote is None:
                return Outcome(f"{proposal}. It knows no chosen value yet.")
            return Outcome(f"{proposal}. The chosen value is {vote.value}.", "good")

        return response

    def observe(self, host: Host[Role], effects: Effects) -> None:
        if host.name in PROPOSERS:
            self.ballots += len(effects.store)
        for result in effects.results:
            if isinstance(result, Vote):
                self.learned[host.name] = result.value
        if not self._erased:
            self.invariants.observe(host.name, effects)

    def label(self, message: object) -> tuple[str, MessageKind]:
        return _label(message)

    def view(self, host: Host[Role]) -> NodeView:
        process = host.process
        if isinstance(process, AcceptorProcess):
            acceptor, acceptors = process.acceptor, self.config.acceptors
            vote = acceptor.votes.get(0)
            return NodeView(
                host.name,
                "acceptor",
                badge=_promise(acceptor),
                note=f"It voted for {vote.value} in ballot {vote.ballot}." if vote else "It has not voted.",
                log=(_cell(vote, "disk"),) if vote else (),
                at=in_row(acceptors.index(host.id), len(acceptors), 0.5),
            )
        vote = process.learner.chosen.get(0)
        log = (_cell(vote, "committed"),) if vote else ()
        note = f"It knows that {vote.value} is chosen." if vote else "It knows no chosen value."
        x = 0.2 if host.name in (PROPOSERS[0], LEARNERS[0]) else 0.8
        if isinstance(process, LearnerProcess):
            badge = f"learned {vote.value}" if vote else ""
            return NodeView(host.name, "learner", "observer", badge=badge, note=note, log=log, at=(x, 1))
        proposer = process.proposer
        if proposer.phase is not Phase.IDLE:
            note = f"It is in {proposer.phase.value} of ballot {proposer.ballot}."
        look: Look = "plain" if proposer.phase is Phase.IDLE else "candidate"
        badge = f"wants {process.wanted}" if process.wanted else ""
        return NodeView(host.name, "proposer", look, badge=badge, note=note, log=log, at=(x, 0))

    def scene(self) -> Scene:
        values = sorted({*self.learned.values(), *self.invariants.chosen.values()})
        tone: Tone = "plain"
        summary = f"No value is chosen. Ballots so far: {self.ballots}."
        if len(values) == 1:
            tone, summary = "good", f"The value {values[0]} is chosen: a majority voted for it in one ballot."
        elif values:
            tone, summary = "bad", f"Agreement is broken: {' and '.join(values)} were each chosen."
        return Scene(self.views(), summary, tone, self.cut, links=self.links_to(*PROPOSERS, *LEARNERS))


class MultiPaxos(ReplicatedLog[Replica]):
    """A Multi-Paxos cluster. The option `timeout_ms` is the shortest election timeout.

    A write is acknowledged when the replica that received it learns that it is chosen.
    """

    epoch_name = "ballot"
    committed_name = "chosen"

    def __init__(
        self,
        seed: int,
        options: Options,
        world: WorldOptions = CALM,
        schedule: Schedule | None = None,
        prefix: str = "n",
    ) -> None:
        timeout_ms = options.get("timeout_ms", 1000)
        self._timeout_ms = (timeout_ms, timeout_ms + options.get("jitter_ms", timeout_ms))
        self._waiting: set[tuple[str, int, str]] = set()
        """Node, slot and value of the writes without a response."""
        self._learned: dict[tuple[str, int], Vote] = {}
        """The learned votes by node and slot. A node forgets them in a crash, but the values stay chosen."""
        super().__init__(seed, options, world, schedule, prefix)
        self.invariants = PaxosInvariants(len(self.hosts))

    def boot(self, node_id: NodeId, disk: Sequence[object]) -> Replica:
        config = MultiConfig(replicas=self.ids, timeout_ms=self._timeout_ms)
        return Replica(node_id, config, disk, self.rng, self.schedule.now_ms)

    def apply(self, click: Click) -> None:
        if click.action == "write" and (replica := self.host(click.node).process).leads:
            self.invariants.requested.add(click.value)
            self._waiting.add((click.node, replica.proposer.next_slot, click.value))
        super().apply(click)

    def crash(self, host: Host[Replica]) -> None:
        self._waiting = {write for write in self._waiting if write[0] != host.name}
        super().crash(host)

    def observe(self, host: Host[Replica], effects: Effects) -> None:
        self.invariants.observe(host.name, effects)
        for vote in (result for result in effects.results if isinstance(result, Vote)):
            self._learned[host.name, vote.slot] = vote
            if (write := (host.name, vote.slot, vote.value)) in self._waiting:
                self._waiting.remove(write)
                self.acknowledged.append(vote.value)
                self.say(host.name, f"acknowledges {vote.value}: a majority has it on disk", "good")

    def leaders(self) -> list[str]:
        return [host.name for host in self.hosts if host.process.leads]

    def applied(self, host: Host[Replica]) -> list[str]:
        learner = host.process.learner
        return [value for slot in range(learner.end) if (value := learner.chosen[slot].value) != NO_OP]

    def stored(self, host: Host[Replica]) -> list[str]:
        return [vote.value for vote in host.process.acceptor.votes.values()]

    def label(self, message: object) -> tuple[str, MessageKind]:
        return _label(message)

    def view(self, host: Host[Replica]) -> NodeView:
        replica, proposer = host.process, host.process.proposer
        role, note = {
            Phase.IDLE: ("follower", "It starts a ballot if it hears no leader."),
            Phase.PREPARING: (
                "candidate",
                f"{len(proposer.promises)} of {len(self.hosts)} have promised its ballot.",
            ),
            Phase.PROPOSING: ("leader", f"A majority promised ballot {proposer.ballot} for all slots."),
        }[proposer.phase]
        end = max((*replica.acceptor.votes, *replica.learner.chosen), default=-1) + 1
        log = tuple(_entry(replica, slot, self._learned.get((host.name, slot))) for slot in range(end))
        return NodeView(
            host.name, role, _LOOKS[proposer.phase], badge=_promise(replica.acceptor), note=note, log=log
        )


def _entry(replica: Replica, slot: int, learned: Vote | None) -> Entry:
    if chosen := replica.learner.chosen.get(slot):
        return _cell(chosen, "committed")
    vote = replica.acceptor.votes.get(slot)
    if vote is None:
        return Entry("gap", state="memory")
    return _cell(vote, "committed" if learned and learned.value == vote.value else "disk")


def _cell(vote: Vote, state: Durability) -> Entry:
    """Returns the log cell for a vote. Neighbouring ballots get different colours."""
    colour = 2 * (vote.ballot.round - 1) + vote.ballot.proposer
    return Entry(vote.value or "no-op", colour, state, mark=str(vote.ballot))


def _promise(acceptor: Acceptor) -> str:
    return "no promise" if acceptor.promised == NO_BALLOT else f"promised {acceptor.promised}"


def _label(message: object) -> tuple[str, MessageKind]:
    name = type(message).__name__
    match message:
        case Promise(ballot, (vote, *more)):
            return f"Promise {ballot}: {vote.value}{' …' if more else ''}", "vote"
        case Prepare(ballot) | Promise(ballot):
            return f"{name} {ballot}", "vote"
        case Accept(vote) | Accepted(vote):
            return f"{name} {vote.value or 'no-op'}", "data"
        case Rejected() | Chosen():
            return name, "announce"
        case _:
            return name, "heartbeat" if isinstance(message, Heartbeat) else "data"
