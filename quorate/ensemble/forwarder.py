"""Batches the session handshakes and writes of a ZooKeeper server's clients, and forwards them to the leader (pure).

Handshakes and writes travel in separate *channels*, so a handshake never waits behind writes. Each channel has one
Forward under way at a time.

The writes of a connection are numbered, and the leader takes only the next number. So whatever is not applied yet can
simply be sent again after a failure or an election: the client sees a pause, and keeps its connection. A handshake has
no number, and a second copy would open a second session. So one that the leader may have taken is never sent again; its
connection is closed.

A Forward is the request that carries such a batch. Only this module writes `Connection.delivery`.
"""

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from quorate.ensemble.connection import Connection
from quorate.ensemble.connection.request_queue import Forwarded
from quorate.ensemble.forward import (
    LIGHT_WORK,
    RETRY_MS,
    Accepted,
    Forward,
    NotAccepted,
    Result,
    Send,
    Writes,
)
from quorate.ensemble.limits import MESSAGE_OVERHEAD, ServerLimits
from quorate.ensemble.scheduling import TurnQueue
from quorate.raft.core.messages import LeaderAndEpoch

_FORWARD_BYTES: Final = 256 * 1024
"""A Forward ends with the request that reaches this size."""


class _SentPart(NamedTuple):
    """One connection's part in a Forward."""

    connection: Connection
    earlier_number: int = 0
    """The value to which `sent_number` is reset if the leader does not accept the Forward."""


class _Channel:
    """The connections that wait to send one kind of Forward, and the Forward in flight."""

    def __init__(self) -> None:
        self.waiting: Final = TurnQueue()
        self.refused: Final[deque[Connection]] = deque()
        """The connections whose last Forward was refused. They go first, or a heavy one could starve."""
        self.in_flight: list[_SentPart] | None = None
        """The parts of the Forward that the leader has not answered yet."""
        self.retry_ms = 0
        """No Forward is sent before this time."""

    @property
    def is_ready(self) -> bool:
        return self.in_flight is None and bool(self.refused or self.waiting)

    def pop(self) -> Connection | None:
        if self.refused:
            return self.refused.popleft()
        return self.waiting.pop()


