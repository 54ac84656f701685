"""The controllers of one side as processes: Kafka's, or those of any installation of Quorate."""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final, Protocol

import attrs
import trio

from benchmarks.kafka_controllers import LEVEL, controller_files, kafka_controllers, write_first_voters
from benchmarks.load import LoadFailed
from quorate.local.server_process import (
    ServerFiles,
    ServerProcess,
    node_settings,
    start_command,
)
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.network.ports import LOOPBACK, HeldPorts

VOTERS: Final = (1, 2, 3)
NEW_CONTROLLER: Final = 4
_SETTINGS: Final = {
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": "3600000",
    "quorate.early.fencing.enable": "false",  # the simulated brokers do not own the ports that they register
}
"""Only the phases move leaders and fence brokers."""


class Side(Protocol):
    """An implementation of the controllers."""

    async def format(self, quorum: Quorum, ids: Sequence[int]) -> Sequence[ServerProcess]:
        """Formats the directories of all voters, or of the new controller. The processes do not run yet."""
        ...


class Quorum:
    """The voters, and the port of a new controller."""

    def __init__(
        self, side: Side, directory: pathlib.Path, settings: Mapping[str, str], voters: Sequence[int] = VOTERS
    ) -> None:
        rng = random.Random()
        self.voters = voters
        self.settings = {**_SETTINGS, **settings}
        self.side = side
        self.directory = directory
        self.cluster_id = uuid_to_text(random_uuid(rng))
        with HeldPorts() as held:
            self.ports = {id: held.reserve(rng) for id in (*voters, NEW_CONTROLLER)}
        self.nodes: dict[int, ServerProcess] = {}
        self._started: set[int] = set()

    @property
    def bootstrap_servers(self) -> str:
        return ",".join(f"{LOOPBACK}:{self.ports[id]}" for id in self.voters)

    def pids(self) -> dict[int, int]:
        """Of the running controllers, by node id."""
        return {id: pid for id, node in self.nodes.items() if (pid := node.pid) is not None}

    def node_directory(self, id: int) -> pathlib.Path:
        return controller_files(self.directory, id, self.ports[id]).home

    async def format(self, ids: Sequence[int], side: Side | None = None) -> None:
        """Formats controllers of the quorum's own side, or of another one."""
        self.nodes.update(zip(ids, await (side or self.side).format(self, ids), strict=True))

    async def start(self, ids: Sequence[int]) -> None:
        for id in ids:
            await self.nodes[id].start()
            self._started.add(id)

    async def kill(self, ids: Sequence[int]) -> None:
        self._started.difference_update(ids)
        for id in ids:
            self.nodes[id].kill()
        for id in ids:
            await self.nodes[id].wait()

    @contextlib.asynccontextmanager
    async def watched(self) -> AsyncIterator[trio.Nursery]:
        """Fails the block if a controller exits. At its end, it cancels the tasks and kills all controllers."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch)
                yield nursery
                nursery.cancel_scope.cancel()
        finally:
            with trio.CancelScope(shield=True):
                await self.kill(list(self.nodes))

    async def _watch(self) -> None:
        """Raises: LoadFailed: a controller has exited."""
        while True:
            await trio.sleep(1)
            for node in [self.nodes[id] for id in self._started]:
                if node.exited_unexpectedly:
                    output = "\n".join(node.lines()[-20:])
                    raise LoadFailed(f"{node.name} has exited with code {await node.wait()}:\n{output}")


@attrs.frozen
class Kafka:
    """Kafka controllers. The new controller finds the quorum through bootstrap servers."""

    class_path: str
    heap: str
    is_dynamic: bool = False
    level: int = LEVEL
    """The metadata.version."""

    async def format(self, quorum: Quorum, ids: Sequence[int]) -> Sequence[ServerProcess]:
        settings = dict(quorum.settings)
        are_voters = set(ids) <= set(quorum.voters)
        if self.is_dynamic or not are_voters:
            settings.setdefault("controller.quorum.voters", "")
            settings["controller.quorum.bootstrap.servers"] = quorum.bootstrap_servers
        ports = {id: quorum.ports[id] for id in ids}
        flags = (f"-Xmx{self.heap}", "-XX:+ExitOnOutOfMemoryError")
        nodes = kafka_controllers(
            quorum.directory, self.class_path, quorum.cluster_id, ports, settings, flags, self.level
        )
        if self.is_dynamic and are_voters:
            write_first_voters(nodes, self.level)
        return nodes


@attrs.frozen
class Quorate:
    """An installation, which also formats its own directories."""

    command: Sequence[str]
    level: int = LEVEL
    """The metadata.version."""

    async def format(self, quorum: Quorum, ids: Sequence[int]) -> Sequence[ServerProcess]:
        rng = random.Random()
        voters = ",".join(
            f"{id}@{LOOPBACK}:{quorum.ports[id]}:{uuid_to_text(random_uuid(rng))}" for id in ids
        )
        options = [
            f"--cluster-id={quorum.cluster_id}",
            f"--release-version={self.level}",
            "--no-initial-controllers" if NEW_CONTROLLER in ids else f"--initial-controllers={voters}",
        ]
        configured = [_write_config(quorum, id) for id in ids]
        async with trio.open_nursery() as nursery:
            for files in configured:
                nursery.start_soon(self._format_node, files, options)
        return [
            ServerProcess(files, start_command("controller", files.config, self.command))
            for files in configured
        ]

    async def _format_node(self, files: ServerFiles, options: Sequence[str]) -> None:
        formatter = ServerProcess(files, [*self.command, "storage", "format", str(files.config), *options])
        try:
            await formatter.start()
            code = await formatter.wait()
        finally:
            with trio.CancelScope(shield=True):  # another node's failure cancels this one
                await formatter.stop()
        if code:
            raise LoadFailed("\n".join([f"{files.name} could not be formatted:", *formatter.lines()]))


def _write_config(quorum: Quorum, id: int) -> ServerFiles:
    files = controller_files(quorum.directory, id, quorum.ports[id])
    own = {
        "controller.quorum.bootstrap.servers": quorum.bootstrap_servers,
        "metadata.log.dir": str(files.data),
    }
    files.write({**node_settings("controller", files), **own, **quorum.settings})
    return files
