"""Runs a broker's controller role in ZooKeeper mode. It runs for election, loads the metadata from ZooKeeper,
serves forwarded requests, writes their changes to znodes, and reloads or resigns when necessary (shell).

    queue ──first──▶ claim ──▶ load metadata ──▶ repair ──▶ serve ──▶ resign ──▶ queue
                       ▲             ▲                        │
           retried while another     └── unexpected znodes ───┘
           controller is active

Every write begins with a check of `/controller_epoch`, so a controller that was paused or disconnected while another
one was elected can write nothing. Every response waits for a round trip to ZooKeeper that began after the request
arrived, so no response is stale.
"""

import random
import secrets
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Set
from concurrent.futures import Future
from functools import partial
from typing import Any, Final

import attrs
import structlog
import trio

from quorate.controller.engine.counters import Counters
from quorate.controller.engine.faults import Situation
from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.metrics import active_controller_samples
from quorate.controller.unclean_elections import UncleanElectionLog
from quorate.metadata.acls.hosts import unmatched_host_warnings
from quorate.metadata.clock import now_ms, wall_ms
from quorate.metadata.configs.keys import ConfigKey
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.network.call import Call, handle_envelope
from quorate.network.supervision import keep_running, survive
from quorate.network.workers import Worker
from quorate.server.access.hook import AuthorizerHook
from quorate.server.metrics.families import Sample
from quorate.server.queries.read_scheduler import ReadScheduler
from quorate.zookeeper.controller_fence import Fence
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes.clients import PreservedData
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.layout import WriteOptions
from quorate.zookeeper.live_tree import read_tree
from quorate.zookeeper.lock_queue import QueuePosition
from quorate.zookeeper.znodes import ErrorCode as ZooKeeperCode
from quorate.zookeeper.znodes import MultiFailed, Op, SessionState, ZooKeeperError
from quorate.zookeeper_mode.candidacy import Candidacy
from quorate.zookeeper_mode.claim import ControllerTaken, claim_controller, resign
from quorate.zookeeper_mode.controller_config import ZooKeeperControllerConfig
from quorate.zookeeper_mode.controller_server import ZooKeeperControllerServer
from quorate.zookeeper_mode.core import Turn, ZooKeeperCore
from quorate.zookeeper_mode.loading import Loaded, is_left_out, load
from quorate.zookeeper_mode.watcher import TreeWatcher
from quorate.zookeeper_mode.writes import KnownZnodes, Unwritable, check_new_topics, multis

_Plan = list[list[Op]]
"""The ZooKeeper multi requests that write one `Turn`, which is a batch of controller operations."""

POLL_S: Final = 5.0
"""Interval for checking `/controller` again, should a watch be missed."""
FIRST_PAUSE_S: Final = 0.1
LONGEST_PAUSE_S: Final = 5.0
"""Backoff between failed claims, and between reloads of the metadata."""
LOAD_IN_THREAD_ZNODES: Final = 20_000
"""Above this many znodes the image is built in a thread: in the event loop it would take seconds."""
_RESIGN_S: Final = 2.0
_DEPOSED: Final = "another controller was elected"

_log = structlog.get_logger("controller")


@attrs.frozen
class _StopReason:
    """Why serving ended."""

    why: str
    resigned: bool
    """False: this broker is still the controller, and reloads the metadata."""


@attrs.define
class _ActiveState:
    """State of the active controller since it last loaded the metadata."""

    claim: Fence
    core: ZooKeeperCore
    known: KnownZnodes
    options: WriteOptions
    scope: trio.CancelScope
    turn_due: trio.Event = attrs.Factory(trio.Event)
    """Set when a turn is due."""
    read_waiting: trio.Event = attrs.Factory(trio.Event)
    """Set when a read waits."""
    reads: deque[Call] = attrs.Factory(deque)
    ended: _StopReason | None = None

    @property
    def is_over(self) -> bool:
        return self.ended is not None

    def end(self, why: str, *, resigned: bool) -> None:
        """Stops serving. If it is called more than once, the first reason is kept."""
        if self.ended is None:
            self.ended = _StopReason(why, resigned)
        self.scope.cancel()