class Forwarder:
    """Batches handshakes and writes into Forward requests, and retries them where that is safe."""

    def __init__(
        self, limits: ServerLimits, send: Send, close: Callable[[Connection], None], now_ms: Callable[[], int]
    ) -> None:
        self._limits = limits
        self._send = send
        self._close = close
        self._now_ms = now_ms
        self._leader: LeaderAndEpoch | None = None
        self._handshakes: Final = _Channel()
        self._writes: Final = _Channel()

    def add_handshake(self, connection: Connection) -> None:
        self._handshakes.waiting.add(connection, is_heavy=False)

    def add_write(self, connection: Connection) -> None:
        """Schedules the connection's newest write for sending."""
        forwarded = connection.requests.forwarded
        is_heavy = len(forwarded) > LIGHT_WORK or forwarded[-1].work > LIGHT_WORK
        self._writes.waiting.add(connection, is_heavy=is_heavy)

    def forget(self, connection: Connection) -> None:
        self._handshakes.waiting.discard(connection)
        self._writes.waiting.discard(connection)

    def on_leader_change(self, leader: LeaderAndEpoch | None, connections: Iterable[Connection]) -> None:
        """Resends every write that this member has not applied, because the former leader may have lost it."""
        self._leader = leader
        for channel in (self._handshakes, self._writes):
            channel.in_flight = None
            channel.retry_ms = 0
        for connection in connections:
            if connection.handshake is not None and connection.delivery.is_handshake_sent:
                self._close(connection)
            elif connection.requests.forwarded:
                connection.delivery.sent_number = 0
                self.add_write(connection)

    # ---- sending -------------------------------------------------------------------------------------

    @property
    def due_ms(self) -> int | None:
        """Returns the time at which `send_if_due` has work."""
        if self._leader is None:
            return None
        due_ms = self._writes.retry_ms if self._writes.is_ready else None
        if self._handshakes.is_ready and (due_ms is None or self._handshakes.retry_ms < due_ms):
            return self._handshakes.retry_ms
        return due_ms

    def send_if_due(self) -> None:
        if self._leader is not None and self._is_due(self._handshakes):
            self._send_handshakes(self._leader)
        if self._leader is not None and self._is_due(self._writes):
            self._send_writes(self._leader)

    def _is_due(self, channel: _Channel) -> bool:
        return channel.is_ready and channel.retry_ms <= self._now_ms()

    def _send_handshakes(self, leader: LeaderAndEpoch) -> None:
        handshakes = []
        sent = []
        for _ in range(self._limits.forward_requests):
            connection = self._handshakes.pop()
            if connection is None:
                break
            if connection.handshake is not None and not connection.is_closed:
                connection.delivery.is_handshake_sent = True
                handshakes.append(connection.handshake)
                sent.append(_SentPart(connection))
        if sent:
            self._handshakes.in_flight = sent
            self._send(leader, Forward(leader.epoch, handshakes), partial(self._on_handshakes_result, sent))

    def _send_writes(self, leader: LeaderAndEpoch) -> None:
        """Fills one Forward, in which each waiting connection gets an equal part of the work.

        Only its first long write may exceed the limit, so that a write of any length is sent in the end. A light
        client waits for two Forwards of each member, and would wait twice as long if two long writes could share one.
        """
        channel = self._writes
        work_left = self._limits.forward_requests
        bytes_left = _FORWARD_BYTES
        work_for_each = max(LIGHT_WORK, work_left // (len(channel.waiting) + len(channel.refused)))
        all_writes: list[Writes] = []
        sent: list[_SentPart] = []
        has_long_write = False
        while work_left > 0 and bytes_left > 0:
            connection = channel.pop()
            if connection is None:
                break
            if not connection.requests.forwarded or not _has_unsent_numbers(connection):
                continue
            next_work = _next_unsent(connection).work
            if next_work > LIGHT_WORK:
                if has_long_write and next_work > work_left:
                    channel.waiting.put_back(connection)
                    break
                has_long_write = True
            writes, work, size_bytes = _unsent_writes(connection, min(work_for_each, work_left), bytes_left)
            work_left -= work
            bytes_left -= size_bytes
            all_writes.append(writes)
            sent.append(_SentPart(connection, earlier_number=writes.first_number - 1))
            connection.delivery.sent_number = writes.first_number - 1 + len(writes.frames)
        for connection, _ in sent:
            if _has_unsent_numbers(connection):
                channel.waiting.add(connection, is_heavy=True)
        if sent:
            channel.in_flight = sent
            self._send(
                leader, Forward(leader.epoch, writes=all_writes), partial(self._on_writes_result, sent)
            )

    # ---- the leader's answers ------------------------------------------------------------------------

    def _on_handshakes_result(self, sent: list[_SentPart], result: Result) -> None:
        channel = self._handshakes
        if sent is not channel.in_flight:
            return  # It went to a former leader.
        channel.in_flight = None
        if isinstance(result, Accepted):
            return
        channel.retry_ms = self._now_ms() + RETRY_MS
        for connection, _ in reversed(sent):
            if connection.handshake is None or connection.is_closed:
                continue  # Its record arrived before the response, or the connection is closed.
            if result is NotAccepted.UNKNOWN:
                self._close(connection)
            else:
                connection.delivery.is_handshake_sent = False
                channel.refused.appendleft(connection)

    def _on_writes_result(self, sent: list[_SentPart], result: Result) -> None:
        channel = self._writes
        if sent is not channel.in_flight:
            return  # It went to a former leader.
        channel.in_flight = None
        if isinstance(result, Accepted):
            return
        channel.retry_ms = self._now_ms() + RETRY_MS
        # A connection that was both refused and waiting is there twice. In reverse, its lower number comes last.
        for connection, earlier_number in reversed(sent):
            if not connection.is_closed:
                connection.delivery.sent_number = earlier_number
                channel.refused.appendleft(connection)


def _has_unsent_numbers(connection: Connection) -> bool:
    return connection.delivery.sent_number < connection.requests.last_number


def _first_unsent_index(connection: Connection) -> int:
    """Returns the index of the first unsent write in `forwarded`. Lower numbers than the oldest there are applied."""
    oldest_number = connection.requests.forwarded[0].number
    return max(0, connection.delivery.sent_number + 1 - oldest_number)


def _next_unsent(connection: Connection) -> Forwarded:
    return connection.requests.forwarded[_first_unsent_index(connection)]


def _unsent_writes(connection: Connection, max_work: int, max_bytes: int) -> tuple[Writes, int, int]:
    """Returns the next writes, their work and their bytes.

    They end with the write that reaches either limit, or before a further long write that would exceed `max_work`.
    """
    forwarded = connection.requests.forwarded
    first_index = _first_unsent_index(connection)
    first_number = forwarded[first_index].number
    frames: list[bytes] = []
    requests = []
    work = 0
    size_bytes = sum([MESSAGE_OVERHEAD + len(identity.id) for identity in connection.identities])
    for write in islice(forwarded, first_index, None):
        if frames and write.work > LIGHT_WORK and work + write.work > max_work:
            break
        frames.append(write.frame)
        requests.append(write.request)
        work += write.work
        size_bytes += len(write.frame)
        if work >= max_work or size_bytes >= max_bytes:
            break
    writes = Writes(
        connection.session, connection.attachment, connection.identities, first_number, frames, requests
    )
    return writes, work, size_bytes
