"""The ensembles that the contract of `interface.ZooKeeper` is tried on: a tree in this process, one or three members
and a real ZooKeeper 3.8.4, both through kazoo."""

import contextlib
import itertools
import os
import pathlib
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

import pytest
import trio
from kazoo.protocol.serialization import CloseInstance

from quorate.ensemble.main import running_server
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.zookeeper.client.session import KazooZooKeeper, connected
from quorate.metadata.zookeeper.interface import ConnectSettings, ZooKeeper
from tests.e2e.java.artifacts import QUICK_START, class_path, zookeeper_class_path
from tests.ensemble.raw_client import Port, running_members
from tests.metadata.zookeeper.faulty import FaultyServer
from tests.rigs.ports import free_port

TICK_MS: Final = 200
"""So that sessions can be awaited: they end within 2 to 20 of them."""
_UP_WITHIN_S: Final = 60.0


class Ensemble(Protocol):
    """Something to connect to."""

    def connect(self) -> AbstractAsyncContextManager[ZooKeeper]: ...

    async def expire(self, session: ZooKeeper) -> None:
        """Ends this session; its client may not know yet."""
        ...


class Embedded:
    def __init__(self) -> None:
        self._server = FaultyServer(tick_ms=TICK_MS)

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
        return connected(ConnectSettings(hosts=hosts, session_timeout_ms=20 * TICK_MS))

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


@contextlib.contextmanager
def real_zookeeper(
    directory: pathlib.Path,
    *,
    users: Mapping[str, str] | None = None,
    release: str | None = None,
    tick_ms: int = TICK_MS,
    properties: Sequence[str] = (),
) -> Iterator[int]:
    """Runs one in a JVM; gives its port. `release`: another one than 3.8.4.

    `users`: passwords of those who may log in by SASL. `properties`: Java's, as `key=value`.
    """
    for program in ("java", "mvn"):
        if shutil.which(program) is None:
            if os.environ.get("TESTS_NO_SKIP"):
                pytest.fail(f"{program} is not installed, and nothing may be skipped here")
            pytest.skip(f"{program} is not installed")
    port = free_port()
    config = directory / "zoo.cfg"
    config.write_text(
        f"tickTime={tick_ms}\ndataDir={directory}\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
        "maxClientCnxns=0\nadmin.enableServer=false\n4lw.commands.whitelist=*\n"
    )
    command = [
        "java",
        *QUICK_START,
        "-Xmx256m",
        "-cp",
        class_path("3.9.2") if release is None else zookeeper_class_path(release),
    ]
    command += [f"-D{one}" for one in properties]
    if users is not None:
        jaas = directory / "jaas.conf"
        names = " ".join(f'user_{name}="{password}"' for name, password in users.items())
        jaas.write_text(
            f"Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required {names}; }};\n"
        )
        provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        command += [f"-Djava.security.auth.login.config={jaas}", f"-Dzookeeper.authProvider.1={provider}"]
    command += ["org.apache.zookeeper.server.ZooKeeperServerMain", str(config)]
    with (directory / "log").open("w") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        _wait_until_up(process, port, directory / "log")
        yield port
    finally:
        process.terminate()
        process.wait(10)


def _wait_until_up(process: "subprocess.Popen[bytes]", port: int, log: pathlib.Path) -> None:
    deadline = time.monotonic() + _UP_WITHIN_S
    while time.monotonic() < deadline and process.poll() is None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1) as one:
            one.sendall(b"isro")
            if one.recv(4) == b"rw":
                return
        time.sleep(0.05)
    pytest.fail(f"ZooKeeper does not start:\n{log.read_text()[-3000:]}")


@contextlib.asynccontextmanager
async def ours(directory: pathlib.Path) -> AsyncIterator[int]:
    async with running_server(directory, tick_ms=TICK_MS) as running:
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
