"""Runs the production Raft `Replica` on a simulated clock, disk and network, as `RaftNode` does on real ones. It
schedules timers, flushes and snapshot writes, and injects disk stalls and fsync failures.

A turn is one iteration of the replica's event loop, and takes no simulated time. With time limits of 0 each turn
makes one step of each kind of work, so events arrive between any two steps. Some turns are delayed, as on a busy
event loop.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, Protocol

import attrs

from quorate.metadata.errors import check
from quorate.metadata.ids import Offset
from quorate.raft.applier import Applier
from quorate.raft.core.core import RaftCore
from quorate.raft.core.effects import Flush, ReadResult, SendRequest
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import Event, LogFlushed, Proposed
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.disk.free_space import InsufficientDiskSpace
from quorate.raft.replica import Replica
from quorate.raft.retention import RetentionLimits
from quorate.raft.snapshot_writer import SnapshotSchedule, SnapshotWrite
from quorate.sim.disk import Disk
from quorate.sim.machine import SimMachine
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule

TURN: Final = "its turn"
"""The trace text of a turn without an incoming event."""
STALL_MS: Final = (1_000, 12_000)
DISK_CALL_STALL_MS: Final = (1, 4_000)
MAX_TURNS_PER_MS: Final = 2_000
"""More turns than this in one millisecond count as a busy loop."""
MIN_FREE_DISK_BYTES: Final = 1_000_000


class TraceLines(Protocol):
    """Receives the lines of a trace (`trace.Trace`)."""

    def act(self, who: str, what: str) -> None: ...

    def line(self, who: str, text: str) -> None: ...

    def fault(self, who: str, text: str) -> None: ...


class Process(Protocol):
    """The simulated process around a replica (`node.SimNode`)."""

    options: WorldOptions
    schedule: Schedule
    marks: Counter[str]
    rng: random.Random
    disk: Disk
    incarnation: int
    bad_disk: bool
    flush_ms: tuple[int, int]
    replay_ms: int

    @property
    def trace(self) -> TraceLines: ...

    @property
    def is_halted(self) -> bool: ...

    @property
    def name(self) -> str: ...

    @property
    def clock_ms(self) -> int: ...

    def simulated_time_at(self, clock_ms: int) -> int: ...

    def run(self, action: Callable[[], None]) -> None: ...

    def when_running(self, action: Callable[[], None]) -> None: ...

    def count_effect(self) -> None: ...

    def send_request(self, request: SendRequest) -> None: ...

    def write_election(self, election: ElectionState) -> None: ...

    def on_flushed(self) -> None: ...

    def on_stepped(self) -> None: ...

    def on_committed(self, high_watermark: Offset) -> None: ...

    def on_turn_ended(self, *, is_busy: bool) -> None: ...

    def fail(self, why: str) -> None: ...


@attrs.define
class _DiskCall:
    began_ms: int
    is_done: bool = False

    def has_ended(self) -> bool:
        return self.is_done


class _SlowApplier(Applier):
    """An applier whose initial load lasts until `until_ms`, like that of a node with a large state."""

    until_ms = 0

    def _load_at_start(self) -> Iterator[None]:
        while self._now_ms() < self.until_ms:
            yield
        yield from super()._load_at_start()


class SimReplica(Replica):
    """One incarnation of a node."""

    def __init__(self, process: Process, core: RaftCore, machine: SimMachine) -> None:
        options, slow_ms = process.options, process.replay_ms
        self._process, self._incarnation, self._rng = process, process.incarnation, process.rng
        self._slow_until_ms = process.clock_ms + slow_ms
        limits = options.replica_limits()
        super().__init__(
            core=core,
            log=process.disk.log,
            machine=machine,
            schedule=SnapshotSchedule.of(core.id, options.snapshot_bytes, options.snapshot_interval_ms),
            free_space_floor_bytes=MIN_FREE_DISK_BYTES,
            retention_limits=RetentionLimits(
                max_bytes=options.retention_bytes, max_age_ms=options.retention_ms
            ),
            limits=limits,
        )
        if slow_ms:
            slow = _SlowApplier(
                core,
                self.log,
                machine,
                self.snapshots.schedule,
                attrs.evolve(limits, apply_ms=0),
                self.now_ms,
            )
            self._applier, slow.until_ms = slow, self._slow_until_ms
        self._in_turn = self._needs_another_turn = self._turn_planned = False
        self._turns_at_once = (0, 0)
        self._timer_at: int | None = None
        self.flush: tuple[Flush, Offset] | None = None
        """The running flush, and the log end offset at its start."""
        self.flush_on_disk = False
        """Whether that flush has completed. The core may not know yet."""
        self.stall_ends_ms = 0
        """The simulated time at which the last stalled flush completes."""

    def now_ms(self) -> int:
        return self._process.clock_ms

    def wall_ms(self) -> int:
        return self._process.schedule.now_ms

    def after(self, delay_ms: int, action: Callable[[], None], *, during_pause: bool = False) -> None:
        """Runs the action after the delay, unless the process exits first. By default a pause defers it."""
        process = self._process

        def run() -> None:
            if process.incarnation == self._incarnation:
                (process.run if during_pause else process.when_running)(action)

        process.schedule.after(delay_ms, run)

    # ---- turns -------------------------------------------------------------------------------------------

    def start(self) -> None:
        self._in_turn = True
        super().start()
        self._in_turn = False
        if self._process.replay_ms:
            self.after(
                self._process.simulated_time_at(self._slow_until_ms) - self._process.schedule.now_ms,
                self.turn_soon,
            )
        self.turn_soon()

    def turn_soon(self) -> None:
        laziness = self._process.options.laziness
        if self._in_turn:
            self._needs_another_turn = True
        elif self._turn_planned:
            return
        elif self._process.is_halted or (laziness and self._rng.random() < laziness):
            self._plan_turn(self._rng.choice([0, 0, 1, 3, 20]))
        else:
            self._take_turn()

    def turn_later(self) -> None:
        if self._in_turn:
            self._needs_another_turn = True
        elif not self._turn_planned:
            self._plan_turn(0)

    def advance_timer(self) -> None:
        self._process.marks["Fetch waits for a turn"] += 1
        self._set_timer()

    def _plan_turn(self, delay_ms: int) -> None:
        self._turn_planned = True
        self.after(delay_ms, self._take_planned_turn)

    def _take_planned_turn(self) -> None:
        self._turn_planned = False
        self._take_turn()

    def _take_turn(self) -> None:
        process = self._process
        self._count_turn()
        was_active = self.active_epoch
        self._in_turn, self._needs_another_turn = True, False
        is_busy = self.turn()
        self._in_turn = False
        if self.active_epoch not in (None, was_active):
            process.marks["controller becomes active"] += 1
        if is_busy:
            process.marks["turn leaves work for the next"] += 1
        if self.now_ms() < self._slow_until_ms and not (self._needs_another_turn or self._inbox):
            self._set_timer()  # it only waits for its slow start
        elif (is_busy or self._needs_another_turn) and not self.is_suspended:
            self._plan_turn(self._pause_ms() if is_busy else 0)
        else:
            self._set_timer()
        process.on_turn_ended(is_busy=is_busy)

    def _pause_ms(self) -> int:
        """Returns a random pause between two turns of a replica that has work left."""
        longest = self._process.options.slice_pause_ms
        return self._rng.choice([0, 0, 0, self._rng.randint(0, longest)]) if longest else 0

    def _count_turn(self) -> None:
        at, count = self._turns_at_once
        now = self._process.schedule.now_ms
        self._turns_at_once = (now, count + 1 if at == now else 1)
        check(at != now or count < MAX_TURNS_PER_MS, f"{self._process.name} spins in a busy loop")

    def _set_timer(self) -> None:
        deadline = self.next_deadline()
        if deadline is None:
            return
        now = self._process.schedule.now_ms
        due = max(now, self._process.simulated_time_at(deadline))
        if self._timer_at is None or due < self._timer_at:
            self._timer_at = due
            self.after(due - now, partial(self._on_timer, due), during_pause=True)

    def _on_timer(self, due: int) -> None:
        if self._timer_at != due:
            return
        self._timer_at = None
        if self._turn_planned or self._process.is_halted:
            return
        deadline = self.next_deadline()
        if deadline is not None and deadline <= self.now_ms():
            if (self._core_deadline() or deadline + 1) > self.now_ms():  # otherwise TimePassed is traced
                self._process.trace.act(self._process.name, TURN)
            self._take_turn()
        else:
            self._set_timer()

    # ---- what the process observes -----------------------------------------------------------------------

    def step(self, event: Event) -> None:
        if isinstance(event, Proposed):
            self._process.marks["batch proposed"] += 1
        super().step(event)
        if not self.is_suspended:
            self._process.on_stepped()

    def committed(self, high_watermark: Offset) -> None:
        self._process.on_committed(high_watermark)
        super().committed(high_watermark)

    def finish_read(self, result: ReadResult) -> None:
        self._process.marks["read by a deposed leader" if result.index is None else "read confirmed"] += 1
        super().finish_read(result)

    def send_request(self, request: SendRequest) -> None:
        self._process.send_request(request)

    def write_election(self, election: ElectionState) -> None:
        self._process.write_election(election)

    def note(self, text: str) -> None:
        self._process.trace.line(self._process.name, text)

    warn = note

    def report_error(self, text: str, **details: object) -> None:
        self.note(text)

    def on_loaded_slice(self) -> None:
        """Does nothing: the simulator does not tune garbage collection."""

    # ---- the disk ----------------------------------------------------------------------------------------

    def _disk_fault_occurs(self, chance: float) -> bool:
        return self._process.bad_disk and chance > 0 and self._rng.random() < chance

    def call_disk(self, call: Callable[[], None]) -> _DiskCall:
        process, running = self._process, _DiskCall(self.now_ms())

        def make() -> None:
            process.count_effect()
            call()
            running.is_done = True

        def make_late() -> None:
            make()
            self.turn_later()

        if self._disk_fault_occurs(process.options.disk_call_stalls):
            delay = self._rng.randint(*DISK_CALL_STALL_MS)
            process.marks["suspended by its disk"] += 1
            process.trace.fault(process.name, f"waits {delay} ms for its disk")
            self.after(delay, make_late, during_pause=True)
        else:
            make()
        return running

    def begin_flush(self, flush: Flush, *, wait_inline: bool) -> bool:
        process = self._process
        process.count_effect()
        check(self.flush is None, "a flush was requested while another one runs")
        self.flush, self.flush_on_disk = (flush, process.disk.log.end_offset), False
        delay = self._rng.randint(*process.flush_ms)
        if self._disk_fault_occurs(process.options.fsync_stalls):
            delay = self._rng.randint(*STALL_MS)
            self.stall_ends_ms = process.schedule.now_ms + delay
            process.marks["fsync stalls"] += 1
            process.trace.fault(process.name, f"its disk stalls for {delay} ms")
        elif wait_inline and not delay and process.options.flushes_inline:
            self.join_flush()
            self.flush = None
            return True
        self.after(delay, partial(self.end_flush, flush), during_pause=True)
        return False

    def join_flush(self) -> None:
        if self.flush is not None and not self.flush_on_disk:
            self._process.disk.log.flush_to(self.flush[1])
            self.flush_on_disk = True

    def end_flush(self, flush: Flush) -> None:
        process = self._process
        if not self.flush_on_disk and self._disk_fault_occurs(process.options.fsync_fails):
            self.fsync_failed(flush)
            return
        self.join_flush()
        process.on_flushed()
        self.after(self._rng.randint(*process.options.flush_notice_ms), partial(self.report_flush, flush))

    def fsync_failed(self, flush: Flush) -> None:
        """Exits. The kernel has marked the unwritten pages clean, so a retry would falsely succeed."""
        self._process.fail("fsync failed")

    def report_flush(self, flush: Flush) -> None:
        self.flush = None
        self.submit(LogFlushed(flush.end_offset, flush.generation))

    def write_snapshot(self, write: SnapshotWrite) -> None:
        self.after(0, partial(self._continue_snapshot, write, write.steps()))

    def _continue_snapshot(self, write: SnapshotWrite, steps: Iterator[Callable[[], None] | None]) -> None:
        """Writes some batches, then pauses. A crash loses an unfinished snapshot."""
        error = None
        try:
            for _ in steps:
                if self._rng.random() < 0.3:
                    self.after(self._rng.randint(0, 60), partial(self._continue_snapshot, write, steps))
                    return
            write.finish()
        except (StorageFailed, InsufficientDiskSpace) as failure:  # any other error fails the seed
            error = failure
        write.close()
        self._process.marks["snapshot created" if error is None else "snapshot fails"] += 1
        self.on_snapshot_ended(write.snapshot_id, error)
