"""The clients of the fault run. Each is a thread that adds to the history until it is stopped."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Awaitable, Callable, Iterator

import attrs
import trio
from kazoo.client import KazooClient
from kazoo.exceptions import (
    BadVersionError,
    ConnectionLoss,
    LockTimeout,
    NoNodeError,
    SessionExpiredError,
)
from kazoo.protocol.serialization import CloseInstance

from tests.e2e.ensemble_faults.history import Access, History, Increment, Listing, Session
from tests.rigs.zookeeper_client import Port, RawClient
from tests.rigs.zookeeper_requests import EPHEMERAL, Reply, create

LOCK, COUNTER, REGISTER, EPHEMERALS = "/lock", "/counter", "/register", "/ephemerals"
SESSION_S = 4
WITHIN_S = 120
_UNKNOWN = (ConnectionLoss, SessionExpiredError)


@contextlib.contextmanager
def kazoo(hosts: str, timeout_s: float = SESSION_S) -> Iterator[KazooClient]:
    retry = {"max_tries": -1, "delay": 0.05, "max_delay": 0.5}
    client = KazooClient(hosts, timeout=timeout_s, connection_retry=retry)
    client.start(WITHIN_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


@attrs.define
class Clients:
    hosts: str
    pause_s: float
    """The mean time between two operations of a client."""
    history: History = attrs.Factory(History)
    stopping: threading.Event = attrs.Factory(threading.Event)
    holder: KazooClient | None = None
    """The one that acquired the lock last."""
    _values: Iterator[int] = attrs.Factory(itertools.count)

    def _turns(self, rng: random.Random) -> Iterator[None]:
        while not self.stopping.wait(rng.uniform(0, 2 * self.pause_s)):
            yield

    def count(self, rng: random.Random) -> None:
        """Only the lock and its fence protect the counter."""
        with kazoo(self.hosts) as client:
            for _ in self._turns(rng):
                lock, asked = client.Lock(LOCK), time.monotonic()
                with contextlib.suppress(*_UNKNOWN, LockTimeout):
                    if lock.acquire(timeout=2 * SESSION_S):
                        self._increment(client, f"{LOCK}/{lock.node}", asked, rng)
                _leave(client, lock.prefix)

    def _increment(self, client: KazooClient, znode: str, asked: float, rng: random.Random) -> None:
        acquired, stat = time.monotonic(), client.exists(znode)
        if stat is None:
            return
        self.holder = client
        count = int(client.get(COUNTER)[0]) + 1
        self.stopping.wait(rng.uniform(0, self.pause_s))
        increment = Increment(token=stat.czxid, asked=asked, acquired=acquired, count=count)
        self.history.increments.append(increment)
        transaction = client.transaction()
        transaction.check(znode, -1)
        transaction.set_data(COUNTER, b"%d" % count)
        fence, written = transaction.commit()
        if isinstance(fence, NoNodeError):
            increment.outcome = "refused"
        else:
            increment.outcome, increment.version = "done", written.version

    def access(self, rng: random.Random, first_host: str) -> None:
        """It starts at the given member, so that each member has a reader."""
        with kazoo(first_host) as client:
            client.set_hosts(self.hosts)
            seen = 0
            for _ in self._turns(rng):
                one = Access(is_write=rng.random() < 0.5, began=time.monotonic())
                if one.is_write:
                    one.value, one.expected = b"%d" % next(self._values), rng.choice((-1, seen))
                self.history.accesses.append(one)
                with contextlib.suppress(*_UNKNOWN):
                    _perform(client, one)
                    seen = one.version or seen

    def list_ephemerals(self, rng: random.Random) -> None:
        with kazoo(self.hosts) as client:
            for _ in self._turns(rng):
                began = time.monotonic()
                with contextlib.suppress(*_UNKNOWN):
                    client.sync(EPHEMERALS)
                    owners = frozenset(map(int, client.get_children(EPHEMERALS)))
                    self.history.listings.append(Listing(began=began, ended=time.monotonic(), owners=owners))

    def come_and_go(self, rng: random.Random) -> None:
        """Sessions that move between the members, and are closed, abandoned, or resumed too late."""
        for _ in self._turns(rng):
            visitor = _Visitor(self.hosts.split(","), self.history, rng)
            trio.run(visitor.visit, visitor.arrive)
            for _ in range(rng.randrange(4) if visitor.session.id else 0):
                self.stopping.wait(rng.choice((self.pause_s, self.pause_s, 1.3 * SESSION_S)))
                trio.run(visitor.visit, visitor.maybe_close)
                if visitor.has_closed:
                    break


def _leave(client: KazooClient, prefix: str) -> None:
    """`Lock.release` gives up when the connection is lost, and the znode would block all others."""
    while True:
        with contextlib.suppress(*_UNKNOWN, NoNodeError):
            for name in client.get_children(LOCK):
                if name.startswith(prefix):
                    client.delete(f"{LOCK}/{name}")
            return
        time.sleep(0.05)


def _perform(client: KazooClient, one: Access) -> None:
    try:
        if one.is_write:
            stat = client.set(REGISTER, one.value, one.expected)
        else:
            client.sync(REGISTER)
            one.value, stat = client.get(REGISTER)
    except BadVersionError:
        one.outcome = "refused"
    else:
        one.outcome, one.version = "done", stat.version
    one.ended = time.monotonic()


class _Visitor:
    """A session of the raw client, because kazoo cannot abandon one."""

    def __init__(self, hosts: list[str], history: History, rng: random.Random) -> None:
        self.session, self._password = Session(id=0), bytes(16)
        self.has_closed = False
        self._hosts, self._history, self._rng = hosts, history, rng

    async def visit(self, act: Callable[[RawClient], Awaitable[None]]) -> None:
        """Opens or resumes the session at any member, and acts. A connection that fails only ends the visit."""
        port = int(self._rng.choice(self._hosts).rpartition(":")[2])
        began = time.monotonic()
        with (
            contextlib.suppress(OSError, trio.BrokenResourceError),
            trio.move_on_after(SESSION_S) as patience,
        ):
            async with contextlib.AsyncExitStack() as stack:
                client = await Port(port, stack).open()
                if not await client.connect(self.session.id, self._password, timeout_ms=SESSION_S * 1000):
                    return
                if not client.timeout_ms:
                    self.session.ended = min(self.session.ended, time.monotonic())
                    return
                self.session.id, self.session.alive, self._password = client.session, began, client.password
                patience.deadline = trio.current_time() + SESSION_S
                await act(client)

    async def arrive(self, client: RawClient) -> None:
        self._history.sessions.append(self.session)
        await client.send(1, create(f"{EPHEMERALS}/{self.session.id}", EPHEMERAL))
        waits = self._rng.random() < 0.8
        if waits and _is_ok(await client.receive()):
            self.session.created = time.monotonic()

    async def maybe_close(self, client: RawClient) -> None:
        if self._rng.random() < 0.4:
            await client.send(1, CloseInstance)
            response = await client.receive()
            self.has_closed = response is not None
            if _is_ok(response):
                self.session.ended = time.monotonic()


def _is_ok(response: bytes | None) -> bool:
    return response is not None and Reply.of(response).error == 0
