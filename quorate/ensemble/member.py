"""Implements a ZooKeeper server, or ensemble *member*, as a state machine between Raft and its clients (pure).

Every member applies the committed records to its tree, and answers its own clients from them. Reads are served from
that tree; after a `sync` they are linearizable. The active leader also has a `Leader`, which makes the records.

Three parties call a member: the sockets of its clients, its peers, and its replica. The replica calls it in *turns*. A
call of the other two serves what it can at once, and asks for a turn if work is left (`_serve_and_schedule`).

A transaction is applied in steps (`prepare`), so a replica must call that for every batch. `REPLICA_LIMITS` sees to it.
"""

import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple, Protocol

from quorate.ensemble.connection import Connection
from quorate.ensemble.connection.traffic import Traffic
from quorate.ensemble.connections import Connections, Warn
from quorate.ensemble.first_service import why_too_few_joined
from quorate.ensemble.forward import (
    Accepted,
    Forward,
    NotAccepted,
    OnResult,
    Result,
    Send,
    Touch,
)
from quorate.ensemble.leader import Leader, LeaderHost
from quorate.ensemble.leases import LINGER_MS, may_send
from quorate.ensemble.records import Entry, read_entry
from quorate.ensemble.scheduling import ClientTimeShare
from quorate.ensemble.settings import MemberSettings
from quorate.ensemble.snapshot import SnapshotEncoder, load_state
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.ids import LOG_START, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord, decode_opaque
from quorate.metadata.steps import Steps, finish
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.voters import VoterSet
from quorate.raft.limits import ReplicaLimits
from quorate.raft.state_machine import SnapshotSource, StateMachine
from quorate.zookeeper.messages import Connect
from quorate.zookeeper.state import ServerState

REPLICA_LIMITS: Final = ReplicaLimits(records_at_once=0)

_RECORDS_PER_STEP: Final = 32
_SHORT_RECORD_BYTES: Final = 2048
"""Up to this size, neither the paths of a record nor the response to it need steps."""
_REQUESTS_PER_SHARED_STEP: Final = 4
"""The clients' share has `turn_requests` / 4 steps. A replica's turn has `turn_requests` / 32, so a share is eight."""
_ELECTION_WAIT_MS: Final = 1000
"""A new client waits this long for an election. After that it is turned away at once, and tries another member."""


class Host(LeaderHost, Protocol):
    """The part of a `Replica` that a member needs."""

    @property
    def is_left_behind(self) -> bool: ...

    def request_turn(self) -> None: ...

    def turn_later(self) -> None: ...

    def confirm_read(self, done: Callable[[bool], None], *, needs_state: bool) -> None: ...

    def await_commit(self) -> None: ...


class BatchSizes(NamedTuple):
    """The sizes of a series of batches, in bytes. As in ZooKeeper's reports, each is -1 before the first batch."""

    last: int = -1
    lowest: int = -1
    highest: int = -1

    def after(self, size: int) -> BatchSizes:
        lowest = size if self.lowest < 0 else min(self.lowest, size)
        return BatchSizes(last=size, lowest=lowest, highest=max(self.highest, size))


