"""Defines the lab model of ZooKeeper's leader election recipe. It runs and displays a ZooKeeper server, clients
that compete for leadership, and an optional data store that may check their fencing tokens.
"""

import itertools
from collections.abc import Callable, Sequence
from typing import Final, cast

import attrs

from quorate.lab.model import FAULTS, WRITE, Click, Options
from quorate.lab.models.cluster import CALM, Cluster, Host
from quorate.lab.protocols.process import Effects
from quorate.lab.protocols.zookeeper_election import QUEUE, Candidate, Put, Store, Worker, number_of, owner_of
from quorate.lab.protocols.zookeeper_session import PING, SERVER, WATCH_FIRED, Packet, Server
from quorate.lab.scene import Entry, MessageKind, NodeView, Outcome, Scene, Table, Tone
from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId
from quorate.sim.options import WorldOptions
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.transactions import Created, Transaction

Part = Server | Candidate | Store

START_INTERVAL_MS: Final = 150


class ZooKeeperElection(Cluster[Part]):
    """A ZooKeeper server and candidates that elect a leader through it.

    The options are `candidates`, `herd` (all watch the leader) and `fence`. There is a store only if `fence` is
    given.
    """

    log_title = "Nodes"
    epoch_name = "token"
    znodes: tuple[Created, ...] = ()
    """The initial znodes, besides the queue."""

    def __init__(self, seed: int, options: Options, world: WorldOptions = CALM) -> None:
        self.names = tuple(f"c{index + 1}" for index in range(options.get("candidates", 4)))
        self.woken = 0
        self.rejected: list[Put] = []
        self._writers: dict[Put, int] = {}
        """For each write, the number of its writer's election znode. `damage` compares these, not the tokens."""
        self._elected_with: dict[str, int] = {}
        self._options = options
        store = ("store",) if "fence" in options else ()
        if store:
            self.actions = (*FAULTS, attrs.evolve(WRITE, only=self.names))
        super().__init__(seed, ("zk", *self.names, *store), world)

    def boot(self, node_id: NodeId, disk: Sequence[object]) -> Part:
        now_ms, index = self.schedule.now_ms, node_id - SERVER - 1
        if node_id == SERVER:
            return Server(
                (Transaction(1, 0, 0, (Created(QUEUE, None, OPEN, 0), *self.znodes)), *disk), now_ms
            )
        if index == len(self.names):
            return Store(disk, fenced=bool(self._options["fence"]))
        return self.new_candidate(self.names[index], max(now_ms + 1, index * START_INTERVAL_MS))

    def new_candidate(self, name: str, start_ms: int) -> Candidate:
        return Worker(name, start_ms, self.ids[-1], herd=bool(self._options.get("herd")))

    def candidate(self, name: str) -> Candidate:
        return cast(Candidate, self.host(name).process)

    def queue(self) -> list[str]:
        return cast(Server, self.host("zk").process).state.tree.children(QUEUE)

    def leaders(self) -> list[str]:
        return [name for name in self.names if self.candidate(name).token]

    def watches(self) -> dict[str, str]:
        return {name: owner_of(znode) for name in self.names if (znode := self.candidate(name).watched)}

    def settled(self) -> bool:
        """Whether the queue holds exactly the running candidates, and each of them leads or watches."""
        running = [self.candidate(name) for name in self.names if self.host(name).status == "up"]
        queue = set(self.queue())
        return queue == {candidate.znode for candidate in running} and all(
            candidate.token or candidate.watched in queue for candidate in running
        )

    def puts(self) -> list[Put]:
        store = self.hosts[-1].process
        return store.puts if isinstance(store, Store) else []

    def damage(self) -> str:
        for earlier, later in itertools.pairwise(self.puts()):
            if self._writers[later] < self._writers[earlier]:
                return f'A deposed leader has overwritten "{earlier.value}" with "{later.value}".'
        return ""

    def observe(self, host: Host[Part], effects: Effects) -> None:
        self.woken += sum(
            isinstance(message, Packet) and message.label == WATCH_FIRED for _, message in effects.send
        )
        self._writers |= {
            message: self._elected_with[host.name] for _, message in effects.send if isinstance(message, Put)
        }
        for result in effects.results:
            if isinstance(result, Put):
                self.rejected.append(result)
            elif isinstance(result, str):
                self._elected_with[host.name] = number_of(result)
                is_lowest = all(number_of(result) <= number_of(znode) for znode in self.queue())
                check(is_lowest, f"{host.name} leads although a znode with a lower number exists")

    def follow(self, click: Click) -> Callable[[], Outcome]:
        if click.action != "write":
            return super().follow(click)
        put = Put(self.candidate(click.node).token, click.value)
        stored, rejected = self.puts().count(put), self.rejected.count(put)

        def response() -> Outcome:
            if not put.token:
                return click.outcome("rejected: not the leader", "bad")
            if self.rejected.count(put) > rejected:
                return click.outcome(f"rejected by the store: token {put.token} is old", "bad")
            if self.puts().count(put) > stored:
                return click.outcome(f"stored with token {put.token}", "good")
            return click.outcome("not stored so far")

        return response

    def label(self, message: object) -> tuple[str, MessageKind]:
        if isinstance(message, Put):
            return f"{message.value}, token {message.token}", "data"
        label = cast(Packet, message).label
        return label, "heartbeat" if label == PING else "announce" if label == WATCH_FIRED else "client"

    def view(self, host: Host[Part]) -> NodeView:
        part = host.process
        if isinstance(part, Server):
            return NodeView(
                host.name, "ZooKeeper", "observer", note="It ends a session after about 3 s of silence."
            )
        if isinstance(part, Store):
            log = tuple(Entry(put.value, put.token) for put in part.puts)
            note = "It rejects a token below the highest so far." if part.fenced else "It takes every write."
            return NodeView(host.name, "fenced" if part.fenced else "no fence", "client", note=note, log=log)
        if not part.znode:
            return NodeView(
                host.name, "joining", "candidate", note="It does not know its place in the queue."
            )
        badge = f"znode {number_of(part.znode)}"
        if part.token:
            note = f"Its znode was the lowest when it last looked. Its token is {part.token}."
            return NodeView(host.name, "leader", "leader", badge=badge, note=note)
        if part.watched:
            return NodeView(
                host.name, "waiting", badge=badge, note=f"It watches znode {number_of(part.watched)}."
            )
        return NodeView(
            host.name, "checking", "candidate", badge=badge, note="It checks its place in the queue."
        )

    def scene(self) -> Scene:
        leaders, damage = self.leaders(), self.damage()
        summary = f"{leaders[0]} leads." if leaders else "No candidate leads."
        if len(leaders) > 1:
            summary = f"{' and '.join(leaders)} each believe that they lead."
        rejected = f'The store has rejected "{self.rejected[-1].value}".' if self.rejected else ""
        summary += " " + (damage or rejected or f"Watches fired so far: {self.woken}.")
        tone: Tone = "bad" if damage else "good" if rejected else "plain"
        rows = tuple(
            (
                str(number_of(znode)),
                owner_of(znode),
                ", ".join(name for name in self.names if self.candidate(name).watched == znode) or "none",
            )
            for znode in self.queue()
        )
        table = Table(f"The znodes under {QUEUE}", ("Number", "Owner", "Watched by"), rows)
        arrows = tuple((name, owner) for name, owner in self.watches().items() if name != owner)
        return Scene(self.views(), summary, tone, self.cut, arrows, (table,), self.links_to(*self.names))
