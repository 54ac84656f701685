"""The load generator of all systems: one thread, one epoll, a connection and one outstanding write per client.

The generator shares its processors with the cluster, so it has no tasks and no client libraries.
"""

import contextlib
import select
import socket
import statistics
import struct
import time
from collections.abc import Callable, Iterator
from typing import Final

import attrs

from benchmarks.load import LoadFailed
from benchmarks.peers.sessions import Session
from quorate.network.ports import LOOPBACK

_TIMEOUT_S: Final = 60
_READ_BYTES: Final = 4096


@attrs.frozen(kw_only=True)
class Sample:
    """The result of one load."""

    writes: int
    writes_per_s: float
    p50_ms: float
    p99_ms: float
    generator_cpu_us: float
    """Per write, user and system time."""
    leader_cpu_us: float
    """The same for the leader's process, without a JVM's compilers."""


@attrs.define
class _Client:
    connection: socket.socket
    session: Session
    sent_at: float = 0.0

    def write(self, value: int) -> None:
        self.sent_at = time.perf_counter()
        self.connection.sendall(self.session.write(b"%d" % value))

    def receive(self) -> bool:
        data = self.connection.recv(_READ_BYTES)
        if not data:
            raise LoadFailed("the server closed the connection")
        return self.session.receive(data)


def generate(
    port: int,
    make_session: Callable[[], Session],
    values: Iterator[int],
    *,
    clients: int,
    seconds: float,
    leader_cpu_s: Callable[[], float],
) -> Sample:
    """Connecting, each session's first writes, and the writes that it needs before it can close are not measured.

    Raises:
        LoadFailed, OSError: a write failed or had no response.
    """
    with contextlib.ExitStack() as stack:
        poller = stack.enter_context(select.epoll())
        connected = {}
        for _ in range(clients):
            connection = stack.enter_context(socket.create_connection((LOOPBACK, port)))
            connected[connection.fileno()] = _open(connection, make_session())
            poller.register(connection, select.EPOLLIN)
        for sent in range(max(client.session.unmeasured_writes for client in connected.values())):
            starting = {
                fd: client for fd, client in connected.items() if client.session.unmeasured_writes > sent
            }
            _closed_loop(poller, starting, values, until=0)
        leader_cpu_before = leader_cpu_s()
        began, cpu_before = time.perf_counter(), time.thread_time()
        latencies = _closed_loop(poller, connected, values, until=began + seconds)
        elapsed, cpu = time.perf_counter() - began, time.thread_time() - cpu_before
        leader_cpu = leader_cpu_s() - leader_cpu_before
        while unfinished := {fd: client for fd, client in connected.items() if not client.session.can_close}:
            _closed_loop(poller, unfinished, values, until=0)
        for client in connected.values():
            client.connection.sendall(client.session.closing)
    latencies.sort()
    return Sample(
        writes=len(latencies),
        writes_per_s=len(latencies) / elapsed,
        p50_ms=statistics.median(latencies) * 1e3,
        p99_ms=latencies[int(len(latencies) * 0.99)] * 1e3,
        generator_cpu_us=cpu / len(latencies) * 1e6,
        leader_cpu_us=leader_cpu / len(latencies) * 1e6,
    )


def _open(connection: socket.socket, session: Session) -> _Client:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # Python's own timeout would cost a poll before each call.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("@ll", _TIMEOUT_S, 0))
    client = _Client(connection, session)
    connection.sendall(session.opening)
    while not client.receive():
        pass
    return client


def _closed_loop(
    poller: select.epoll, clients: dict[int, _Client], values: Iterator[int], *, until: float
) -> list[float]:
    """The latency of each write. Every client writes at least once, and every write is awaited."""
    latencies = []
    for client in clients.values():
        client.write(next(values))
    outstanding = len(clients)
    while outstanding:
        events = poller.poll(_TIMEOUT_S)
        if not events:
            raise LoadFailed(f"{outstanding} writes had no response within {_TIMEOUT_S} s")
        for descriptor, _ in events:
            client = clients[descriptor]
            if client.receive():
                now = time.perf_counter()
                latencies.append(now - client.sent_at)
                if now < until:
                    client.write(next(values))
                else:
                    outstanding -= 1
    return latencies
