"""RaftNode: the shell around one core. It owns the core, its inbox and its deadline, and executes its effects.

One task steps the core; all others put events into its inbox and wake it. A turn handles all queued events, applies
what was committed, and lets the state machine propose. So requests that arrive together are appended together and
flushed once (group commit, without a linger timer).

The `StateMachine` (the controller, or a broker's metadata loader) is notified of commits, snapshots and leaders. Long
work is done in slices: applying the log (`applier`), writing a snapshot (`snapshot_writer`).

While a step waits for a stalled disk (`disk_calls`), the node is suspended: it takes no turns, like a paused process.
"""

import math
import uuid
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final, Protocol

import structlog
import trio

from quorate.metadata.clock import now_ms, wall_ms
from quorate.metadata.errors import check
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.supervision import keep_running
from quorate.metadata.raft import retention
from quorate.metadata.raft.applier import Applier, StateMachine
from quorate.metadata.raft.core import pacing, replication, takeover
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.effects import Flush, ReadResult, SendRequest
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import (
    CommitAwaited,
    Event,
    LogFlushed,
    Proposed,
    ReadId,
    ReadRequested,
    ReplayChanged,
    RequestReceived,
    ResignRequested,
    RetentionReached,
    ShutdownRequested,
    SnapshotCreated,
    SnapshotInstalled,
    SpaceChanged,
    Started,
    TimePassed,
    Token,
)
from quorate.metadata.raft.core.log_interface import Log
from quorate.metadata.raft.core.messages import FetchRequest, LeaderAndEpoch, Request, Response
from quorate.metadata.raft.core.roles import Leader
from quorate.metadata.raft.core.voters import VoterHistory
from quorate.metadata.raft.disk.disk_calls import DiskCall
from quorate.metadata.raft.disk.disk_speed import DiskSpeed
from quorate.metadata.raft.disk.flush_thread import FlushThread
from quorate.metadata.raft.disk.free_space import FreeSpace
from quorate.metadata.raft.effects_executor import effect_steps
from quorate.metadata.raft.image_cache import Cached, ImageCache
from quorate.metadata.raft.old_objects import freeze_as_topics_change
from quorate.metadata.raft.retention import RetentionLimits
from quorate.metadata.raft.snapshot_writer import SnapshotSchedule, SnapshotSource, Snapshotter

_LONG_TURN_MS: Final = 5
_TURNS_OF_OTHERS: Final = 4
"""Iterations of trio's loop after a long turn: a new connection needs this many until its first response. Without them
it would wait for as many turns of the node."""
_EVENTS_MS: Final = 50
"""How long a turn takes events; the rest wait for the next one."""
_SUSPENDED_INBOX: Final = 1_000
"""A suspended node drops the requests beyond this many: their senders have timed out long ago."""
_DISK_CHECK_S: Final = 1.0
_RETENTION_CHECK_S: Final = 60.0
"""As in Kafka; also after each snapshot by this node."""
_ROUNDING_S: Final = 1e-5

Reply = Callable[[Response | None], None]
"""Takes the response to a received request; None: the request has another cluster id."""
Steps = Iterator[Callable[[], None] | SnapshotInstalled]


class Superseded(Exception):
    """Another recovery of the quorum replaced this node's log; the node must restart without its copy."""

    def __init__(self, recovery_id: uuid.UUID) -> None:
        self.recovery_id = recovery_id
        super().__init__(f"the log was replaced by recovery {uuid_to_text(recovery_id)}")


class ElectionStore(Protocol):
    """The storage of the election state."""

    def write(self, election: ElectionState) -> None:
        """Replaces it, durably, before returning."""
        ...


class Transport(Protocol):
    """Sends requests to peers. ResponseReceived or RequestFailed reports the result."""

    def send(self, request: SendRequest) -> None: ...


