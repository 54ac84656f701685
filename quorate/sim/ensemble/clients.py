"""Simulates a ZooKeeper client that sends random requests, and checks the responses and watch events against a
sequential model of the znode tree (`safety_checks`).

As real clients do, it pings after a third of its timeout, gives a connection up after two thirds of silence, resumes
its session at any member, and sets its watches again. Sometimes it closes its session, or forgets it. Its `Workload`
may change the pace, the link and the requests.
"""

import random
from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from quorate.ensemble.leases import grace_ms
from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId
from quorate.sim.ensemble.pipes import Pipe
from quorate.sim.ensemble.requests import Op, ephemeral, generate_ops, set_watches
from quorate.sim.ensemble.safety_checks import EnsembleInvariants
from quorate.sim.ensemble.timeliness import LATE_MS, Timeliness
from quorate.sim.ensemble.workloads import Workload
from quorate.sim.node import SimNode
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.messages import PING_XID, REPLICATED_KINDS, WATCH_XID, OpCode
from quorate.zookeeper.watches import WatchKind
from quorate.zookeeper.znodes import ErrorCode, EventType

_PING: Final = Writer().i32(PING_XID).i32(OpCode.PING).done()
_FIRED: Final = {
    EventType.CREATED: (WatchKind.DATA,),
    EventType.DATA_CHANGED: (WatchKind.DATA,),
    EventType.DELETED: (WatchKind.DATA, WatchKind.CHILDREN),
    EventType.CHILDREN_CHANGED: (WatchKind.CHILDREN,),
}


class _Pending(NamedTuple):
    xid: int
    op: Op
    number: int
    """The number of writes sent on the connection, up to and including this request."""
    seen_zxid: int
    """The highest zxid that any client had seen when the request was sent."""
    sent_ms: int


