"""Leases: a member sends to a client only while the client's session cannot expire unnoticed (pure).

Most clients send at least every third of their timeout T, and give up after 2T/3 without a message. A member that is
cut off must therefore fall silent in time. It reports when it has heard from each client (touches). The leader extends
the sessions from those times, and answers once a majority has confirmed its leadership. Every later leader begins with
a whole timeout.

    client heard      lease ends            client gives up   leader may expire
        │── T/3 + grace/2 ──│──────── 2T/3 ────────│── grace/2 ──│

A touch waits for grace/4 at most, so the lease of such a client never lapses. One that is quiet for longer has another
pace, or is dead. It still gets its events, as long as the leader has confirmed all that it has sent. Events extend no
session. So the member closes every connection grace/2 before the leader may expire its session.

Touches pass writes: a lease does not wait until records are applied. A read does. It sees all that was committed one
lease before it arrived. A member that stays behind for 2T/3 closes the connection, and the client tries another.

A full connection is not read. Its client counts as heard while its messages wait for the member. If they wait because
the client takes no responses, it counts as heard only when it takes some, or sends more.

A pause of the client, a message that takes longer than grace/2, or a link that fails first towards the member and later
towards the client, still defeats this. A lock needs its fencing token.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.forward import MAX_ITEMS, RETRY_MS, Forward, Result, Send, Taken, Touch
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.zookeeper.sessions import ExpiryQueue

_MAX_GRACE_MS: Final = 2000
_MIN_PATIENCE_MS: Final = 1000

_Heard = list[tuple[Connection, int]]
"""Each with its `heard_ms`."""


def grace_ms(timeout_ms: int) -> int:
    """The leader expires a session this much after its timeout. ZooKeeper takes up to a tick."""
    return min(timeout_ms // 8, _MAX_GRACE_MS)


def lease_ms(timeout_ms: int) -> int:
    return timeout_ms // 3 + grace_ms(timeout_ms) // 2


def may_send(connection: Connection, now_ms: int) -> bool:
    """Every byte for the client needs this, also one that has waited in a queue."""
    if now_ms < connection.lease_ms:
        return True
    is_quiet = connection.confirmed_ms == connection.heard_ms and not connection.is_closed
    return is_quiet and now_ms < _silence_ends_ms(connection) and not connection.link.unread_bytes


def may_read(connection: Connection) -> bool:
    """Whether the tree is recent enough for its next request."""
    return connection.asked_ms <= connection.current_ms + lease_ms(connection.timeout_ms)


def is_request_confirmed(connection: Connection) -> bool:
    """Whether the leader has extended the session from the arrival of its next request."""
    return connection.asked_ms <= connection.confirmed_ms


def _silence_ends_ms(connection: Connection) -> int:
    return connection.confirmed_ms + connection.timeout_ms + grace_ms(connection.timeout_ms) // 2


def _closes_ms(connection: Connection) -> int:
    """A client that waits for the leader is turned away while it has time to try another member."""
    patience_ms = max(connection.timeout_ms // 3, _MIN_PATIENCE_MS)
    ends = [_silence_ends_ms(connection)] if connection.session else []
    if connection.waits_ms is not None:
        ends.append(max(connection.waits_ms + patience_ms, connection.lease_ms))
    if connection.behind_ms is not None:
        ends.append(connection.behind_ms + 2 * patience_ms)
    return min(ends)


class Leases:
    def __init__(
        self,
        send: Send,
        close: Callable[[Connection], None],
        on_renewed: Callable[[Connection], None],
        now_ms: Callable[[], int],
    ) -> None:
        self._send, self._close, self._on_renewed, self._now_ms = send, close, on_renewed, now_ms
        self._leader: LeaderAndEpoch | None = None
        self._heard: dict[Connection, None] = {}
        self._touch_ms: int | None = None
        self._in_flight: _Heard | None = None
        self._behind: deque[tuple[int, _Heard]] = deque()
        """Each waits until this zxid is applied. A connection is in one at most."""
        self._applied_zxid = self._committed_zxid = 0
        self._timers: Final = ExpiryQueue()
        self._by_ticket: Final[dict[int, Connection]] = {}

    # ---- connections ---------------------------------------------------------------------------------

    def add(self, connection: Connection) -> None:
        """Its handshake has arrived."""
        self._by_ticket[connection.ticket] = connection
        connection.heard_ms = connection.opened_ms
        self.limit_wait(connection, connection.opened_ms)

    def begin(self, connection: Connection, now_ms: int) -> None:
        """The record of its handshake confirms the handshake. The client's timeout begins with the response."""
        self._confirm(connection, connection.opened_ms, now_ms)
        connection.current_ms = connection.opened_ms
        if now_ms - connection.opened_ms > grace_ms(connection.timeout_ms) // 4:
            self.on_heard(connection, now_ms)

    def on_heard(self, connection: Connection, now_ms: int) -> None:
        connection.heard_ms = now_ms
        if connection not in self._heard and not connection.is_gone:
            self._heard[connection] = None
            self.limit_wait(connection, now_ms)
            wait_ms = grace_ms(connection.timeout_ms) // 4
            self._touch_by(now_ms + wait_ms if now_ms + 2 * wait_ms <= connection.lease_ms else now_ms)

    def on_full(self, connection: Connection, now_ms: int) -> None:
        connection.unread_bytes = 0
        self._set_timer(connection, now_ms)

    def limit_wait(self, connection: Connection, now_ms: int) -> None:
        """The connection is closed unless the leader answers in time. An earlier wait goes on."""
        if connection.waits_ms is None:
            connection.waits_ms = now_ms
            self._set_timer(connection, now_ms)

    def forget(self, connection: Connection) -> None:
        """Its last message is still reported: the client counts on a whole timeout from then."""
        self._by_ticket.pop(connection.ticket, None)
        self._timers.remove(connection.ticket)

    # ---- time ----------------------------------------------------------------------------------------

    @property
    def due_ms(self) -> int | None:
        """When `poll` has work."""
        touch_ms, timer_ms = self._touch_ms, self._timers.next_ms()
        if touch_ms is None or self._leader is None or self._in_flight is not None:
            return timer_ms
        return touch_ms if timer_ms is None else min(touch_ms, timer_ms)

    def poll(self, now_ms: int) -> None:
        while (ticket := self._timers.pop_ended(now_ms)) is not None:
            connection = self._by_ticket[ticket]
            if _closes_ms(connection) <= now_ms:
                self._close(connection)
            else:
                self._listen(connection, now_ms)
                self._set_timer(connection, now_ms)
        is_due = self._touch_ms is not None and self._touch_ms <= now_ms
        if is_due and self._leader is not None and self._in_flight is None:
            self._send_touches(self._leader, now_ms)

    def _set_timer(self, connection: Connection, now_ms: int) -> None:
        at_ms = _closes_ms(connection)
        if connection.is_full:
            at_ms = min(at_ms, now_ms + grace_ms(connection.timeout_ms) // 4 + 1)
        self._timers.set(connection.ticket, at_ms)

    def _listen(self, connection: Connection, now_ms: int) -> None:
        if connection.is_full and connection.session:
            before, connection.unread_bytes = connection.unread_bytes, connection.link.unread_bytes
            if connection.unread_bytes > (before if connection.link.is_behind else 0):
                self.on_heard(connection, now_ms)

    # ---- touches -------------------------------------------------------------------------------------

    def on_leader_change(self, leader: LeaderAndEpoch | None) -> None:
        self._leader = leader
        if self._in_flight is not None:
            self._repeat(self._in_flight, self._now_ms())

    def _touch_by(self, at_ms: int) -> None:
        if self._touch_ms is None or at_ms < self._touch_ms:
            self._touch_ms = at_ms

    def _send_touches(self, leader: LeaderAndEpoch, now_ms: int) -> None:
        heard = [(one, one.heard_ms) for one in islice(self._heard, MAX_ITEMS)]
        for one, _ in heard:
            del self._heard[one]
        self._touch_ms = now_ms if self._heard else None
        # The leader refuses by session, so the touch of a replaced connection would void that of its successor.
        newest = dict(sorted([(one.session, one.attachment) for one, _ in heard]))
        heard = self._in_flight = [(one, at) for one, at in heard if one.attachment == newest[one.session]]
        touches = [Touch(one.session, one.attachment, now_ms - heard_ms) for one, heard_ms in heard]
        self._send(leader, Forward(leader.epoch, touches=touches), partial(self._on_result, heard))

    def _repeat(self, heard: _Heard, at_ms: int) -> None:
        self._in_flight, self._touch_ms = None, at_ms
        self._heard.update((one, None) for one, _ in heard)

    def _on_result(self, heard: _Heard, result: Result) -> None:
        if heard is not self._in_flight:
            return  # they went to a former leader
        now_ms = self._now_ms()
        if not isinstance(result, Taken):
            self._repeat(heard, now_ms + RETRY_MS)
            return
        self._in_flight, self._committed_zxid, refused = None, result.zxid, set(result.refused)
        confirmed = [(one, at) for one, at in heard if one.session not in refused and not one.is_closed]
        for connection, heard_ms in confirmed:
            self._confirm(connection, heard_ms, now_ms)
            if connection.is_full and connection.lease_ms <= now_ms:
                self.on_heard(connection, now_ms)  # the answer came too late, and its responses still wait
        self._await_records([one for one, _ in confirmed if one.behind_ms is None], now_ms)
        for connection, _ in confirmed:
            self._on_renewed(connection)

    def _confirm(self, connection: Connection, heard_ms: int, now_ms: int) -> None:
        connection.confirmed_ms, connection.lease_ms = heard_ms, heard_ms + lease_ms(connection.timeout_ms)
        if not connection.is_gone:  # its last writes have a limited time
            connection.waits_ms = now_ms if connection in self._heard else None
        self._set_timer(connection, now_ms)

    # ---- applied records -----------------------------------------------------------------------------

    def on_applied(self, zxid: int) -> None:
        self._applied_zxid = zxid
        while self._behind and self._behind[0][0] <= zxid:
            reached = [(one, at) for one, at in self._behind.popleft()[1] if not one.is_closed]
            for connection, heard_ms in reached:
                connection.current_ms, connection.behind_ms = heard_ms, None
                self._on_renewed(connection)
            self._await_records([one for one, at in reached if one.confirmed_ms > at], self._now_ms())

    def _await_records(self, connections: list[Connection], now_ms: int) -> None:
        """Those that were committed when their last touches were confirmed."""
        if self._committed_zxid <= self._applied_zxid:
            for connection in connections:
                connection.current_ms = connection.confirmed_ms
        elif connections:
            self._behind.append((self._committed_zxid, [(one, one.confirmed_ms) for one in connections]))
            for connection in connections:
                connection.behind_ms = now_ms
                self._set_timer(connection, now_ms)
