"""Launches and controls a cluster of real processes on loopback.

`quorate dev`, `quorate demo`, the end-to-end tests and the benchmarks use `running`. `quorate.testing` has its own
launcher, which uses `NodeProcess`.

    with HeldPorts() as ports:
        files = lay_out(directory, ports, random.Random())
        async with running(files) as cluster:
            await cluster.ready(within_s=10)
            cluster.node(1).kill()

Each node is `quorate controller start` or `quorate broker start` in a process and session of its own: Ctrl-C in a
terminal reaches only the launcher, which then shuts them down. A node's stdin is a pipe from the launcher: if the
launcher is killed, the pipe closes and the node shuts itself down.
"""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Any, Final, Protocol

import trio

from quorate.local.child_process import ChildProcess, Files
from quorate.local.cluster_files import ClusterFiles, NodeFiles
from quorate.local.readiness import Readiness, poll_readiness, wait_until_ready
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId
from quorate.metadata.reporting import Announce

QUORATE: Final = (sys.executable, "-P", "-m", "quorate")
"""The command that runs this installation. With -P, nothing is imported from the current directory."""
STOP_AT_EOF: Final = "--stop-at-eof"
STOP_WITHIN_S: Final = 20.0
"""How long a graceful shutdown may take before the process is killed."""
_LAST_LINES: Final = 12


class Node(Protocol):
    """The interface through which a launcher controls a node, whether that runs as a process or as a task."""

    files: NodeFiles

    @property
    def name(self) -> str: ...

    @property
    def pid(self) -> int | None:
        """The pid of the process, or None if it is not running."""
        ...

    @property
    def running(self) -> bool: ...

    @property
    def exited_unexpectedly(self) -> bool:
        """Whether it has exited although this launcher did not stop it."""
        ...

    async def start(self) -> None:
        """Starts it unless it is running. `Cluster.ready` waits until it is ready."""
        ...

    def kill(self) -> None:
        """Kills the node without a graceful shutdown."""
        ...

    def terminate(self) -> None:
        """Requests a controlled shutdown."""
        ...

    async def wait(self) -> int:
        """Waits for the exit, and returns the exit code or the negated signal number."""
        ...

    async def stop(self, within_s: float) -> int:
        """Shuts it down, or kills it after the timeout."""
        ...

    def last_output(self) -> str:
        """Returns the last lines of the node's output."""
        ...


def isolated_environment() -> dict[str, str]:
    """Returns the environment without QUORATE_* variables, which are meant for the user's own nodes and clusters."""
    return {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}


class QuorateProcess[AnyFiles: Files](ChildProcess[AnyFiles]):
    """A child process that runs this installation of Quorate. It exits with its launcher, because its stdin is a
    pipe.
    """

    stop_within_s = STOP_WITHIN_S
    _stdin = subprocess.PIPE

    def _environment(self) -> dict[str, str]:
        return isolated_environment()

    async def start(self) -> None:
        if not self.running:
            await self._release_process()
            await super().start()

    async def wait(self) -> int:
        code = await super().wait()
        await self._release_process()
        return code

    def last_output(self) -> str:
        """Returns the last lines of the node's output."""
        return "\n".join(self.lines()[-_LAST_LINES:])

    async def _release_process(self) -> None:
        process, self._process = self._process, None
        if process is not None and process.stdin is not None:
            await process.stdin.aclose()


class NodeProcess(QuorateProcess[NodeFiles]):
    """One node and, while it runs, its process. `Cluster.ready` waits until it is ready."""

    def _command(self) -> list[str]:
        return [*command(self.files), STOP_AT_EOF]


