"""Three members with Apache's default timeouts, and their faults. TESTS_ZOOKEEPER=apache runs the control."""

import contextlib
import os
import pathlib
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from kazoo.client import KazooClient

from tests.rigs import zookeeper_servers
from tests.rigs.fork_server import forking
from tests.rigs.sizes import FULL
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S, Server

_COMMANDS: Final = {"quorate": zookeeper_servers.quorate, "apache": zookeeper_servers.apache}


class Members:
    def __init__(self, members: list[Server]) -> None:
        self.all: Final = members
        self.hosts: Final = ",".join(one.address for one in members)

    def leader(self) -> Server:
        """Waits until one leads."""
        leaders: list[Server] = []

        def one_leads() -> bool:
            leaders[:] = [one for one in self.all if one.mode() == "leader"]
            return len(leaders) == 1

        wait_until(one_leads, "no member leads")
        return leaders[0]

    def follower(self) -> Server:
        leader = self.leader()
        return next(one for one in self.all if one is not leader)

    def fail_over(self) -> None:
        """Kills the leader, and restarts it once another member leads. Returns when all serve."""
        killed = self.leader()
        killed.kill()
        self.leader()
        killed.start()
        self._wait_until_all_serve()

    def hang_leader(self, seconds: float) -> None:
        """Freezes the leader; its connections stay open. Returns when all serve."""
        frozen = self.leader()
        frozen.send_signal(signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            frozen.send_signal(signal.SIGCONT)
        self._wait_until_all_serve()

    @contextlib.contextmanager
    def kazoo(self) -> Iterator[KazooClient]:
        """A new session at the leader, which has seen every acknowledged write."""
        client = KazooClient(self.leader().address, timeout=40)
        client.start(WITHIN_S)
        try:
            client.sync("/")
            yield client
        finally:
            client.stop()
            client.close()

    def _wait_until_all_serve(self) -> None:
        for one in self.all:
            one.wait_until_serving()


@contextlib.contextmanager
def running(
    directory: pathlib.Path, settings: Callable[[int], Mapping[str, object]] = lambda id: {}
) -> Iterator[Members]:
    command = _COMMANDS[os.environ.get("TESTS_ZOOKEEPER", "quorate")]
    # Clients wait for a killed member, so it is restarted by a fork also at full size.
    quick_starts = forking(even_at_full_size=True) if FULL else contextlib.nullcontext()
    with quick_starts, zookeeper_servers.ensemble(directory, command, settings) as members:
        yield Members(members)
