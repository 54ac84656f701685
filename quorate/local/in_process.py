"""A cluster whose nodes all live in this process and share its event loop: `quorate dev --in-process`.

They are complete nodes with their own directories, ports and elections; only the processes are missing. Killing one
cancels its tasks without notice to the others, which is as close to SIGKILL as a part of a process can get. They log to
one file, each line with its node's name.
"""

import contextlib
import os
from collections.abc import AsyncIterator
from typing import Final, TextIO, cast

import structlog
import trio

from quorate.admin.error_translation import as_explained
from quorate.broker.config import BrokerConfig
from quorate.broker.main import run_broker
from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.local.cluster import Cluster
from quorate.local.cluster_files import ClusterFiles, NodeFiles
from quorate.network.accepting import NODES_IN_PROCESS
from quorate.network.background import background_tasks
from quorate.server.config.node import NodeConfig
from quorate.server.log_sink import LogSink
from quorate.server.logs import configure_logs

LOG: Final = "nodes.log"

_log = structlog.get_logger("process")


class NodeTask:
    """A node that runs as tasks of this process. It implements `cluster.Node`."""

    def __init__(
        self, files: NodeFiles, nursery: trio.Nursery, log: TextIO | None = None, *, nodes: int = 1
    ) -> None:
        """Creates a stopped node.

        If `log` is None, logging is not reconfigured. `nodes` is the number of nodes that share the open file
        limit.
        """
        self.files = files
        self._log = log
        self._nodes = nodes
        self._nursery = nursery
        self._scope: trio.CancelScope | None = None
        self._stop = trio.Event()
        self._ended = trio.Event()
        self._last_output = ""
        self._stop_requested = False

    @property
    def name(self) -> str:
        return self.files.name

    @property
    def pid(self) -> int | None:
        return os.getpid() if self.running else None

    @property
    def running(self) -> bool:
        return self._scope is not None and not self._ended.is_set()

    @property
    def exited_unexpectedly(self) -> bool:
        return self._ended.is_set() and not self._stop_requested

    async def start(self) -> None:
        await trio.lowlevel.checkpoint()
        if self.running:
            return
        self._stop_requested = False
        self._stop, self._ended, self._scope = trio.Event(), trio.Event(), trio.CancelScope()
        self._nursery.start_soon(self._run_and_report, self._scope, self._stop, self._ended)

    def kill(self) -> None:
        self._stop_requested = True
        if self._scope is not None:
            self._scope.cancel()

    def terminate(self) -> None:
        self._stop_requested = True
        self._stop.set()

    async def wait(self) -> int:
        await self._ended.wait()
        return 1 if self._last_output else 0

    async def stop(self, within_s: float) -> int:
        if self._scope is None:
            return 0
        self.terminate()
        with trio.move_on_after(within_s):
            return await self.wait()
        self.kill()
        return await self.wait()

    def last_output(self) -> str:
        return self._last_output

    async def _run_and_report(self, scope: trio.CancelScope, stop: trio.Event, ended: trio.Event) -> None:
        self._last_output = ""
        structlog.contextvars.bind_contextvars(who=self.name)  # inherited by its child tasks
        NODES_IN_PROCESS.set(self._nodes)
        try:
            with scope:
                await self._run(stop)
        except Exception as error:  # noqa: BLE001 - the other nodes keep running
            self._last_output = as_explained(error).text()
            _log.error("node ended with an error", node=self.name, exc_info=error)
        finally:
            ended.set()

    async def _run(self, stop: trio.Event) -> None:
        if self.files.role == "controller":
            controller, warnings = ControllerConfig.load(self.files.config, {})
            self._begin_log(controller, warnings)
            await run_controller(controller, stop=stop)
        else:
            broker, warnings = BrokerConfig.load(self.files.config, {})
            self._begin_log(broker, warnings)
            await run_broker(broker, stop=stop)

    def _begin_log(self, config: NodeConfig, warnings: tuple[object, ...]) -> None:
        if self._log is not None:
            configure_logs(config, self._log)
        for warning in warnings:
            _log.warning(str(warning))


@contextlib.asynccontextmanager
async def running_in_process(files: ClusterFiles) -> AsyncIterator[Cluster[NodeTask]]:
    """Starts all nodes as tasks of this event loop, and always shuts them down at the end."""
    with (files.directory / LOG).open("ab") as file, LogSink(file.fileno()) as sink:
        log = cast(TextIO, sink)
        async with background_tasks() as nursery:
            cluster = Cluster(files, lambda node: NodeTask(node, nursery, log, nodes=len(files.nodes)))
            try:
                await cluster.start()
                yield cluster
            finally:
                with trio.CancelScope(shield=True):
                    await cluster.stop()
