"""Overload for the fault run, and the contenders for a lock that must not suffer from it. All use plain sockets.

A contender behaves as Java's client does: it pings after a third of its timeout, gives a connection up after two thirds
without a byte, and then tries the next member. As a holder it releases the lock, dies, or loses its link towards the
member and goes on reading. It may also ask for 60 MB at once, and take 500 kB/s of them.
"""

import contextlib
import itertools
import multiprocessing
import random
import select
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import attrs
from kazoo.protocol import serialization as kazoo
from kazoo.security import OPEN_ACL_UNSAFE

from quorate.ensemble.leases import grace_ms
from quorate.metadata.protocol.framing import FrameBuffer, framed
from tests.e2e.ensemble_faults.clients import WITHIN_S
from tests.e2e.ensemble_faults.history import History, Tenure
from tests.rigs.zookeeper_client import RawSession
from tests.rigs.zookeeper_requests import EPHEMERAL, PING, Reply, create, delete, encoded, multi, set_data

TIMEOUT_S = 10
_LATE_S = 2
"""For the work that a member has under way, and for the next holder's two requests."""
_BOUND_S = TIMEOUT_S + grace_ms(1000 * TIMEOUT_S) / 1000 + _LATE_S
_EXCLUSIVE, _QUEUE, _LARGE = "/exclusive", "/queue", "/large"
_SLOW_BYTES_PER_S = 500_000
_SEQUENTIAL = 2


def _frame(request: Any) -> bytes:
    return framed(encoded(1, request))


class _Expired(Exception):
    pass


class _Client(RawSession):
    """It paces its bytes as the module's docstring says. Every failure of a connection is an OSError."""

    def __init__(self, hosts: Sequence[str], first: int) -> None:
        super().__init__()
        self._hosts = itertools.islice(itertools.cycle(hosts), first, None)
        self.is_mute = self.is_slow = False
        self.socket = socket.socket()

    def connect(self) -> None:
        self.socket.close()
        self.socket, self._frames, self._unsent = socket.socket(), FrameBuffer(), b""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * 1024)
        self.socket.settimeout(TIMEOUT_S / 6)
        host, port = next(self._hosts).split(":")
        self.socket.connect((host, int(port)))
        self.socket.setblocking(False)
        self._heard = time.monotonic()
        self.send(framed(self.handshake(1000 * TIMEOUT_S)))
        if (answer := self.receive(TIMEOUT_S / 6)) is None:
            raise TimeoutError
        self.accept(answer)
        if not self.timeout_ms:
            raise _Expired

    def send(self, data: bytes) -> None:
        self._sent, self._unsent = time.monotonic(), self._unsent + data

    def receive(self, within_s: float) -> bytes | None:
        until = time.monotonic() + within_s
        while (frame := self._frames.next_frame()) is None:
            if time.monotonic() >= until:
                return None
            self._exchange()
        return frame

    def _exchange(self) -> None:
        if time.monotonic() >= self._sent + TIMEOUT_S / 3:
            self.send(framed(PING))
        writers = [self.socket] if self._unsent and not self.is_mute else []
        readable, writable, _ = select.select([self.socket], writers, [], 0.05)
        if writable:
            self._unsent = self._unsent[self.socket.send(self._unsent) :]
        if readable:
            if not (data := self.socket.recv(25_000 if self.is_slow else 1 << 20)):
                raise ConnectionError
            self._heard = time.monotonic()
            self._frames.feed(data)
            time.sleep(len(data) / _SLOW_BYTES_PER_S if self.is_slow else 0)
        elif time.monotonic() >= self._heard + 2 * TIMEOUT_S / 3:
            raise TimeoutError

    def call(self, request: Any) -> Reply:
        self.send(_frame(request))
        return self.response()

    def response(self) -> Reply:
        while (answer := self.receive(WITHIN_S)) is not None:
            reply = Reply.of(answer)
            if reply.xid > 0:
                return reply
        raise TimeoutError

    def idle(self, until: float) -> None:
        while time.monotonic() < until:
            self.receive(0.05)


def _repeat(hosts: Sequence[str], first: int, request: bytes, depth: int, count) -> None:
    client = _Client(hosts, first)
    while True:
        with contextlib.suppress(OSError, _Expired):
            client.connect()
            client.send(request * depth)
            while True:
                client.response()
                client.send(request)
                count.value += 1
        time.sleep(0.1)