class RaftNode:
    """See the module's docstring. `run` lasts as long as the node."""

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
        disk_speed: DiskSpeed | None = None,
        cache: ImageCache | None = None,
        check_files: Callable[[], None] = lambda: None,
    ) -> None:
        """`check_files` raises StorageFailed if the files of the log were removed or replaced."""
        self.core = core
        self.log = log
        self._elections = elections
        self._transport = transport
        self._machine = machine
        self._cache = cache
        self._check_files = check_files
        self.space = FreeSpace(
            log.free_bytes, free_space_floor_bytes, None if cache is None else cache.give_way
        )
        self.snapshots = self._snapshotter(schedule)
        self._retention_limits = retention_limits or RetentionLimits()
        self._clock: Callable[[], float] = trio.current_time
        self._inbox: deque[Event] = deque()
        self._wake = trio.Event()
        self._sleeping: trio.CancelScope | None = None
        """While the node's task sleeps: the scope whose deadline wakes it."""
        self._sleeps_until_ms: int | None = None
        self._core_due_ms: int | None = None  # cached until the next step
        self._core_asked = False
        self._unfinished = True
        """Whether another turn is needed, even without events."""
        self._in_turn = False
        self._wanted = 0
        """How often the state machine requested a turn since the last one."""
        self._single_client = False
        """Whether the last proposal came from a single request: then there is nothing to batch."""
        self._failure: BaseException | None = None
        self._suspended: tuple[DiskCall, Steps] | None = None
        """The call that the node waits for, and the effects after it."""
        self._replies: dict[Token, Reply] = {}
        self._last_token = 0
        self._reads: dict[ReadId, Callable[[bool], None]] = {}
        self._last_read_id = 0
        self._confirmed: list[tuple[Offset, Callable[[bool], None]]] = []  # wait until this offset is applied
        self._applier = Applier(core, log, machine, schedule, cache, self.now_ms)
        self._reported_leader = LeaderAndEpoch(Epoch(-1))
        self._claimed: Epoch | None = None
        self._flushes = FlushThread(log.flush, self._on_flushed, speed=disk_speed)
        self._handed_over = trio.Event()
        self._stopped = trio.Event()
        self._notes = structlog.get_logger("raft").bind(node=core.id)

    # ---- from other tasks ----------------------------------------------------------------------------

    def submit(self, event: Event) -> None:
        """Queues an event for the core. Synchronous; the core may handle it before this returns."""
        self._inbox.append(event)
        self._run_turn_if_idle()

    def receive(self, request: Request, cluster_id: str | None, reply: Reply) -> None:
        """Handles a peer's request. `reply` is called once, unless the node stops first or stays suspended."""
        if self._suspended is not None and len(self._inbox) >= _SUSPENDED_INBOX:
            return
        self._last_token += 1
        token = Token(self._last_token)
        self._replies[token] = reply
        self._inbox.append(RequestReceived(token, request, cluster_id))
        if isinstance(request, FetchRequest) and replication.is_paced(self.core, request):
            self._run_turn_later()  # observers fetch at the same time, so one turn takes them all
        else:
            self._run_turn_if_idle()

    def _on_flushed(self, flush: Flush) -> None:
        self.submit(LogFlushed(flush.end_offset, flush.generation))

    @property
    def applied(self) -> Offset:
        """The offset after the last applied record."""
        return self._applier.applied

    @property
    def voters(self) -> VoterHistory:
        """The voters and the kraft.version, including uncommitted records."""
        return self.core.log.voters

    def now_ms(self) -> int:
        """As `clock.now_ms`, but faster."""
        return int(self._clock() * 1000)

    def request_turn(self) -> None:
        """The state machine has something to propose. The turn is delayed to batch other requests, unless this one
        would be alone in its batch anyway."""
        self._wanted += 1
        if self._single_client and self._wanted == 1 and self._applier.committed == self.core.log.end.offset:
            self._run_turn_if_idle()
        else:
            self._run_turn_later()

    def confirm_read(self, tell: Callable[[bool], None]) -> None:
        """Calls `tell(True)` once the image has everything that was acknowledged before this call, on any node;
        `tell(False)` if this node is not the leader, or was deposed meanwhile."""
        if self.is_stalled:
            tell(False)
            return
        self._last_read_id += 1
        read_id = ReadId(self._last_read_id)
        self._reads[read_id] = tell
        self.submit(ReadRequested(read_id))

    def await_commit(self) -> None:
        """A client of this observer waits to read its own write: the leader must not pace its Fetches."""
        if self.core.prompt_until_ms - self.now_ms() < pacing.PROMPT_FOR_MS // 2:
            self.submit(CommitAwaited())

    def resign(self, epoch: Epoch, reason: str) -> None:
        self.submit(ResignRequested(epoch, reason))

    @property
    def leader(self) -> LeaderAndEpoch:
        return self.core.leader_and_epoch

    @property
    def claimed_epoch(self) -> Epoch | None:
        """The epoch in which this node is the active controller; None if it is not."""
        return self._claimed

    @property
    def active_controller(self) -> LeaderAndEpoch:
        """The leader, as clients may know it. This node names itself only once it is active: before that its image may
        lack the last records that former leaders acknowledged."""
        leader = self.leader
        if self.core.leads and (self.claimed_epoch != leader.epoch or self.is_stalled):
            return LeaderAndEpoch(leader.epoch)
        return leader

    @property
    def flush_overdue_ms(self) -> int | None:
        """How long the node has waited for its disk; None unless that is too long."""
        now, log = self.now_ms(), self.core.log
        began = log.flush_began_ms if log.flush_running else now
        if self._suspended is not None:
            began = min(began, self._suspended[0].began_ms)
        return now - began if now - began >= self.core.flush_timeout_ms else None

    @property
    def is_stalled(self) -> bool:
        """Suspended for so long that the quorum has gone on without it."""
        return self._suspended is not None and self.flush_overdue_ms is not None

    @property
    def high_watermark(self) -> Offset | None:
        return self.core.high_watermark

    @property
    def flushes(self) -> FlushThread:
        """For metrics."""
        return self._flushes

    # ---- the tasks -----------------------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Steps the core until `stop`. Any exception except Superseded must end the process.

        Raises:
            Superseded: this node's copy of the log is worthless; it may restart without it.
        """
        async with trio.open_nursery() as nursery:
            await nursery.start(self._flushes.run)
            nursery.start_soon(self.snapshots.run)
            self._clock = trio.lowlevel.current_clock().current_time
            self.snapshots.schedule.begin(now_ms())
            nursery.start_soon(self._join_disk_call)
            self._step(Started())
            self._check_space()
            nursery.start_soon(self._watch_disk)
            nursery.start_soon(self._watch_retention)
            if self._cache is not None:
                keep = partial(self._cache.keep_current, lambda: self._cached(self._snapshot_source()))
                nursery.start_soon(keep_running, "writing the image cache", keep)
                nursery.start_soon(keep_running, "collecting garbage", freeze_as_topics_change, self._image)
            task_status.started()
            while not self._stopped.is_set():
                until, began = self._sleeps_until_ms, self.now_ms()
                if self._unfinished or (until is not None and until <= began):
                    self._turn()
                    if self.now_ms() - began >= _LONG_TURN_MS:
                        for _ in range(_TURNS_OF_OTHERS):
                            await trio.lowlevel.checkpoint()
                await self._rest()
            nursery.cancel_scope.cancel()

    async def hand_over(self) -> None:
        """Starts a controlled shutdown: a leader resigns, and this returns when the quorum no longer needs this node.

        The node continues as follower, so that waiting requests still get their responses.
        """
        self.submit(ShutdownRequested())
        with trio.move_on_after(self.core.config.election_timeout_ms * 2 / 1000):
            await self._handed_over.wait()

    def stop(self) -> None:
        """Makes `run` return."""
        self._stopped.set()
        self._wake.set()

    async def _rest(self) -> None:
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
        """A little after the deadline, because `now_ms` rounds down."""
        if self._suspended is not None:
            self._sleeps_until_ms = None
            return math.inf
        core_ms, machine_ms = self._core_deadline(), self._machine.next_deadline()
        until_ms = (
            machine_ms if core_ms is None or (machine_ms is not None and machine_ms < core_ms) else core_ms
        )
        self._sleeps_until_ms = until_ms
        return math.inf if until_ms is None else until_ms / 1000 + _ROUNDING_S

    def _run_turn_later(self) -> None:
        self._unfinished = True
        self._wake.set()

    def _run_turn_if_idle(self) -> None:
        """Takes a turn immediately if the node is idle and no flush is running; otherwise the node's task does later.

        On an idle node this avoids a task switch for each step of a write. Under load a flush is nearly always running,
        and requests that arrive meanwhile are batched.
        """
        if self._in_turn:
            self._unfinished = True
            return
        resting, self._sleeping = self._sleeping, None
        if resting is None or self._flushes.running:
            self._run_turn_later()
            return
        try:
            self._turn()
        except BaseException as problem:  # noqa: BLE001  it must end the node, not the caller
            self._failure = problem
            self._wake.set()
            return
        if self._unfinished:
            self._wake.set()
        else:
            until_s = self._wakes_at_s()
            # Never moved later: an occasional needless wakeup is cheaper than moving it at every turn.
            if until_s < resting.deadline:
                resting.deadline = until_s
            self._sleeping = resting

    def _turn(self) -> None:
        self._in_turn, self._unfinished = True, False
        if self._suspended is not None and self._suspended[0].has_ended():
            (_, steps), self._suspended = self._suspended, None
            self._execute(steps)
        busy = self._suspended is None and self._work()
        self._in_turn = False
        self._unfinished = self._suspended is None and (self._unfinished or busy or bool(self._inbox))

    def _work(self) -> bool:
        """True: committed records are left to apply."""
        if self._inbox:
            self._take_events()  # each step also checks the timers
            now = self.now_ms()
        else:
            now = self.now_ms()
            deadline = self._core_deadline()
            if deadline is not None and deadline <= now:
                self._step(TimePassed())
        if self._suspended is not None:
            return False
        busy = self._applier.run_slice()
        if self._confirmed:
            self._answer_confirmed()
        self._report_leader()
        self._report_replay()
        wanted, self._wanted = self._wanted, 0
        batches = self._machine.take_turn(self.core.log.end.offset, now)
        if batches:
            self._single_client = wanted <= 1
            self._step(Proposed(batches[0].epoch, tuple(batches)))
            self._take_events()  # its flush may have ended
            if self._is_suspended():
                return False
            busy = self._applier.run_slice()
            if self._confirmed:
                self._answer_confirmed()
        self.snapshots.start_if_due(now)
        if self.core.shutting_down and self.core.shutdown_complete:
            self._handed_over.set()
        return busy

    def _is_suspended(self) -> bool:
        return self._suspended is not None

    def _take_events(self) -> None:
        inbox, until = self._inbox, self.now_ms() + _EVENTS_MS
        while inbox and self._suspended is None:
            self._step(inbox.popleft())
            if inbox and self.now_ms() >= until:
                return

    def _core_deadline(self) -> int | None:
        if not self._core_asked:
            self._core_due_ms, self._core_asked = self.core.next_deadline(), True
        return self._core_due_ms

    def _step(self, event: Event) -> None:
        self._core_asked = False
        self._execute(effect_steps(self.core.step(event, self.now_ms()), self))

    def _execute(self, steps: Steps) -> None:
        for step in steps:
            if isinstance(step, SnapshotInstalled):
                self._step(step)
                return
            call = DiskCall(step, self._on_disk_call_ended)
            if not call.has_ended():
                self._suspended = call, steps
                return
            self._check_space()  # a fetched snapshot fills a disk within a second

    def _on_disk_call_ended(self) -> None:
        if self._suspended is not None:
            self._run_turn_later()

    async def _join_disk_call(self) -> None:
        try:
            await trio.sleep_forever()
        finally:
            if self._suspended is not None:
                await self._suspended[0].join()

    # ---- EffectHandler -------------------------------------------------------------------------------

    def write_election(self, election: ElectionState) -> None:
        self._elections.write(election)

    def wait_for_flush(self) -> None:
        check(self.core.log.end.offset >= self.applied, "the log is truncated below the applied offset")
        self._flushes.wait()

    def send_request(self, request: SendRequest) -> None:
        self._transport.send(request)

    def send_response(self, token: Token, response: Response) -> None:
        self._replies.pop(token)(response)

    def reject_cluster_id(self, token: Token) -> None:
        self._replies.pop(token)(None)

    def start_flush(self, flush: Flush) -> None:
        if self._flushes.start(flush, wait_inline=self._single_client or not self.core.leads):
            self._inbox.append(LogFlushed(flush.end_offset, flush.generation))

    def committed(self, high_watermark: Offset) -> None:
        self._applier.committed = high_watermark

    def finish_read(self, answer: ReadResult) -> None:
        tell = self._reads.pop(answer.read_id)
        if answer.index is None:
            tell(False)
        else:
            self._confirmed.append((answer.index, tell))

    def superseded(self, recovery_id: uuid.UUID) -> None:
        raise Superseded(recovery_id)

    def note(self, text: str) -> None:
        self._notes.info(text)

    def warn(self, text: str) -> None:
        self._notes.warning(text)

    # ---- the disk ------------------------------------------------------------------------------------

    async def _watch_disk(self) -> None:
        while True:
            await trio.sleep(_DISK_CHECK_S)
            status_change = self._flushes.speed.status_change(self.now_ms(), self.flush_overdue_ms)
            if status_change is not None:
                self._notes.warning(status_change)
            if self._suspended is None:  # otherwise a thread is changing the files
                self._check_files()
                self._check_space()

    def _check_space(self) -> None:
        space = self.space
        if not space.check():
            return
        if space.is_low:
            self._notes.error(
                "the disk is almost full: this node refuses writes and does not stand for election",
                free_bytes=space.free_bytes,
                floor_bytes=space.floor_bytes,
            )
        self.submit(SpaceChanged(low=space.is_low))

    async def _watch_retention(self) -> None:
        while True:
            self._delete_old_snapshots()
            await trio.sleep(_RETENTION_CHECK_S)

    def _delete_old_snapshots(self) -> None:
        oldest = retention.oldest_kept(self.log.use(), self._retention_limits, wall_ms())
        if oldest is not None:
            self.submit(RetentionReached(oldest))

    # ---- applying ------------------------------------------------------------------------------------

    def _image(self) -> MetadataImage | None:
        source = self._machine.snapshot_source()
        return None if source is None else source.image

    def _answer_confirmed(self) -> None:
        """Answers confirmed reads in order, for a limited time; the rest wait for the next turn."""
        until = self.now_ms() + _LONG_TURN_MS
        left = []
        for index, tell in self._confirmed:
            if index > self.applied:
                left.append((index, tell))
            elif self.now_ms() < until:
                tell(True)
            else:
                left.append((index, tell))
                self._unfinished = True
        self._confirmed = left

    def _report_replay(self) -> None:
        behind = self._claimed is None and (
            self._applier.is_loading or self.core.log.end.offset - self.applied > takeover.FAR_BEHIND_RECORDS
        )
        if behind != self.core.replaying:
            self._inbox.append(ReplayChanged(behind))

    def _report_leader(self) -> None:
        leader, reported = self.core.leader_and_epoch, self._reported_leader
        if leader is not reported and leader != reported:
            self._reported_leader = leader
            if (leader.epoch, leader.leader_id) != (
                reported.epoch,
                reported.leader_id,
            ):  # otherwise only its endpoint changed
                self._claimed = None
            self._machine.on_leader_change(leader)
        role = self.core.role
        if (
            isinstance(role, Leader)
            and self._claimed is None
            and role.high_watermark_known
            and self._applier.is_current
        ):
            # Only now has it applied every record that an earlier leader may have committed.
            self._claimed = self.core.election.epoch
            self._machine.on_claimed(self._claimed, self.core.log.end.offset)

    # ---- this node's snapshots -----------------------------------------------------------------------

    def _snapshotter(self, schedule: SnapshotSchedule) -> Snapshotter:
        return Snapshotter(
            self.core,
            self.log,
            schedule,
            self.space,
            source=self._snapshot_source,
            before_finish=self._cache_with,
            on_created=self._on_snapshot_created,
        )

    def _snapshot_source(self) -> SnapshotSource | None:
        """None while the node catches up: a snapshot or a cache would be old before it is written."""
        return None if self._applier.is_loading or self.core.replaying else self._machine.snapshot_source()

    def _cached(self, source: SnapshotSource | None) -> Cached | None:
        if source is None or source.image is None:
            return None
        return Cached(source.image, self.snapshots.schedule.bytes_since, self._applier.snapshot_end)

    def _cache_with(self, source: SnapshotSource) -> Callable[[], Awaitable[None]] | None:
        cached = self._cached(source)
        return None if self._cache is None or cached is None else partial(self._cache.catch_up, cached)

    def _on_snapshot_created(self, snapshot_id: OffsetAndEpoch) -> None:
        self.submit(SnapshotCreated(snapshot_id))
        self._delete_old_snapshots()
