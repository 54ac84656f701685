"""Simulates a node's process and drifting clock. The node starts, crashes and pauses, keeps its disk across
restarts, and runs the production Raft replica while it is up.

Its state machine comes from `machine`, `controllers` or `brokers`. The invariants are checked after every step.
The network, the trace and the invariants watch many nodes, so a node knows them only through the protocols below.
"""

import random
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import attrs

from quorate.metadata.errors import check
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, Offset, ReplicaKey, random_uuid
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.core import RaftCore
from quorate.raft.core.effects import Effects, SendRequest
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import (
    Event,
    Fitness,
    FitnessChanged,
    RequestReceived,
    Token,
)
from quorate.raft.core.invariants import Summary, check_state, check_step, summarize
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.core.messages import Response
from quorate.raft.core.state import QuorumConfig
from quorate.raft.log.quorum_state_file import check_against_log
from quorate.sim.disk import Disk
from quorate.sim.machine import SimMachine
from quorate.sim.options import WorldOptions
from quorate.sim.replica import MIN_FREE_DISK_BYTES, SimReplica, TraceLines
from quorate.sim.schedule import Schedule


class PowerCut(Exception):
    """The node crashes between two effects of one step."""


class Exit(Exception):
    """Raised by a state machine to make its process exit."""


@attrs.frozen
class PlannedCrash:
    """A planned crash: in the first step that matches `when`, after `effects` effects."""

    when: Callable[[Effects], bool]
    effects: int


class CheckedCore(RaftCore):
    """A Raft core that passes each event to the hook `before`, and its effects to the hook `after`."""

    before: Callable[[Event], None]
    after: Callable[[Effects], None]

    def step(self, event: Event, now_ms: int) -> Effects:
        self.before(event)
        effects = super().step(event, now_ms)
        self.after(effects)
        return effects


class NodeNetwork(Protocol):
    """What a node and its state machine use of the network (`network.Network`)."""

    nodes: dict[int, SimNode]
    cut: set[tuple[NodeId, NodeId]]

    def request(self, source: SimNode, message: SendRequest) -> None: ...

    def respond(self, token: Token, response: Response | None) -> None: ...

    def died(self, node: SimNode) -> None: ...

    def lets_through(self, source: NodeId, target: NodeId) -> bool: ...

    def arrival(self, source: NodeId, target: NodeId) -> int: ...


class NodeTrace(TraceLines, Protocol):
    """Receives a node's events and each change of its state (`trace.Trace`)."""

    def event(self, who: str, event: Event) -> None: ...

    def state(self, node: SimNode) -> None: ...


class NodeChecks(Protocol):
    """Compares what a node does with the rest of its quorum (`safety_checks.RaftInvariants`)."""

    def is_voter(self, key: ReplicaKey) -> bool: ...

    def on_step(self, node: SimNode, before: Summary | None, after: Summary, effects: Effects) -> None: ...

    def on_elected(self, node: SimNode, epoch: Epoch) -> None: ...

    def on_response(self, node: SimNode, token: Token, response: Response) -> None: ...

    def on_committed(self, node: SimNode, batches: Sequence[RecordBatch]) -> None: ...

    def on_applied(self, node: SimNode, high_watermark: Offset | None) -> None: ...

    def on_snapshot_batch(self, node: SimNode, batch: RecordBatch, max_bytes: int) -> None: ...

    def on_disk(self, node: SimNode) -> None: ...

    def on_disk_lost(self, key: ReplicaKey, disk: Disk) -> None: ...


