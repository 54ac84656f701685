"""Runs a Raft `Replica` on trio: its event loop, timers, log flushes, snapshot writing and periodic disk checks
(shell).

A *turn* is one pass of the replica's loop. One task runs the turns; all others put events into its inbox and wake
that task. An idle node runs a turn on the caller's stack instead, which saves a task switch for each step of a
write.
"""

import gc
import math
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final, Protocol

import structlog
import trio

from quorate.metadata import system
from quorate.metadata.clock import wall_ms
from quorate.metadata.ids import Offset
from quorate.metadata.slices import Slices
from quorate.raft.core.core import RaftCore
from quorate.raft.core.effects import Flush, SendRequest
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import (
    LogFlushed,
    ShutdownRequested,
)
from quorate.raft.core.log_interface import Log
from quorate.raft.disk.disk_calls import DiskCall
from quorate.raft.disk.disk_speed import DiskSpeed
from quorate.raft.disk.flush_thread import FlushThread
from quorate.raft.fetched_snapshot import ChooseConverter
from quorate.raft.limits import ReplicaLimits
from quorate.raft.log.discarded import DiscardedRecords
from quorate.raft.replica import Replica
from quorate.raft.retention import RetentionLimits
from quorate.raft.snapshot_writer import REST_IF_QUIET, SnapshotSchedule, SnapshotWrite
from quorate.raft.state_machine import StateMachine

_LONG_TURN_MS: Final = 5
_YIELDS_AFTER_LONG_TURN: Final = 4
"""How often the node yields to trio after a long turn. A new connection needs this many loop iterations until its
first response, and would otherwise wait for as many turns.
"""
_DISK_CHECK_S: Final = 1.0
_RETENTION_CHECK_S: Final = 5.0
_ROUNDING_S: Final = 1e-5


class ElectionStore(Protocol):
    """The storage of the election state."""

    def write(self, election: ElectionState) -> None:
        """Replaces the stored election state, and returns once it is durable."""
        ...


class Transport(Protocol):
    """Sends requests to peers. ResponseReceived or RequestFailed reports the result."""

    def send(self, request: SendRequest) -> None: ...