class ZooKeeperController:
    """The controller role of one broker. It runs for election, and serves forwarded requests while it is active."""

    def __init__(
        self,
        config: ZooKeeperControllerConfig,
        zookeeper: ZooKeeper,
        cluster_id: str,
        *,
        rng: random.Random,
        policies: Policies,
        own_keys: Mapping[str, ConfigKey],
        hook: AuthorizerHook | None,
    ) -> None:
        self.hook: Final = hook
        self._config = config
        self._zookeeper = zookeeper
        self._cluster_id = cluster_id
        self._rng = rng
        self._policies = policies
        self._scheduler = ReadScheduler()
        self._counters = Counters()
        self._unclean = UncleanElectionLog()
        self.loads = 0
        """Times the metadata was loaded: once per claim, and after writes by other clients."""
        self._active: _ActiveState | None = None
        self._candidacy_scope = trio.CancelScope()
        self._leading: QueuePosition | None = None
        self._leading_changed = trio.Event()
        self._last_taken_reason = ""
        self._leading_scope = trio.CancelScope()
        self._done = trio.Event()
        self._done.set()
        self._server = ZooKeeperControllerServer(
            config=config,
            cluster_id=cluster_id,
            image=self.image,
            scheduler=self._scheduler,
            own_keys=own_keys,
            hook=hook,
        )

    @property
    def serves(self) -> Set[int]:
        """Keys of the APIs that the active controller handles in Envelopes."""
        return self._server.serves

    @property
    def is_active(self) -> bool:
        """Whether this broker is the controller and accepts requests."""
        return self._serving is not None

    @property
    def _serving(self) -> _ActiveState | None:
        active = self._active
        return None if active is None or active.is_over else active

    def samples(self) -> Iterable[Sample]:
        active = self._serving
        return active_controller_samples(
            holds=active is not None,
            queue_length=0 if active is None else active.core.queue_length,
            counters=self._counters,
        )

    def image(self) -> MetadataImage | None:
        """Returns the current image, or None unless this broker is the controller."""
        active = self._serving
        return None if active is None else active.core.image

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Runs for election, serves while elected, and queues again; until cancelled or `leave`."""
        self._zookeeper.on_state(self._session_changed)
        self._done = trio.Event()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._scheduler.run)
                task_status.started()
                with self._candidacy_scope:
                    async with trio.open_nursery() as inner:
                        name = str(self._config.node_id)
                        candidacy = Candidacy(self._zookeeper, self._leadership_changed, name)
                        inner.start_soon(keep_running, "standing for election", candidacy.run)
                        inner.start_soon(self._lead_when_first)
                nursery.cancel_scope.cancel()
        finally:
            self._done.set()

    async def leave(self) -> None:
        """Resigns and leaves the queue; `run` returns."""
        self._candidacy_scope.cancel()
        await self._done.wait()

    def handle(self, envelope: Call, *, own: bool = False) -> None:
        """Responds to an Envelope, now or later; NOT_CONTROLLER unless this broker is the controller.

        `own`: sent by this broker itself; others need CLUSTER_ACTION.
        """
        if not own and not self._server.authorizer.authorize(envelope, self.handle):
            return
        if self._serving is None:
            envelope.reject(ErrorCode.not_controller)
        else:
            handle_envelope(envelope, self.serves, lambda: -1, partial(self._handle_forwarded, envelope))

    def _handle_forwarded(self, envelope: Call, call: Call) -> None:
        active = self._serving
        if active is None:  # it ended while the request was decoded or authorized
            envelope.reject(ErrorCode.not_controller)
            return
        if not self._server.authorizer.authorize(call, partial(self._handle_forwarded, envelope)):
            return
        if self._server.is_change(call):
            self._submit(self._server.pending(call))
        else:
            active.reads.append(call)
            active.read_waiting.set()

    # ---- election ----------------------------------------------------------------------------------------

    def _leadership_changed(self, leading: QueuePosition | None) -> None:
        self._leading = leading
        self._leading_changed.set()
        if leading is None:
            self._leading_scope.cancel()

    async def _lead_when_first(self) -> None:
        while True:
            while self._leading is None:
                self._leading_changed = trio.Event()
                await self._leading_changed.wait()
            with trio.CancelScope() as self._leading_scope:
                await self._claim_while_first()

    async def _claim_while_first(self) -> None:
        """Keeps trying to become the controller and serve. It is cancelled when another session is first, or this
        one may have expired.
        """
        pause_s = FIRST_PAUSE_S
        while True:
            try:
                ok = await self._claim_and_lead()
            except (ZooKeeperError, ZnodeFormatError, ReplayError) as error:
                _log.warning("cannot serve as the controller", why=str(error))
                ok = False
            except Exception as error:  # noqa: BLE001  the next attempt loads everything from ZooKeeper again
                survive("serving as the controller", error)
                ok = False
            pause_s = FIRST_PAUSE_S if ok else min(2 * pause_s, LONGEST_PAUSE_S)
            await trio.sleep(pause_s)

    async def _claim_and_lead(self) -> bool:
        """Claims `/controller` and serves until resignation. If another session holds it, waits for a change
        instead.
        """
        changed = trio.Event()
        claim = await claim_controller(
            self._zookeeper, self._config.node_id, wall_ms(), lambda _: changed.set()
        )
        if isinstance(claim, ControllerTaken):
            if claim.why != self._last_taken_reason:
                self._last_taken_reason = claim.why
                _log.info("this broker is the first candidate, but /controller is taken", why=claim.why)
            with trio.move_on_after(POLL_S):
                await changed.wait()
            return True
        self._last_taken_reason = ""
        try:
            return await self._lead(claim)
        finally:
            with trio.move_on_after(_RESIGN_S, shield=True):
                await self._resign(claim)

    async def _resign(self, claim: Fence) -> None:
        if self._zookeeper.state is not SessionState.CONNECTED:
            return
        try:
            await resign(self._zookeeper, claim)
        except ZooKeeperError as error:
            _log.info("could not delete /controller; it expires with the session", why=str(error))

    async def _lead(self, claim: Fence) -> bool:
        """Loads the metadata and serves, again after each reload, until resignation. Returns whether it ever served."""
        former: ZooKeeperCore | None = None
        pause_s = FIRST_PAUSE_S
        served = False
        try:
            while True:
                core, loaded = await self._load(claim)
                if former is not None:
                    former.hand_over(core)
                former = core
                began_s = trio.current_time()
                end = await self._serve(claim, core, loaded)
                served = True
                if end.resigned:
                    _log.info("resigned as the controller", epoch=claim.epoch, why=end.why)
                    return served
                _log.info("reloading the metadata", epoch=claim.epoch, why=end.why)
                stable = trio.current_time() - began_s > LONGEST_PAUSE_S
                pause_s = FIRST_PAUSE_S if stable else min(2 * pause_s, LONGEST_PAUSE_S)
                await trio.sleep(pause_s)
        finally:
            for outgoing in () if former is None else former.leave():
                outgoing.token.respond(outgoing.response)

    async def _load(self, claim: Fence) -> tuple[ZooKeeperCore, Loaded]:
        """Reads the znodes, and completes what former controllers and tools left unfinished.

        Raises:
            ZooKeeperError, ReplayError: the metadata cannot be loaded.
        """
        began_s = trio.current_time()
        self.loads += 1
        tree = await read_tree(self._zookeeper)
        loading = partial(
            load,
            tree,
            metadata_version=self._config.metadata_version,
            epoch=claim.epoch,
            wall_ms=wall_ms(),
            delete_topics=self._config.delete_topic_enable,
            rng=self._rng,
            secrets=tuple(
                secret
                for secret in (self._config.password_encoder_secret, self._config.password_encoder_old_secret)
                if secret is not None
            ),
        )
        if len(tree) > LOAD_IN_THREAD_ZNODES:
            loaded = await trio.to_thread.run_sync(loading)
        else:
            loaded = loading()
        _log_issues(loaded)
        for ops in loaded.repairs:
            await self._zookeeper.multi([claim.check, *ops])
        image = loaded.image
        _log.info(
            "this broker is the active controller in ZooKeeper mode",
            node=self._config.node_id,
            epoch=claim.epoch,
            topics=image.topics.topic_count,
            partitions=image.topics.partition_count,
            brokers=len(image.cluster.brokers),
            read_in_s=round(trio.current_time() - began_s, 3),
        )
        core = ZooKeeperCore(
            config=self._config,
            cluster_id=self._cluster_id,
            rng=self._rng,
            image=image,
            epoch=claim.epoch,
            now_ms=now_ms(),
            policies=self._policies,
            counters=self._counters,
        )
        return core, loaded

    def _session_changed(self, state: SessionState) -> None:
        if state is not SessionState.CONNECTED and self._active is not None:
            self._active.end(f"the ZooKeeper session is {state.value}", resigned=True)

    # ---- serving -----------------------------------------------------------------------------------------

    async def _serve(self, claim: Fence, core: ZooKeeperCore, loaded: Loaded) -> _StopReason:
        scope = trio.CancelScope()
        active = _ActiveState(claim, core, loaded.known, self._write_options(claim, loaded.kept), scope)
        if self._zookeeper.state is not SessionState.CONNECTED:
            return _StopReason("the ZooKeeper session was lost", resigned=True)
        watcher = TreeWatcher(
            self._zookeeper,
            image=lambda: core.image,
            children=loaded.children,
            level=self._config.metadata_version,
            set_live_brokers=partial(self._set_live_brokers, active),
            reload=lambda why: active.end(why, resigned=False),
            lost=lambda why: active.end(why, resigned=True),
        )
        self._active = active
        try:
            with scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(watcher.run, claim)
                    nursery.start_soon(self._serve_reads, active)
                    nursery.start_soon(self._take_turns, active, watcher)
        finally:
            self._active = None
            for call in active.reads:
                call.reject(ErrorCode.not_controller)
        return active.ended or _StopReason("serving ended", resigned=True)

    def _set_live_brokers(self, active: _ActiveState, live: Mapping[Any, Any]) -> None:
        active.core.set_live_brokers(live)
        active.turn_due.set()

    def _submit(self, pending: PendingRequest) -> None:
        active = self._serving
        if active is None:
            outgoing = pending.reject_for(Situation.NOT_ACTIVE)
        else:
            rejected = active.core.submit(pending)
            active.turn_due.set()
            if rejected is None:
                return
            outgoing = rejected
        outgoing.token.respond(outgoing.response)

    async def _take_turns(self, active: _ActiveState, watcher: TreeWatcher) -> None:
        """Runs one turn at a time until serving ends; checks for writes by other clients between turns."""
        core = active.core
        while True:
            active.turn_due = trio.Event()
            try:
                await watcher.check()
            except ZooKeeperError as error:
                active.end(f"cannot read from ZooKeeper: {error}", resigned=True)
            if active.is_over:
                return
            turn = core.turn(now_ms(), wall_ms())
            if turn is not None:
                await self._write(active, turn, partial(_plan, active, turn), watcher)
            if await self._take_long_turn(active, watcher) or turn is not None:
                continue
            wait_s = max(0, core.next_deadline_ms(now_ms()) - now_ms() + 0.5) / 1000
            with trio.move_on_after(min(wait_s, watcher.due_in_s())):
                await watcher.wait_for_event_or(active.turn_due)

    async def _take_long_turn(self, active: _ActiveState, watcher: TreeWatcher) -> bool:
        """Runs the next request in a worker thread if it is a long one; returns whether it was."""
        long_turn = None if active.is_over else active.core.long_turn(now_ms(), wall_ms())
        if long_turn is None:
            return False
        with trio.CancelScope(shield=True):  # its request has left the queue, and needs a response
            turn, plan = await Worker.WRITES.run(partial(_run_and_plan, active, long_turn))
        await self._write(active, turn, plan, watcher)  # pyright: ignore[reportPossiblyUnboundVariable]  shielded
        return True

    async def _write(
        self, active: _ActiveState, turn: Turn, plan: Callable[[], _Plan], watcher: TreeWatcher
    ) -> None:
        """Writes a turn and sends its responses, or ends serving."""
        _log_turn(turn)
        claim = active.claim
        try:
            planned = plan()
        except Unwritable as error:
            active.end(str(error), resigned=False)
            self._retry_alone(active, turn, RequestRejected(error.code, f"{error}. Nothing was changed."))
            return
        except Exception as error:  # noqa: BLE001  a bug; the image is ahead of what can be written: reload
            _log.error("unexpected error", operation="planning the writes to ZooKeeper", exc_info=error)
            active.end("a change cannot be written", resigned=False)
            _reject_all(turn, Situation.FAULT)
            return
        has_written = callers_handled = False
        try:
            for ops in planned:
                watcher.record_own_writes(await self._zookeeper.multi(ops))
                has_written = True
            if has_written or await claim.holds(self._zookeeper):
                active.core.written(turn)
                elections = [election for step in turn.steps for election in step.unclean_elections]
                for warning in self._unclean.report(elections, self._counters, now_ms()):
                    _log.warning(warning)
                for outgoing in turn.responses:
                    outgoing.token.respond(outgoing.response)
            else:
                active.end(_DEPOSED, resigned=True)
                _reject_all(turn, Situation.NOT_ACTIVE)
            callers_handled = True
        except MultiFailed as error:
            callers_handled = self._on_multi_failed(active, turn, error, nothing_done=not has_written)
        except ZooKeeperError as error:
            active.end(f"a write's outcome is unknown ({error})", resigned=True)
        finally:
            if not callers_handled:
                # Also when cancelled during a write: callers must not conclude that nothing was written.
                _reject_all(turn, Situation.OUTCOME_UNKNOWN if planned else Situation.NOT_ACTIVE)

    def _on_multi_failed(
        self, active: _ActiveState, turn: Turn, error: MultiFailed, *, nothing_done: bool
    ) -> bool:
        """Handles a failed multi. Returns whether every request of the turn has got a response or will be retried."""
        if error.index == 0:
            active.end(_DEPOSED, resigned=True)
            if nothing_done:
                _reject_all(turn, Situation.NOT_ACTIVE)
            return nothing_done
        active.end(f"ZooKeeper rejected a write: {error}", resigned=False)
        if not nothing_done:
            return False
        self._retry_alone(active, turn, _rejection_for(error))
        return True

    def _retry_alone(self, active: _ActiveState, turn: Turn, why: RequestRejected) -> None:
        """Handles a turn of which nothing was written: retries each request in its own turn, or fails the only one."""
        if len(turn.waiting) == 1 and len(turn.steps) <= 1:
            outgoing = turn.waiting[0].reject(why)
            outgoing.token.respond(outgoing.response)
        else:
            active.core.retry_singly(turn.waiting)

    def _write_options(self, claim: Fence, kept: PreservedData) -> WriteOptions:
        return WriteOptions(
            controller_epoch=claim.epoch,
            secret=self._config.password_encoder_secret,
            entropy=secrets.token_bytes,
            kept=kept,
        )

    async def _serve_reads(self, active: _ActiveState) -> None:
        """Serves reads until cancelled. One check of the controller epoch covers all reads that wait when it
        begins.
        """
        while True:
            if not active.reads:
                active.read_waiting = trio.Event()
                await active.read_waiting.wait()
            waiting = len(active.reads)
            try:
                still_controller = await active.claim.holds(self._zookeeper)
            except ZooKeeperError as error:
                active.end(f"cannot verify the controller epoch ({error})", resigned=True)
                return
            if not still_controller:
                active.end(_DEPOSED, resigned=True)
                return
            for _ in range(waiting):
                call = active.reads.popleft()
                call.guard(self._server.read)(call, active.core.image, self._submit)


def _rejection_for(error: MultiFailed) -> RequestRejected:
    """Maps a failed multi to a client error. A lack of space is temporary, so it gets the same retriable code as a
    quorum with a full disk.
    """
    why = f"ZooKeeper rejected the write: {error}. Nothing was changed."
    if error.code is ZooKeeperCode.QUOTA_EXCEEDED:
        remedy = "Try again when the ensemble has room: its disk is almost full, or its tree is at a limit."
        return RequestRejected(ErrorCode.kafka_storage_error, f"{why} {remedy}")
    return RequestRejected(ErrorCode.unknown_server_error, why)


ControllerFactory = Callable[[ZooKeeper, str], ZooKeeperController]
"""Builds a broker's controller from its ZooKeeper session and the cluster id."""