class SimNode:
    """A node that can crash, pause and restart on its disk."""

    def __init__(
        self,
        config: QuorumConfig,
        disk: Disk,
        *,
        options: WorldOptions,
        schedule: Schedule,
        network: NodeNetwork,
        safety_checks: NodeChecks,
        make_machine: Callable[[SimNode], SimMachine],
        trace: NodeTrace,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self.config = config
        self.disk = disk
        self.is_kafka = False
        """Whether it behaves like a node of Apache Kafka (`mixed`)."""
        self.fitness = Fitness.FIT
        """Whether it is willing to lead. That follows from its configuration, and so survives a restart."""
        self.incarnation = 0
        """Incremented at each start and exit. Events for an earlier incarnation are dropped."""
        self.up = False
        self.paused = False
        self._deferred: deque[Callable[[], None]] = deque()
        """The events that arrived while the node was paused or busy."""
        self._is_busy = False
        self._pending_work_ms = 0
        self.flush_ms = options.flush_ms
        self.replay_ms = 0
        """How long loading the state takes after each start."""
        self.bad_disk = True
        """Whether the fsync faults of the options apply."""
        self.planned_crash: PlannedCrash | None = None
        """The planned power failure, if any."""
        self.on_power_cut: Callable[[SimNode], None] = lambda node: None
        self.on_commit: Callable[[SimNode], None] = lambda node: None
        self.on_exit: Callable[[SimNode], None] = lambda node: None
        """Called when the process exits by itself."""
        self.before_start: Callable[[SimNode], None] = lambda node: None
        self.on_start: Callable[[SimNode], None] = lambda node: None
        """Called before the first turn of each incarnation."""
        self.options, self.schedule, self.network = options, schedule, network
        self.safety_checks, self.trace, self.marks, self.rng = safety_checks, trace, marks, rng
        self._make_machine = make_machine
        self._rate, self._clock_offset_ms = 1000, 0
        if options.drift:
            self._rate += self.rng.randint(-int(1000 * options.drift), int(1000 * options.drift))
            self._clock_offset_ms = self.rng.randint(0, 10_000)
        self._effects_left: int | None = None
        """The number of effects left before the planned crash, or None."""
        self._summary: Summary | None = None
        self._committed: Offset | None = None
        self._checked_to = FIRST_OFFSET
        """The offset up to which this incarnation's commits have been checked."""

    @property
    def clock_ms(self) -> int:
        """The node's local time, with drift."""
        return self.schedule.now_ms * self._rate // 1000 + self._clock_offset_ms

    def simulated_time_at(self, clock_ms: int) -> int:
        """Returns the earliest simulated time at which the local clock reaches `clock_ms`."""
        return -(-(clock_ms - self._clock_offset_ms) * 1000 // self._rate)

    @property
    def id(self) -> NodeId:
        return self.config.replica.id

    @property
    def key(self) -> ReplicaKey:
        return self.config.replica

    @property
    def voter_key(self) -> ReplicaKey:
        """The key by which the quorum knows this node. A static quorum has no directory ids."""
        return ReplicaKey(self.id) if self.options.is_static else self.key

    @property
    def name(self) -> str:
        return f"n{self.id}"

    @property
    def is_broker(self) -> bool:
        return not self.config.durable

    @property
    def is_voter(self) -> bool:
        return self.safety_checks.is_voter(self.voter_key)

    @property
    def handover_delay_ms(self) -> int:
        """How much longer this node's backoffs, or its own recent stall, may delay a handover."""
        if not self.up:
            return 0
        handover = self.core.handover
        ends = [backoff.until_ms for backoff in handover.backoffs.values()]
        end_ms = max(self.clock_ms, handover.stalled_until_ms, *ends)
        return max(0, self.simulated_time_at(end_ms) - self.schedule.now_ms)

    # ---- starting and stopping ---------------------------------------------------------------------------

    def start(self) -> None:
        check(not self.up, "started twice")
        self.before_start(self)
        self.incarnation += 1
        self.up = True
        self._deferred.clear()
        self.planned_crash = self._effects_left = self._summary = self._committed = None
        self._checked_to = FIRST_OFFSET
        log = self.disk.log
        log.reopen()
        log.before_append, log.before_snapshot_batch = self.count_effect, self._check_snapshot_batch
        if self.config.durable:  # the check that a real node makes at startup
            check_against_log(self.disk.election, log.summary().end.epoch, Path(self.name))
        if self.options.clone_every_ms is not None:
            self.config = attrs.evolve(self.config, incarnation_id=random_uuid(self.rng))
        core_rng = random.Random(self.rng.getrandbits(64))
        self.core = CheckedCore(self.config, self.disk.election, log.summary(), core_rng)
        self.core.before, self.core.after = partial(self.trace.event, self.name), self._check
        self.machine = self._make_machine(self)
        self.replica = SimReplica(self, self.core, self.machine)
        self.machine.attach(self.replica)
        self.on_start(self)
        self.run(self.replica.start)
        if self.fitness is not Fitness.FIT:
            self._deliver_fitness()

    def start_unless_up(self) -> None:
        """Starts the node unless another event has already done so."""
        if not self.up:
            self.start()

    def crash(self) -> None:
        """Simulates a power failure: unflushed records may be lost."""
        if not self.up:
            return
        before = self.disk.log.summary().end.offset
        self._die()
        self.disk.log.crash(self.rng)
        lost = before - self.disk.log.summary().end.offset
        self.marks["crash that loses records" if lost else "crash"] += 1
        records = "1 unflushed record is" if lost == 1 else f"{lost} unflushed records are"
        self.trace.fault(self.name, f"crashes, {records} lost")
        self.trace.state(self)

    def exit(self) -> None:
        """Flushes the log and exits."""
        self.disk.log.flush()
        self._die()
        self.trace.fault(self.name, "exits")
        self.trace.state(self)

    def fail(self, why: str) -> None:
        """Exits immediately after a storage error. Unflushed records may be lost."""
        self.marks[f"ends: {why}"] += 1
        self.trace.fault(self.name, f"ends: {why}")
        self.crash()
        self.on_exit(self)

    def rot(self, rng: random.Random, *, misdirected: bool) -> bool:
        """Corrupts the log. Records that the node has acknowledged still count towards a majority."""
        before = self.disk.copy()
        damaged = self.disk.log.rot(rng, misdirected=misdirected)
        if damaged:
            self.safety_checks.on_disk_lost(self.key, before)
        return damaged

    def _die(self) -> None:
        self.incarnation += 1
        self.up = False
        self.paused = self._is_busy = False
        self._pending_work_ms = 0
        self.network.died(self)

    def pause(self) -> None:
        self.paused = True
        self.trace.fault(self.name, "is paused")
        self.trace.state(self)

    def resume(self) -> None:
        """Ends a pause and handles what has arrived meanwhile."""
        if not self.up or not self.paused:
            return
        self.paused = False
        self.trace.fault(self.name, f"goes on, {len(self._deferred)} events wait")
        self.trace.state(self)
        incarnation = self.incarnation
        self._run_deferred()
        if self.incarnation == incarnation:
            self.run(self.replica.turn_soon)  # for its timers: requests in its sockets may come first

    def _run_deferred(self) -> None:
        incarnation = self.incarnation
        while self._deferred and self.incarnation == incarnation and not self.is_halted:
            self.run(self._deferred.popleft())

    @property
    def is_halted(self) -> bool:
        """Whether events must wait."""
        return self.paused or self._is_busy

    def spend(self, duration_ms: int) -> None:
        """Keeps the node busy for this long after the current action."""
        self._pending_work_ms += duration_ms

    def _become_busy(self) -> None:
        def end() -> None:
            if self.incarnation == incarnation:
                self._is_busy = False
                self._run_deferred()

        incarnation, self._is_busy = self.incarnation, True
        self.trace.act(self.name, f"is busy for {self._pending_work_ms} ms")
        self.schedule.after(self._pending_work_ms, end)
        self._pending_work_ms = 0
        self.replica.turn_later()  # for its timers

    # ---- input -------------------------------------------------------------------------------------------

    def run(self, action: Callable[[], None]) -> None:
        """Runs an action of this process, and handles a crash or exit that it causes."""
        try:
            action()
        except PowerCut:
            self.marks["crash between two effects"] += 1
            self.crash()
            self.on_power_cut(self)
        except StorageFailed as problem:
            self.fail(str(problem))
        except Exit:
            self.exit()
            self.on_exit(self)
        if self._pending_work_ms and not self._is_busy:
            self._become_busy()

    def when_running(self, action: Callable[[], None]) -> None:
        """Runs the action now, or once the node is neither paused nor busy."""
        if self.is_halted:
            self._deferred.append(action)
        elif self.up:
            self.run(action)

    def deliver(self, event: Event) -> None:
        if not self.up:
            return
        if isinstance(event, RequestReceived):
            respond = partial(self._respond, event.token)
            self.when_running(partial(self.replica.receive, event.request, event.cluster_id, respond))
        else:
            self.when_running(partial(self.replica.submit, event))

    def act(self, action: Callable[[], None], what: str) -> None:
        """Has the state machine handle a request or a response."""

        def act() -> None:
            self.trace.act(self.name, what)
            action()
            self.replica.turn_soon()

        self.when_running(act)

    def serve(self, request: Any, respond: Callable[[Any], None], connected: Callable[[], bool]) -> None:
        self.machine.serve(request, respond, connected)

    def confirm_read(self, done: Callable[[bool], None]) -> None:
        self.when_running(partial(self.replica.confirm_read, done))

    def set_disk_low(self, *, is_low: bool, is_full: bool = False) -> None:
        """Lowers the free disk space below the minimum, or restores it. With `is_full`, it goes below the reserve
        too.
        """
        low_bytes = MIN_FREE_DISK_BYTES // 8 if is_full else MIN_FREE_DISK_BYTES * 3 // 4
        self.disk.log.room = low_bytes if is_low else 100 * MIN_FREE_DISK_BYTES
        if self.up:
            self.when_running(self.replica.check_space)

    def set_fitness(self, fitness: Fitness) -> None:
        if fitness is not self.fitness:
            self.fitness = fitness
            self.trace.fault(self.name, f"finds itself {fitness.name.lower()}")
            self._deliver_fitness()

    def _deliver_fitness(self) -> None:
        others = [node.id for node in self.network.nodes.values() if node is not self]
        self.deliver(FitnessChanged(self.fitness, frozenset(others if self.fitness is Fitness.UNFIT else ())))

    def note(self, text: str) -> None:
        self.trace.line(self.name, text)

    # ---- output ------------------------------------------------------------------------------------------

    def count_effect(self) -> None:
        if self._effects_left is not None:
            self._effects_left -= 1
            if self._effects_left < 0:
                raise PowerCut

    def write_election(self, election: ElectionState) -> None:
        stored, self.disk.election = self.disk.election, election
        # Equality covers the epoch, the leader and the vote. Storing a new participant is no election.
        adds_participant = stored == election and stored.participants != election.participants
        if election.leader_id == self.id and not adds_participant:
            self.safety_checks.on_elected(self, election.epoch)

    def send_request(self, request: SendRequest) -> None:
        self.count_effect()
        self.network.request(self, request)

    def _respond(self, token: Token, response: Response | None) -> None:
        self.count_effect()
        if response is not None:
            self.safety_checks.on_response(self, token, response)
        self.network.respond(token, response)

    # ---- checks ------------------------------------------------------------------------------------------

    def _check(self, effects: Effects) -> None:
        check_state(self.core)
        summary = summarize(self.core)
        if self._summary is not None:
            check_step(self._summary, summary)
        self.safety_checks.on_step(self, self._summary, summary, effects)
        self._summary = summary
        if self._effects_left is None and self.planned_crash is not None and self.planned_crash.when(effects):
            self._effects_left = self.planned_crash.effects

    def on_stepped(self) -> None:
        """Carries out a planned crash or checks the disk, after all effects of a step have been executed."""
        if self._effects_left is not None:
            raise PowerCut
        self.safety_checks.on_disk(self)
        self.trace.state(self)

    def on_flushed(self) -> None:
        self.trace.state(self)

    def on_committed(self, high_watermark: Offset) -> None:
        self.count_effect()
        self._committed = high_watermark
        first = max(self._checked_to, self.disk.log.start)
        if first < high_watermark:
            self.safety_checks.on_committed(self, self.disk.log.read(first, high_watermark, 1 << 30))
            self._checked_to = high_watermark

    def on_turn_ended(self, *, is_busy: bool) -> None:
        if self.replica.is_suspended:
            return
        self.safety_checks.on_applied(self, None if is_busy else self._committed)
        self.on_commit(self)
        self.trace.state(self)
        if self.core.shutdown_complete:
            self.exit()

    def _check_snapshot_batch(self, batch: RecordBatch) -> None:
        self.safety_checks.on_snapshot_batch(self, batch, self.options.snapshot_batch_bytes)