class Client:
    def __init__(
        self,
        client_id: NodeId,
        workload: Workload,
        nodes: Sequence[SimNode],
        invariants: EnsembleInvariants,
        timeliness: Timeliness,
        rng: random.Random,
    ) -> None:
        self.id: Final = client_id
        self.session = 0
        self.pipe: Pipe | None = None
        self.is_connected = False
        self.is_erratic = True
        """Whether it randomly abandons connections and sessions."""
        self.acknowledged: Final[list[int]] = []
        """The zxids of its writes."""
        self._workload, self._nodes, self._invariants, self._timeliness, self._rng = (
            workload,
            nodes,
            invariants,
            timeliness,
            rng,
        )
        self._options, self._marks = nodes[0].options, nodes[0].marks
        self._schedule, self._trace, self._name = nodes[0].schedule, nodes[0].trace, f"c{client_id}"
        self._timeout_ms = rng.randint(*self._options.zookeeper_timeout_ms)
        self._password = b""
        self._last_zxid = self._xid = self._heard_ms = self._sent_ms = 0
        self._pinged_ms = 0
        """The time of its first ping since it last received anything, or 0."""
        self._pending: deque[_Pending] = deque()
        self._writes: list[bytes] = []
        self._watches: dict[tuple[WatchKind, str], int] = {}
        """Its watches, each with the zxid up to which it cannot have fired."""
        self.is_stopped = self._has_delayed_requests = False
        self._schedule.after(rng.randint(0, 50), self._connect)

    @property
    def disconnects_before_expiry(self) -> bool:
        """Whether the docs promise that it gives up its connection before its session expires."""
        return self._workload.has_usual_pace and not self._has_delayed_requests

    def use_ordinary_workload(self) -> None:
        """Switches to ordinary requests, and drops a connection that carries those of a special workload."""
        self.is_erratic = False
        if self._workload.generate_ops is not None and self.pipe is not None:
            self._disconnect("leaves with requests under way")

    def stop(self) -> None:
        """Kills the client without closing its connection."""
        self.is_stopped, self.is_connected, self.pipe = True, False, None

    # ---- connections ---------------------------------------------------------------------------------

    def _connect(self) -> None:
        if self.is_stopped:
            return
        node = self._rng.choice(self._nodes)
        pipe = self.pipe = Pipe(self.id, node, self._workload.bytes_per_s, self._rng, self._receive)
        self._trace.act(self._name, f"connects to {pipe.node.name}, session {self.session:#x}")
        self._heard_ms, self._writes = self._schedule.now_ms, []
        request = Writer().i32(0).i64(self._last_zxid).i32(self._timeout_ms).i64(self.session)
        self._write(pipe, request.buffer(self._password).done())
        self._check_timers(pipe)

    def _disconnect(self, reason: str, *, closes: bool = True) -> None:
        self._trace.line(self._name, reason)
        self._marks[f"client {reason}"] += self.is_connected
        if self.pipe is not None and closes:
            self.pipe.write(None)
        self.pipe, self.is_connected = None, False
        self._pending.clear()
        self._schedule.after(self._rng.randint(1, self._rng.choice([10, 500])), self._connect)

    def _forget_session(self) -> None:
        self.session, self._password = 0, b""
        self._watches.clear()

    def _check_timers(self, pipe: Pipe) -> None:
        """Sends a ping when one is due, and disconnects if the member has not responded in time."""
        if pipe is not self.pipe:
            return
        now_ms, third_ms = self._schedule.now_ms, self._timeout_ms // 3
        ping_interval_ms = int(self._workload.pace * self._timeout_ms)
        read_timeout_ms = third_ms + (ping_interval_ms if self.is_connected else third_ms)
        if now_ms >= self._heard_ms + read_timeout_ms:
            # Its own requests may have kept its ping from being read, or from being sent in time.
            has_pinged_late = bool(self._pending) and now_ms - (self._pinged_ms or now_ms) < LATE_MS
            if not (pipe.connection.is_full or has_pinged_late):
                self._timeliness.on_disconnect(self._name, was_connected=self.is_connected)
            self._disconnect("hears nothing")
            return
        if now_ms >= self._sent_ms + ping_interval_ms:
            self._sent_ms = now_ms
            if self.is_connected:
                self._pinged_ms = self._pinged_ms or now_ms
                pipe.write(_PING)
        due_ms = min(self._heard_ms + read_timeout_ms, self._sent_ms + ping_interval_ms)
        self._schedule.at(due_ms, partial(self._check_timers, pipe))

    def _write(self, pipe: Pipe, frame: bytes) -> None:
        self._sent_ms = self._schedule.now_ms
        pipe.write(frame)

    # ---- requests ------------------------------------------------------------------------------------

    def _schedule_requests(self, pipe: Pipe) -> None:
        think_ms = int(self._options.think_ms * (self._workload.think_time_factor if self.is_erratic else 1))
        longest_ms = 2 * think_ms if self._rng.random() < 0.97 else 2 * self._timeout_ms
        self._schedule.after(self._rng.randint(0, longest_ms), partial(self._send_random_requests, pipe))

    def _send_random_requests(self, pipe: Pipe) -> None:
        if pipe is not self.pipe:
            return
        if self.is_erratic and self._workload.generate_ops is not None:
            for op in self._workload.generate_ops(self._rng):
                self._send_request(pipe, op)
            return
        chance = self._rng.random() if self.is_erratic else 1.0
        ops = generate_ops(self._rng, b"%d.%d" % (self.id, self._xid), has_cost=self._options.work_ms > 0)
        if chance < 0.05:
            ops += [ephemeral(self._rng), Op(OpCode.CLOSE)]
        for op in ops:
            self._send_request(pipe, op)
        if 0.05 <= chance < 0.06 or (self._options.work_ms and 0.1 <= chance < 0.14):
            self._timeliness.on_death(self._name, self.session, self._timeout_ms)
            self._forget_session()
            self._disconnect("dies", closes=chance < 0.1)
        elif chance < 0.1:
            if chance < 0.05:
                self._forget_session()
            if chance > 0.025:
                self._disconnect("leaves with requests under way")

    def _send_request(self, pipe: Pipe, op: Op) -> None:
        self._xid += 1
        frame = Writer().i32(self._xid).i32(op.kind).raw(op.body).done()
        if op.kind in REPLICATED_KINDS:
            self._writes.append(frame)
        self._pending.append(
            _Pending(self._xid, op, len(self._writes), self._invariants.seen_zxid, self._schedule.now_ms)
        )
        self._write(pipe, frame)

    # ---- responses -----------------------------------------------------------------------------------

    def _receive(self, pipe: Pipe, message: bytes | None) -> None:
        if pipe is not self.pipe:
            return
        self._heard_ms, self._pinged_ms = self._schedule.now_ms, 0
        self._has_delayed_requests = pipe.delay_ms > grace_ms(self._timeout_ms) // 2
        if message is None:
            if self._workload.has_usual_pace or not self._timeliness.awaits_leader(pipe.connection):
                was_connected = self.is_connected and self.session != 0
                self._timeliness.on_disconnect(self._name, was_connected=was_connected)
            self._disconnect("loses its connection")
            return
        reader = Reader(message)
        if not self.is_connected:
            self._on_connected(pipe, reader)
            return
        xid, zxid, error = reader.i32(), reader.i64(), ErrorCode(reader.i32())
        if xid == WATCH_XID and self.session:
            if self._workload.is_light and not self._pending:
                self._timeliness.on_event(self._name, zxid)
            self._on_event(EventType(reader.i32()), reader.i32(), reader.text())
        elif xid > 0:
            check(
                bool(self._pending) and self._pending[0].xid == xid,
                f"{self._name} gets response {xid} out of order",
            )
            pending = self._pending.popleft()
            self._trace.act(
                self._name, f"{pending.op.kind.name} {pending.op.path}: {error.name} at {zxid:#x}"
            )
            if self._workload.is_light:
                self._timeliness.on_response(self._name, pending.sent_ms)
            if self._pending:
                self._pending[0] = self._pending[0]._replace(sent_ms=self._heard_ms)
            self._on_response(pipe, pending, zxid, error, reader)
            if not self._pending and pending.op.kind is not OpCode.CLOSE:
                self._schedule_requests(pipe)

    def _on_connected(self, pipe: Pipe, response: Reader) -> None:
        _version, _timeout_ms, session = response.i32(), response.i32(), response.i64()
        if not session:
            is_alive = self.session in self._invariants.reference.sessions
            check(not is_alive, f"{self._name} is told that its session has expired, and it has not")
            self._marks["client learns of its expiry"] += 1
            self._forget_session()
            self._disconnect("has lost its session")
            return
        check(self.session in (0, session), f"{self._name} gets a new session in place of its own")
        self._marks["session resumed" if self.session else "session opened"] += 1
        self.session, self._password, self.is_connected = session, response.buffer() or b"", True
        self._invariants.writes[pipe.connection.attachment] = self._writes
        if self._watches:
            view = self._invariants.views[self._last_zxid]
            watched = [path for kind, path in self._watches if kind is WatchKind.DATA]
            children = [path for kind, path in self._watches if kind is WatchKind.CHILDREN]
            lists = (
                [path for path in watched if path in view],
                [path for path in watched if path not in view],
                children,
            )
            self._send_request(pipe, set_watches(self._last_zxid, *lists))
        else:
            self._schedule_requests(pipe)

    def _on_event(self, event_type: EventType, _state: int, path: str) -> None:
        self._marks["watch event"] += 1
        fired = [kind for kind in _FIRED[event_type] if self._watches.pop((kind, path), None) is not None]
        is_restoring = bool(self._pending) and self._pending[0].op.kind is OpCode.SET_WATCHES
        check(
            bool(fired) or is_restoring, f"{self._name} gets an event for {path} before it knows of its watch"
        )

    def _on_response(self, pipe: Pipe, pending: _Pending, zxid: int, error: ErrorCode, body: Reader) -> None:
        invariants, op = self._invariants, pending.op
        if op.kind not in REPLICATED_KINDS:
            invariants.on_read(self._name, pipe.connection.attachment, pending.number, zxid)
        check(zxid >= self._last_zxid, f"{self._name} sees zxid {zxid:#x} after {self._last_zxid:#x}")
        if op.kind is OpCode.SYNC:
            check(zxid >= pending.seen_zxid, f"{self._name} reads stale data after a sync")
        elif op.kind in REPLICATED_KINDS:
            entry = invariants.entries[zxid]
            is_own = (entry.origin, entry.number) == (pipe.connection.attachment, pending.number)
            check(
                is_own and error in (entry.error, ErrorCode.OK),
                f"{self._name} gets the result of another write",
            )
            check(
                zxid > max(pending.seen_zxid, self._last_zxid),
                f"the write of {self._name} is not linearizable",
            )
            self.acknowledged.append(zxid)
        elif op.kind is OpCode.SET_WATCHES:
            self._on_watches_restored(zxid)
        elif op.kind is not OpCode.MULTI_READ:
            self._check_read(op, zxid, error, body)
        for (kind, path), since in self._watches.items():
            check(
                not invariants.has_changed(kind, path, since, zxid),
                f"{self._name} sees a change of {path} before its event",
            )
        if op.watch and self.session and (error is ErrorCode.OK or op.kind is OpCode.EXISTS):
            self._watches[
                WatchKind.CHILDREN if op.kind is OpCode.GET_CHILDREN else WatchKind.DATA, op.path
            ] = zxid
        self._last_zxid, invariants.seen_zxid = zxid, max(zxid, invariants.seen_zxid)

    def _on_watches_restored(self, zxid: int) -> None:
        """Moves watches on absent znodes up to `zxid`.

        As in ZooKeeper, a znode that was created and deleted while the client was disconnected is not reported.
        """
        before, after = self._invariants.views[self._last_zxid], self._invariants.views[zxid]
        for kind, path in self._watches:
            if path not in before and path not in after:
                self._watches[kind, path] = zxid

    def _check_read(self, op: Op, zxid: int, error: ErrorCode, body: Reader) -> None:
        node = self._invariants.views[zxid].get(op.path)
        if node is None or error is not ErrorCode.OK:
            is_right = node is None and error is ErrorCode.NO_NODE
        elif op.kind is OpCode.GET_CHILDREN:
            is_right = tuple(body.texts()) == node[2]
        else:
            is_right = (op.kind is OpCode.EXISTS or body.buffer() == node[0]) and body.stat().mzxid == node[
                1
            ][0]
        check(
            is_right, f"{self._name} reads a state of {op.path} that the tree did not have at zxid {zxid:#x}"
        )
