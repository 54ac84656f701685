"""Bugs put in on purpose in an overloaded ZooKeeper ensemble: see `planted_bugs`. Release 0.2 had the first five."""

from unittest.mock import patch

import attrs

from quorate.ensemble import connections, forwarder, leases, serving
from quorate.ensemble.connections import Connections
from quorate.ensemble.intake import Intake
from quorate.ensemble.leader import Leader
from quorate.ensemble.leases import Leases
from quorate.ensemble.live_sessions import LiveSessions
from quorate.ensemble.member import Member
from quorate.ensemble.scheduling import ClientTimeShare, TurnQueue
from quorate.sim import options
from tests.sim.planted_bugs import planted


def overload_without_faults(seed):
    return options.generate_overload(2 * seed)


def overload_with_cuts(seed):
    return attrs.evolve(
        overload_without_faults(seed),
        is_undisturbed=False,
        voters=3,
        partition_every_ms=3000,
        partition_ms=(6000, 9000),
    )


@planted(
    "a handshake waits behind a queue of writes that is bounded only in bytes",
    within=40,
    worlds=overload_without_faults,
)
def handshake_behind_writes():
    honest = Leader._next_job

    def next_job(self):
        self._handshakes_since_write = 10**9
        return honest(self)

    with (
        patch.object(Intake, "_has_room", lambda self: True),
        patch.object(LiveSessions, "on_handshake_arrived", lambda self, handshake, now_ms: None),
        patch.object(Leader, "_next_job", next_job),
    ):
        yield


@planted(
    "a full connection is not read, and its client counts as silent",
    within=40,
    worlds=overload_without_faults,
)
def back_pressure_counted_as_silence():
    with (
        patch.object(Connections, "on_writable", lambda self, connection: self.serving.wake(connection)),
        patch.object(Leases, "_watch_socket", lambda self, connection, now_ms: None),
    ):
        yield


@planted(
    "responses that wait in a socket's queue leave without a lease", within=120, worlds=overload_with_cuts
)
def queued_bytes_ignore_the_lease():
    with (
        patch.object(Member, "may_send", lambda self, connection: True),
        patch.object(Member, "linger_ms", lambda self, connection: leases.LINGER_MS),
    ):
        yield


@planted("long reads keep a member from applying records", within=120, worlds=overload_without_faults)
def reads_starve_applying():
    with patch.object(ClientTimeShare, "is_exhausted", lambda self: False):
        yield


@planted("an event waits for the next ping of its client", within=120, worlds=overload_without_faults)
def event_waits_for_a_ping():
    def may_send(connection, now_ms):
        return now_ms < connection.lease.ends_ms

    with patch.object(connections, "may_send", may_send), patch.object(serving, "may_send", may_send):
        yield


@planted("an event extends the session of a dead client", within=60, worlds=overload_without_faults)
def event_extends_a_session():
    honest = Connections.flush

    def flush(self):
        for connection in self._unflushed:
            if connection.session and self._now_ms() >= connection.lease.heard_ms + leases.lease_duration_ms(
                4000
            ):
                self.leases.on_heartbeat(connection, self._now_ms())
        honest(self)

    with patch.object(Connections, "flush", flush):
        yield


@planted(
    "a member forwards all writes of one client before the next's", within=60, worlds=overload_without_faults
)
def clients_take_no_turns():
    def pop(self):
        queue = self._heavy or self._light
        connection = next(iter(queue), None)
        queue.pop(connection, None)
        return connection

    with patch.object(forwarder, "TurnQueue", type("TurnQueue", (TurnQueue,), {"pop": pop})):
        yield
