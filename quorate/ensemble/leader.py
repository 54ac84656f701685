"""The leader of an ensemble: it turns handshakes and writes into records, and ends sessions and containers (pure).

It exists for one epoch, and is dropped with everything uncommitted. It does one *job* at a time, and most jobs make one
record. A job is a generator, so a long one takes several turns of the replica. The next job is the first of these:

1. once in a turn, housekeeping: it publishes changed voters, and deletes containers and TTL nodes;
2. the expiry of a session;
3. a handshake, unless very many have overtaken the writes;
4. the writes that fit into the rest of the turn.

A write is validated on the tree as the earlier records will leave it (`overlay.py`), without waiting for their commit.
A refusal is a record too. So it reaches the client in order, and only if the records that caused it are committed.
"""

import random
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple, Protocol

from quorate.ensemble.first_service import why_too_few_joined
from quorate.ensemble.forward import (
    MAX_ITEMS,
    Accepted,
    Forward,
    Handshake,
    NotAccepted,
    OnResult,
    Touch,
    decoded_write_cost,
)
from quorate.ensemble.intake import Intake, Queued
from quorate.ensemble.live_sessions import LiveSessions
from quorate.ensemble.overlay import Overlay
from quorate.ensemble.published import lines_to_publish
from quorate.ensemble.records import Entry, write_entry
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.records.batch import MAX_STORED_BATCH_BYTES, RecordBatch
from quorate.metadata.records.codec import encode_opaque
from quorate.metadata.steps import Steps, is_step_end
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.zookeeper.acls import SUPER, Identity
from quorate.zookeeper.messages import (
    InvalidRequest,
    Multi,
    OpCode,
    Request,
    read_request,
    read_single_write,
)
from quorate.zookeeper.paths import CONFIG
from quorate.zookeeper.pending_write import PendingWrite, Write
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import (
    Change,
    Created,
    DataSet,
    EnsembleBootstrapped,
    SessionClosed,
    SessionOpened,
    SessionResumed,
    Transaction,
)
from quorate.zookeeper.tree import Node, version_after
from quorate.zookeeper.znodes import (
    CONTAINER,
    ErrorCode,
    MultiFailed,
    ZooKeeperError,
)

_BATCH_BYTES: Final = 512 * 1024
"""A turn ends with the record that reaches this size. `MAX_REQUEST_BYTES` bounds that record."""
_REQUESTS_PER_STEP: Final = 32
"""A step of a long job takes as long as this many short writes."""
_TICK_MS: Final = 250
"""A leader with sessions takes a turn this often, and so notices a pause of its process."""
_VERSION_LINE: Final = b"\nversion="
_NO_SESSION: Final = 0
_IMMEDIATELY: Final = 0
"""A deadline that has always passed."""


class LeaderHost(Protocol):
    """The part of a `Replica` that a leader needs."""

    @property
    def id(self) -> NodeId: ...

    @property
    def voters(self) -> VoterHistory: ...

    @property
    def disk_low(self) -> bool: ...

    @property
    def is_draining(self) -> bool: ...

    @property
    def high_watermark(self) -> Offset | None: ...

    def now_ms(self) -> int: ...

    def wall_ms(self) -> int: ...

    def note(self, text: str) -> None: ...


class _UncommittedBatch(NamedTuple):
    """A batch that is not known to be committed."""

    end_offset: Offset
    last_zxid: int
    since_ms: int


