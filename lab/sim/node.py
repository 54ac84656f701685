"""A simulated process: the real Raft core and effect executor on a simulated disk, network and clock.

Its state machine comes from `machine`, `controllers` or `brokers`. A turn has the same order as in
`RaftNode`: events, commits, leader changes, proposals. Some turns are delayed, as on a busy event loop.
"""

import random
import uuid
from collections import Counter, deque
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import attrs

from quorate.lab.sim.disk import Disk, SimLog
from quorate.lab.sim.laws import Laws
from quorate.lab.sim.machine import StateMachine
from quorate.lab.sim.network import Network
from quorate.lab.sim.options import WorldOptions
from quorate.lab.sim.schedule import Schedule
from quorate.lab.sim.trace import Trace
from quorate.metadata.errors import RequestRejected, check
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, Offset, ReplicaKey, random_uuid
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.effects import Effects, Flush, ReadResult, SendRequest
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import (
    Event,
    LogFlushed,
    Proposed,
    ReadId,
    ReadRequested,
    ReplayChanged,
    ResignRequested,
    Started,
    TimePassed,
    Token,
)
from quorate.metadata.raft.core.invariants import Summary, check_state, check_step, summarize
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.core.messages import LeaderAndEpoch, Response
from quorate.metadata.raft.core.roles import Leader
from quorate.metadata.raft.core.state import QuorumConfig
from quorate.metadata.raft.effects_executor import carry_out
from quorate.metadata.raft.log.quorum_state_file import check_against_log


class PowerCut(Exception):
    """The node crashes between two effects of one step."""


@attrs.frozen
class PlannedCrash:
    """A planned crash: in the first step that matches `when`, after `effects` effects."""

    when: Callable[[Effects], bool]
    effects: int


@attrs.frozen
class Act:
    """A request or response for the state machine to handle."""

    action: Callable[[], None]
    what: str


TURN: Final = "its turn"
"""The trace text of a turn without an incoming event."""
STALL_MS: Final = (1_000, 12_000)
MAX_TURNS_PER_MS: Final = 500
"""More turns than this in one millisecond count as a busy loop."""


