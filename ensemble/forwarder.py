"""Brings the handshakes and writes of a member's clients to the leader (pure).

One Forward of each kind is under way, so a handshake never waits behind writes.

The writes of a connection are numbered, and the leader takes only the next number. So whatever is not applied yet is
simply sent again after a failure or an election: the client sees a pause, and keeps its connection. A handshake has no
number. One that the leader may have taken is never sent again; its connection is closed.
"""

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Final

from quorate.ensemble.connection import MESSAGE_OVERHEAD, Connection
from quorate.ensemble.forward import RETRY_MS, Forward, NotTaken, Result, Send, Taken, Writes
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.turns import Turns
from quorate.metadata.raft.core.messages import LeaderAndEpoch

_FORWARD_BYTES: Final = 256 * 1024
"""A Forward ends with the request that reaches this size."""
_LIGHT_WORK: Final = 8
"""A connection that sends more in one turn is a heavy one; see `Turns`."""

_Sent = list[tuple[Connection, int]]
"""The connections in a Forward, each with its `sent_number` before."""


class _Lane:
    def __init__(self) -> None:
        self.waiting: Final = Turns()
        self.refused: Final[deque[Connection]] = deque()
        """They go first. A heavy one would otherwise lose its turn again and again."""
        self.in_flight: _Sent | None = None
        self.retry_ms = 0

    @property
    def is_ready(self) -> bool:
        return self.in_flight is None and bool(self.refused or self.waiting)

    def pop(self) -> Connection | None:
        return self.refused.popleft() if self.refused else self.waiting.pop()


class Forwarder:
    def __init__(
        self, limits: ServerLimits, send: Send, close: Callable[[Connection], None], now_ms: Callable[[], int]
    ) -> None:
        self._limits, self._send, self._close, self._now_ms = limits, send, close, now_ms
        self._leader: LeaderAndEpoch | None = None
        self._handshakes: Final = _Lane()
        self._writes: Final = _Lane()

    def add_handshake(self, connection: Connection) -> None:
        self._handshakes.waiting.add(connection, is_heavy=False)

    def add_write(self, connection: Connection) -> None:
        """The last one in `forwarded` is new."""
        is_heavy = len(connection.forwarded) > _LIGHT_WORK or connection.forwarded[-1].work > _LIGHT_WORK
        self._writes.waiting.add(connection, is_heavy=is_heavy)

    def forget(self, connection: Connection) -> None:
        self._handshakes.waiting.discard(connection)
        self._writes.waiting.discard(connection)

    def on_leader_change(self, leader: LeaderAndEpoch | None, connections: Iterable[Connection]) -> None:
        """The former leader may have lost anything that is not applied here."""
        self._leader = leader
        for lane in (self._handshakes, self._writes):
            lane.in_flight, lane.retry_ms = None, 0
        for connection in connections:
            if connection.handshake is not None and connection.sent_number == 0:
                self._close(connection)
            elif connection.forwarded:
                connection.sent_number = 0
                self.add_write(connection)

    @property
    def due_ms(self) -> int | None:
        """When `send_if_due` has work."""
        handshakes, writes = self._handshakes, self._writes
        if self._leader is None:
            return None
        if handshakes.is_ready:
            return min(handshakes.retry_ms, writes.retry_ms) if writes.is_ready else handshakes.retry_ms
        return writes.retry_ms if writes.is_ready else None

    def send_if_due(self) -> None:
        for lane, compose in ((self._handshakes, self._next_handshakes), (self._writes, self._next_writes)):
            if lane.is_ready and (leader := self._leader) and lane.retry_ms <= self._now_ms():
                forward, sent = compose(leader.epoch)
                if sent:
                    lane.in_flight = sent
                    self._send(leader, forward, partial(self._on_result, lane, sent))

    def _next_handshakes(self, epoch: int) -> tuple[Forward, _Sent]:
        taken = islice(iter(self._handshakes.pop, None), self._limits.forward_requests)
        sent = [(one, one.sent_number) for one in taken if not one.is_closed]
        for one, _ in sent:
            one.sent_number = 0
        return Forward(epoch, [one.handshake for one, _ in sent if one.handshake is not None]), sent

    def _next_writes(self, epoch: int) -> tuple[Forward, _Sent]:
        lane, room, size = self._writes, self._limits.forward_requests, 0
        share = max(_LIGHT_WORK, room // (len(lane.waiting) + len(lane.refused)))
        writes: list[Writes] = []
        sent: _Sent = []
        while room > 0 and size < _FORWARD_BYTES and (one := lane.pop()) is not None:
            if not one.forwarded or one.sent_number >= one.last_number:
                continue
            skipped = max(0, one.sent_number + 1 - one.forwarded[0].number)
            first, until = one.forwarded[0].number + skipped, max(0, room - share)
            frames, requests = [], []
            size += sum([MESSAGE_OVERHEAD + len(identity.id) for identity in one.identities])
            for write in islice(one.forwarded, skipped, None):
                frames.append(write.frame)
                requests.append(write.request)
                room, size = room - write.work, size + len(write.frame)
                if room <= until or size >= _FORWARD_BYTES:
                    break
            sent.append((one, first - 1))
            writes.append(Writes(one.session, one.attachment, one.identities, first, frames, requests))
            one.sent_number = first - 1 + len(frames)
        for one, _ in sent:
            if one.sent_number < one.last_number:
                lane.waiting.add(one, is_heavy=True)
        return Forward(epoch, writes=writes), sent

    def _on_result(self, lane: _Lane, sent: _Sent, result: Result) -> None:
        if sent is not lane.in_flight:
            return  # it went to a former leader
        lane.in_flight = None
        if isinstance(result, Taken):
            return
        lane.retry_ms = self._now_ms() + RETRY_MS
        for connection, before in reversed(sent):  # it may be there twice
            if lane is self._handshakes and connection.handshake is None:
                continue  # its record is applied already
            if lane is self._handshakes and result is NotTaken.UNKNOWN:
                self._close(connection)
            elif not connection.is_closed:
                connection.sent_number = before
                lane.refused.appendleft(connection)
