"""A whole broker and a whole controller that run in the test's event loop, over loopback."""

import pathlib
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import attrs
import pytest
import trio

from quorate.broker.config import BrokerConfig
from quorate.broker.main import run_broker
from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.metadata.ids import Endpoint, NodeId
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, open_client
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.server.startup import Running
from tests.rigs.ports import free_port

BROKER, CONTROLLER = NodeId(1), NodeId(3001)
CLUSTER_ID = "abcdefghijklmnopqrstuA"
TIMEOUT_MS = 20_000
LONGEST_S = 40


@attrs.frozen
class NodeDirectories:
    """The directories of one controller and one broker, and the controller's port."""

    root: pathlib.Path
    port: int

    def controller(self, **settings: str) -> ControllerConfig:
        return ControllerConfig.of(
            {
                "process.roles": "controller",
                "node.id": str(CONTROLLER),
                "metadata.log.dir": str(self.root / "controller"),
                "listeners": f"CONTROLLER://127.0.0.1:{self.port}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.port}",
                "quorate.free.space.floor.bytes": "0",
                **{name.replace("_", "."): value for name, value in settings.items()},
            }
        )

    def broker(self, port: int = 0, **settings: str) -> BrokerConfig:
        return BrokerConfig.of(
            {
                "process.roles": "broker",
                "node.id": str(BROKER),
                "metadata.log.dir": str(self.root / "broker"),
                "listeners": f"PLAINTEXT://127.0.0.1:{port}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.port}",
                "quorate.free.space.floor.bytes": "0",
                **{name.replace("_", "."): value for name, value in settings.items()},
            }
        )


@pytest.fixture
def place(tmp_path: pathlib.Path) -> NodeDirectories:
    return formatted(tmp_path)


def formatted(tmp_path: pathlib.Path, cluster_id: str = CLUSTER_ID) -> NodeDirectories:
    """Formats both directories, as a separate quorum."""
    port = free_port()
    for name, node_id, is_controller in (("controller", CONTROLLER, True), ("broker", BROKER, False)):
        plan = FormatPlan(
            directory=tmp_path / name,
            cluster_id=cluster_id,
            node_id=node_id,
            listener="CONTROLLER",
            is_controller=is_controller,
            quorum=Quorum.STANDALONE if is_controller else Quorum.NONE,
            endpoint=Endpoint("CONTROLLER", "127.0.0.1", port) if is_controller else None,
        )
        format_directory(plan, random.Random(node_id + port))
    return NodeDirectories(tmp_path, port)


@asynccontextmanager
async def broker_running(config: BrokerConfig) -> AsyncIterator[Running]:
    """A broker that is stopped in order at the end of the block."""
    async with trio.open_nursery() as nursery:
        stop = trio.Event()
        yield await nursery.start(lambda task_status: run_broker(config, stop=stop, task_status=task_status))
        stop.set()


@asynccontextmanager
async def controller_running(place: NodeDirectories) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        stop = trio.Event()
        await nursery.start(
            lambda task_status: run_controller(place.controller(), stop=stop, task_status=task_status)
        )
        yield
        stop.set()


@asynccontextmanager
async def client_of(running: Running) -> AsyncIterator[ClusterClient]:
    endpoint = running.endpoints["PLAINTEXT"]
    async with open_client([Address(endpoint.host, endpoint.port)]) as client:
        yield client
