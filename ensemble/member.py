"""One member of an ensemble: the state machine between its replica and its clients (pure).

Every member applies the committed records to its tree, and answers its own clients from them. Reads are served from
that tree; after a `sync` they are linearizable. The active leader also has a `Leader`, which makes the records.

A transaction is applied in steps (`prepare`), so a replica must call that for every batch: `REPLICA_LIMITS`.
"""

import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple, Protocol

from quorate.ensemble.connection import Connection
from quorate.ensemble.connections import LINGER_MS, Connections, Traffic, Warn
from quorate.ensemble.forward import Forward, NotTaken, OnResult, Result, Send, Taken, in_format_1
from quorate.ensemble.leader import Leader, LeaderHost
from quorate.ensemble.leases import may_send
from quorate.ensemble.records import FORMAT, LARGE_FORMAT, Entry, read_entry
from quorate.ensemble.settings import MemberSettings
from quorate.ensemble.snapshot import SnapshotEncoder, load_state
from quorate.ensemble.turns import Share
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.raft.limits import ReplicaLimits
from quorate.metadata.raft.state_machine import SnapshotSource, StateMachine
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.steps import Steps, finish
from quorate.metadata.zookeeper.messages import Connect
from quorate.metadata.zookeeper.state import ServerState

REPLICA_LIMITS: Final = ReplicaLimits(records_at_once=0, last_free_bytes=32 * 1024 * 1024)
"""Equal disks fill together, and only a working ensemble can delete."""

_RECORDS_PER_STEP: Final = 32
_REQUESTS_PER_SHARED_STEP: Final = 4
"""A step serves up to 32 requests, so the share of clients is eight full turns."""
_ELECTION_MS: Final = 1000
"""A new client waits this long for an election. After that it is turned away at once, and tries another member."""
_LEADER_TOO_OLD: Final = (
    "a request above 1 MiB was refused, because the leader is not known to run release 0.3"
)


class Host(LeaderHost, Protocol):
    """The part of a `Replica` that a member needs."""

    @property
    def is_left_behind(self) -> bool: ...

    def request_turn(self) -> None: ...

    def turn_later(self) -> None: ...

    def confirm_read(self, done: Callable[[bool], None], *, needs_state: bool) -> None: ...

    def await_commit(self) -> None: ...


class Sizes(NamedTuple):
    """In bytes; -1 before the first one."""

    last: int = -1
    lowest: int = -1
    highest: int = -1

    def after(self, size: int) -> "Sizes":
        return Sizes(size, size if self.lowest < 0 else min(self.lowest, size), max(self.highest, size))