class Member(StateMachine):
    """The state machine of an ensemble member: it applies the log to the tree, and serves clients.

    `run_on` must be called before anything else.
    """

    def __init__(
        self,
        settings: MemberSettings,
        *,
        send: Send,
        warn: Warn,
        rng: random.Random,
        is_successor: bool = False,
    ) -> None:
        """`send` takes a Forward to another member. `rng` generates the ids and passwords of sessions.

        `is_successor` tells whether a restore or a recovery has created the ensemble (`first_service`).
        """
        self.settings: Final = settings
        self.traffic: Final = Traffic()
        self.leader: Leader | None = None
        """The leader's state while this member is the active leader, and otherwise None."""
        self.proposal_sizes = BatchSizes()
        """The sizes of the batches of its last leadership."""
        self.end = LOG_START
        """The log is applied up to here."""
        self.known_leader: LeaderAndEpoch | None = None
        self.why_leader_unreachable: str | None = None
        """Why one of the connections to that leader is broken (`forward_links`), or None."""
        self._send_to_peer = send
        self._warn = warn
        self._rng = rng
        self._is_successor = is_successor
        self._append_time_ms = 0
        """The append time of the last applied batch."""
        self._leader_lost_ms = 0
        self._current_batch: RecordBatch | None = None
        """The batch that `prepare` is applying or has applied. It is None between batches."""
        self._is_loading = False
        self._allows_clients = True
        self._announced_deadline_ms: int | None = None
        """The deadline for the next turn that the replica was last given."""
        self._is_busy = False
        """Whether the member is serving clients. A reentrant call leaves its work to the outer call."""
        self._has_proposals = False
        """Whether the leader has received handshakes or writes since the last turn."""
        self._has_backlog = False
        """Whether clients have sent more requests than one call could serve."""

    def run_on(self, host: Host) -> None:
        self._host = host
        self._started_ms = host.now_ms()
        self._leads_since_ms = self._started_ms
        self.replace_state(ServerState())

    def replace_state(self, state: ServerState[Connection]) -> None:
        self.state = state
        share = ClientTimeShare(
            steps=max(1, self.settings.limits.turn_requests // _REQUESTS_PER_SHARED_STEP),
            committed=lambda: self._host.high_watermark or 0,
            applied=lambda: self.end.offset,
        )
        self.connections = Connections(
            state,
            self.settings,
            self.traffic,
            share,
            send=self._send,
            now_ms=self._host.now_ms,
            warn=self._warn,
            rng=self._rng,
        )
        self.connections.on_leader_change(self.known_leader)

    @property
    def is_serving(self) -> bool:
        """Tells whether it accepts a new connection."""
        if self._is_loading or not self.state.is_bootstrapped or not self._allows_clients:
            return False
        if self.why_leader_unreachable is not None:
            return False
        return self.has_leader or self._host.now_ms() - self._leader_lost_ms < _ELECTION_WAIT_MS

    @property
    def why_too_few_joined(self) -> str | None:
        """Names the members for which a new ensemble waits. Only the leader knows that, so others return None."""
        if self.leader is None or self.state.is_bootstrapped:
            return None
        return why_too_few_joined(self.settings.voters, self.voters.ids, is_successor=self._is_successor)

    @property
    def has_leader(self) -> bool:
        return self.known_leader is not None

    @property
    def voters(self) -> VoterSet:
        return self._host.voters.last

    @property
    def uptime_ms(self) -> int:
        return self._host.now_ms() - self._started_ms

    @property
    def leader_uptime_ms(self) -> int:
        return 0 if self.leader is None else self._host.now_ms() - self._leads_since_ms

    def wall_ms_at(self, at_ms: int) -> int:
        """Converts a time of the member's monotonic clock to one of the wall clock."""
        return self._host.wall_ms() - self._host.now_ms() + at_ms

    # ---- calls of the clients' sockets ---------------------------------------------------------------

    def allow_clients(self, is_allowed: bool) -> None:
        """Allows or forbids clients. Forbidding them closes all connections, but the member continues as a replica."""
        self._allows_clients = is_allowed
        if not is_allowed:
            self._close_all()
            self._serve_and_schedule()

    def connect(self, connection: Connection, request: Connect) -> None:
        """Handles a connect request, or closes the connection if the member cannot serve it."""
        if self.is_serving and not self._host.is_left_behind:
            self.connections.connect(connection, request)
        else:
            self.connections.close(connection)
        self._serve_and_schedule()

    def receive(self, connection: Connection, frames: Sequence[bytes]) -> None:
        """Handles a client's requests, without their length prefixes. The connection may become full.

        A part of a message is a heartbeat too, so `frames` may be empty.
        """
        if connection.is_closed:
            return
        if len(frames) == 1 and not self._is_busy:
            is_answered = self.connections.answer_at_once(connection, frames[0])
            if is_answered:
                return
        self.connections.receive(connection, frames)
        self._serve_and_schedule()

    def on_writable(self, connection: Connection) -> None:
        """Resumes serving a client whose socket has accepted queued output."""
        if not connection.is_closed:
            self.connections.on_writable(connection)
            self._serve_and_schedule()

    def on_thread_work_done(self, connection: Connection) -> None:
        """Resumes serving a client whose request has waited for `Link.run_in_thread`."""
        if not connection.is_closed:
            self.connections.serving.wake(connection)
            self._serve_and_schedule()

    def may_send(self, connection: Connection) -> bool:
        """Tells whether output that has waited in the link may leave now. Without a session, no lock is at stake."""
        return not connection.session or may_send(connection, self._host.now_ms())

    def linger_ms(self, connection: Connection) -> int:
        """Returns how long the link of a closed connection may still send."""
        if not connection.session:
            return LINGER_MS
        lease_left_ms = connection.lease.ends_ms - self._host.now_ms()
        return max(0, min(lease_left_ms, LINGER_MS))

    def on_gone(self, connection: Connection) -> None:
        """Takes note that the connection's socket is closed."""
        if not connection.is_closed:
            self.connections.on_gone(connection)
            self._serve_and_schedule()

    def _serve_and_schedule(self) -> None:
        """Serves what it can after a call from outside a turn, and requests a turn for the rest.

        The requested turn may run before this method returns.
        """
        if self._is_busy:
            return
        self._is_busy = True
        try:
            self._serve()
        finally:  # The caller survives an error of its socket, and so must the member.
            self._is_busy = False
        if self._has_proposals:
            self._has_proposals = False
            self._host.request_turn()
            return
        due_ms = self._due_ms()
        if due_ms is None:
            return
        if self._announced_deadline_ms is None or due_ms < self._announced_deadline_ms:
            self._announced_deadline_ms = due_ms
            self._host.turn_later()

    def _serve(self) -> None:
        # With a backlog, only turns serve requests. Otherwise each ping would first wait for a slice of that backlog.
        if not self._has_backlog:
            is_time_over = self.connections.serving.work()
            self._has_backlog = is_time_over and self.connections.has_work
        self.connections.flush()
        self.connections.forwarder.send_if_due()

    # ---- between members -----------------------------------------------------------------------------

    def _send(self, leader: LeaderAndEpoch, forward: Forward, on_result: OnResult) -> None:
        """Sends a Forward to the leader, which may be this member."""
        if leader.leader_id == self._host.id:
            self._handle_forward(forward, on_result)
            return
        self._send_to_peer(leader, forward, partial(self._on_result, on_result))
        # A lease can bear a voter's short delay of commits, but not the pacing of an observer.
        if not forward.touches or not self._is_voter:
            self._host.await_commit()

    @property
    def _is_voter(self) -> bool:
        return self._host.id in self._host.voters.last.voters

    def _on_result(self, on_result: OnResult, result: Result) -> None:
        on_result(result)
        self._serve_and_schedule()

    def on_channels_checked(self, why_broken: str | None, *, writes_hang: bool) -> None:
        """Records the health of the connections to the leader. While one is broken, no new client is accepted.

        A client whose write hangs is disconnected. Its pings are answered, so it would never try another member.
        """
        self.why_leader_unreachable = why_broken
        if writes_hang:
            for connection in self.connections.all():
                if connection.requests.forwarded:
                    self.connections.close(connection)
            self._serve_and_schedule()

    def serve_forward(self, forward: Forward, respond: OnResult) -> None:
        """Handles another member's Forward."""
        self._handle_forward(forward, respond)
        self._serve_and_schedule()

    def _handle_forward(self, forward: Forward, respond: OnResult) -> None:
        if self.leader is None or self.leader.epoch != forward.epoch:
            respond(NotAccepted.REFUSED)
        elif forward.touches:
            self._handle_touches(self.leader, forward.touches, respond)
        else:
            self._has_proposals = True
            self.leader.take(forward, respond)

    def _handle_touches(self, leader: Leader, touches: Sequence[Touch], respond: OnResult) -> None:
        refused = leader.touch(touches)

        def on_confirmed(still_leads: bool) -> None:
            respond(Accepted(leader.committed_zxid(), refused) if still_leads else NotAccepted.REFUSED)

        self._confirm(on_confirmed)

    def _confirm(self, on_confirmed: Callable[[bool], None]) -> None:
        """Asks a majority whether this member still leads.

        Safety rule: no lease is renewed without that. A deposed leader does not know that it is one, and its successor
        may be about to expire the session.
        """
        self._host.confirm_read(on_confirmed, needs_state=False)

    # ---- calls of the replica ------------------------------------------------------------------------

    def on_leader_change(self, leader: LeaderAndEpoch) -> None:
        if self.leader is not None:
            still_leads = leader.epoch == self.leader.epoch and leader.leader_id == self._host.id
            if not still_leads:
                self.leader.intake.close()
                self.leader = None
        if self.known_leader is not None:
            self._leader_lost_ms = self._host.now_ms()
        self.known_leader = None if leader.leader_id is None else leader
        self.why_leader_unreachable = None
        self.connections.on_leader_change(self.known_leader)

    def on_active(self, epoch: Epoch, next_offset: Offset) -> None:
        self._leads_since_ms = self._host.now_ms()
        self.proposal_sizes = BatchSizes()
        self.leader = Leader(
            self.state, epoch, self.settings, self._host, self._rng, is_successor=self._is_successor
        )

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        was_busy = self._is_busy
        self._is_busy = True
        self.connections.leases.poll(now_ms)
        self._has_backlog = False
        self._serve()
        self._is_busy = was_busy
        self._has_proposals = False
        if self.leader is None:
            if self.state.watches.count() and self._is_voter:
                self._host.await_commit()  # Any write may fire a watch here.
            return ()
        batches = self.leader.take_turn(log_end, now_ms)
        for batch in batches:
            self.proposal_sizes = self.proposal_sizes.after(len(batch.data))
        return batches

    def next_deadline(self) -> int | None:
        self._announced_deadline_ms = self._due_ms()
        return self._announced_deadline_ms

    def _due_ms(self) -> int | None:
        """Returns the earliest time at which a turn has work."""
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
        self._current_batch = batch
        if batch.is_control:
            return
        try:
            for count, data in enumerate(_records_of(batch), 1):
                entry = None if self.leader is None else self.leader.overlay.entry_of(data)
                if entry is None:
                    entry = yield from read_entry(data)
                if len(data) <= _SHORT_RECORD_BYTES and self._may_apply_at_once(entry):
                    self._apply_at_once(entry)
                    if self.leader is not None:
                        yield from self.leader.overlay.remove_applied(entry.transaction.zxid)
                else:
                    yield from self._apply(entry)
                if count % _RECORDS_PER_STEP == 0:
                    yield
        except (MalformedRecord, RemoteProtocolError, KeyError) as error:
            raise InvariantViolated(
                f"the committed batch at offset {batch.base_offset}, epoch {batch.epoch}, cannot be applied",
                why=f"{error!r}. A newer release wrote it, or this member's disk is damaged",
                remedy="Upgrade the member, or run `quorate storage set-aside`, so that it fetches the log again.",
            ) from error

    def _may_apply_at_once(self, entry: Entry) -> bool:
        """Tells whether this is a client's successful write that waits for no read, and fires no watch."""
        changes = entry.transaction.changes
        if not entry.number or not changes or self.connections.serving.is_in_turn:
            return False
        client = self.connections.client_of(entry)
        if client is not None and client.requests.overtaken_read_count:
            return False
        return self.state.is_quiet(changes)

    def _apply_at_once(self, entry: Entry) -> None:
        """Does what `_apply` does, without steps. Only the member of the write's client builds results.

        With `RequestScheduler._forward_single_writes` and `Leader._write_queued`, this is the short path of a write.
        It makes pipelined writes about 1.3 times as fast. A test checks that it agrees with `_apply`.
        """
        client = self.connections.client_of(entry)
        results = self.state.apply_unwatched(entry.transaction, with_results=client is not None)
        self._record_write_number(entry)
        if client is not None:
            self.connections.answer_short_write(client, entry, results)

    def _apply(self, entry: Entry) -> Steps[None]:
        """Applies one record, queues its watch events, and then answers its client.

        Safety rule: no request is served meanwhile. A read between two steps would see half of a multi.
        """
        serving = self.connections.serving
        transaction = entry.transaction
        yield from serving.pause()
        reader = self.connections.connection_with_overtaken_reads(entry)
        was_long = False
        if reader is not None:
            for _ in serving.answer_overtaken_reads(reader):
                was_long = True
                yield
        steps = self.state.apply(transaction, self.connections.notify)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                results = end.value
                break
            was_long = True
            serving.remove_some_watches()
            yield
        self._record_write_number(entry)
        yield from self.connections.on_applied(entry, results)
        if self.leader is not None:
            yield from self.leader.overlay.remove_applied(transaction.zxid)
        if was_long:
            yield from serving.serve_round()
        serving.resume()

    def _record_write_number(self, entry: Entry) -> None:
        """Stores the write's number in its session, from which the next leader learns which write comes next."""
        session = self.state.sessions.get(entry.transaction.session)
        if entry.number and session is not None:
            session.number = entry.number

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        for batch in batches:
            if batch is not self._current_batch:
                finish(self.prepare(batch))
        self._current_batch = None
        self.end = batches[-1].end
        self._append_time_ms = batches[-1].append_time_ms
        self.connections.leases.on_applied(self.state.last_zxid)
        self.connections.flush()

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        """Replaces the tree. It closes all connections, whose clients would miss the skipped events and answers."""
        self._is_loading = True
        self._close_all()
        state = yield from load_state(batches)
        self.replace_state(state)
        self._is_loading = False
        self._current_batch = None
        self.end = snapshot_id

    def _close_all(self) -> None:
        for connection in self.connections.all():
            self.connections.close(connection)

    def snapshot_source(self) -> SnapshotSource | None:
        """Returns the source for a snapshot, or None while the tree does not correspond to a single log offset."""
        if self._current_batch is not None or self._is_loading or not self.end.offset:
            return None
        encoder = SnapshotEncoder(self.state)
        append_time_ms = self._append_time_ms or self._host.wall_ms()
        return SnapshotSource(self.end, append_time_ms, encoder.records(), encoder.close)


def _records_of(batch: RecordBatch) -> list[bytes]:
    """Returns the encoded records of a batch. Raises MalformedRecord if no ensemble leader could have written it."""
    records = decode_opaque(batch.payload)
    if len(records) != batch.record_count:
        raise MalformedRecord(f"it holds {len(records)} records, and its header says {batch.record_count}")
    return records
