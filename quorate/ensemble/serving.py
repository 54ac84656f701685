"""Processes the queued requests of ZooKeeper clients: answers reads, and forwards writes to the leader (pure).

Connections are served one at a time, each for a *turn*.

A turn is a generator, so a long request takes several steps, and the member's event loop runs between them. Only one
turn is under way, and no transaction is applied during it. So each request sees the tree at one zxid.

A turn ends early if the connection's next request must wait. Whatever ends that wait calls `wake`.
"""

import math
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from quorate.ensemble.connection import Connection
from quorate.ensemble.connection.outbox import is_large
from quorate.ensemble.connection.request_queue import Decoded
from quorate.ensemble.forwarder import Forwarder
from quorate.ensemble.leases import is_confirmed, may_read, may_send
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.logins import Output, awaits_ticket_check
from quorate.ensemble.reads import Reads, is_lease_probe
from quorate.ensemble.reads.fast_path import is_short_read
from quorate.ensemble.reads.passing import passable_reads
from quorate.ensemble.scheduling import ClientTimeShare, TurnQueue
from quorate.metadata.errors import FatalError, RemoteProtocolError
from quorate.metadata.steps import Steps, finish
from quorate.zookeeper import messages
from quorate.zookeeper.messages import REPLICATED_KINDS, InvalidRequest, OpCode, Request

_TURN_REQUESTS: Final = 32
"""The most short requests in a connection's turn. One step of a long request takes about as long."""
_SHORT_READS_PER_REQUEST: Final = 4
"""The number of fast-path reads (`reads/fast_path.py`) that cost as much as one other short request."""
_WATCH_REMOVALS_PER_STEP: Final = 32
"""The most connections whose watches one step removes."""
_INVALID_INPUT: Final = "a connection was closed after invalid input"
_RESPONSE_BYTES_EXCEEDED: Final = (
    "a connection was closed, because the responses between its writes exceed the limit in bytes"
)
_UNEXPECTED_ERROR: Final = "a connection was closed after an unexpected error"


class ConnectionOwner(Output, Protocol):
    """The part of `Connections` that the turns need."""

    def on_answered(self, connection: Connection, frame: bytes, now_ms: int) -> None:
        """Is called after a request has been answered, and removed from its queue."""
        ...

    def on_probe(self, connection: Connection) -> None:
        """Is called when a lease probe is the next request."""
        ...


