"""Reports client heartbeats to the ZooKeeper leader, and closes connections before their sessions can expire (pure).

It also decides when a server (a member) may send to a client, and whether its tree is recent enough for a read.

**The danger.** The leader expires a session whose client has been silent for its timeout T, and its locks go to others.
The client believes in its session as long as its member answers. A member that is cut off from the leader could go on
answering pings, and then two clients would hold one lock. So that member must stop sending in time.

**The rule.** A member reports to the leader when it has heard from each client. Such a report is a *touch*. The leader
extends the session to T plus a *grace* after that time. It confirms the touch once a majority has confirmed its
leadership, and every later leader begins with a whole timeout. The member then has a *lease*, and may send to the
client until it ends. Most clients send at least every T/3, and give up after 2T/3 without a message:

    client heard        lease ends             client gives up     leader may expire
        │── T/3 + grace/2 ──│──────── 2T/3 ────────│──── grace/2 ────│

A touch waits for at most grace/4, so that many travel together. So the lease of such a client never lapses, as long as
the leader answers within another grace/4.

**Quiet clients.** A client that stays quiet for longer than a lease has another pace, or is dead. It still gets its
watch events, as long as the leader has confirmed all that it has sent. Such a client relies on the member to notice
trouble. So the member closes every connection T + grace/2 after the last confirmed heartbeat, which is grace/2
before the leader may expire the session. Sending to a client never extends its session.

**Reads.** Touches overtake writes, so a lease does not wait until records are applied. A read does: the leader's
confirmation names the last committed zxid, and a read sees all that was committed one lease before it arrived. Say the
heartbeats at 2 s and 4 s are confirmed with the zxids 7 and 9. Once 7 is applied, the tree has *caught up* with 2 s,
and reads that arrived until 2 s plus a lease are answered. Only when 9 is applied has it caught up with 4 s. One kind
of read, the *lease probe* of a lock's holder, also waits until its own arrival is confirmed.

**Full connections.** The socket of a full connection is not read, so its pings cannot be heard. Its client counts as
heard while its messages wait for the member. If they wait because the client takes no responses, it counts as heard
only when it takes some, or sends more.

**Limits.** Three things defeat all this: a pause of the client, a message that takes longer than grace/2, and a link
that fails first towards the member and later towards the client. In the last case the client's pings are lost, so it
passes for quiet, and events go on telling it that it is connected. So a lock also needs its fencing token.

`connection/lease.py` has the times of one connection, and only this module writes them.
`expiry.py` is the leader's side.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from quorate.ensemble.connection import Connection
from quorate.ensemble.forward import MAX_ITEMS, RETRY_MS, Accepted, Forward, Result, Send, Touch
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.zookeeper.sessions import ExpiryQueue

LINGER_MS: Final = 5000
"""How long a client without a live session may take to read its last responses."""
_MAX_GRACE_MS: Final = 2000
_MIN_LEADER_WAIT_MS: Final = 1000
_PROBE_DELAY_MS: Final = 20
"""However many clients probe, they cause at most one round of touches in this time."""

# ---- durations, from a session's timeout -------------------------------------------------------------


def grace_ms(timeout_ms: int) -> int:
    """Returns how long after its timeout the leader expires a session. ZooKeeper takes up to a tick."""
    return min(timeout_ms // 8, _MAX_GRACE_MS)


def lease_duration_ms(timeout_ms: int) -> int:
    return timeout_ms // 3 + grace_ms(timeout_ms) // 2


def _touch_delay_ms(timeout_ms: int) -> int:
    """Returns how long a touch may wait for those of other connections."""
    return grace_ms(timeout_ms) // 4


def _leader_wait_ms(timeout_ms: int) -> int:
    """Returns how long a client may wait for the leader, so that it still has time to try another member."""
    return max(timeout_ms // 3, _MIN_LEADER_WAIT_MS)


# ---- what a lease allows -----------------------------------------------------------------------------


def may_send(connection: Connection, now_ms: int) -> bool:
    """Tells whether the client may be sent anything now.

    Safety rule: every byte needs this, also one that has waited in a queue. A late response would restart the client's
    wait of 2T/3, and the client would still trust its lock after the leader has given it away. The one exception is the
    output that ends with a message which makes the client give up its session (`Connections.close`).
    """
    if now_ms < connection.lease.ends_ms:
        return True
    return _is_quiet(connection) and now_ms < _session_deadline_ms(connection)


def _is_quiet(connection: Connection) -> bool:
    """Tells whether the leader has confirmed everything that the client of an open connection has sent."""
    if connection.is_closed:
        return False
    if connection.lease.confirmed_ms != connection.lease.heard_ms:
        return False
    # After a pause of the member, the client's pings lie in the socket. That client is not quiet.
    return connection.link.unread_bytes == 0


def may_read(connection: Connection, arrived_by_ms: int) -> bool:
    """Tells whether the tree is recent enough for a request that had arrived by that time."""
    return arrived_by_ms <= connection.lease.caught_up_ms + lease_duration_ms(connection.timeout_ms)


def is_confirmed(connection: Connection, arrived_by_ms: int) -> bool:
    """Tells whether the leader has extended the session from the arrival of a request."""
    return arrived_by_ms <= connection.lease.confirmed_ms


def _session_deadline_ms(connection: Connection) -> int:
    """Returns the last moment at which the session is certainly alive, with half the grace to spare."""
    return connection.lease.confirmed_ms + connection.timeout_ms + grace_ms(connection.timeout_ms) // 2


def close_deadline_ms(connection: Connection) -> int:
    """Returns the time at which the connection is closed, unless the leader confirms a heartbeat before."""
    lease = connection.lease
    patience_ms = _leader_wait_ms(connection.timeout_ms)
    deadlines = []
    if connection.session:
        deadlines.append(_session_deadline_ms(connection))
    if lease.awaits_leader_since_ms is not None:
        # While the lease lasts, the client is served without the leader.
        deadlines.append(max(lease.awaits_leader_since_ms + patience_ms, lease.ends_ms))
    if lease.awaits_records_since_ms is not None:
        # This member stays behind the log. Another one may serve the client's reads.
        deadlines.append(lease.awaits_records_since_ms + 2 * patience_ms)
    return min(deadlines)


# ---- renewing leases ---------------------------------------------------------------------------------


class _Heartbeat(NamedTuple):
    connection: Connection
    received_ms: int
    """When the member received the heartbeat. The client's lease may have later heartbeats by now."""


