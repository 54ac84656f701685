"""The leader of an ensemble: turns handshakes and writes into records, expires sessions, deletes containers (pure).

It exists for one epoch, and is dropped with everything uncommitted. It does one job at a time, in the order of the log.
A long job takes several turns. Expiries and handshakes go before writes; a handshake extends its session on arrival.
"""

import hmac
import random
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple, Protocol

import attrs

from quorate.ensemble.expiry import SessionExpiry
from quorate.ensemble.forward import MAX_ITEMS, Forward, Handshake, NotTaken, OnResult, Taken, Touch, Writes
from quorate.ensemble.intake import Intake, Queued
from quorate.ensemble.overlay import Overlay
from quorate.ensemble.records import FORMAT, FORMAT_1_BYTES, LARGE_FORMAT, Entry, write_entry
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.raft.core.voters import VoterHistory, VoterSet
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import MAX_STORED_BATCH_BYTES, RecordBatch
from quorate.metadata.steps import Steps, is_step_end
from quorate.metadata.zookeeper.acls import acl_bytes
from quorate.metadata.zookeeper.messages import PASSWORD_BYTES, InvalidRequest, Kind, Multi, read_request
from quorate.metadata.zookeeper.paths import CONFIG
from quorate.metadata.zookeeper.pending_write import PendingWrite, Write
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.transactions import (
    Change,
    Created,
    DataSet,
    EnsembleFounded,
    SessionClosed,
    SessionOpened,
    SessionResumed,
    Transaction,
)
from quorate.metadata.zookeeper.tree import Node, signed_32
from quorate.metadata.zookeeper.znodes import (
    CONTAINER,
    JUTE_MAXBUFFER,
    ErrorCode,
    MultiFailed,
    ZooKeeperError,
    path_bytes,
)

SESSION_ID_BITS: Final = 55
"""The highest byte stays 0: ZooKeeper marks containers and TTL nodes there."""
_BATCH_BYTES: Final = 512 * 1024
"""A turn ends with the record that reaches this size. `MAX_REQUEST_BYTES` bounds that record."""
_REQUESTS_PER_STEP: Final = 32
"""A step of a long job takes as long as this many short ones."""
_PULSE_MS: Final = 250
"""A leader with sessions takes a turn this often, and so notices a pause of its process."""
_VERSION_LINE: Final = b"\nversion="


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


@attrs.define
class _LiveSession:
    """A session as it will be once all records so far are committed."""

    timeout_ms: int
    password: bytes
    attachment: int
    queued_number: int = 0
    new_ephemerals: tuple[()] | deque[tuple[int, str]] = ()
    """(zxid, path) of those that the tree may not have yet."""


class _Appended(NamedTuple):
    """A batch that is not known to be committed."""

    end_offset: Offset
    last_zxid: int
    since_ms: int


