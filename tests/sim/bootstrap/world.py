"""One simulation of a bootstrap: the hosts, the faults of a seed, and the liveness check.

Unlike the other simulations, this one wipes any number of disks, because the loss of all of them leads to a second
bootstrap while messages of the first quorum are still in flight.
"""

import random
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import ClassVar, Final

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey
from quorate.raft.bootstrap.reports import ListedVoter
from quorate.raft.core.state import QuorumConfig
from quorate.raft.log.identity import MetaProperties
from quorate.sim.clients import Clients
from quorate.sim.disk import Disk
from quorate.sim.machine import Machine, Values
from quorate.sim.members import majority_of, voters_on
from quorate.sim.network import CLUSTER_ID, FIRST_PORT, LISTENER, Network
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule
from quorate.sim.trace import Trace
from quorate.sim.world import CONVERGED_WITHIN_MS, Outcome
from tests.sim.bootstrap.host import Host
from tests.sim.bootstrap.invariants import BootstrapInvariants

STEPS: Final = 400
MARKS: Final = (
    "quorum created",
    "quorum created again",
    "joins as a voter",
    "joins as an observer",
    "crash before Raft",
    "crash in a file operation",
    "decision delayed",
    "disk wiped",
    "log set aside",
    "heals by itself",
    "majority lost",
)


def draw_bootstrap(seed: int) -> WorldOptions:
    """Generates faults that are about as frequent as the rounds of a bootstrap."""
    rng = random.Random(f"bootstrap {seed}")
    return WorldOptions(
        voters=rng.choice([1, 2, 3, 3, 3, 3, 5]),
        shuffle_ties=True,
        ordered=False,
        delay_ms=(1, rng.choice([5, 50, 400])),
        loss=rng.choice([0.0, 0.0, 0.05]),
        duplicate=rng.choice([0.0, 0.2]),
        flush_ms=(0, rng.choice([1, 20])),
        propose_every_ms=400,
        crash_every_ms=rng.choice([None, 1_000, 4_000]),
        crash_inside=rng.choice([0.0, 0.2, 0.5]),
        crash_all=rng.choice([0.0, 0.3, 0.6]),
        down_ms=(1, rng.choice([30, 500, 3_000])),
        partition_every_ms=rng.choice([None, 4_000]),
        partition_ms=(100, rng.choice([1_000, 8_000])),
        pause_every_ms=rng.choice([None, 1_000]),
        wipe_every_ms=rng.choice([None, 700, 2_000, 2_000, 6_000]),
        snapshot_every_ms=rng.choice([None, 200]),
        retention_bytes=rng.choice([1, 3_000]),
    )


