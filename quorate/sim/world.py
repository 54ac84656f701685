"""Builds and runs one deterministic simulation (`World`), whose nodes, clients and faults are generated from a
seed.

In the safety phase faults occur, and the invariants must hold after every event. In the liveness phase all
faults end. Within a time limit the cluster must then elect a leader, acknowledge a write and converge.

Controllers and brokers are imported on use, because their schemas slow the start of `quorate lab`.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable
from typing import Final

import attrs

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import FIRST_OFFSET, Endpoint, NodeId, Offset, ReplicaKey, random_uuid
from quorate.metadata.records import KRaftVersionRecord, VersionRange, Voter, VotersRecord
from quorate.metadata.records.features import ELR_SINCE, ELR_VERSION, format_records
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.state import QuorumConfig
from quorate.raft.core.voters import VoterSet, voter_entry
from quorate.sim.clients import Clients
from quorate.sim.disk import Disk, SimLog
from quorate.sim.images import ImageInvariants
from quorate.sim.leader_moves import request_moves
from quorate.sim.machine import Machine, SimMachine, Values
from quorate.sim.minority import LastingFault
from quorate.sim.mixed.safety_checks import check_nothing_is_left_to_repair
from quorate.sim.mixed.static_quorum import StaticFaults
from quorate.sim.mixed.unfit import change_fitness
from quorate.sim.moves import Moves
from quorate.sim.nemesis import Nemesis
from quorate.sim.network import CLUSTER_ID, FIRST_PORT, LISTENER, Network
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions, generate_options
from quorate.sim.rivals import Rivals
from quorate.sim.safety_checks import RaftInvariants
from quorate.sim.schedule import Schedule
from quorate.sim.simulation import Simulation
from quorate.sim.trace import Trace
from quorate.sim.voter_changes import VoterChanges
lazy from quorate.controller.engine.events import BootstrapRead
lazy from quorate.sim.availability import AvailabilityPhase
lazy from quorate.sim.brokers import SimBroker
lazy from quorate.sim.controllers import SimController, controller_config
lazy from quorate.sim.ensemble.ensemble import Ensemble
lazy from quorate.sim.failover.hosts import ProbingController
lazy from quorate.sim.failover.scenario import FailoverScenario
lazy from quorate.sim.liveness import LivenessPhase, check_end
lazy from quorate.sim.mixed.controllers import KafkaController, MixedController
lazy from quorate.sim.mixed.network import MixedNetwork
lazy from quorate.sim.payloads import EnvelopePayloads
lazy from quorate.sim.sessions import Sessions
lazy from quorate.sim.wires import RpcConnections

FIRST_SPARE: Final = 150
FIRST_BROKER: Final = 200
FIRST_RIVAL_PORT: Final = 10_000
LEADER_WITHIN_MS: Final = 10_000
"""The limit for an election after healing: a few election timeouts."""
CONVERGED_WITHIN_MS: Final = 30_000
"""Allows for a snapshot fetched in 64-byte chunks over slow links."""
_WITH_ELIGIBLE_LEADERS: Final = format_records(ELR_SINCE, {ELR_VERSION: 1})


@attrs.frozen(kw_only=True)
class Outcome:
    """The result of a run."""

    seed: int
    steps: int
    violation: str | None
    events: int
    simulated_ms: int
    acknowledged: int
    epoch: int
    leader_after_ms: int | None
    marks: Counter[str]
    """How often the run reached each notable situation, such as a damaged snapshot chunk."""
    trace_hash: str


class World(Simulation):
    """Builds the cluster of a seed, and runs it with the faults and checks that its options select."""

    trace_class = Trace

    def __init__(
        self, seed: int, options: WorldOptions | None = None, show: Callable[[str], None] | None = None
    ) -> None:
        self.seed = seed
        self.options = generate_options(seed) if options is None else options
        self.rng = random.Random(seed)
        self.marks = Counter()
        self.schedule = Schedule(self._fork_rng(), shuffle_ties=self.options.shuffle_ties)
        self.trace = self.trace_class(self.schedule, show)
        self.network = _network_class(self.options)(self.options, self.schedule, self.trace, self._fork_rng())
        self.values = Values()
        self.network.on_corruption = lambda: self.marks.update(["snapshot part damaged"])
        self.first_voters = [
            ReplicaKey(NodeId(number), random_uuid(self.rng)) for number in range(1, self.options.voters + 1)
        ]
        self._voters = _voters_record(self.first_voters)
        spares = [NodeId(FIRST_SPARE + index) for index in range(self.options.spares)]
        self._bootstrap = tuple(
            _endpoint(node_id) for node_id in (*(key.id for key in self.first_voters), *spares)
        )
        self.safety_checks = RaftInvariants(self._voter_keys(), self.network, self.marks)
        self.clients = Clients(self.schedule, self.values, self.marks, self._fork_rng())
        self.sessions = self._whole_cluster() if self.options.is_whole else None
        self.ensemble = self._ensemble() if self.options.zookeeper_clients else None
        self.writers = self.ensemble or self.sessions or self.clients
        self.nodes = [self._voter(key) for key in self.first_voters]
        self.nodes += [self._observer(index) for index in range(self.options.observers)]
        self.nodes += [self._broker(index) for index in range(self.options.brokers)]
        self.nodes += [self._spare(index) for index in range(self.options.spares)]
        for node in self.nodes:
            self.network.nodes[FIRST_PORT + node.id] = node
            node.on_commit = self.clients.resolve
        self.rivals = self._rivals()
        self.nemesis = Nemesis(
            self.options,
            nodes=self.nodes,
            clients=self.clients,
            schedule=self.schedule,
            network=self.network,
            trace=self.trace,
            marks=self.marks,
            rng=self._fork_rng(),
            wipe=self._wipe,
            members=self.safety_checks.members,
            moves=self._moves(),
            copy=self._copy,
            changes=VoterChanges(
                self.safety_checks.members,
                self.nodes,
                network=self.network,
                trace=self.trace,
                marks=self.marks,
                rng=random.Random(f"changes of voters {seed}"),
            ),
        )
        self._begin()

    def _voter_keys(self) -> list[ReplicaKey]:
        return [ReplicaKey(key.id) if self.options.is_static else key for key in self.first_voters]

    def _availability_phase(self) -> AvailabilityPhase:
        return AvailabilityPhase(self)

    def _begin(self) -> None:
        self._availability = self._availability_phase() if self.options.has_config_drift else None
        self.failover = self._failover() if self.options.has_early_fencing else None
        if self.options.is_static:
            StaticFaults(self, self._wipe)
        self._slow_links()
        self._narrow_links()
        for node in self.nodes:
            self.schedule.after(self.rng.randint(0, 20), node.start_unless_up)
        if self.sessions is not None:
            self.sessions.begin([node for node in self.nodes if not node.is_broker], self.brokers)
        if self.ensemble is not None:
            self.ensemble.begin(self.nodes)

    def _slow_links(self) -> None:
        if not self.options.slow_links:
            return
        rng = random.Random(f"links {self.seed}")
        ids = [*(node.id for node in self.nodes), *self.network.clients]
        for link in itertools.permutations(ids, 2):
            if rng.random() < self.options.slow_links:
                self.network.slow[link] = rng.randint(*self.options.slow_link_ms)

    def _narrow_links(self) -> None:
        if not self.options.narrow_links:
            return
        rng = random.Random(f"narrow links {self.seed}")
        for link in itertools.permutations((node.id for node in self.nodes), 2):
            if rng.random() < self.options.narrow_links:
                self.network.narrow[link] = int(50 * 40 ** rng.random())

    def _whole_cluster(self) -> Sessions:
        """Builds the image checks, connections and clients of a whole cluster."""
        self.safety_checks.images = self.images = ImageInvariants(
            self.marks, brokers_are_well=self.options.brokers_are_well
        )
        self.safety_checks.check_image_for_kafka = check_nothing_is_left_to_repair
        self.payloads = EnvelopePayloads()
        self.rpcs = RpcConnections(self.network, self.schedule, self.marks, self._fork_rng())
        sessions = Sessions(
            self.options,
            images=self.images,
            rpcs=self.rpcs,
            schedule=self.schedule,
            trace=self.trace,
            marks=self.marks,
            rng=self._fork_rng(),
        )
        self.network.clients = [client.id for client in sessions.clients]
        return sessions

    def _ensemble(self) -> Ensemble:
        return Ensemble(self.options, self.network, self.schedule, self.marks, self._fork_rng())

    def _failover(self) -> FailoverScenario:
        return FailoverScenario(self)

    def _fork_rng(self) -> random.Random:
        """Returns an independent random generator that is seeded from this world's."""
        return random.Random(self.rng.getrandbits(64))

    def _rivals(self) -> Rivals:
        """Builds the second quorum, if any. A separate generator keeps the rest of the run stable."""
        if not self.options.rivals:
            return Rivals([], self.clients, self.schedule, random.Random(0))
        rng = random.Random(f"rivals {self.seed}")
        keys = [ReplicaKey(NodeId(number), random_uuid(rng)) for number in range(1, self.options.rivals + 1)]
        values, marks = Values(), Counter[str]()
        safety_checks = RaftInvariants(keys, self.network, marks)
        record = _voters_record(keys, FIRST_RIVAL_PORT)
        nodes = []
        for key in keys:
            log = SimLog(self.options.segment_bytes)
            log.format(KRaftVersionRecord(k_raft_version=1), record)
            disk = Disk(ElectionState.primordial(), log)
            config = self._config(key, durable=True)
            node = self._new_node(config, disk, safety_checks, lambda _: Machine(values), marks, rng)
            self.network.nodes[FIRST_RIVAL_PORT + key.id] = node
            nodes.append(node)
        return Rivals(nodes, Clients(self.schedule, values, marks, rng), self.schedule, rng)

    def _copy(self, node: SimNode) -> SimNode:
        """Builds a second process with the same replica key. All invariants still apply."""
        rng = random.Random(f"copies {self.seed} {self.schedule.now_ms}")
        return self._new_node(node.config, node.disk, self.safety_checks, self._machine, self.marks, rng)

    def _moves(self) -> Moves:
        voters = [node for node in self.nodes if node.is_voter]
        observers = [node for node in self.nodes if node not in voters]
        moves = Moves(
            voters,
            observers,
            self.rivals.nodes,
            network=self.network,
            trace=self.trace,
            marks=self.marks,
            rng=random.Random(f"moves {self.seed}"),
        )
        if self.options.rivals:
            moves.update_bootstrap_servers()
            for node in observers:
                node.before_start = moves.check_quorum
        return moves

    # ---- building ----------------------------------------------------------------------------------------

    def _voter(self, key: ReplicaKey) -> SimNode:
        return self._node(key, durable=True, with_initial_voters=True)

    def _observer(self, index: int) -> SimNode:
        key = ReplicaKey(NodeId(100 + index), random_uuid(self.rng))
        return self._node(
            key,
            durable=index % 2 == 1 or self.options.is_whole or bool(self.ensemble),
            with_initial_voters=False,
        )

    def _spare(self, index: int) -> SimNode:
        key = ReplicaKey(NodeId(FIRST_SPARE + index), random_uuid(self.rng))
        return self._node(key, durable=True, with_initial_voters=False)

    def _broker(self, index: int) -> SimNode:
        key = ReplicaKey(NodeId(FIRST_BROKER + index), random_uuid(self.rng))
        return self._node(key, durable=False, with_initial_voters=False)

    def _machine(self, node: SimNode) -> SimMachine:
        if self.ensemble is not None:
            return self.ensemble.member(node)
        if not self.options.is_whole:
            return Machine(self.values)
        if node.is_broker:
            return SimBroker(node, self.options, self.images, self.payloads, self.rpcs, self._fork_rng())
        config = controller_config(node.id, self.options)
        controller = _controller_class(node)(node, config, self.images, self.payloads, self._fork_rng())
        if self.options.eligible_leaders:
            controller.active.step(BootstrapRead(_WITH_ELIGIBLE_LEADERS), 0)
        if self.failover is not None:
            self.failover.hosts.attach(node, controller)
        return controller

    def _node(self, key: ReplicaKey, *, durable: bool, with_initial_voters: bool) -> SimNode:
        config = self._config(key, durable=durable)
        node = self._new_node(
            config,
            self._disk(with_initial_voters),
            self.safety_checks,
            self._machine,
            self.marks,
            self._fork_rng(),
        )
        self._choose_kind(node)
        return node

    def _choose_kind(self, node: SimNode) -> None:
        """Decides whether a node with a new directory behaves like Apache Kafka's."""
        if not self.options.is_mixed:
            return
        if node.key in self.first_voters:
            node.is_kafka = node.id <= self.options.kafka_voters
        else:
            node.is_kafka = node.is_broker or self.rng.random() < 0.5
        if node.is_kafka:
            self.safety_checks.kafka_replicas.add(node.key)

    def _config(self, key: ReplicaKey, *, durable: bool) -> QuorumConfig:
        entries = (voter_entry(voter, (_endpoint(voter.id),), (0, 1)) for voter in self._voter_keys())
        return QuorumConfig(
            replica=key,
            static_voters=VoterSet.of(entries) if self.options.is_static else None,
            cluster_id=CLUSTER_ID,
            bootstrap=tuple(endpoint for endpoint in self._bootstrap if endpoint.port != FIRST_PORT + key.id),
            durable=durable,
            fetch_max_bytes=self.options.fetch_max_bytes,
            snapshot_max_bytes=self.options.snapshot_max_bytes,
        )

    def _new_node(
        self,
        config: QuorumConfig,
        disk: Disk,
        safety_checks: RaftInvariants,
        make_machine: Callable[[SimNode], SimMachine],
        marks: Counter[str],
        rng: random.Random,
    ) -> SimNode:
        return SimNode(
            config,
            disk,
            options=self.options,
            schedule=self.schedule,
            network=self.network,
            safety_checks=safety_checks,
            make_machine=make_machine,
            trace=self.trace,
            marks=marks,
            rng=rng,
        )

    def _disk(self, with_initial_voters: bool) -> Disk:
        """Builds a disk as `storage format` does. A voter's bootstrap snapshot lists the voters."""
        log = SimLog(self.options.segment_bytes)
        if self.options.is_static:
            return Disk(attrs.evolve(ElectionState.primordial(), was_voter=with_initial_voters), log)
        if with_initial_voters:
            log.format(KRaftVersionRecord(k_raft_version=1), self._voters)
        return Disk(
            attrs.evolve(ElectionState.primordial(), origin=FIRST_OFFSET if with_initial_voters else None),
            log,
        )

    def _wipe(self, node: SimNode) -> None:
        """Gives the node a new directory with no initial voters."""
        self.safety_checks.on_disk_lost(node.key, node.disk)
        key = ReplicaKey(node.id, random_uuid(self.rng))
        node.config = attrs.evolve(node.config, replica=key)
        node.disk = self._disk(with_initial_voters=False)
        self._choose_kind(node)

    # ---- running -----------------------------------------------------------------------------------------

    def run(self, steps: int | None = None) -> Outcome:
        """Runs the safety phase and the liveness phase."""
        steps = self.options.steps if steps is None else steps
        violation, leader_after = None, None
        if self.options.fitness_every_ms is not None:
            change_fitness(self, self.options.fitness_every_ms)
        if self.options.move_leader_every_ms is not None:
            request_moves(self, self.options.move_leader_every_ms)
        try:
            while self.trace.events < steps and self.schedule.run_next():
                pass
            leader_after = self._check_liveness()
        except InvariantViolated as violated:
            violation = str(violated)
        except AssertionError as violated:
            violation = f"a check of the simulated disk: {violated}"
        except Exception as problem:  # noqa: BLE001  any exception would have crashed a real node
            violation = f"a node would have crashed with {problem!r}"
        return Outcome(
            seed=self.seed,
            steps=steps,
            violation=violation,
            events=self.trace.events,
            simulated_ms=self.schedule.now_ms,
            acknowledged=len(self.acknowledged),
            epoch=max(node.disk.election.epoch for node in self.nodes),
            leader_after_ms=leader_after,
            marks=self.marks,
            trace_hash=self.trace.hexdigest,
        )

    def _check_liveness(self) -> int:
        self.nemesis.heal()
        if self._availability is not None:
            self._availability.run()
        election_ms = self.run_while(lambda: self.leader() is None, LEADER_WITHIN_MS, "leader")
        if self.options.move_every_ms is not None:
            self._restart_lost_observers()
        self._format_stranded_observers()
        if self.failover is not None:
            self.failover.check_fast_failover()
        if self.options.lasting_fault is not None:
            LastingFault(self).run(self.options.lasting_fault)
        if self.ensemble is not None:
            self.ensemble.check_liveness(self.run_while)
        elif self.sessions is None:
            self._write_once()
        else:
            LivenessPhase(self, self.sessions).run()
        self.run_while(
            lambda: not self._converged(), CONVERGED_WITHIN_MS, "agreement of all nodes", behind=True
        )
        if self.sessions is not None:
            check_end(self, self.sessions)
        return election_ms

    def _restart_lost_observers(self) -> None:
        """Restarts the observers that know no voter's current address."""
        for node in self.nodes:
            if node.up and not node.is_voter:
                voters = node.core.voters
                endpoints = [
                    *node.core.config.bootstrap,
                    *(voters.endpoint(node_id) for node_id in voters.ids),
                ]
                listeners = [
                    self.network.nodes.get(endpoint.port) for endpoint in endpoints if endpoint is not None
                ]
                if not any(other in self.nodes for other in listeners):
                    node.crash()
                    node.start()

    def _format_stranded_observers(self) -> None:
        """Reformats each observer whose log lists no other existing voter, as in docs/recovery.md.

        Such an observer trusts no server. Its log may list the observer itself, if it has not learned of its
        removal from the voters.
        """
        leader = self.leader()
        for node in self.nodes:
            if leader is None or not node.up or leader.core.voters.contains(node.key):
                continue
            voters = node.core.voters
            if voters.ids and not any(
                voters.contains(other.key) for other in self.nodes if other is not node
            ):
                self.trace.fault(node.name, "knows no voter that still exists, and gets a new directory")
                node.crash()
                self._wipe(node)
                node.start()

    def _write_once(self) -> None:
        before = len(self.clients.acknowledged)

        def is_pending() -> bool:
            leader = self.leader()
            if leader is not None and leader.core.log.end.offset == (leader.core.high_watermark or 0):
                if len(self.clients.acknowledged) > before:
                    return False
                self.clients.propose(leader)
            return True

        self.run_while(is_pending, CONVERGED_WITHIN_MS, "acknowledged write", behind=True)

    def _converged(self) -> bool:
        """Whether all live nodes have applied the whole committed log."""
        end: Offset = self.safety_checks.committed_end
        alive = [node for node in self.nodes if node not in self.nemesis.dead]
        return all(node.up and node.machine.applied == end for node in alive)


def _network_class(options: WorldOptions) -> type[Network]:
    if not options.is_mixed:
        return Network
    return MixedNetwork


def _controller_class(node: SimNode) -> type[SimController]:
    if node.options.has_early_fencing:
        return ProbingController
    if node.is_kafka:
        return KafkaController
    return MixedController if node.options.is_mixed else SimController


def _endpoint(node_id: NodeId, first_port: int = FIRST_PORT) -> Endpoint:
    return Endpoint(LISTENER, "host", first_port + node_id)


def _voters_record(keys: list[ReplicaKey], first_port: int = FIRST_PORT) -> VotersRecord:
    return VotersRecord(
        voters=tuple(
            Voter(
                voter_id=key.id,
                voter_directory_id=key.directory_id or random_uuid(random.Random(key.id)),
                endpoints=(_endpoint(key.id, first_port),),
                kraft_version_feature=VersionRange(min_supported_version=0, max_supported_version=1),
            )
            for key in keys
        )
    )
