"""Fills an ensemble with znodes while it holds many sessions.

The sessions are spread over the members. Each has an ephemeral znode, and pings as real clients do. One more client
creates the znodes, of 100 bytes, in multis. Then the sessions stay for one more timeout.
"""

import contextlib
import itertools
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from benchmarks.load import LoadFailed
from benchmarks.peers.znode_client import SESSION_MS, Client, connected, create, multi, set_data

_AT_ONCE: Final = 40
"""Handshakes; fewer than Apache's backlog."""
_PER_MULTI: Final = 500
_IN_FLIGHT: Final = 4
_DATA: Final = bytes(100)
_PING_S: Final = SESSION_MS / 3000
_PING_SLICES: Final = 60


@attrs.frozen(kw_only=True)
class Filled:
    opening_s: float
    creating_s: float
    znodes: int
    """The acknowledged ones. Fewer than wanted: the writer lost its connection."""
    disconnected: int
    elections: int


def fill(ports: Sequence[int], *, sessions: int, znodes: int) -> Filled:
    """`ports`: the leader's first."""
    first_epoch = _epoch(ports, create("/sessions"))
    clients: list[Client] = []
    with _pinging(clients) as disconnected:
        began = time.perf_counter()
        for first in range(0, sessions, _AT_ONCE):
            clients += _open(ports, range(first, min(first + _AT_ONCE, sessions)))
        opened = time.perf_counter()
        created = sum(_create(ports[0], znodes))
        creating_s = time.perf_counter() - opened
        time.sleep(SESSION_MS / 1000)
    return Filled(
        opening_s=opened - began,
        creating_s=creating_s,
        znodes=created,
        disconnected=len(disconnected),
        elections=_epoch(ports, set_data("/sessions")) - first_epoch,
    )


def _epoch(ports: Sequence[int], write: bytes) -> int:
    """The upper half of a new zxid."""
    for port in ports:
        with contextlib.suppress(OSError), contextlib.closing(connected(port)) as client:
            return client.call(write) >> 32
    raise LoadFailed("no member takes a write")


def _open(ports: Sequence[int], numbers: range) -> list[Client]:
    clients = {number: Client() for number in numbers}
    for number, client in clients.items():
        client.connect(ports[number % len(ports)])
    for number, client in clients.items():
        client.await_session()
        client.send(create(f"/sessions/{number}", ephemeral=True))
    for client in clients.values():
        client.receive()
    return list(clients.values())


def _create(port: int, znodes: int) -> Iterator[int]:
    """Yields the size of each acknowledged multi: a parent and its children."""
    sizes: list[int] = []
    with contextlib.suppress(OSError), contextlib.closing(connected(port)) as client:
        for first in range(0, znodes, _PER_MULTI):
            sizes.append(min(_PER_MULTI, znodes - first))
            paths = [f"/{first}", *(f"/{first}/{child}" for child in range(1, sizes[-1]))]
            client.send(multi(create(path, _DATA) for path in paths))
            while len(sizes) > (_IN_FLIGHT - 1 if first + _PER_MULTI < znodes else 0):
                client.receive()
                yield sizes.pop(0)


@contextlib.contextmanager
def _pinging(clients: list[Client]) -> Iterator[set[Client]]:
    """Yields those that lost their connection. An answer is read before the next ping, so no client delays another."""
    disconnected: set[Client] = set()
    pinged: set[Client] = set()
    stop = threading.Event()

    def ping(client: Client) -> None:
        try:
            if client in pinged:
                client.receive()
            client.ping()
            pinged.add(client)
        except OSError, LoadFailed:
            disconnected.add(client)

    def run() -> None:
        began = time.monotonic()
        for turn in itertools.count(1):
            if stop.wait(began + turn * _PING_S / _PING_SLICES - time.monotonic()):
                return
            for client in clients[turn % _PING_SLICES :: _PING_SLICES]:
                ping(client)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield disconnected
    finally:
        stop.set()
        thread.join()
        for client in clients:
            client.disconnect()