class RequestScheduler:
    """Schedules the connections' turns, in which reads are answered and writes are forwarded."""

    def __init__(
        self,
        owner: ConnectionOwner,
        reads: Reads,
        forwarder: Forwarder,
        share: ClientTimeShare,
        limits: ServerLimits,
        now_ms: Callable[[], int],
    ) -> None:
        self.share: Final = share
        self._owner = owner
        self._reads = reads
        self._forwarder = forwarder
        self._limits = limits
        self._now_ms = now_ms
        self._ready: Final = TurnQueue()
        """The connections whose next request may be able to run."""
        self._turn: Steps[None] | None = None
        """The remaining steps of the current turn, if any."""
        self._is_paused = False
        """Whether a transaction is being applied, so that no turn may begin."""
        self._watch_removals: deque[Steps[None]] = deque()
        """The pending tasks that each remove the watches of a closed connection."""

    # ---- who waits -----------------------------------------------------------------------------------

    def wake(self, connection: Connection) -> None:
        """Queues the connection for a turn, if it has a request for one."""
        if connection.requests.needs_turn:
            self._ready.add(connection, is_heavy=connection.had_long_turn)

    def forget(self, connection: Connection) -> None:
        self._ready.discard(connection)

    def remove_watches_later(self, removal: Steps[None]) -> None:
        """Queues the removal of a connection's watches. There may be a million, so it runs in steps."""
        self._watch_removals.append(removal)

    # ---- taking turns --------------------------------------------------------------------------------

    @property
    def has_work(self) -> bool:
        if self._turn is not None or self._watch_removals:
            return True
        return bool(self._ready) and not self._is_paused and not self.share.is_exhausted()

    @property
    def is_in_turn(self) -> bool:
        """Tells whether a turn is under way, during which the tree must not change."""
        return self._turn is not None

    def work(self) -> bool:
        """Serves requests for a bounded time. Returns True if it has stopped only because that time is over."""
        for _ in range(max(1, self._limits.turn_requests // _TURN_REQUESTS)):
            if self._watch_removals:
                self.remove_some_watches()
            if self._turn is None and not self._is_paused:
                self._begin_turn()
            if self._turn is None:
                return False
            self._take_step(self._turn)
        return True

    def respond_at_once(self, connection: Connection, frame: bytes, now_ms: int) -> bytes | None:
        """Answers a newly arrived short read if no other turn is due. Returns None if the read must be queued."""
        if self._turn is not None or self._is_paused or self._ready or self.share.is_exhausted():
            return None
        if not is_short_read(frame) or not self._reads.authenticator.admits(connection):
            return None
        if not self._may_answer(connection, arrived_by_ms=now_ms, now_ms=now_ms):
            return None
        response = self._reads.short.respond(connection, frame)
        if response is not None:
            self.share.on_short_turn()
            connection.had_long_turn = is_large(response)
        return response

    def pause(self) -> Steps[None]:
        """Finishes the turn that is under way, and begins no other one until `resume`. Then the tree may change."""
        self._is_paused = True
        yield from self._finish_turn()

    def resume(self) -> None:
        self._is_paused = False

    def serve_round(self) -> Steps[None]:
        """Gives each waiting connection one turn. Otherwise a series of long transactions would stop them all."""
        for _ in range(len(self._ready)):
            self._begin_turn()
            if self._turn is None:
                return
            yield from self._finish_turn()

    def remove_some_watches(self) -> None:
        """Takes one step of a long removal, or completes several short ones."""
        for _ in range(min(len(self._watch_removals), _WATCH_REMOVALS_PER_STEP)):
            try:
                next(self._watch_removals[0])
            except StopIteration:
                self._watch_removals.popleft()
            else:
                return

    def _begin_turn(self) -> None:
        """Starts the next connection's turn. Leaves `_turn` None if no connection may have one now."""
        if self.share.is_exhausted():
            return
        connection = self._ready.pop()
        if connection is not None:
            self.share.on_turn_begun()
            self._turn = self._close_on_error(connection, self._serve(connection))

    def _finish_turn(self) -> Steps[None]:
        while self._turn is not None:
            self._take_step(self._turn)
            yield

    def _take_step(self, turn: Steps[None]) -> None:
        self.share.on_step()
        try:
            next(turn)
        except StopIteration:
            self._turn = None
            self.share.on_turn_ended()

    # ---- one turn ------------------------------------------------------------------------------------

    def _close_on_error(self, connection: Connection, steps: Steps[None]) -> Steps[None]:
        """Runs the steps, and closes the connection after an unexpected error.

        That suffices: they never change the tree.
        """
        try:
            yield from steps
        except FatalError:
            raise
        except Exception as error:  # noqa: BLE001  it is logged with its stack
            self._owner.warn(_UNEXPECTED_ERROR, connection, exc_info=error)
            self._owner.close(connection)

    def _serve(self, connection: Connection) -> Steps[None]:
        """Serves the connection's requests in order, until one must wait, one takes long, or the turn's budget is
        spent.
        """
        if not connection.session:
            return  # The record of its handshake will wake it.
        queue = connection.requests
        first_step = self.share.steps
        budget = _TURN_REQUESTS
        while budget > 0:
            work = 0
            if queue.next is None and queue.waiting and is_short_read(queue.waiting[0]):
                if queue.forwarded:
                    work = self._overtake_reads(connection)
                    if not work:
                        return  # The reads wait for the writes before them.
                else:
                    work = self._answer_short_reads(connection, budget)
            elif queue.next is None and queue.waiting:
                work = self._forward_single_writes(connection, budget)
            if not work:
                work = yield from self._serve_next(connection)
            if not work:
                return
            budget -= work
            was_long = connection.outbox.is_large or self.share.steps != first_step
            connection.had_long_turn = was_long or budget <= 0
            if was_long:
                break
        self.wake(connection)

    def _serve_next(self, connection: Connection) -> Steps[int]:
        """Forwards or answers one request of any kind. Returns its work, or 0 if it must wait or there is none."""
        queue = connection.requests
        if queue.next is None and queue.waiting:
            yield from self._decode_next(connection)
        decoded = queue.next
        if decoded is None:
            return 0  # The queue is empty. Closing a connection empties it too.
        request = decoded.request
        if isinstance(request, Request) and self._goes_to_leader(connection, request):
            if self._must_hold_write(connection):
                return 0
            write = queue.forward_next(request, decoded.frame, self._now_ms())
            self._forwarder.add_write(connection)
            return write.work
        if self._must_hold_read(connection, decoded):
            return 0
        yield from self._answer(connection, decoded)
        return 1

    def _forward_single_writes(self, connection: Connection, budget: int) -> int:
        """Forwards the single-znode writes at the head of the queue. Returns their work, or 0 for `_serve_next`.

        They need no steps, and share one clock reading and one authentication check. `Member._apply_at_once` gives
        the gain of the whole short path.
        """
        if not self._reads.authenticator.admits(connection):
            return 0
        queue = connection.requests
        now_ms = self._now_ms()
        work = 0
        while work < budget and queue.waiting and not self._must_hold_write(connection):
            request = messages.read_single_write(queue.waiting[0])
            if request is None:
                break
            write = queue.forward_first_waiting(request, now_ms)
            if not work:
                self._forwarder.add_write(connection)  # The others share its turn in the channel.
            work += write.work
        return work

    def _answer_short_reads(self, connection: Connection, budget: int) -> int:
        """Answers the short reads at the head of the queue. Returns their work, or 0 if `_serve_next` must decide."""
        if connection.is_gone or not self._reads.authenticator.admits(connection):
            return 0
        if not self._may_answer(connection, connection.lease.heard_ms, self._now_ms()):
            return 0
        queue = connection.requests
        respond = self._reads.short.respond
        count = 0
        last_frame = b""
        while count < budget * _SHORT_READS_PER_REQUEST:
            response = respond(connection, queue.waiting[0])
            if response is None:
                break
            last_frame = queue.waiting[0]
            queue.remove_first_waiting()
            self._owner.send(connection, response)
            count += 1
            if connection.outbox.is_large or not queue.waiting or not is_short_read(queue.waiting[0]):
                break
        if count:
            self._owner.on_answered(connection, last_frame, self._now_ms())
        return math.ceil(count / _SHORT_READS_PER_REQUEST)

    def _overtake_reads(self, connection: Connection) -> int:
        """Forwards the write that follows the short reads at the head of the queue. Returns its work, or 0."""
        if self._must_hold_write(connection):
            return 0
        queue = connection.requests
        reads = passable_reads(queue, self._reads.short, self._limits)
        if not reads.frames:
            return 0
        try:
            request = finish(messages.read_request(queue.waiting[len(reads.frames)]))
        except InvalidRequest, RemoteProtocolError:
            return 0  # It is answered in its turn.
        if not self._goes_to_leader(connection, request):
            return 0
        if not connection.link.reserve(reads.response_bytes):
            return 0
        write = queue.forward_past(reads, request, self._now_ms())
        self._forwarder.add_write(connection)
        return write.work + len(reads.frames) // _SHORT_READS_PER_REQUEST

    def answer_overtaken_reads(self, connection: Connection) -> Steps[None]:
        """Answers the reads that the connection's oldest write has passed. The caller has called `pause`.

        Safety rule: this comes before that write is applied. Otherwise a read would see a later write of its session.
        """
        return self._close_on_error(connection, self._answer_overtaken_reads(connection))

    def _answer_overtaken_reads(self, connection: Connection) -> Steps[None]:
        limits = self._limits
        frames = connection.requests.forwarded[0].passed.frames
        for frame in frames:
            if connection.is_gone:
                break
            if connection.outbox.size_bytes > limits.client_queue_bytes:
                self._owner.warn(_RESPONSE_BYTES_EXCEEDED, connection, limit=limits.client_queue_bytes)
                self._owner.close(connection)
                return
            response = self._reads.short.respond(connection, frame)
            if response is None:
                yield from self._reads.answer(connection, finish(messages.read_request(frame)))
            else:
                self._owner.send(connection, response)
            if response is None or connection.outbox.is_large:
                yield
            if connection.is_closed:
                return
        connection.requests.remove_overtaken_reads()
        self._owner.on_answered(connection, frames[-1], self._now_ms())

    def _decode_next(self, connection: Connection) -> Steps[None]:
        arrived_by_ms = connection.lease.heard_ms
        request: Request | InvalidRequest
        try:
            request = yield from messages.read_request(connection.requests.waiting[0])
        except InvalidRequest as invalid:
            # It is answered in its turn, like any other request. Its traceback would keep large locals alive.
            request = invalid.with_traceback(None)
        except RemoteProtocolError as error:
            self._owner.warn(_INVALID_INPUT, connection, why=str(error))
            self._owner.close(connection)
            return
        if not connection.is_closed:
            connection.requests.on_decoded(request, arrived_by_ms)
            if is_lease_probe(request):
                self._owner.on_probe(connection)
            elif isinstance(request, Request) and request.kind is OpCode.SASL:
                assert isinstance(request.body, bytes)
                self._reads.authenticator.prepare_sasl(connection, request.body)

    def _answer(self, connection: Connection, decoded: Decoded) -> Steps[None]:
        yield from self._reads.answer(connection, decoded.request)
        if not connection.is_closed:
            connection.requests.remove_next()
            self._owner.on_answered(connection, decoded.frame, self._now_ms())

    def _goes_to_leader(self, connection: Connection, request: Request) -> bool:
        """Tells whether the request is forwarded. A write that lacks required authentication is rejected locally."""
        return request.kind in REPLICATED_KINDS and self._reads.authenticator.admits(connection)

    def _must_hold_write(self, connection: Connection) -> bool:
        if len(connection.requests.forwarded) >= self._limits.client_requests:
            return True
        # Each write adds a response, unless its client is gone.
        return connection.link.is_congested and not connection.is_gone

    def _must_hold_read(self, connection: Connection, decoded: Decoded) -> bool:
        """Tells whether a request that this member answers by itself must wait.

        Safety rule: it waits for all earlier writes of its connection. Otherwise a client would not see its own write,
        and would get its responses out of order.
        """
        if connection.requests.forwarded:
            return True
        if connection.is_gone:
            return False  # The request is dropped, and the writes behind it go on.
        if awaits_ticket_check(connection):
            return True
        if is_lease_probe(decoded.request) and not is_confirmed(connection, decoded.arrived_by_ms):
            return True
        return not self._may_answer(connection, decoded.arrived_by_ms, self._now_ms())

    def _may_answer(self, connection: Connection, arrived_by_ms: int, now_ms: int) -> bool:
        """Tells whether the tree is recent enough for a read, and its response could leave."""
        if connection.is_congested or not may_read(connection, arrived_by_ms):
            return False
        # Without a lease the response would wait in the outbox, and grow stale.
        return may_send(connection, now_ms)