class Leader:
    def __init__(
        self,
        state: ServerState[Any],
        epoch: Epoch,
        settings: MemberSettings,
        host: LeaderHost,
        rng: random.Random,
        formats: Mapping[NodeId, int],
    ) -> None:
        """`state` has all committed records. `formats`: see `Member.formats`."""
        self.epoch: Final = epoch
        self.overlay: Final = Overlay()
        self.expired = 0
        """Sessions, in this epoch."""
        self._state, self._settings, self._limits = state, settings, settings.limits
        self._host, self._rng, self._formats = host, rng, formats
        self._now_ms = self._pulse_ms = host.now_ms()
        self._zxid = self._recorded_zxid = self._committed_zxid = state.last_zxid
        self._appended: deque[_Appended] = deque()
        self._is_founded = state.is_founded
        self._voters: VoterSet | None = None
        self._sessions: dict[int, _LiveSession] = {}
        self._expiry: Final = SessionExpiry()
        for session, one in state.sessions.items():
            self._sessions[session] = _LiveSession(one.timeout_ms, one.password, one.attachment, one.number)
            self._expiry.touch(session, one.timeout_ms, self._now_ms)
        self.intake: Final = Intake(settings.limits, self._accept)
        self._handshakes: deque[Handshake] = deque()
        self._job: Steps[None] | None = None
        self._job_work = 1
        self._passed_writes = 0
        """The handshakes since the last write."""
        self._records: list[OpaqueRecord] = []
        self._record_bytes = 0
        self._with_lifetime: Iterator[str] | None = None
        """The rest of a check of containers and TTL nodes."""
        self._lifetime_check_ms = self._now_ms + settings.lifetime_check_ms

    # ---- what members send ---------------------------------------------------------------------------

    def take(self, forward: Forward, respond: OnResult) -> None:
        """Queues handshakes or writes."""
        now_ms = self._host.now_ms()
        if not forward.handshakes:
            self.intake.offer(forward, respond, now_ms)
            return
        for handshake in forward.handshakes:
            self._extend(handshake, now_ms)
        is_full = forward.writes and self.intake.size_bytes > self._limits.uncommitted_bytes
        if is_full or len(self._handshakes) >= MAX_ITEMS:
            respond(NotTaken.REFUSED)
        else:
            self._handshakes += forward.handshakes
            self.intake.add(forward)
            respond(Taken())

    def touch(self, touches: Sequence[Touch]) -> list[int]:
        """Extends these sessions, and returns those that it cannot extend."""
        now_ms, refused = self._host.now_ms(), []
        for session_id, attachment, age_ms in touches:
            if (session := self._attached(session_id, attachment)) is None:
                refused.append(session_id)
            else:
                self._expiry.touch(session_id, session.timeout_ms, now_ms - age_ms)
        return refused

    def committed_zxid(self) -> int:
        """It may not be applied yet."""
        appended, end = self._appended, self._host.high_watermark or 0
        while appended and appended[0].end_offset <= end:
            self._committed_zxid = appended.popleft().last_zxid
        return self._committed_zxid

    def _extend(self, handshake: Handshake, now_ms: int) -> None:
        """The client lives, however long its record has to wait."""
        if (session := self._resumed(handshake)) is not None:
            self._expiry.touch(handshake.session, session.timeout_ms, now_ms)

    def _resumed(self, handshake: Handshake) -> _LiveSession | None:
        known = self._sessions.get(handshake.session)
        if known is None or not known.password:  # an imported session has none
            return None
        return known if hmac.compare_digest(known.password, handshake.password) else None

    def _accept(self, writes: Writes, number: int) -> bool:
        session = self._attached(writes.session, writes.attachment)
        if session is None or not self._is_next(session, number):
            return False
        session.queued_number = number
        return True

    def _attached(self, session_id: int, attachment: int) -> _LiveSession | None:
        """None for a former attachment: its delayed write would overwrite those that the client has sent since."""
        session = self._sessions.get(session_id)
        return session if session is not None and session.attachment == attachment else None

    @staticmethod
    def _is_next(session: _LiveSession, number: int) -> bool:
        """A lower number was sent again. After a higher one the client's writes would have a gap."""
        return number == session.queued_number + 1

    # ---- turns ---------------------------------------------------------------------------------------

    def next_deadline(self) -> int | None:
        if self._job or (self.intake.queue and self._may_write()):
            return 0
        due = [self.intake.due_ms, self._pulse_ms if self._sessions else None]
        if self._may_propose():
            if self._handshakes or self._with_lifetime or self._voters is not self._host.voters.last:
                return 0
            due += [self._expiry.due_ms if self._sessions else None]
            due += [self._lifetime_check_ms if self._state.tree.with_lifetime else None]
        return min([at for at in due if at is not None], default=None)

    def _may_write(self) -> bool:
        if self._host.disk_low and self._host.is_draining:
            return False  # the next pulse looks again
        overlay, limits = self.overlay, self._limits
        return overlay.changes < limits.uncommitted_changes and overlay.size_bytes <= limits.uncommitted_bytes

    def _may_propose(self) -> bool:
        """Its other records have room that no writes take."""
        return self.overlay.size_bytes <= 2 * self._limits.uncommitted_bytes

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        self._note_stall(now_ms)
        room, is_first = self._limits.turn_requests, True
        while room > 0 and self._record_bytes < _BATCH_BYTES:
            if self._job is None:
                if not self._may_propose():
                    break
                self._job_work = 1
                self._job, is_first = (is_first and self._housekeeping()) or self._next_job(), False
                if self._job is None:
                    break
            if next(self._job, self) is self:
                self._job, room = None, room - self._job_work
            else:
                room -= _REQUESTS_PER_STEP
        self.intake.poll(now_ms)
        if not self._records:
            return ()
        records, self._records, self._record_bytes = self._records, [], 0
        wall_ms = self._host.wall_ms()
        batch = RecordBatch.seal(
            records,
            base_offset=log_end,
            epoch=self.epoch,
            append_time_ms=wall_ms,
            max_bytes=MAX_STORED_BATCH_BYTES,
        )
        self._appended.append(_Appended(batch.end_offset, self._recorded_zxid, now_ms))
        return (batch,)

    def _note_stall(self, now_ms: int) -> None:
        late_ms = now_ms - self._pulse_ms if self._sessions else 0
        if self._appended:
            self.committed_zxid()
        waited_ms = now_ms - self._appended[0].since_ms if self._appended else 0
        self._expiry.on_stall(max(late_ms, waited_ms), now_ms)
        self._now_ms = now_ms
        if now_ms >= self._pulse_ms:
            self._pulse_ms = now_ms + _PULSE_MS

    def _housekeeping(self) -> Steps[None] | None:
        if self._voters is not self._host.voters.last:
            self._voters = self._host.voters.last
            return self._publish_voters(self._voters)
        if self._with_lifetime is None and self._now_ms >= self._lifetime_check_ms:
            self._lifetime_check_ms = self._now_ms + self._settings.lifetime_check_ms
            self._with_lifetime = iter([*self._state.tree.with_lifetime])
        if self._with_lifetime is None:
            return None
        paths = [*islice(self._with_lifetime, _REQUESTS_PER_STEP)]
        if len(paths) < _REQUESTS_PER_STEP:
            self._with_lifetime = None
        return self._delete_outlived(paths)

    def _next_job(self) -> Steps[None] | None:
        if (session_id := self._expiry.pop_expired(self._now_ms)) is not None:
            timeout_ms = self._sessions[session_id].timeout_ms
            self._host.note(f"expires session {session_id:#x}: its client was silent for {timeout_ms} ms")
            self.expired += 1
            return self._close_session(session_id)
        has_write = bool(self.intake.queue) and self._may_write()
        if self._handshakes and not (has_write and self._passed_writes >= self._limits.forward_requests):
            self._passed_writes += 1
            return self._attach(self._handshakes.popleft())
        if not has_write:
            return None
        queued = self.intake.pop()
        self._job_work, self._passed_writes = queued.work, 0
        return self._write(queued)

    # ---- jobs ----------------------------------------------------------------------------------------

    def _attach(self, handshake: Handshake) -> Steps[None]:
        """Only this record tells a client that its session has expired: a lagging member may not know a young one."""
        session_id, timeout_ms, ticket = handshake.session, handshake.timeout_ms, handshake.ticket
        known = self._resumed(handshake)
        change: Change
        if handshake.last_zxid > self._zxid:
            return self._propose(0, (), origin=ticket, error=ErrorCode.CONNECTION_LOSS)
        if session_id:
            if known is None:
                return self._propose(0, (), origin=ticket, error=ErrorCode.SESSION_EXPIRED)
            change = SessionResumed(session_id, timeout_ms)
        elif len(self._sessions) >= self._limits.sessions:
            return self._propose(0, (), origin=ticket, error=ErrorCode.QUOTA_EXCEEDED)
        else:
            while not session_id or session_id in self._sessions or session_id in self._state.sessions:
                session_id = self._rng.getrandbits(SESSION_ID_BITS)
            known = self._sessions[session_id] = _LiveSession(
                timeout_ms, self._rng.randbytes(PASSWORD_BYTES), 0
            )
            change = SessionOpened(session_id, timeout_ms, known.password)
        known.timeout_ms, known.attachment, known.queued_number = timeout_ms, self._next_zxid(), 0
        self._expiry.touch(session_id, timeout_ms, self._now_ms)
        return self._propose(session_id, (change,), origin=ticket)

    def _write(self, queued: Queued) -> Steps[None]:
        (session_id, origin, identities, first_number, _, requests), number, frame, _ = queued
        session = self._attached(session_id, origin)
        if session is None:
            return  # a record before it has closed the connection
        is_full = self._state.tree.size_bytes > self._limits.tree_bytes or self._host.disk_low
        pending = PendingWrite(
            self._state.tree,
            session_id,
            identities,
            self.overlay.nodes,
            is_full=is_full,
            schemes=self._settings.schemes,
        )
        changes: Sequence[Change] = ()
        try:
            request = requests[number - first_number] if requests else None
            if request is None or request.kind is Kind.MULTI:
                request = yield from read_request(frame)
            if isinstance(request.body, Write):
                changes = (pending.add(request.body),)
            elif isinstance(request.body, Multi):
                changes = yield from pending.add_all(request.body.ops)
            if len(frame) > JUTE_MAXBUFFER:
                yield from self._check_all_read(changes, pending)
        except (ZooKeeperError, InvalidRequest, RemoteProtocolError) as e:
            error = ErrorCode.MARSHALLING_ERROR if isinstance(e, RemoteProtocolError) else e.code
            index = e.index if isinstance(e, MultiFailed) else -1
            return (yield from self._propose(session_id, (), None, origin, number, error, index))
        except Exception as e:  # noqa: BLE001  the write would be sent to each next leader, and end it too
            self._host.note(
                f"refuses a write of session {session_id:#x} after an unexpected error: {e!r:.300}"
            )
            return (
                yield from self._propose(session_id, (), None, origin, number, ErrorCode.MARSHALLING_ERROR)
            )
        if request.kind is Kind.CLOSE:
            return (yield from self._close_session(session_id, origin, number))
        for change in changes:
            if isinstance(change, Created) and change.owner:
                self._add_ephemeral(session, change.path)
        yield from self._propose(session_id, changes, pending, origin, number)

    def _check_all_read(self, changes: Sequence[Change], pending: PendingWrite) -> Steps[None]:
        """A member could never fetch past a batch that is too large for it, in the log or in a snapshot.

        Raises:
            ZooKeeperError: the record, or the row of a znode, needs a format that some member may not read.
        """
        members = {*self._settings.servers, *self._host.voters.last.ids} - {self._host.id}
        older = sorted(one for one in members if self._formats.get(one, FORMAT) < LARGE_FORMAT)
        if not older:
            return
        size = len((yield from write_entry(Entry(Transaction(0, 0, 0, tuple(changes))))))
        for done, change in enumerate(changes, 1):
            if isinstance(change, DataSet) and (node := pending.find(change.path)) is not None:
                size = max(size, path_bytes(change.path) + node.data_bytes + acl_bytes(node.acl))
            if is_step_end(done):
                yield
        if size > FORMAT_1_BYTES:
            self._host.note(
                f"refuses a write of {size:,} bytes: above {FORMAT_1_BYTES:,}, every member must be known to run "
                f"release 0.3 or later. Upgrade or start member {', '.join(map(str, older))}"
            )
            raise ZooKeeperError(ErrorCode.MARSHALLING_ERROR)

    def _add_ephemeral(self, session: _LiveSession, path: str) -> None:
        new = session.new_ephemerals = session.new_ephemerals or deque()
        while new and new[0][0] <= self._state.last_zxid:
            new.popleft()
        new.append((self._next_zxid(), path))

    def _close_session(self, session_id: int, origin: int = 0, number: int = 0) -> Steps[None]:
        """From here on the session cannot write, and later writes do not see its ephemerals (ZOOKEEPER-1208)."""
        session = self._sessions.pop(session_id)
        self._expiry.remove(session_id)
        pending = PendingWrite(self._state.tree, session_id, (), self.overlay.nodes)
        for done, path in enumerate(self._ephemerals(session_id, session), 1):
            if (node := pending.find(path)) is not None and node.owner == session_id:
                pending.remove(path)
            if is_step_end(done):
                yield
        yield from self._propose(session_id, (SessionClosed(session_id),), pending, origin, number)

    def _ephemerals(self, session_id: int, session: _LiveSession) -> list[str]:
        return [*self._state.tree.owned.get(session_id, ()), *[path for _, path in session.new_ephemerals]]

    def _delete_outlived(self, paths: Sequence[str]) -> Steps[None]:
        tree, wall_ms = self._state.tree, self._host.wall_ms()
        for path in paths:
            if self._is_settled(path) and (node := tree.nodes.get(path)) and _has_outlived(node, wall_ms):
                pending = PendingWrite(tree, 0, (), self.overlay.nodes)
                yield from self._propose(0, (pending.remove(path),), pending)
                if self._record_bytes >= _BATCH_BYTES:
                    yield

    def _is_settled(self, path: str) -> bool:
        """Whether no uncommitted record changes the znode, or gives it a child."""
        return path not in self.overlay.nodes

    def _publish_voters(self, voters: VoterSet) -> Steps[None]:
        """Writes /zookeeper/config. Its commit implies that of the voters before it."""
        if not self._is_founded and not self._settings.voters <= set(voters.ids):
            missing = ", ".join(map(str, sorted(self._settings.voters - set(voters.ids))))
            self._host.note(
                f"serves no clients yet: the first start needs every member, and {missing} did not join"
            )
            return
        changes: list[Change] = [] if self._is_founded else [EnsembleFounded()]
        self._is_founded = True
        tree, lines = self._state.tree, _server_lines(self._settings, voters)
        pending = PendingWrite(tree, 0, (), self.overlay.nodes)
        is_known = (
            self._is_settled(CONFIG) and (tree.nodes[CONFIG].data or b"").partition(_VERSION_LINE)[0] == lines
        )
        if not is_known and (node := pending.find(CONFIG)) is not None:
            node.version = signed_32(node.version + 1)
            data = lines and b"%b%b%x" % (lines, _VERSION_LINE, self._next_zxid())
            changes.append(DataSet(CONFIG, data, node.version))
        if changes:
            yield from self._propose(0, changes, pending)

    def _next_zxid(self) -> int:
        """It looks like ZooKeeper's. An offset would go back after a recovery, and with it every fencing token."""
        return max(self._zxid + 1, self.epoch << 32)

    def _propose(
        self,
        session_id: int,
        changes: Sequence[Change],
        pending: PendingWrite | None = None,
        origin: int = 0,
        number: int = 0,
        error: ErrorCode = ErrorCode.OK,
        failed_op: int = -1,
    ) -> Steps[None]:
        zxid = self._zxid = self._next_zxid()
        transaction = Transaction(zxid, self._host.wall_ms(), session_id, tuple(changes))
        entry = Entry(transaction, origin, number, error, failed_op)
        data = yield from write_entry(entry)
        self.overlay.add(entry, data, {} if pending is None else pending.pending)
        self._recorded_zxid = zxid
        self._records.append(OpaqueRecord(data=data))
        self._record_bytes += len(data)


def _has_outlived(node: Node, wall_ms: int) -> bool:
    if node.children or not node.lifetime:
        return False
    return node.creates != 0 if node.lifetime == CONTAINER else wall_ms - node.mtime > node.lifetime


def _server_lines(settings: MemberSettings, voters: VoterSet) -> bytes:
    """The voters of the log, and the observers of the configuration. Empty for a standalone server, as in ZooKeeper."""
    if not settings.servers and len(voters) <= 1:
        return b""
    servers = {member_id: one for member_id, one in settings.servers.items() if one.is_observer}
    for member_id in voters.ids:
        if (endpoint := voters.endpoint(member_id)) is not None:
            unlisted = Server(host=endpoint.host, port=endpoint.port, election_port=endpoint.port)
            servers[member_id] = attrs.evolve(settings.servers.get(member_id, unlisted), is_observer=False)
    return attrs.evolve(settings, servers=servers).server_lines().encode()