def _reject_all(turn: Turn, situation: Situation) -> None:
    for pending in turn.waiting:
        outgoing = pending.reject_for(situation)
        outgoing.token.respond(outgoing.response)


def _plan(active: _ActiveState, turn: Turn) -> _Plan:
    """Returns the multis that write a turn. Raises `Unwritable` if ZooKeeper cannot store it."""
    check_new_topics(turn.steps, active.known)
    return [
        *multis(turn.steps, active.known, active.options, active.claim.check, active.core.limits.znode_bytes)
    ]


def _run_and_plan(active: _ActiveState, long_turn: Callable[[], Turn]) -> tuple[Turn, Callable[[], _Plan]]:
    """Runs a long turn and plans its writes. Returns the turn, and a function that returns the plan or raises."""
    turn = long_turn()
    plan: Future[_Plan] = Future()
    try:
        plan.set_result(_plan(active, turn))
    except Exception as error:  # noqa: BLE001  `_write` handles it
        plan.set_exception(error)
    return turn, plan.result


def _log_turn(turn: Turn) -> None:
    for fault in turn.faults:
        _log.error("unexpected error", operation=fault.what, exc_info=fault.error)
    for note in turn.notes:
        _log.info(note)
    for warning in turn.warnings:
        _log.warning(warning)


def _log_issues(loaded: Loaded) -> None:
    for note in loaded.notes:
        _log.info(note)
    for issue in loaded.issues:
        if is_left_out(issue):
            _log.warning(
                f"{issue.message}; skipped",
                path=issue.path,
                code=issue.code,
                what_to_do=issue.remedy,
            )
    for text in unmatched_host_warnings(loaded.image.acls.ids):
        _log.warning(text)