class RaftNode(Replica):
    """A replica with a real clock, a transport to its peers, and threads for the disk. It lives as long as `run`."""

    def __init__(
        self,
        *,
        core: RaftCore,
        log: Log,
        elections: ElectionStore,
        transport: Transport,
        machine: StateMachine,
        schedule: SnapshotSchedule,
        free_space_floor_bytes: int = 0,
        retention_limits: RetentionLimits | None = None,
        limits: ReplicaLimits | None = None,
        disk_speed: DiskSpeed | None = None,
        check_files: Callable[[], None] = lambda: None,
        convert_snapshot: ChooseConverter | None = None,
        discarded: DiscardedRecords | None = None,
    ) -> None:
        """`check_files` raises StorageFailed if the files of the log were removed or replaced."""
        super().__init__(
            core=core,
            log=log,
            machine=machine,
            schedule=schedule,
            free_space_floor_bytes=free_space_floor_bytes,
            retention_limits=retention_limits,
            limits=limits,
            convert_snapshot=convert_snapshot,
        )
        self.flushes = FlushThread(log.flush, self._on_flushed, speed=disk_speed)
        self._elections = elections
        self._transport = transport
        self._check_files = check_files
        self._discarded = discarded
        self._clock: Callable[[], float] = trio.current_time
        self._wake = trio.Event()
        self._sleeping: trio.CancelScope | None = None
        """While the node's task sleeps: the scope whose deadline wakes it."""
        self._sleeps_until_ms: int | None = None
        self._unfinished = True
        """Whether another turn is needed, even without events."""
        self._in_turn = False
        self._failure: BaseException | None = None
        """The exception from a turn that ran on another task's stack."""
        self._disk_call: DiskCall | None = None
        self._snapshot_queue, self._queued_snapshots = trio.open_memory_channel[SnapshotWrite](1)
        self._handed_over = trio.Event()
        self._stopped = trio.Event()
        self._logger = structlog.get_logger("raft").bind(node=core.id)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Runs the replica's loop until `stop`. After any exception except Superseded, the process must exit.

        Raises:
            Superseded: this node's copy of the log is worthless; it may restart without it.
        """
        try:
            await self._run(task_status)
        finally:
            with suppress(trio.WouldBlock):
                self._queued_snapshots.receive_nowait().close()

    async def _run(self, task_status: trio.TaskStatus[None]) -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(self.flushes.run)
            self._clock = trio.lowlevel.current_clock().current_time
            nursery.start_soon(self._join_disk_call)
            self.start()
            for task in (self._write_snapshots, self._watch_disk, self._watch_retention):
                nursery.start_soon(task)
            task_status.started()
            while not self._stopped.is_set():
                until, began = self._sleeps_until_ms, self.now_ms()
                if self._unfinished or (until is not None and until <= began):
                    self._take_turn()
                    if self.now_ms() - began >= _LONG_TURN_MS:
                        for _ in range(_YIELDS_AFTER_LONG_TURN):
                            await trio.lowlevel.checkpoint()
                await self._wait_for_work()
            nursery.cancel_scope.cancel()

    async def hand_over(self) -> None:
        """Starts a controlled shutdown: a leader resigns, and this returns when the quorum no longer needs this node.

        The node continues as follower, so that waiting requests still get their responses.
        """
        self.submit(ShutdownRequested())
        with trio.move_on_after(self.config.election_timeout_ms * 2 / 1000):
            await self._handed_over.wait()

    def stop(self) -> None:
        """Makes `run` return."""
        self._stopped.set()
        self._wake.set()

    # ---- wake-ups ------------------------------------------------------------------------------------

    async def _wait_for_work(self) -> None:
        if self._unfinished:
            await trio.lowlevel.checkpoint()
            return
        try:
            with trio.CancelScope(deadline=self._wakes_at_s()) as self._sleeping:
                await self._wake.wait()
        finally:
            self._sleeping = None  # a cancelled node takes no more turns
        self._wake = trio.Event()
        if self._failure is not None:
            raise self._failure

    def _wakes_at_s(self) -> float:
        """Returns the time of the next wake-up: a little after the deadline, because `now_ms` rounds down."""
        until_ms = self._sleeps_until_ms = self.next_deadline()
        return math.inf if until_ms is None else until_ms / 1000 + _ROUNDING_S

    def turn_later(self) -> None:
        self._unfinished = True
        self._wake.set()

    def advance_timer(self) -> None:
        if self._sleeping is None:
            self.turn_later()
        else:
            self._sleeping.deadline = min(self._sleeping.deadline, self._wakes_at_s())

    def turn_soon(self) -> None:
        """Takes a turn immediately if the node is idle and no flush is running; otherwise the node's task does later.

        Under load a flush is nearly always running, and requests that arrive meanwhile are batched. A single client
        gains most: if every turn waits for the node's task, its writes take about 1.2 times as long.
        """
        if self._in_turn:
            self._unfinished = True
            return
        sleep_scope, self._sleeping = self._sleeping, None
        if sleep_scope is None or self.flushes.running:
            self.turn_later()
            return
        try:
            self._take_turn()
        except BaseException as problem:  # noqa: BLE001  it must end the node, not the caller
            self._failure = problem
            self._wake.set()
            return
        if self._unfinished:
            self._wake.set()
        else:
            until_s = self._wakes_at_s()
            # Never moved later: an occasional needless wakeup is cheaper than moving it at every turn.
            if until_s < sleep_scope.deadline:
                sleep_scope.deadline = until_s
            self._sleeping = sleep_scope

    def _take_turn(self) -> None:
        self._in_turn, self._unfinished = True, False
        self._unfinished = self.turn() or self._unfinished
        self._in_turn = False
        if self._core.shutting_down and self._core.shutdown_complete and self._suspended is None:
            self._handed_over.set()

    # ---- time, the network and the node's log lines --------------------------------------------------

    def now_ms(self) -> int:
        """Returns the same time as `clock.now_ms`, but faster."""
        return int(self._clock() * 1000)

    def wall_ms(self) -> int:
        return wall_ms()

    def send_request(self, request: SendRequest) -> None:
        self._transport.send(request)

    def note(self, text: str) -> None:
        self._logger.info(text)

    def warn(self, text: str) -> None:
        self._logger.warning(text)

    def report_error(self, text: str, **details: object) -> None:
        self._logger.error(text, **details)

    def on_loaded_slice(self) -> None:
        gc.freeze()  # full garbage collections must not traverse the state

    # ---- the disk ------------------------------------------------------------------------------------

    def write_election(self, election: ElectionState) -> None:
        self._elections.write(election)

    def begin_flush(self, flush: Flush, *, wait_inline: bool) -> bool:
        return self.flushes.start(flush, wait_inline=wait_inline)

    def _on_flushed(self, flush: Flush) -> None:
        self.submit(LogFlushed(flush.end_offset, flush.generation))

    def join_flush(self) -> None:
        self.flushes.wait()

    def save_discarded(self, start: Offset | None) -> None:
        """Saves records before they are removed. A failure only causes a warning: the quorum may need this voter."""
        if self._discarded is None:
            return
        try:
            folder = self._discarded.save_log() if start is None else self._discarded.save_tail(start)
        except OSError as error:
            self.warn(f"cannot save a copy of the records that it discards: {error}")
            return
        if folder is not None:
            self.note(f"saved a copy of the records that it discards in {folder}")

    def _delete_expired_copies(self) -> None:
        if self._discarded is not None:
            needed_bytes = self.space.floor.clears_at_bytes + self.snapshots.schedule.snapshot_bytes
            spare_bytes = self.space.check() - needed_bytes
            for folder in self._discarded.delete_expired(self.wall_ms(), spare_bytes):
                self.note(f"deleted the copy of discarded records in {folder}")

    def call_disk(self, call: Callable[[], None]) -> DiskCall:
        self._disk_call = DiskCall(call, self._on_disk_call_ended)
        return self._disk_call

    def _on_disk_call_ended(self) -> None:
        if self._suspended is not None:
            self.turn_later()
        else:
            self._disk_call = None  # it may hold a snapshot chunk

    async def _join_disk_call(self) -> None:
        try:
            await trio.sleep_forever()
        finally:
            if self._disk_call is not None:
                await self._disk_call.join()

    async def _watch_disk(self) -> None:
        while True:
            await trio.sleep(_DISK_CHECK_S)
            status_change = self.flushes.speed.status_change(self.now_ms(), self.flush_overdue_ms)
            if status_change is not None:
                self._logger.warning(status_change)
            if self._suspended is None:  # otherwise a thread is changing the files
                self._check_files()
                self._delete_expired_copies()
                self.check_space()

    async def _watch_retention(self) -> None:
        while True:
            self.check_retention()
            await trio.sleep(_RETENTION_CHECK_S)

    def write_snapshot(self, write: SnapshotWrite) -> None:
        self._snapshot_queue.send_nowait(write)

    async def _write_snapshots(self) -> None:
        while True:
            await self._attempt_snapshot(await self._queued_snapshots.receive())

    async def _attempt_snapshot(self, write: SnapshotWrite) -> None:
        system.release_free_memory()  # a snapshot follows a large change, whose buffers are free by now
        failure = None
        try:
            await write_in_slices(write, lambda: self.snapshots.schedule.rest(self.now_ms()))
        except Exception as error:  # noqa: BLE001  the replica reports it and tries again
            failure = error
        self.on_snapshot_ended(write.snapshot_id, failure)


async def write_in_slices(write: SnapshotWrite, rest: Callable[[], float] = lambda: REST_IF_QUIET) -> None:
    """Writes a snapshot with pauses, which leave the event loop to elections and heartbeats."""
    with closing(write):
        slices = Slices()
        for flush in write.steps():
            if flush is None:
                await slices.pause_if_due(rest())
            else:
                await trio.to_thread.run_sync(flush)
                slices.restart()
        await trio.to_thread.run_sync(write.finish)