def _load(hosts: Sequence[str], multis, lists) -> None:
    """A process of its own, so that it does not delay the contenders' threads."""
    bulk = _frame(multi([set_data(_QUEUE, b"")] * 50))
    for first in range(6):
        threading.Thread(target=_repeat, args=(hosts, first, bulk, 1000, multis), daemon=True).start()
    _repeat(hosts, 0, _frame(kazoo.GetChildren(_QUEUE, None)), 2, lists)


class _Contender:
    def __init__(self, hosts: Sequence[str], history: History, rng: random.Random) -> None:
        self._hosts, self._history, self._rng = hosts, history, rng
        self._client = _Client(hosts, rng.randrange(len(hosts)))
        self._tenure: Tenure | None = None
        self._until = 0.0
        self._abandoned: list[socket.socket] = []
        """They stay open."""

    def run(self, stopping: threading.Event) -> None:
        while not stopping.is_set():
            try:
                self._client.connect()
                while not stopping.is_set() and self._contend():
                    pass
            except OSError:
                time.sleep(0.1)
            except _Expired:
                self._history.expiries.append(time.monotonic())
                self._tenure = None
            self._client.is_slow = False

    def _contend(self) -> bool:
        """False: it needs a new connection."""
        client, rng = self._client, self._rng
        client.call(create(_EXCLUSIVE, EPHEMERAL))
        found = client.call(kazoo.Exists(_EXCLUSIVE, None))
        if found.error or found.read().stat().ephemeral_owner != client.session:
            self._tenure = None
            client.idle(time.monotonic() + rng.uniform(0.05, 0.3))
            return True
        if self._tenure is None:
            self._tenure = Tenure(began=time.monotonic(), bound_s=_BOUND_S)
            self._history.tenures.append(self._tenure)
            self._until = time.monotonic() + rng.choice([1, 1, 2 * TIMEOUT_S])
        tenure, since, ending = self._tenure, time.monotonic(), rng.choice(["release", "die", "cut"])
        try:
            if rng.random() < 0.5:
                client.is_slow = True
                client.send(_frame(kazoo.GetData(_LARGE, None)) * 3000)
            client.idle(self._until)
            if ending != "release":
                self._fall_silent(tenure, goes_on_reading=ending == "cut")
                return False
        finally:
            tenure.connected.append((since, time.monotonic()))
        if client.is_slow:
            return False  # it leaves the responses behind, and is the holder again on its next connection
        client.call(delete(_EXCLUSIVE))
        self._tenure = None
        return True

    def _fall_silent(self, tenure: Tenure, *, goes_on_reading: bool) -> None:
        client, self._tenure = self._client, None
        self._client, client.is_mute = _Client(self._hosts, self._rng.randrange(len(self._hosts))), True
        if not (goes_on_reading and client.is_slow):  # otherwise the member still hears that it reads
            tenure.fell_silent = time.monotonic()
        with contextlib.suppress(OSError):
            client.idle(time.monotonic() + (2 * TIMEOUT_S if goes_on_reading else 0))
        self._abandoned.append(client.socket)


@contextlib.contextmanager
def overloading(
    hosts: Sequence[str], children: int, history: History, rng: random.Random, say: Callable[[str], None]
) -> Iterator[None]:
    filler = _Client(hosts, 0)
    filler.connect()
    filler.call(create(_QUEUE))
    filler.call(kazoo.Create(_LARGE, bytes(20_000), OPEN_ACL_UNSAFE, 0))
    for _ in range(children // 1000):
        filler.call(multi([create(f"{_QUEUE}/", _SEQUENTIAL)] * 1000))
    filler.socket.close()
    context, stopping = multiprocessing.get_context("spawn"), threading.Event()
    multis, lists = context.RawValue("q"), context.RawValue("q")
    load = context.Process(target=_load, args=(hosts, multis, lists), daemon=True)
    load.start()
    seen = History(expiries=history.expiries)  # the threads may still change its tenures after the end
    contenders = [_Contender(hosts, seen, random.Random(rng.random())) for _ in range(3)]
    threads = [threading.Thread(target=one.run, args=(stopping,), daemon=True) for one in contenders]
    for thread in threads:
        thread.start()
    try:
        yield
        last, until = len(seen.tenures), time.monotonic() + WITHIN_S
        while len(seen.tenures) == last and time.monotonic() < until:
            time.sleep(0.1)
        assert min(len(seen.tenures) - last, multis.value, lists.value) > 0, "a client made no progress"
    finally:
        stopping.set()
        load.kill()
        load.join()
    history.tenures = [attrs.evolve(one) for one in seen.tenures]
    for before, after in itertools.pairwise(history.tenures):
        before.ended = after.began
    history.tenures[-1].fell_silent = None
    say(f"{multis.value} multis of 50 ops, {lists.value} lists of {children} children")
