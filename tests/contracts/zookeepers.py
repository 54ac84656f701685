"""The ensembles that the contract of `interface.ZooKeeper` is tried on: a tree in this process, one or three members
and a real ZooKeeper 3.8.4, both through kazoo."""

import contextlib
import itertools
import pathlib
import threading
from collections.abc import AsyncIterator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager
from typing import Protocol

import trio
from kazoo.protocol.serialization import CloseInstance

from quorate.ensemble.main import running_server
from quorate.ensemble.settings import MemberSettings
from quorate.zookeeper.client.session import KazooZooKeeper, connected
from quorate.zookeeper.interface import ConnectSettings, ZooKeeper
from tests.ensemble.running_members import running_members
from tests.rigs.zookeeper_client import Port
from tests.rigs.zookeeper_servers import SHORT_TICK_MS
from tests.zookeeper.faulty import FaultyServer


class Ensemble(Protocol):
    """Something to connect to."""

    def connect(self) -> AbstractAsyncContextManager[ZooKeeper]: ...

    async def expire(self, session: ZooKeeper) -> None:
        """Ends this session; its client may not know yet."""
        ...


class Embedded:
    def __init__(self) -> None:
        self._server = FaultyServer(tick_ms=SHORT_TICK_MS)

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[ZooKeeper]:
        client = self._server.connect()
        yield client
        client.close()

    async def expire(self, session: ZooKeeper) -> None:
        self._server.expire(session.session_id)


class ThroughKazoo:
    """Each session goes to the next port."""

    def __init__(self, ports: Sequence[int], chroot: str = "") -> None:
        self._ports, self._chroot = itertools.cycle(ports), chroot

    def connect(self) -> AbstractAsyncContextManager[ZooKeeper]:
        hosts = f"127.0.0.1:{next(self._ports)}{self._chroot}"
        return connected(ConnectSettings(hosts=hosts, session_timeout_ms=20 * SHORT_TICK_MS))

    async def expire(self, session: ZooKeeper) -> None:
        """A second connection of the same session closes it, unless the first client has taken it back meanwhile."""
        assert isinstance(session, KazooZooKeeper)
        session_id, password = session.session
        async with contextlib.AsyncExitStack() as stack:
            port = Port(next(self._ports), stack)
            while (second := await port.connected(session=session_id, password=password)).timeout_ms:
                with contextlib.suppress(trio.BrokenResourceError):
                    await second.send(1, CloseInstance)
                await second.receive()


@contextlib.asynccontextmanager
async def ours(directory: pathlib.Path) -> AsyncIterator[int]:
    async with running_server(directory, tick_ms=SHORT_TICK_MS) as running:
        yield running.address.port


@contextlib.contextmanager
def members_in_a_thread(directory: pathlib.Path, count: int, settings: MemberSettings) -> Iterator[list[int]]:
    """For several tests, each with its own event loop. Gives their client ports, the leader's last."""
    ports, stop = Future[list[int]](), threading.Event()

    async def run() -> None:
        async with running_members(directory, count, settings, fetch_timeout_ms=30_000) as members:
            ports.set_result([one.address.port for one in sorted(members, key=lambda one: one.node.leads)])
            await trio.to_thread.run_sync(stop.wait, abandon_on_cancel=True)

    with ThreadPoolExecutor(1) as thread:
        running = thread.submit(trio.run, run)
        running.add_done_callback(lambda _: ports.cancel())
        try:
            yield ports.result()
        finally:
            stop.set()
            running.result()
