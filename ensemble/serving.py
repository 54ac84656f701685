"""Gives a member's connections their turns, in which their requests are answered or forwarded (pure).

A turn is a generator, so a long request takes several steps, and the member's event loop runs between them. Only one
turn is under way, and no transaction is applied during it. So each request sees the tree at one zxid.

A turn ends early if the connection's next request must wait. Whatever ends that wait calls `wake`.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from quorate.ensemble.connection import Connection
from quorate.ensemble.connection.request_queue import Decoded
from quorate.ensemble.forwarder import Forwarder
from quorate.ensemble.leases import is_confirmed, may_read, may_send
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.logins import Output
from quorate.ensemble.reads import Reads, is_lease_probe
from quorate.ensemble.turns import Share, Turns
from quorate.metadata.errors import FatalError, RemoteProtocolError
from quorate.metadata.steps import Steps
from quorate.metadata.zookeeper import messages
from quorate.metadata.zookeeper.messages import THROUGH_LOG, InvalidRequest, Request

_TURN_REQUESTS: Final = 32
"""A connection's turn has at most so many short requests. One step of a long request takes about as long."""
_FORGOTTEN_AT_ONCE: Final = 32
"""One step removes the watches of at most so many connections."""
_INVALID_INPUT: Final = "a connection was closed after invalid input"
_UNEXPECTED_ERROR: Final = "a connection was closed after an unexpected error"


class Owner(Output, Protocol):
    """The part of `Connections` that the turns need."""

    def on_answered(self, connection: Connection, frame: bytes) -> None:
        """Is called after a request has been answered, and removed from its queue."""
        ...

    def on_probe(self, connection: Connection) -> None:
        """Is called when a lease probe is the next request."""
        ...


class Serving:
    def __init__(
        self,
        owner: Owner,
        reads: Reads,
        forwarder: Forwarder,
        share: Share,
        limits: ServerLimits,
        now_ms: Callable[[], int],
    ) -> None:
        self.share: Final = share
        self._owner = owner
        self._reads = reads
        self._forwarder = forwarder
        self._limits = limits
        self._now_ms = now_ms
        self._ready: Final = Turns()
        """The next request of these connections may be able to run."""
        self._turn: Steps[None] | None = None
        """It is the rest of the turn that is under way."""
        self._is_paused = False
        """A transaction is being applied, so no turn may begin."""
        self._watch_removals: deque[Steps[None]] = deque()
        """Each removes the watches of a connection that has ended."""

    # ---- who waits -----------------------------------------------------------------------------------

    def wake(self, connection: Connection) -> None:
        """Queues the connection for a turn, if it has a request for one."""
        if connection.requests.needs_turn:
            self._ready.add(connection, is_heavy=connection.had_long_turn)

    def forget(self, connection: Connection) -> None:
        self._ready.discard(connection)

    def remove_watches_later(self, removal: Steps[None]) -> None:
        """A connection can have a million watches, so their removal takes steps too."""
        self._watch_removals.append(removal)

    # ---- taking turns --------------------------------------------------------------------------------

    @property
    def has_work(self) -> bool:
        if self._turn is not None or self._watch_removals:
            return True
        return bool(self._ready) and not self._is_paused and not self.share.is_used()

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
        for _ in range(min(len(self._watch_removals), _FORGOTTEN_AT_ONCE)):
            try:
                next(self._watch_removals[0])
            except StopIteration:
                self._watch_removals.popleft()
            else:
                return

    def _begin_turn(self) -> None:
        """Leaves `_turn` None if no connection may have a turn now."""
        if self.share.is_used():
            return
        connection = self._ready.pop()
        if connection is not None:
            self.share.on_turn_begun()
            self._turn = self._serve_or_close(connection)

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

    def _serve_or_close(self, connection: Connection) -> Steps[None]:
        """No request changes the tree here, so a bug in serving one costs only its connection."""
        try:
            yield from self._serve(connection)
        except FatalError:
            raise
        except Exception as error:  # noqa: BLE001  it is logged with its stack
            self._owner.warn(_UNEXPECTED_ERROR, connection, exc_info=error)
            self._owner.close(connection)

    def _serve(self, connection: Connection) -> Steps[None]:
        """Serves the connection's requests in order, until one must wait, or one was long, or the turn is used."""
        if not connection.session:
            return  # The record of its handshake will wake it.
        queue = connection.requests
        first_step = self.share.steps
        room = _TURN_REQUESTS
        while room > 0:
            if queue.next is None and queue.waiting:
                yield from self._decode_next(connection)
            decoded = queue.next
            if decoded is None:
                return  # The queue is empty. Closing a connection empties it too.
            request = decoded.request
            if isinstance(request, Request) and self._goes_to_leader(connection, request):
                if self._must_hold_write(connection):
                    return
                room -= queue.forward_next(request, decoded.frame, self._now_ms()).work
                self._forwarder.add_write(connection)
            else:
                if self._must_hold_read(connection, decoded):
                    return
                room -= 1
                yield from self._answer(connection, decoded)
            was_long = connection.outbox.is_large or self.share.steps != first_step
            connection.had_long_turn = was_long or room <= 0
            if was_long:
                break
        self.wake(connection)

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

    def _answer(self, connection: Connection, decoded: Decoded) -> Steps[None]:
        yield from self._reads.answer(connection, decoded.request)
        if not connection.is_closed:
            connection.requests.remove_next()
            self._owner.on_answered(connection, decoded.frame)

    def _goes_to_leader(self, connection: Connection, request: Request) -> bool:
        """The write of a client that has not logged in as required is refused here, like a read."""
        return request.kind in THROUGH_LOG and self._reads.logins.admits(connection)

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
        if is_lease_probe(decoded.request) and not is_confirmed(connection, decoded.arrived_by_ms):
            return True
        if connection.is_congested:
            return True
        if not may_read(connection, decoded.arrived_by_ms):
            return True
        # Without a lease the response would wait in the outbox, and grow stale.
        return not may_send(connection, self._now_ms())