class Member(StateMachine):
    """`run_on` must be called before anything else. `rng` draws passwords."""

    def __init__(self, settings: MemberSettings, *, send: Send, warn: Warn, rng: random.Random) -> None:
        self.settings: Final = settings
        self.traffic: Final = Traffic()
        self.leader: Leader | None = None
        """While this member is the active leader."""
        self.proposal_sizes = Sizes()
        """Of the batches of its last leadership."""
        self.formats: Final[dict[NodeId, int]] = {}
        """The newest format that each peer reads, by its last answer."""
        self.end = LOG_START
        """Of the last batch that is applied."""
        self._send_to_peer, self._warn, self._rng = send, warn, rng
        self._append_time_ms = 0
        self._known_leader: LeaderAndEpoch | None = None
        self._leaderless_ms = 0
        self._begun: RecordBatch | None = None
        """The batch that `prepare` applies or has applied."""
        self._is_loading = False
        self._allows_clients = True
        self._wakes_ms: int | None = None
        """The deadline that the replica knows."""
        self._in_turn = self._has_proposals = self._has_backlog = False

    def run_on(self, host: Host) -> None:
        self._host = host
        self._started_ms = self._active_ms = host.now_ms()
        self.replace_state(ServerState())

    def replace_state(self, state: ServerState[Connection]) -> None:
        self.state = state
        steps = max(1, self.settings.limits.turn_requests // _REQUESTS_PER_SHARED_STEP)
        self.connections = Connections(
            state,
            self.settings,
            self.traffic,
            Share(steps, lambda: self._host.high_watermark or 0, lambda: self.end.offset),
            send=self._send,
            now_ms=self._host.now_ms,
            warn=self._warn,
            rng=self._rng,
        )
        self.connections.on_leader_change(self._known_leader)

    @property
    def is_serving(self) -> bool:
        """Whether it accepts a new connection."""
        if self._is_loading or not (self.state.is_founded and self._allows_clients):
            return False
        return self._known_leader is not None or self._host.now_ms() - self._leaderless_ms < _ELECTION_MS

    @property
    def has_leader(self) -> bool:
        return self._known_leader is not None

    @property
    def uptime_ms(self) -> int:
        return self._host.now_ms() - self._started_ms

    @property
    def leader_uptime_ms(self) -> int:
        return 0 if self.leader is None else self._host.now_ms() - self._active_ms

    def wall_ms_at(self, at_ms: int) -> int:
        return self._host.wall_ms() - self._host.now_ms() + at_ms

    # ---- clients -------------------------------------------------------------------------------------

    def allow_clients(self, is_allowed: bool) -> None:
        """False: it closes all connections and accepts none. It goes on as a replica."""
        self._allows_clients = is_allowed
        if not is_allowed:
            self._close_all()
            self._settle()

    def connect(self, connection: Connection, request: Connect) -> None:
        """Takes the first message of a connection."""
        if self.is_serving and not self._host.is_left_behind:
            self.connections.connect(connection, request)
        else:
            self.connections.close(connection)
        self._settle()

    def receive(self, connection: Connection, frames: Iterable[bytes]) -> None:
        """Takes later messages, without their lengths; none after a part of one. The connection may become full."""
        if not connection.is_closed:
            self.connections.receive(connection, frames)
            self._settle()

    def on_writable(self, connection: Connection) -> None:
        """Its client has taken output that had to wait."""
        if not connection.is_closed:
            self.connections.on_writable(connection)
            self._settle()

    def may_send(self, connection: Connection) -> bool:
        """Whether output that has waited in its link may leave now."""
        return not connection.session or may_send(connection, self._host.now_ms())

    def linger_ms(self, connection: Connection) -> int:
        """How long the link of a closed connection may still send."""
        left_ms = connection.lease_ms - self._host.now_ms() if connection.session else LINGER_MS
        return max(0, min(left_ms, LINGER_MS))

    def on_gone(self, connection: Connection) -> None:
        """Its socket is closed."""
        if not connection.is_closed:
            self.connections.on_gone(connection)
            self._settle()

    def _settle(self) -> None:
        """Ends each call from outside a turn. The replica may take a turn before this returns."""
        if self._in_turn:
            return
        self._in_turn = True
        try:
            self._serve()
        finally:  # the caller survives an error of its socket
            self._in_turn = False
        if self._has_proposals:
            self._has_proposals = False
            self._host.request_turn()
        else:
            due_ms = self._due_ms()
            if due_ms is not None and (self._wakes_ms is None or due_ms < self._wakes_ms):
                self._wakes_ms = due_ms
                self._host.turn_later()

    def _serve(self) -> None:
        """With a backlog, only turns serve requests. Otherwise each ping would wait for a slice of work."""
        if not self._has_backlog:
            self._has_backlog = self.connections.work()
        self.connections.flush()
        self.connections.forwarder.send_if_due()

    # ---- between members -----------------------------------------------------------------------------

    def _send(self, leader: LeaderAndEpoch, forward: Forward, on_result: OnResult) -> None:
        if leader.leader_id == self._host.id:
            self._take(forward, on_result)
            return
        if leader.leader_id is not None and self.formats.get(leader.leader_id, FORMAT) < LARGE_FORMAT:
            whole, forward = forward, in_format_1(forward)
            if forward is not whole:
                self._warn(_LEADER_TOO_OLD, leader=leader.leader_id)
        self._send_to_peer(leader, forward, partial(self._on_result, on_result))
        if not self._host.voters.last.voters.get(self._host.id):
            self._host.await_commit()

    def _on_result(self, on_result: OnResult, result: Result) -> None:
        on_result(result)
        self._settle()

    def serve_forward(self, forward: Forward, respond: OnResult) -> None:
        """Takes another member's Forward."""
        self._take(forward, respond)
        self._settle()

    def _take(self, forward: Forward, respond: OnResult) -> None:
        leader = self.leader
        if leader is None or leader.epoch != forward.epoch:
            respond(NotTaken.REFUSED)
        elif forward.touches:
            refused = leader.touch(forward.touches)
            self._confirm(
                lambda leads: respond(Taken(leader.committed_zxid(), refused) if leads else NotTaken.REFUSED)
            )
        else:
            self._has_proposals = True
            leader.take(forward, respond)

    def _confirm(self, done: Callable[[bool], None]) -> None:
        """A deposed leader must not renew a lease: its successor may be about to expire the session."""
        self._host.confirm_read(done, needs_state=False)

    # ---- the replica ---------------------------------------------------------------------------------

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        if self.leader is not None and (leader.epoch, leader.leader_id) != (self.leader.epoch, self._host.id):
            self.leader.intake.close()
            self.leader = None
        if self._known_leader is not None:
            self._leaderless_ms = self._host.now_ms()
        self._known_leader = None if leader.leader_id is None else leader
        self.connections.on_leader_change(self._known_leader)

    def on_active(self, epoch: Epoch, next_offset: Offset) -> None:
        self._active_ms, self.proposal_sizes = self._host.now_ms(), Sizes()
        self.leader = Leader(self.state, epoch, self.settings, self._host, self._rng, self.formats)

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        was_in_turn, self._in_turn = self._in_turn, True
        self.connections.leases.poll(now_ms)
        self._has_backlog = False
        self._serve()
        self._in_turn, self._has_proposals = was_in_turn, False
        batches = () if self.leader is None else self.leader.take_turn(log_end, now_ms)
        for batch in batches:
            self.proposal_sizes = self.proposal_sizes.after(len(batch.data))
        return batches

    def next_deadline(self) -> int | None:
        self._wakes_ms = self._due_ms()
        return self._wakes_ms

    def _due_ms(self) -> int | None:
        connections = self.connections
        if self._has_backlog or connections.has_work:
            return 0
        due_ms = None if self.leader is None else self.leader.next_deadline()
        for other_ms in (connections.forwarder.due_ms, connections.leases.due_ms):
            if other_ms is not None and (due_ms is None or other_ms < due_ms):
                due_ms = other_ms
        return due_ms

    def prepare(self, batch: RecordBatch) -> Steps[None]:
        """Applies the batch, which is committed. Each record is visible as soon as it is applied."""
        self._begun = batch
        try:
            for done, record in enumerate(() if batch.is_control else batch.records(), 1):
                if not isinstance(record, OpaqueRecord):
                    raise MalformedRecord(f"{type(record).__name__} is not a record of an ensemble")
                own = None if self.leader is None else self.leader.overlay.entry_of(record.data)
                yield from self._apply(own or (yield from read_entry(record.data)))
                if done % _RECORDS_PER_STEP == 0:
                    yield
        except (MalformedRecord, RemoteProtocolError, KeyError) as error:
            raise InvariantViolated(
                f"the committed batch at offset {batch.base_offset}, epoch {batch.epoch}, cannot be applied: "
                f"{error!r}. A newer release wrote it, or this member's disk is damaged. Upgrade the member, "
                "or move its files away except myid, so that it fetches the log again."
            ) from error

    def _apply(self, entry: Entry) -> Steps[None]:
        connections, state, transaction = self.connections, self.state, entry.transaction
        connections.is_applying, is_long = True, False
        yield from connections.finish_job()
        steps = state.apply(transaction, connections.notify)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                results = end.value
                break
            is_long = True
            connections.forget_some_watches()
            yield
        if entry.number and (session := state.sessions.get(transaction.session)) is not None:
            session.number = entry.number
        yield from connections.on_applied(entry, results)
        if self.leader is not None:
            yield from self.leader.overlay.remove_applied(transaction.zxid)
        if is_long:
            yield from connections.serve_round()
        connections.is_applying = False

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        for batch in batches:
            if batch is not self._begun:
                finish(self.prepare(batch))
        self._begun, self.end, self._append_time_ms = None, batches[-1].end, batches[-1].append_time_ms
        self.connections.leases.on_applied(self.state.last_zxid)
        self.connections.flush()

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Its clients would miss the events and the answers of the skipped records, so all connections are closed."""
        self._is_loading = True
        self._close_all()
        state = yield from load_state(batches)
        self.replace_state(state)
        self._is_loading, self._begun, self.end = False, None, snapshot_id

    def _close_all(self) -> None:
        for connection in self.connections.all():
            self.connections.close(connection)

    def snapshot_source(self) -> SnapshotSource | None:
        if self._begun is not None or self._is_loading or not self.end.offset:
            return None
        encoder = SnapshotEncoder(self.state)
        return SnapshotSource(
            self.end, self._append_time_ms or self._host.wall_ms(), encoder.records(), encoder.close
        )