class _AwaitedRecords(NamedTuple):
    """Once the record with this zxid is applied, the tree has caught up with these heartbeats."""

    zxid: int
    signs: list[_Heartbeat]


class Leases:
    """Reports the heartbeats of a member's clients, renews their leases, and closes connections in time."""

    def __init__(
        self,
        send: Send,
        close: Callable[[Connection], None],
        on_renewed: Callable[[Connection], None],
        now_ms: Callable[[], int],
    ) -> None:
        """`on_renewed` is called for a connection that may send or read more than before."""
        self._send = send
        self._close = close
        self._on_renewed = on_renewed
        self._now_ms = now_ms
        self._leader: LeaderAndEpoch | None = None
        self._unreported: dict[Connection, None] = {}
        """The ordered set of connections with a heartbeat since their last touch was sent."""
        self._touch_due_ms: int | None = None
        """The next touches are sent at this time, or as soon as the leader has answered the last ones."""
        self._in_flight: list[_Heartbeat] | None = None
        """The heartbeats that the leader has not confirmed yet. Only one Forward of touches is in flight."""
        self._sent_ms = 0
        """The time at which the last touches were sent."""
        self._committed_zxid = 0
        """The committed zxid in the leader's last confirmation."""
        self._applied_zxid = 0
        self._awaited_records: deque[_AwaitedRecords] = deque()
        """The pending waits, oldest first. A connection is in at most one of them."""
        self._timers: Final = ExpiryQueue()
        """One timer per open connection, keyed by its ticket. It fires no later than `close_deadline_ms`."""
        self._by_ticket: Final[dict[int, Connection]] = {}

    # ---- the life of a connection --------------------------------------------------------------------

    def add(self, connection: Connection) -> None:
        """Registers a connection whose handshake has arrived. The handshake is its first heartbeat."""
        self._by_ticket[connection.ticket] = connection
        connection.lease.heard_ms = connection.opened_ms
        self.await_leader(connection, connection.opened_ms)

    def begin(self, connection: Connection, now_ms: int) -> None:
        """Gives the first lease. The applied record of the handshake confirms it, as the answer to a touch would."""
        self._confirm(connection, connection.opened_ms, now_ms)
        connection.lease.caught_up_ms = connection.opened_ms
        # The client counts its timeout from the response. If that is late, the session must be extended from now.
        if now_ms - connection.opened_ms > _touch_delay_ms(connection.timeout_ms):
            self.on_heartbeat(connection, now_ms)

    def on_heartbeat(self, connection: Connection, now_ms: int) -> None:
        """Records a heartbeat, and schedules the touch that reports it to the leader."""
        connection.lease.heard_ms = now_ms
        if connection in self._unreported or connection.is_gone:
            return
        self._unreported[connection] = None
        self.await_leader(connection, now_ms)
        delay_ms = _touch_delay_ms(connection.timeout_ms)
        # After its delay, the touch needs as much time again for the answer.
        can_wait = now_ms + 2 * delay_ms <= connection.lease.ends_ms
        due_ms = now_ms + delay_ms if can_wait else now_ms
        if self._touch_due_ms is None or due_ms < self._touch_due_ms:
            self._touch_due_ms = due_ms

    def is_touch_planned(self, connection: Connection) -> bool:
        """Tells whether the next touches will report this connection, so that `on_heartbeat` would set no timer."""
        return connection in self._unreported

    def on_probe(self, connection: Connection, now_ms: int) -> None:
        """Hurries the touch that a lease probe waits for, since the client's later requests wait behind the probe."""
        if connection in self._unreported and self._touch_due_ms is not None:
            self._touch_due_ms = min(self._touch_due_ms, now_ms + _PROBE_DELAY_MS)

    def on_full(self, connection: Connection, now_ms: int) -> None:
        """Begins to watch the socket of a connection that is no longer read."""
        connection.lease.unread_bytes = 0
        self._set_timer(connection, now_ms)

    def await_leader(self, connection: Connection, now_ms: int) -> None:
        """Sets a deadline for the leader's response, at which the connection is closed. An earlier wait continues."""
        if connection.lease.awaits_leader_since_ms is None:
            connection.lease.awaits_leader_since_ms = now_ms
            self._set_timer(connection, now_ms)

    def revoke(self, connection: Connection) -> None:
        """Ends the lease of a connection whose session has expired or moved. What waits in its socket is dropped."""
        connection.lease.ends_ms = 0

    def linger(self, connection: Connection) -> None:
        """Lets the last responses leave to a client that has closed its session, and so holds no lock any more."""
        connection.lease.ends_ms = self._now_ms() + LINGER_MS

    def forget(self, connection: Connection) -> None:
        """Drops a closed connection. Its last message is still reported: the client counts on a timeout from then."""
        self._by_ticket.pop(connection.ticket, None)
        self._timers.remove(connection.ticket)

    # ---- time ----------------------------------------------------------------------------------------

    @property
    def due_ms(self) -> int | None:
        """Returns the time at which `poll` has work."""
        timer_ms = self._timers.next_ms()
        if self._touch_due_ms is None or self._leader is None or self._in_flight is not None:
            return timer_ms
        if timer_ms is None:
            return self._touch_due_ms
        return min(self._touch_due_ms, timer_ms)

    def timer_ms(self, connection: Connection) -> int:
        """Returns the time at which `poll` looks at this open connection next."""
        return self._timers.ends_ms(connection.ticket)

    def poll(self, now_ms: int) -> None:
        """Closes the connections whose deadline has passed, and sends the touches that are due."""
        while (ticket := self._timers.pop_due(now_ms)) is not None:
            connection = self._by_ticket[ticket]
            if close_deadline_ms(connection) <= now_ms:
                self._close(connection)
                continue
            if connection.is_full and connection.session:
                self._watch_socket(connection, now_ms)
            self._set_timer(connection, now_ms)
        is_due = self._touch_due_ms is not None and self._touch_due_ms <= now_ms
        if is_due and self._leader is not None and self._in_flight is None:
            self._send_touches(self._leader, now_ms)

    def _set_timer(self, connection: Connection, now_ms: int) -> None:
        fires_ms = close_deadline_ms(connection)
        if connection.is_full:
            # The extra millisecond keeps a very short timeout from firing again in the same `poll`.
            next_watch_ms = now_ms + _touch_delay_ms(connection.timeout_ms) + 1
            fires_ms = min(fires_ms, next_watch_ms)
        self._timers.set(connection.ticket, fires_ms)

    def _watch_socket(self, connection: Connection, now_ms: int) -> None:
        """Looks for a heartbeat in the socket of a full connection."""
        unread_before = connection.lease.unread_bytes
        unread_now = connection.link.unread_bytes
        connection.lease.unread_bytes = unread_now
        # A client that takes no responses may be dead, and its old bytes would keep its session forever.
        # Otherwise the member is the slow one, and any waiting byte may be a ping.
        known_bytes = unread_before if connection.link.is_congested else 0
        if unread_now > known_bytes:
            self.on_heartbeat(connection, now_ms)

    # ---- touches -------------------------------------------------------------------------------------

    def on_leader_change(self, leader: LeaderAndEpoch | None) -> None:
        self._leader = leader
        if self._in_flight is not None:
            self._report_again(self._in_flight, self._now_ms())

    def _send_touches(self, leader: LeaderAndEpoch, now_ms: int) -> None:
        connections = list(islice(self._unreported, MAX_ITEMS))
        for connection in connections:
            del self._unreported[connection]
        self._touch_due_ms = now_ms if self._unreported else None
        heartbeats = [
            _Heartbeat(connection, connection.lease.heard_ms)
            for connection in _newest_per_session(connections)
        ]
        self._in_flight = heartbeats
        self._sent_ms = now_ms
        # A touch has an age instead of a time, because the leader has another clock.
        touches = [
            Touch(connection.session, connection.attachment, age_ms=now_ms - heartbeat_ms)
            for connection, heartbeat_ms in heartbeats
        ]
        self._send(leader, Forward(leader.epoch, touches=touches), partial(self._on_result, heartbeats))

    def _report_again(self, heartbeats: list[_Heartbeat], due_ms: int) -> None:
        self._in_flight = None
        self._touch_due_ms = due_ms
        for heartbeat in heartbeats:
            self._unreported[heartbeat.connection] = None

    def _on_result(self, heartbeats: list[_Heartbeat], result: Result) -> None:
        if heartbeats is not self._in_flight:
            return  # They went to a former leader, and have been reported again.
        now_ms = self._now_ms()
        if not isinstance(result, Accepted):
            self._report_again(heartbeats, now_ms + RETRY_MS)
            return
        self._in_flight = None
        self._committed_zxid = result.zxid
        self._restart_queued_waits(now_ms)
        refused_sessions = set(result.refused)
        renewed = []
        for connection, heartbeat_ms in heartbeats:
            if connection.is_closed or connection.session in refused_sessions:
                continue
            self._confirm(connection, heartbeat_ms, now_ms)
            self._heartbeat_for_blocked_client(connection, now_ms)
            renewed.append(connection)
        # A connection that waits for records already keeps its zxid. With a new one each time, it might never catch up.
        not_waiting = [
            connection for connection in renewed if connection.lease.awaits_records_since_ms is None
        ]
        self._await_records(not_waiting, now_ms)
        for connection in renewed:
            self._on_renewed(connection)

    def _restart_queued_waits(self, now_ms: int) -> None:
        """Begins the wait anew for each heartbeat that could not be reported while the last touches were under way.

        The leader has just answered. Otherwise such a client would need two answers within the patience for one, and a
        busy leader would cost it its connection.
        """
        for connection in self._unreported:
            since_ms = connection.lease.awaits_leader_since_ms
            if since_ms is not None and since_ms >= self._sent_ms and not connection.is_gone:
                connection.lease.awaits_leader_since_ms = now_ms

    def _confirm(self, connection: Connection, heartbeat_ms: int, now_ms: int) -> None:
        """Renews the lease from a heartbeat that the leader has confirmed.

        Safety rule: the lease counts from when the client was heard, as the session does at the leader. If it counted
        from the leader's answer, a slow answer would let it outlast the session.
        """
        lease = connection.lease
        lease.confirmed_ms = heartbeat_ms
        lease.ends_ms = heartbeat_ms + lease_duration_ms(connection.timeout_ms)
        if connection.is_gone:
            pass  # Its wait goes on, which limits the time for its last writes.
        elif connection in self._unreported:
            # The leader has just answered, so the next wait begins anew.
            lease.awaits_leader_since_ms = now_ms
        else:
            lease.awaits_leader_since_ms = None
        self._set_timer(connection, now_ms)

    def _heartbeat_for_blocked_client(self, connection: Connection, now_ms: int) -> None:
        """Records a heartbeat on a client's behalf if a slow leader has left it no way to show that it is alive.

        The client of a full connection shows that by taking responses, and those need a lease. If the lease is over
        when its confirmation arrives, a live client would lose its session. Vouching for a dead client only delays its
        expiry, which is safe, and it ends as soon as one confirmation comes in time.
        """
        if connection.is_full and connection.lease.ends_ms <= now_ms:
            self.on_heartbeat(connection, now_ms)

    # ---- catching up with committed records ----------------------------------------------------------

    def on_applied(self, zxid: int) -> None:
        """Unblocks the reads that have waited for the records up to this zxid."""
        self._applied_zxid = zxid
        while self._awaited_records and self._awaited_records[0].zxid <= zxid:
            confirmed_again = []
            for connection, heartbeat_ms in self._awaited_records.popleft().signs:
                if connection.is_closed:
                    continue
                connection.lease.caught_up_ms = heartbeat_ms
                connection.lease.awaits_records_since_ms = None
                self._on_renewed(connection)
                if connection.lease.confirmed_ms > heartbeat_ms:
                    confirmed_again.append(connection)
            self._await_records(confirmed_again, self._now_ms())

    def _await_records(self, connections: list[Connection], now_ms: int) -> None:
        """Lets these connections catch up with their confirmed heartbeats: now, or when the records are applied."""
        if self._committed_zxid <= self._applied_zxid:
            for connection in connections:
                connection.lease.caught_up_ms = connection.lease.confirmed_ms
            return
        if not connections:
            return
        heartbeats = [_Heartbeat(connection, connection.lease.confirmed_ms) for connection in connections]
        self._awaited_records.append(_AwaitedRecords(self._committed_zxid, heartbeats))
        for connection in connections:
            connection.lease.awaits_records_since_ms = now_ms
            self._set_timer(connection, now_ms)


def _newest_per_session(connections: list[Connection]) -> list[Connection]:
    """Leaves out each connection whose session has a later one among these.

    The leader refuses the touch of a replaced connection by naming its session. That would void its successor's too.
    """
    last_attachments: dict[int, int] = {}
    for connection in connections:
        latest = last_attachments.get(connection.session, 0)
        last_attachments[connection.session] = max(latest, connection.attachment)
    return [
        connection
        for connection in connections
        if connection.attachment == last_attachments[connection.session]
    ]