class Cluster[NodeOfCluster: Node]:
    """Starts, watches and stops the nodes of a local cluster. `running` creates it."""

    def __init__(self, files: ClusterFiles, make_node: Callable[[NodeFiles], NodeOfCluster]) -> None:
        self.files = files
        self.nodes = {node.id: make_node(node) for node in files.nodes}
        self._client_security = files.client_security()

    @property
    def controllers(self) -> list[NodeOfCluster]:
        return [self.nodes[files.id] for files in self.files.controllers]

    @property
    def brokers(self) -> list[NodeOfCluster]:
        return [self.nodes[files.id] for files in self.files.brokers]

    def node(self, id: int) -> NodeOfCluster:
        return self.nodes[NodeId(id)]

    async def start(self) -> None:
        """Starts every node that is not running."""
        for node in self.nodes.values():
            await node.start()

    async def ready(self, *, within_s: float) -> Readiness:
        """Waits until there is an active controller, and all running controllers and brokers are ready.

        Asks the nodes over the client protocol.

        Raises:
            Refused: a node's process has exited.
            TimedOut: timeout; the text says what was missing.
        """
        return await wait_until_ready(self._poll, within_s=within_s, directory=self.files.directory)

    async def stop(self) -> None:
        """Stops the brokers, then the controllers, because a broker's controlled shutdown needs a controller."""
        for role in (self.brokers, self.controllers):
            await _stop_all(role)

    def kill_all(self) -> None:
        """Kills all nodes at once."""
        for node in self.nodes.values():
            node.kill()

    async def _poll(self) -> Readiness:
        readiness = await poll_readiness(
            self._running_files(self.controllers), self._running_files(self.brokers), self._client_security
        )
        for (
            node
        ) in self.nodes.values():  # even if all responses are good: a node that has exited got no request
            if node.exited_unexpectedly:
                raise exit_error(node, await node.wait())
        return readiness

    @staticmethod
    def _running_files(nodes: Iterable[Node]) -> list[NodeFiles]:
        return [node.files for node in nodes if node.running]


def exit_error(node: Node | QuorateProcess[Any], code: int) -> Refused:
    """The error for a node that exited without being stopped."""
    start = f"quorate {node.files.role} start {shlex.quote(str(node.files.config))}"
    if code == 0:
        return Refused(f"{node.name} has shut down cleanly. To restart it: {start}")
    if code < 0:
        name = signal.Signals(-code).name
        return Refused(f"{node.name} was killed by {name}.", remedy=f"restart it with: {start}")
    return Refused(
        f"{node.name} has exited with code {code}.",
        where=str(node.files.log),
        why=f"its last output:\n{node.last_output()}",
        remedy=f"fix the error, then restart it with: {start}",
    )


@contextlib.asynccontextmanager
async def running(files: ClusterFiles) -> AsyncIterator[Cluster[NodeProcess]]:
    """Starts all nodes, and always shuts them down at the end."""
    cluster = Cluster(files, NodeProcess)
    try:
        await cluster.start()
        yield cluster
    finally:
        with trio.CancelScope(shield=True):
            await cluster.stop()


async def stop_on_signals(
    signals: AsyncIterator[int], stopping: trio.CancelScope, nodes: Iterable[Node | ChildProcess[Any]]
) -> None:
    """The first signal cancels `stopping`; the second one kills the nodes."""
    async for _ in signals:
        if stopping.cancel_called:
            for node in nodes:
                node.kill()
        stopping.cancel()


async def report_exits[Launched: Node | ChildProcess[Any]](
    nodes: Iterable[Launched], message: Callable[[Launched, int], Refused], announce: Announce
) -> None:
    """Reports nodes that exit; the others keep running. Never returns."""

    async def watch(node: Launched) -> None:
        code = await node.wait()
        announce(message(node, code).text())

    async with trio.open_nursery() as nursery:
        for node in nodes:
            nursery.start_soon(watch, node)
        await trio.sleep_forever()


async def _stop_all(nodes: Sequence[Node]) -> None:
    async with trio.open_nursery() as nursery:
        for node in nodes:
            nursery.start_soon(node.stop, STOP_WITHIN_S)


def command(files: NodeFiles) -> list[str]:
    """The command that starts a node."""
    return [*QUORATE, files.role, "start", str(files.config)]