class SimNode:
    """A node that can crash, pause and restart on its disk. It is also its core's `EffectHandler`."""

    def __init__(
        self,
        config: QuorumConfig,
        disk: Disk,
        *,
        options: WorldOptions,
        schedule: Schedule,
        network: Network,
        laws: Laws,
        make_machine: Callable[["SimNode"], StateMachine],
        trace: Trace,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self.config = config
        self.disk = disk
        self.incarnation = 0
        """Incremented at each start and exit. Events for an earlier incarnation are dropped."""
        self.up = False
        self.paused = False
        self.inbox: deque[Event | Act] = deque()
        self.flush_ms = options.flush_ms
        self.replay_ms = 0
        """How long the state machine replays the log after each start."""
        self.bad_disk = True
        """Whether the fsync faults of the options apply."""
        self.planned_crash: PlannedCrash | None = None
        """The planned power failure, if any."""
        self.on_power_cut: Callable[[SimNode], None] = lambda node: None
        self.on_commit: Callable[[SimNode], None] = lambda node: None
        self.on_exit: Callable[[SimNode], None] = lambda node: None
        """Called when the process exits by itself."""
        self.before_start: Callable[[SimNode], None] = lambda node: None
        self._options, self._schedule, self.network = options, schedule, network
        self.laws, self._trace, self._marks, self._rng = laws, trace, marks, rng
        self._make_machine = make_machine
        self._rate, self._clock_offset_ms = 1000, 0
        if options.drift:
            self._rate += self._rng.randint(-int(1000 * options.drift), int(1000 * options.drift))
            self._clock_offset_ms = self._rng.randint(0, 10_000)
        self._effects_left: int | None = None
        """The number of effects left before the planned crash, or None."""
        self._flush: tuple[Flush, Offset] | None = None
        self._flush_on_disk = False
        """Whether the current flush has completed. The core may not know yet."""
        self._timer_at: int | None = None
        self._summary: Summary | None = None
        self._committed: Offset | None = None
        self._checked_to = FIRST_OFFSET
        """The offset up to which this incarnation's commits have been checked."""
        self._notified_leader = LeaderAndEpoch(Epoch(-1))
        self._claimed: Epoch | None = None
        self._turn_planned = False
        self._planned_at_ms = 0
        self._reads: dict[ReadId, Callable[[bool], None]] = {}
        self._last_read_id = 0
        self._confirmed: list[tuple[Offset, Callable[[bool], None]]] = []
        self._turns_at_once = (0, 0)

    @property
    def clock_ms(self) -> int:
        """The node's local time, with drift."""
        return self._schedule.now_ms * self._rate // 1000 + self._clock_offset_ms

    def _when(self, clock_ms: int) -> int:
        """Returns the earliest simulated time at which the local clock reaches `clock_ms`."""
        return -(-(clock_ms - self._clock_offset_ms) * 1000 // self._rate)

    @property
    def id(self) -> NodeId:
        return self.config.replica.id

    @property
    def key(self) -> ReplicaKey:
        return self.config.replica

    @property
    def name(self) -> str:
        return f"n{self.id}"

    @property
    def is_broker(self) -> bool:
        return not self.config.durable

    @property
    def is_voter(self) -> bool:
        return self.key in self.laws.members.voters

    # ---- starting and stopping ---------------------------------------------------------------------------

    def start(self) -> None:
        check(not self.up, "started twice")
        self.before_start(self)
        self.incarnation += 1
        self.up = True
        self.paused = False
        self.inbox.clear()
        self._flush = None
        self._timer_at = None
        self.planned_crash = None
        self._effects_left = None
        log = self.disk.log
        if self.config.durable:  # the check that a real node makes at startup
            check_against_log(self.disk.election, log.summary().end.epoch, Path(self.name))
        if self._options.clone_every_ms is not None:
            self.config = attrs.evolve(self.config, incarnation_id=random_uuid(self._rng))
        core_rng = random.Random(self._rng.getrandbits(64))
        self.core = RaftCore(self.config, self.disk.election, log.summary(), core_rng)
        self._committed = self._claimed = None
        self._checked_to = FIRST_OFFSET
        self._notified_leader = LeaderAndEpoch(Epoch(-1))
        self._turn_planned = False
        self._reads, self._confirmed = {}, []
        self.machine = self._make_machine(self)
        newest = self.core.log.newest_snapshot
        if newest is not None:
            self.machine.load(newest, iter(log.snapshot_records(newest)))
        self._summary = None
        incarnation = self.incarnation
        if self.handle(Started()) and self.replay_ms:
            self.handle(ReplayChanged(behind=True))
            caught_up = ReplayChanged(behind=False)
            self._schedule.after(
                self.replay_ms, lambda: self.deliver(caught_up) if self.incarnation == incarnation else None
            )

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
        self.disk.log.crash(self._rng)
        lost = before - self.disk.log.summary().end.offset
        self._marks["crash that loses records" if lost else "crash"] += 1
        self._trace.fault(self.name, f"crashes, {lost} unflushed records are lost")
        self._trace.state(self)

    def exit(self) -> None:
        """Flushes the log and exits."""
        self.disk.log.flush()
        self._die()
        self._trace.fault(self.name, "exits")
        self._trace.state(self)

    def end(self) -> None:
        """Exits on the node's own initiative, as a broker does after a controlled shutdown."""
        self.exit()
        self.on_exit(self)

    def fail(self, why: str) -> None:
        """Exits immediately after a storage error. Unflushed records may be lost."""
        self._marks[f"ends: {why}"] += 1
        self._trace.fault(self.name, f"ends: {why}")
        self.crash()
        self.on_exit(self)

    def rot(self, rng: random.Random, *, misdirected: bool) -> bool:
        """Corrupts the log. Records that the node has acknowledged still count towards a majority."""
        before = self.disk.copy()
        damaged = self.disk.log.rot(rng, misdirected=misdirected)
        if damaged:
            self.laws.on_disk_lost(self.key, before)
        return damaged

    def _die(self) -> None:
        self.incarnation += 1
        self.up = False
        self.paused = False
        self.network.died(self)

    def pause(self) -> None:
        self.paused = True
        self._trace.fault(self.name, "is paused")
        self._trace.state(self)

    def resume(self) -> None:
        """Ends a pause and handles the queued events and expired timers."""
        if not self.up or not self.paused:
            return
        self.paused = False
        self._trace.fault(self.name, f"goes on, {len(self.inbox)} events wait")
        self._trace.state(self)
        incarnation = self.incarnation
        while self.inbox and self.incarnation == incarnation and not self.paused:
            self._take(self.inbox.popleft())
        if self.incarnation == incarnation:
            self.handle(TimePassed())

    # ---- stepping ----------------------------------------------------------------------------------------

    def deliver(self, event: Event | Act) -> None:
        if not self.up:
            return
        if self.paused:
            self.inbox.append(event)
        else:
            self._take(event)

    def act(self, action: Callable[[], None], what: str) -> None:
        """Runs a state machine action, or queues it during a pause."""
        self.deliver(Act(action, what))

    def serve(self, request: Any, reply: Callable[[Any], None], connected: Callable[[], bool]) -> None:
        self.machine.serve(request, reply, connected)

    def resign(self, epoch: Epoch, why: str) -> None:
        self._schedule.after(0, lambda: self.deliver(ResignRequested(epoch, why)))

    def confirm_read(self, callback: Callable[[bool], None]) -> None:
        """Mirrors `RaftNode.confirm_read`."""
        self._last_read_id += 1
        read_id = ReadId(self._last_read_id)
        self._reads[read_id] = callback
        incarnation = self.incarnation

        def ask() -> None:
            if self.incarnation == incarnation:
                self.deliver(ReadRequested(read_id))

        self._schedule.after(0, ask)

    def finish_read(self, answer: ReadResult) -> None:
        callback = self._reads.pop(answer.read_id)
        if answer.index is None:
            self._marks["read by a deposed leader"] += 1
            callback(False)
        elif answer.index <= self.machine.applied:
            self._marks["read confirmed"] += 1
            callback(True)
        else:
            self._confirmed.append((answer.index, callback))

    def answer_confirmed(self) -> None:
        ready = [callback for index, callback in self._confirmed if index <= self.machine.applied]
        self._confirmed = [
            (index, callback) for index, callback in self._confirmed if index > self.machine.applied
        ]
        for callback in ready:
            self._marks["read confirmed"] += 1
            callback(True)

    def _take(self, event: Event | Act) -> None:
        if not isinstance(event, Act):
            self.handle(event)
            return
        if not self._catch_up():
            return
        self._trace.act(self.name, event.what)
        event.action()
        if self.up:
            self._turn_soon()

    def handle(self, event: Event) -> bool:
        """Steps the core and executes its effects. Returns False after a rejected proposal or a crash."""
        if not self._catch_up() or not self._step(event):
            return False
        self.laws.on_disk(self)
        if not self.machine.eager:
            self._turn_soon()
        if not self.up:
            return False
        self._set_timer()
        if self.core.shutdown_complete:
            self.exit()
        return True

    def _step(self, event: Event) -> bool:
        following: Event | None = event
        while following is not None:
            self._trace.event(self.name, following)
            try:
                effects = self.core.step(following, self.clock_ms)
            except RequestRejected:
                check(self.machine.eager, f"{self.name}: the controller proposes and its node does not lead")
                return False
            self._check(effects)
            crashes = self.planned_crash is not None and self.planned_crash.when(effects)
            if crashes and self.planned_crash is not None:
                self._effects_left = self.planned_crash.effects
            try:
                following = carry_out(effects, self)
                if crashes:
                    raise PowerCut
            except PowerCut:
                self._marks["crash between two effects"] += 1
                self.crash()
                self.on_power_cut(self)
                return False
            except StorageFailed as problem:
                self.fail(str(problem))
                return False
            self._trace.state(self)
        return True

    # ---- the state machine's turns -----------------------------------------------------------------------

    def _turn_soon(self) -> None:
        """Runs a turn now, or delays it so that it covers several events."""
        if self._turn_planned:
            return
        if self._rng.random() < self._options.laziness:
            self._plan_turn(self._rng.choice([0, 0, 1, 3, 20]))
        else:
            self._turn()

    def _catch_up(self) -> bool:
        """Runs a turn left over from an earlier millisecond. Returns False if the node exits in it."""
        incarnation = self.incarnation
        if self._turn_planned and self._schedule.now_ms > self._planned_at_ms:
            self._turn()
        return self.incarnation == incarnation

    def _plan_turn(self, delay_ms: int) -> None:
        self._turn_planned = True
        self._planned_at_ms = self._schedule.now_ms
        incarnation = self.incarnation

        def turn() -> None:
            if self.incarnation == incarnation and self._turn_planned:
                self._turn_planned = False
                if not self.paused:
                    self._trace.act(self.name, TURN)
                    self._turn()

        self._schedule.after(delay_ms, turn)

    def _turn(self) -> None:
        """Mirrors a turn of `RaftNode`."""
        self._turn_planned = False
        incarnation = self.incarnation
        deadline = self.core.next_deadline()
        if deadline is not None and deadline <= self.clock_ms and not self._step(TimePassed()):
            return
        self._apply()
        if self._confirmed:
            self.answer_confirmed()
        self._notify_leader_change()
        if self.incarnation != incarnation:
            return
        batches = self.machine.take_turn(self.core.log.end.offset, self.clock_ms)
        if self.incarnation != incarnation:
            return
        if batches:
            self._marks["batch proposed"] += 1
            if not self._step(Proposed(batches[0].epoch, tuple(batches))):
                return
            self.laws.on_disk(self)
            if self._committed is not None and self.machine.applied < self._committed:
                self._plan_turn(0)
        self._set_timer()

    def _apply(self) -> None:
        """Applies the committed records to the state machine."""
        target = self._committed
        if target is None or self.core.replaying:
            return
        log = self.disk.log
        if self.machine.applied < log.start:
            newest = self.core.log.newest_snapshot
            check(newest is not None, "the log starts behind what was applied, and there is no snapshot")
            if newest is not None:
                self._claimed = None
                self.machine.load(newest, iter(log.snapshot_records(newest)))
        if self.machine.applied < target:
            self.machine.committed(log.read(self.machine.applied, target, 1 << 30), target)
        self.laws.on_applied(self, target)
        self.on_commit(self)

    def _notify_leader_change(self) -> None:
        leader = self.core.leader_and_epoch
        if leader != self._notified_leader:
            if (leader.epoch, leader.leader_id) != (
                self._notified_leader.epoch,
                self._notified_leader.leader_id,
            ):
                self._claimed = None
            self._notified_leader = leader
            self.machine.leader_changed(leader)
        role = self.core.role
        if (
            isinstance(role, Leader)
            and self._claimed is None
            and role.high_watermark_known
            and self.machine.applied == self._committed
        ):
            self._claimed = self.core.election.epoch
            self._marks["controller becomes active"] += 1
            self.machine.claimed(self._claimed, self.core.log.end.offset)

    def _check(self, effects: Effects) -> None:
        check_state(self.core)
        now = summarize(self.core)
        if self._summary is not None:
            check_step(self._summary, now)
        self.laws.on_step(self, self._summary, now, effects)
        self._summary = now

    def _set_timer(self) -> None:
        deadline = self.core.next_deadline()
        now = self.clock_ms
        check(
            deadline is None or deadline > now,
            f"{self.name} wants to be stepped again at once: it would spin",
        )
        wanted = self.machine.next_deadline()
        if wanted is not None and wanted <= now:
            wanted = None
            if not self._turn_planned:
                self._count_turns()
                self._plan_turn(0)
        if wanted is not None and (deadline is None or wanted < deadline):
            deadline = wanted
        if deadline is None:
            return
        due = self._when(deadline)
        if self._timer_at is None or due < self._timer_at or self._timer_at <= self._schedule.now_ms:
            self._timer_at = due
            incarnation = self.incarnation
            self._schedule.at(due, lambda: self._timer(incarnation, due))

    def _count_turns(self) -> None:
        at, count = self._turns_at_once
        now = self._schedule.now_ms
        self._turns_at_once = (now, count + 1 if at == now else 1)
        check(count < MAX_TURNS_PER_MS, f"the state machine of {self.name} wants turn after turn: it spins")

    def _timer(self, incarnation: int, due: int) -> None:
        if self.incarnation != incarnation or self._timer_at != due:
            return
        self._timer_at = None
        if self.paused:
            return  # `resume` runs the expired timers
        wanted = self.core.next_deadline()
        if wanted is not None and wanted <= self.clock_ms:
            self.handle(TimePassed())
        elif self.machine.eager:
            self._set_timer()
        else:
            self._trace.act(self.name, TURN)
            self._turn()

    # ---- EffectHandler -----------------------------------------------------------------------------------

    @property
    def log(self) -> SimLog:
        self._count_effect()
        return self.disk.log

    def write_election(self, election: ElectionState) -> None:
        self._count_effect()
        self.disk.election = election
        if election.leader_id == self.id:
            self.laws.on_claim(self, election.epoch)

    def wait_for_flush(self) -> None:
        if self._flush is not None and not self._flush_on_disk:
            self.disk.log.flush_to(self._flush[1])
            self._flush_on_disk = True

    def send_request(self, request: SendRequest) -> None:
        self._count_effect()
        self.network.request(self, request)

    def send_response(self, token: Token, response: Response) -> None:
        self._count_effect()
        self.laws.on_response(self, token, response)
        self.network.respond(token, response)

    def reject_cluster_id(self, token: Token) -> None:
        self.network.respond(token, None)

    def superseded(self, recovery_id: uuid.UUID) -> None:
        check(False, f"no quorum is recovered here, but {self.name} speaks of recovery {recovery_id}")

    def start_flush(self, flush: Flush) -> None:
        self._count_effect()
        check(self._flush is None, "a flush was asked for while another one runs")
        end = self.disk.log.summary().end.offset
        self._flush = (flush, end)
        self._flush_on_disk = False
        incarnation = self.incarnation
        delay = self._rng.randint(*self.flush_ms)
        if self.bad_disk and self._options.fsync_stalls and self._rng.random() < self._options.fsync_stalls:
            delay = self._rng.randint(*STALL_MS)
            self._marks["fsync stalls"] += 1
            self._trace.fault(self.name, f"its disk stalls for {delay} ms")
        self._schedule.after(delay, lambda: self._flushed(incarnation))

    def _flushed(self, incarnation: int) -> None:
        if self.incarnation != incarnation or self._flush is None:
            return
        flush, end = self._flush
        fails = self._options.fsync_fails
        if fails and self.bad_disk and not self._flush_on_disk and self._rng.random() < fails:
            self.fsync_failed(flush)
            return
        if not self._flush_on_disk:
            self.disk.log.flush_to(end)
            self._flush_on_disk = True
            self._trace.state(self)
        delay = self._rng.randint(*self._options.flush_notice_ms)
        self._schedule.after(delay, lambda: self._flush_noticed(incarnation, flush))

    def fsync_failed(self, flush: Flush) -> None:
        """Exits. The kernel has marked the unwritten pages clean, so a retry would falsely succeed."""
        self.fail("fsync failed")

    def _flush_noticed(self, incarnation: int, flush: Flush) -> None:
        if self.incarnation == incarnation:
            self._flush = None
            self.deliver(LogFlushed(flush.end_offset, flush.generation))

    def committed(self, high_watermark: Offset) -> None:
        self._count_effect()
        self._committed = high_watermark
        first = max(self._checked_to, self.disk.log.start)
        if first < high_watermark:
            self.laws.on_committed(self, self.disk.log.read(first, high_watermark, 1 << 30))
            self._checked_to = high_watermark
        if self.machine.eager:
            self._apply()

    def note(self, text: str) -> None:
        self._trace.line(self.name, text)

    warn = note

    def _count_effect(self) -> None:
        if self._effects_left is not None:
            self._effects_left -= 1
            if self._effects_left < 0:
                raise PowerCut