class BootstrapWorld:
    """Has the interface of `World` that the command line and the shrinker use."""

    _host_class: ClassVar[type[Host]] = Host

    def __init__(
        self, seed: int, options: WorldOptions | None = None, show: Callable[[str], None] | None = None
    ) -> None:
        self.seed = seed
        self.options = options or draw_bootstrap(seed)
        self._rng = random.Random(seed)
        self.configured_id = self._rng.choice([None, None, CLUSTER_ID])
        self.is_healed = False
        self.marks: Counter[str] = Counter()
        self.schedule = Schedule(self._fork_rng(), shuffle_ties=self.options.shuffle_ties)
        self.trace = Trace(self.schedule, show)
        self.network = Network(self.options, self.schedule, self.trace, self._fork_rng())
        self._values = Values()
        self._clients = Clients(self.schedule, self._values, self.marks, self._fork_rng())
        ids = [NodeId(id) for id in range(1, self.options.voters + self.options.spares + 1)]
        self._hosts = [self._host_class(id, self, self._fork_rng()) for id in ids]
        self.hosts = {host.address: host for host in self._hosts}
        self.listed = tuple(ListedVoter(host.id, host.address) for host in self._hosts[: self.options.voters])
        self.invariants = BootstrapInvariants([voter.id for voter in self.listed], self.network, self.marks)
        self._pausing: set[Host] = set()

    def _fork_rng(self) -> random.Random:
        return random.Random(self._rng.getrandbits(64))

    # ---- for the hosts -----------------------------------------------------------------------------------

    def send(self, source: Host, target: Host, deliver: Callable[[], None]) -> None:
        """Carries a bootstrap message. A duplicate may arrive seconds later, at another process."""
        if self.network.lets_through(source.id, target.id):
            arrival_ms = self.network.arrival(source.id, target.id)
            self.schedule.at(arrival_ms, deliver)
            if self._rng.random() < self.network.duplicate:
                self.schedule.at(arrival_ms + self._rng.randint(0, 3_000), deliver)

    def pause_ms(self, host: Host) -> int:
        """Returns the delay between the last answer of a round and the decision, during which the answers age."""
        if self.is_healed or host not in self._pausing:
            return 0
        self._pausing.remove(host)
        self.marks["decision delayed"] += 1
        return self._rng.randint(*self.options.pause_ms)

    def restart_later(self, host: Host) -> None:
        self.schedule.after(self._rng.randint(*self.options.down_ms), host.start)

    def add_node(self, meta: MetaProperties, disk: Disk, *, auto_join: bool) -> SimNode:
        """Raft gets the network's constant cluster id. The invariants have compared the real ones by then."""
        key = ReplicaKey(meta.node_id, meta.directory_id)
        peers = [voter.address for voter in self.listed if voter.id != key.id]
        servers = tuple(Endpoint(LISTENER, peer.host, peer.port) for peer in peers)
        node = SimNode(
            # With the default backoff, retries at peers that are down would use up most events of a seed.
            QuorumConfig(
                replica=key,
                cluster_id=CLUSTER_ID,
                bootstrap=servers,
                retry_backoff_ms=150,
                durable=True,
                auto_join=auto_join,
                endpoints=(Endpoint(LISTENER, "host", FIRST_PORT + key.id),) if auto_join else (),
            ),
            disk,
            options=self.options,
            schedule=self.schedule,
            network=self.network,
            safety_checks=self.invariants.on_log_opened(
                key, meta.cluster_id, voters_on(disk)[1], auto_join=auto_join
            ),
            make_machine=lambda _: Machine(self._values),
            trace=self.trace,
            marks=self.marks,
            rng=self._fork_rng(),
        )
        node.on_commit = self._clients.resolve
        self.network.nodes[FIRST_PORT + key.id] = node
        return node

    # ---- faults ------------------------------------------------------------------------------------------

    def _repeat(self, mean_ms: int | None, action: Callable[[], None]) -> None:
        def act() -> None:
            if not self.is_healed:
                action()
                self._repeat(mean_ms, action)

        if mean_ms is not None:
            self.schedule.after(1 + int(self._rng.expovariate(1 / mean_ms)), act)

    def _victims(self, group: list[Host]) -> list[Host]:
        return group if self._rng.random() < self.options.crash_all else [self._rng.choice(self._hosts)]

    def _crash(self) -> None:
        for host in self._victims(self._hosts):
            host.crash()
            self.restart_later(host)

    def _wipe(self) -> None:
        """A loss of all logs spares the hosts that are still waiting, and so their outdated answers."""
        used = [host for host in self._hosts if host.is_formatted or host.id in self.invariants.set_aside]
        for host in self._victims(used):
            ways = [host.replace_disk] * 5
            if host.node is not None:
                ways += [host.delete_files] * 4 + [host.set_aside]
            self._rng.choice(ways)()
            self.restart_later(host)
            if self._rng.random() < 0.4:
                self._isolate(host)  # it then hears from none of the peers that still have a log

    def _isolate(self, host: Host) -> None:
        links = {(host.id, peer.id) for peer in self._hosts if peer is not host}
        if self._rng.random() < 0.7:
            links |= {(target, source) for source, target in links}
        self.trace.fault(host.name, "is cut off")
        self.marks["partition"] += 1
        self.network.cut |= links
        duration_ms = self._rng.randint(*self.options.partition_ms)
        self.schedule.after(duration_ms, partial(self.network.reconnect, links))

    def _propose(self) -> None:
        for node in self._leaders():
            self._clients.propose(node, 1)

    def _leaders(self) -> list[SimNode]:
        return [node for node in self.network.nodes.values() if node.up and node.core.leads]

    # ---- running -----------------------------------------------------------------------------------------

    def _first_start(self, host: Host) -> None:
        self.restart_later(host)

    def _plan(self) -> None:
        options = self.options
        for host in self._hosts:
            self._first_start(host)
        self._repeat(options.crash_every_ms, self._crash)
        self._repeat(options.wipe_every_ms, self._wipe)
        self._repeat(options.partition_every_ms, lambda: self._isolate(self._rng.choice(self._hosts)))
        self._repeat(options.pause_every_ms, lambda: self._pausing.add(self._rng.choice(self._hosts)))
        self._repeat(options.propose_every_ms, self._propose)

    def run(self, steps: int | None = None) -> Outcome:
        """Runs the safety phase and the liveness phase."""
        steps = STEPS if steps is None else steps
        self._plan()
        violation = leader_after_ms = None
        try:
            while self.trace.events < steps and self.schedule.run_next():
                pass
            leader_after_ms = self._check_liveness()
        except InvariantViolated as violated:
            violation = str(violated)
        except Exception as problem:  # noqa: BLE001  any exception would have crashed a real node
            violation = f"a node would have crashed with {problem!r}"
        return Outcome(
            seed=self.seed,
            steps=steps,
            violation=violation,
            events=self.trace.events,
            simulated_ms=self.schedule.now_ms,
            acknowledged=len(self._clients.acknowledged),
            epoch=max((node.disk.election.epoch for node in self.network.nodes.values()), default=0),
            leader_after_ms=leader_after_ms,
            marks=self.marks,
            trace_hash=self.trace.hexdigest,
        )

    def _check_liveness(self) -> int:
        """Unless an operator is needed, all hosts must come to serve one log. Returns the time to an election."""
        self.is_healed = True
        self.network.heal()
        self.trace.fault("", "all faults end")
        healed_ms = self.schedule.now_ms
        for host in self._hosts:
            host.start()
        self._run_until(lambda: self._needs_operator() or self._has_converged(), "quorum")
        if self._needs_operator():
            self.marks["majority lost"] += 1
            for host in self._hosts:
                host.replace_disk()
                self.restart_later(host)
            self._run_until(self._has_converged, "quorum on new disks")
        else:
            self.marks["heals by itself"] += 1
        elected_ms, before = self.schedule.now_ms, len(self._clients.acknowledged)
        for delay_ms in range(0, CONVERGED_WITHIN_MS, 1_000):
            self.schedule.after(delay_ms, self._propose)
        self._run_until(
            lambda: len(self._clients.acknowledged) > before and self._has_converged(), "replicated write"
        )
        return elected_ms - healed_ms

    def _needs_operator(self) -> bool:
        """Tells whether something is left of a quorum that has lost a majority, or all voters that had joined."""
        if not self.network.nodes and not self.invariants.set_aside:
            return False
        voters = self.invariants.quorums[-1].initial_voters
        intact = voters - self.invariants.wiped
        has_log = any(node.key in intact and voters_on(node.disk)[1] for node in self.network.nodes.values())
        return len(intact) < majority_of(voters) or not has_log

    def _has_converged(self) -> bool:
        return bool(self._leaders()) and all(
            host.node is not None
            and host.node.up
            and host.node.machine.applied == host.node.safety_checks.committed_end > 0
            for host in self._hosts
        )

    def _run_until(self, condition: Callable[[], bool], goal: str) -> None:
        deadline_ms = self.schedule.now_ms + CONVERGED_WITHIN_MS
        while not condition():
            if not self.schedule.run_next() or self.schedule.now_ms > deadline_ms:
                states = "; ".join(
                    f"{host.name}: {host.waiting_for if host.node is None else host.node.core.role.name.value}"
                    for host in self._hosts
                )
                raise InvariantViolated(f"after healing: no {goal} within {CONVERGED_WITHIN_MS} ms; {states}")