class Leader:
    """Validates the handshakes and writes of one epoch, and turns them into record batches."""

    def __init__(
        self,
        state: ServerState[Any],
        epoch: Epoch,
        settings: MemberSettings,
        host: LeaderHost,
        rng: random.Random,
        *,
        is_successor: bool,
    ) -> None:
        """`state` has all records of earlier epochs. `is_successor` is true after a restore or a recovery."""
        self.epoch: Final = epoch
        self.overlay: Final = Overlay()
        self.expired = 0
        """The number of sessions that this leader has expired."""
        self._state = state
        self._settings = settings
        self._limits = settings.limits
        self._host = host
        self._rng = rng
        self._is_successor = is_successor
        self._now_ms = host.now_ms()
        """The time at which the last turn began."""
        self._next_tick_ms = self._now_ms
        """The next turn should begin by this time. If it is much later, the process was paused."""

        # What waits for a job.
        self._sessions: Final = LiveSessions(state.sessions)
        self._have_timeouts_begun = False
        self._begin_timeouts_once_serving()
        self.intake: Final = Intake(settings.limits, self._sessions.claim_number)
        self._handshakes: deque[Handshake] = deque()
        self._handshakes_since_write = 0
        self._published_voters: VoterSet | None = None
        self._is_bootstrapped = state.is_bootstrapped
        self._lifetime_check_ms = self._now_ms + settings.lifetime_check_ms
        """The next check of containers and TTL nodes begins at this time."""
        self._unchecked_paths: Iterator[str] | None = None
        """The paths that the current check of containers and TTL nodes has yet to visit."""
        self._job: Steps[None] | None = None
        self._turn_number = 0
        self._work_left = 0
        """The remaining budget of this turn, in short writes."""

        # What the jobs have made. Invariant: _committed_zxid <= _encoded_zxid <= _issued_zxid.
        self._issued_zxid = state.last_zxid
        """The zxid of the newest record, which a job may still be encoding."""
        self._encoded_zxid = state.last_zxid
        self._committed_zxid = state.last_zxid
        self._records: list[bytes] = []
        """The encoded records that become the batch of this turn."""
        self._record_bytes = 0
        self._appended: deque[_UncommittedBatch] = deque()

    # ---- what members send ---------------------------------------------------------------------------

    def take(self, forward: Forward, respond: OnResult) -> None:
        """Queues handshakes or writes."""
        now_ms = self._host.now_ms()
        if not forward.handshakes:
            self.intake.offer(forward, respond, now_ms)
            return
        for handshake in forward.handshakes:
            self._sessions.on_handshake_arrived(handshake, now_ms)
        if len(self._handshakes) >= MAX_ITEMS:
            respond(NotAccepted.REFUSED)
            return
        self._handshakes += forward.handshakes
        respond(Accepted())

    def touch(self, touches: Sequence[Touch]) -> list[int]:
        """Extends these sessions, and returns the ids of those that it cannot extend."""
        return self._sessions.touch(touches, self._host.now_ms())

    def committed_zxid(self) -> int:
        """Returns the zxid of the newest committed record, which may not be applied yet."""
        self._drop_committed_batches()
        return self._committed_zxid

    def _drop_committed_batches(self) -> None:
        high_watermark = self._host.high_watermark or 0
        while self._appended and self._appended[0].end_offset <= high_watermark:
            self._committed_zxid = self._appended.popleft().last_zxid

    # ---- turns ---------------------------------------------------------------------------------------

    def next_deadline(self) -> int | None:
        """Returns the time of the next turn that has work."""
        if self._job is not None or self._has_write():
            return _IMMEDIATELY
        deadlines = [self.intake.due_ms]
        if self._sessions:
            deadlines.append(self._next_tick_ms)
        if self._may_propose():
            if self._handshakes or self._unchecked_paths is not None or self._have_voters_changed():
                return _IMMEDIATELY
            if self._sessions:
                deadlines.append(self._sessions.expiry.due_ms)
            if self._state.tree.with_lifetime:
                deadlines.append(self._lifetime_check_ms)
        return min([due_ms for due_ms in deadlines if due_ms is not None], default=None)

    def _has_write(self) -> bool:
        """Tells whether a write is queued, and may become a record now."""
        if self.intake.is_empty:
            return False
        if self._host.disk_low and self._host.is_draining:
            return False  # A voter with free disk space should catch up and take over. The next tick checks again.
        if self.overlay.changes >= self._limits.uncommitted_changes:
            return False
        return self.overlay.size_bytes <= self._limits.uncommitted_bytes

    def _may_propose(self) -> bool:
        """Tells whether any record may be added. Writes stop at half this limit, to leave room for session records."""
        return self.overlay.size_bytes <= 2 * self._limits.uncommitted_bytes

    def _have_voters_changed(self) -> bool:
        return self._published_voters is not self._host.voters.last

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        """Works on jobs for a bounded time, and returns their records as one batch."""
        self._note_stall(now_ms)
        self._begin_timeouts_once_serving()
        self._run_jobs()
        self.intake.poll(now_ms)
        if not self._records:
            return ()
        batch = RecordBatch.seal_payload(
            encode_opaque(self._records),
            record_count=len(self._records),
            base_offset=log_end,
            epoch=self.epoch,
            append_time_ms=self._host.wall_ms(),
            max_bytes=MAX_STORED_BATCH_BYTES,
        )
        self._records = []
        self._record_bytes = 0
        self._appended.append(_UncommittedBatch(batch.end_offset, self._encoded_zxid, now_ms))
        return (batch,)

    def _note_stall(self, now_ms: int) -> None:
        """Reports to the session expiry how long this process was paused, or its commits have been late."""
        paused_ms = now_ms - self._next_tick_ms if self._sessions else 0
        self._drop_committed_batches()
        uncommitted_ms = now_ms - self._appended[0].since_ms if self._appended else 0
        self._sessions.expiry.on_stall(max(paused_ms, uncommitted_ms), now_ms)
        self._now_ms = now_ms
        if now_ms >= self._next_tick_ms:
            self._next_tick_ms = now_ms + _TICK_MS

    def _begin_timeouts_once_serving(self) -> None:
        """Lets the sessions' timeouts begin, unless a new ensemble still waits for its members.

        The ephemeral znodes of a restored or imported session thus remain for a whole timeout in which clients are
        served, however long the wait was.
        """
        if self._state.is_bootstrapped and not self._have_timeouts_begun:
            self._have_timeouts_begun = True
            self._sessions.begin_timeouts(self._now_ms)

    def _run_jobs(self) -> None:
        self._turn_number += 1
        self._work_left = self._limits.turn_requests
        may_run_housekeeping = True
        while self._has_room_in_turn():
            if self._job is None and self._may_propose():
                # Housekeeping has only the first job of a turn, so a check of many containers delays no client.
                if may_run_housekeeping:
                    self._job = self._housekeeping_job()
                    may_run_housekeeping = False
                if self._job is None:
                    self._job = self._next_job()
            if self._job is None:
                return
            try:
                next(self._job)
            except StopIteration:
                self._job = None
                self._work_left -= 1
            else:
                self._work_left -= _REQUESTS_PER_STEP

    def _has_room_in_turn(self) -> bool:
        return self._work_left > 0 and self._record_bytes < _BATCH_BYTES

    def _housekeeping_job(self) -> Steps[None] | None:
        if self._have_voters_changed():
            self._published_voters = self._host.voters.last
            return self._publish_voters(self._published_voters)
        if self._unchecked_paths is None:
            if self._now_ms < self._lifetime_check_ms:
                return None
            self._lifetime_check_ms = self._now_ms + self._settings.lifetime_check_ms
            self._unchecked_paths = iter(list(self._state.tree.with_lifetime))
        paths = list(islice(self._unchecked_paths, _REQUESTS_PER_STEP))
        if len(paths) < _REQUESTS_PER_STEP:
            self._unchecked_paths = None
        return self._delete_expired(paths)

    def _next_job(self) -> Steps[None] | None:
        """Takes the next expiry, handshake or write out of its queue."""
        expired_id = self._sessions.expiry.pop_expired(self._now_ms)
        if expired_id is not None:
            timeout_ms = self._sessions[expired_id].timeout_ms
            self._host.note(f"expires session {expired_id:#x}: its client was silent for {timeout_ms} ms")
            self.expired += 1
            return self._close_session(expired_id)
        has_write = self._has_write()
        # Clients that reconnect without end must not stop all writes.
        is_write_overdue = has_write and self._handshakes_since_write >= self._limits.forward_requests
        if self._handshakes and not is_write_overdue:
            self._handshakes_since_write += 1
            return self._answer_handshake(self._handshakes.popleft())
        if not has_write:
            return None
        self._handshakes_since_write = 0
        return self._write_queued()

    # ---- sessions ------------------------------------------------------------------------------------

    def _answer_handshake(self, handshake: Handshake) -> Steps[None]:
        """Opens or resumes a session, or refuses to.

        Safety rule: only this record tells a client that its session has expired. A member that lags may not know a
        young session, and its client would give up locks that it still holds.
        """
        error_code = self._handshake_error(handshake)
        if error_code is not None:
            yield from self._propose(_NO_SESSION, origin=handshake.ticket, error=error_code)
            return
        change: Change
        if handshake.session:
            session_id = handshake.session
            change = SessionResumed(session_id, handshake.timeout_ms)
        else:
            session_id = self._sessions.open(handshake.timeout_ms, self._rng)
            change = SessionOpened(session_id, handshake.timeout_ms, self._sessions[session_id].password)
        self._sessions.attach(session_id, self._next_zxid(), handshake.timeout_ms, self._now_ms)
        yield from self._propose(session_id, [change], origin=handshake.ticket)

    def _handshake_error(self, handshake: Handshake) -> ErrorCode | None:
        """Returns the error with which to reject the handshake, or None to accept it."""
        if handshake.last_zxid > self._issued_zxid:
            return (
                ErrorCode.CONNECTION_LOSS
            )  # The client has seen another history, and would go back in time.
        if handshake.session and not self._sessions.may_resume(handshake):
            return ErrorCode.SESSION_EXPIRED
        if not handshake.session and len(self._sessions) >= self._limits.sessions:
            return ErrorCode.QUOTA_EXCEEDED
        return None

    def _close_session(self, session_id: int, origin: int = 0, number: int = 0) -> Steps[None]:
        """Ends a session. From here on it cannot write, and later writes do not see its ephemerals (ZOOKEEPER-1208).

        The record names only the session, because a list of all its ephemerals could exceed any limit of size.
        """
        session = self._sessions.close(session_id)
        pending = self._pending_write(session_id)
        ephemerals = [*self._state.tree.owned.get(session_id, ()), *session.new_ephemerals()]
        for count, path in enumerate(ephemerals, 1):
            # An uncommitted record may have deleted the znode, and another session may have created it anew.
            node = pending.find(path)
            if node is not None and node.owner == session_id:
                pending.remove(path)
            if is_step_end(count):
                yield
        yield from self._propose(
            session_id, [SessionClosed(session_id)], pending, origin=origin, number=number
        )

    # ---- writes --------------------------------------------------------------------------------------

    def _write_queued(self) -> Steps[None]:
        """Processes queued writes until another job may be due. No session expires meanwhile: a turn uses one fixed
        time.

        The writes share one job. `Member._apply_at_once` gives the gain of the whole short path.
        """
        first_turn = self._turn_number
        while True:
            work = yield from self._write(self.intake.pop())
            self._work_left -= work
            if self._turn_number != first_turn or self._handshakes:
                return
            if not self._has_room_in_turn() or not self._has_write():
                return

    def _write(self, queued: Queued) -> Steps[int]:
        """Proposes the record of a client's write, or of its rejection. Returns the write's cost."""
        session_id = queued.writes.session
        attachment = queued.writes.attachment
        work = queued.work
        session = self._sessions.attached(session_id, attachment)
        if session is None:
            return work  # An earlier record ends this connection, so nobody waits for the write.
        pending = self._pending_client_write(session_id, queued.writes.identities)
        changes: Sequence[Change] = ()  # A sync and the close of a session have none here.
        try:
            request = _decoded_at_once(queued) or (yield from read_request(queued.frame))
            if isinstance(request.body, Write):
                changes = (pending.add(request.body),)
            elif isinstance(request.body, Multi):
                work = decoded_write_cost(request, queued.frame)
                changes = yield from pending.add_all(request.body.ops)
        except Exception as error:  # noqa: BLE001  the write would be sent to each next leader, and end it too
            yield from self._refuse_write(queued, error)
            return work
        if request.kind is OpCode.CLOSE:
            yield from self._close_session(session_id, attachment, queued.number)
            return work
        for change in changes:
            if isinstance(change, Created) and change.owner:
                session.add_ephemeral(change.path, self._next_zxid(), self._state.last_zxid)
        yield from self._propose(session_id, changes, pending, origin=attachment, number=queued.number)
        return work

    def _pending_client_write(self, session_id: int, identities: tuple[Identity, ...]) -> PendingWrite:
        tree = self._state.tree
        is_full = tree.size_bytes > self._limits.tree_bytes or self._host.disk_low
        if self._settings.skips_acls:
            identities = (*identities, SUPER)
        return PendingWrite(
            tree, session_id, identities, self.overlay.nodes, is_full=is_full, schemes=self._settings.schemes
        )

    def _pending_write(self, session_id: int) -> PendingWrite:
        """Returns the view on which the leader makes changes of its own."""
        return PendingWrite(self._state.tree, session_id, (), self.overlay.nodes)

    def _refuse_write(self, queued: Queued, error: Exception) -> Steps[None]:
        writes = queued.writes
        code = ErrorCode.MARSHALLING_ERROR
        if isinstance(error, ZooKeeperError | InvalidRequest):
            code = error.code
        elif not isinstance(error, RemoteProtocolError):
            self._host.note(
                f"refuses a write of session {writes.session:#x} after an unexpected error: {error!r:.300}"
            )
        failed_op = error.index if isinstance(error, MultiFailed) else -1
        yield from self._propose(
            writes.session, origin=writes.attachment, number=queued.number, error=code, failed_op=failed_op
        )

    # ---- housekeeping --------------------------------------------------------------------------------

    def _delete_expired(self, paths: Sequence[str]) -> Steps[None]:
        """Deletes the emptied containers and expired TTL nodes among these paths."""
        wall_ms = self._host.wall_ms()
        for path in paths:
            node = self._state.tree.nodes.get(path)
            if node is None or not self._has_no_pending_change(path) or not _is_expired(node, wall_ms):
                continue
            pending = self._pending_write(_NO_SESSION)
            yield from self._propose(_NO_SESSION, [pending.remove(path)], pending)
            if self._record_bytes >= _BATCH_BYTES:
                yield

    def _has_no_pending_change(self, path: str) -> bool:
        """Tells whether no uncommitted record changes the znode, or gives it a child."""
        return path not in self.overlay.nodes

    def _publish_voters(self, voters: VoterSet) -> Steps[None]:
        """Writes /zookeeper/config, and marks a new ensemble as bootstrapped once enough members have joined.

        Once this record is committed, the voter set is committed too.
        """
        changes: list[Change] = []
        if not self._is_bootstrapped:
            why = why_too_few_joined(self._settings.voters, voters.ids, is_successor=self._is_successor)
            if why is not None:
                self._host.note(f"serves no clients yet: {why}")
                return
            self._is_bootstrapped = True
            changes.append(EnsembleBootstrapped())
        lines = lines_to_publish(self._settings, voters, self._published_lines())
        pending = self._pending_write(_NO_SESSION)
        if not self._has_published(lines) and (node := pending.find(CONFIG)) is not None:
            node.version = version_after(node.version)
            data = b"%b%b%x" % (lines, _VERSION_LINE, self._next_zxid()) if lines else b""
            changes.append(DataSet(CONFIG, data, node.version))
        if changes:
            yield from self._propose(_NO_SESSION, changes, pending)

    def _has_published(self, lines: bytes) -> bool:
        return self._has_no_pending_change(CONFIG) and self._published_lines() == lines

    def _published_lines(self) -> bytes:
        published = self._state.tree.nodes[CONFIG].data or b""
        lines, _, _ = published.partition(_VERSION_LINE)
        return lines

    # ---- records -------------------------------------------------------------------------------------

    def _next_zxid(self) -> int:
        """Returns the zxid of the next record. As in ZooKeeper, its upper half is the epoch.

        The log's offset would not do: it can go back after a recovery, and with it every fencing token.
        """
        return max(self._issued_zxid + 1, self.epoch << 32)

    def _propose(
        self,
        session_id: int,
        changes: Sequence[Change] = (),
        pending: PendingWrite | None = None,
        *,
        origin: int = 0,
        number: int = 0,
        error: ErrorCode = ErrorCode.OK,
        failed_op: int = -1,
    ) -> Steps[None]:
        """Adds a record to this turn's batch, and its znodes to the overlay. `Entry` explains the named arguments."""
        zxid = self._next_zxid()
        self._issued_zxid = zxid
        transaction = Transaction(zxid, self._host.wall_ms(), session_id, tuple(changes))
        entry = Entry(transaction, origin, number, error, failed_op)
        data = yield from write_entry(entry)
        self.overlay.add(entry, data, {} if pending is None else pending.pending)
        self._encoded_zxid = zxid
        self._records.append(data)
        self._record_bytes += len(data)


def _decoded_at_once(queued: Queued) -> Request | None:
    """Returns the decoded request if that needs no steps, and otherwise None.

    The leader's own member has decoded its clients' requests already, but has dropped the operations of a multi.
    """
    writes = queued.writes
    if not writes.requests:
        return read_single_write(queued.frame)
    request = writes.requests[queued.number - writes.first_number]
    return None if isinstance(request.body, Multi) else request


def _is_expired(node: Node, wall_ms: int) -> bool:
    """Tells whether a childless znode is due for deletion.

    That applies to a container that has had children, and to an expired TTL node.
    """
    if node.children or not node.lifetime:
        return False
    if node.lifetime == CONTAINER:
        return node.creates != 0
    return wall_ms - node.mtime > node.lifetime
