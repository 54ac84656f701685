"""/livez and /readyz of whole nodes. tests/deploy has the controller that loses its majority."""

import contextlib
import random
from collections.abc import AsyncIterator
from functools import partial

import attrs
import trio

from quorate.broker.main import run_broker
from quorate.controller.handlers.policy_checks import NO_POLICIES
from quorate.controller.main import run_controller
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.server.config.settings import RawSettings
from quorate.zookeeper.embedded import EmbeddedServer
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper_mode.broker import run_zookeeper_broker
from quorate.zookeeper_mode.node import controller_factory, zookeeper_node
from tests.broker.running_nodes import NodeDirectories, place
from tests.e2e.scraping import HERE, LONGEST_S, ask, running

__all__ = ["place"]


async def answers(address: Address, path: str, status: int) -> str:
    """Waits for that status, and returns the body."""
    with trio.fail_after(LONGEST_S):
        while True:
            found, _, body = await trio.to_thread.run_sync(ask, address, "GET", path)
            if found == status:
                return body


async def test_a_broker_is_ready_from_its_unfencing_to_its_shutdown(
    place: NodeDirectories, nursery: trio.Nursery
) -> None:
    stop = trio.Event()
    broker = await nursery.start(
        partial(run_broker, attrs.evolve(place.broker(), metrics_listener=HERE), stop=stop)
    )
    assert await answers(broker.metrics, "/livez", 200) == "[+]ping ok\nlivez check passed\n"
    assert "not registered" in await answers(broker.metrics, "/readyz", 503)

    async with running(run_controller, place.controller()) as controller:
        assert "[+]quorum ok" in await answers(controller.metrics, "/readyz", 200)
        await answers(broker.metrics, "/readyz", 200)
    await answers(broker.metrics, "/readyz", 200)

    stop.set()
    assert "[-]shutdown failed" in await answers(broker.metrics, "/readyz", 503)


async def test_a_broker_in_zookeeper_mode_is_alive_without_zookeeper(nursery: trio.Nursery) -> None:
    connecting, reachable, session = trio.Event(), trio.Event(), EmbeddedServer().connect(600_000)

    @contextlib.asynccontextmanager
    async def connect() -> AsyncIterator[ZooKeeper]:
        connecting.set()
        await reachable.wait()
        yield session

    with HeldPorts() as ports:
        address = Address(LOOPBACK, ports.reserve(random.Random()))
        settings = {
            "broker.id": "1",
            "zookeeper.connect": "embedded:2181",
            "listeners": "PLAINTEXT://127.0.0.1:0",
            "quorate.metrics.listener": str(address),
        }
        node, _ = zookeeper_node(RawSettings.of(settings))
        run = partial(run_zookeeper_broker, stop=trio.Event())
        nursery.start_soon(run, node.broker, connect, controller_factory(node, NO_POLICIES))
        await connecting.wait()

    await answers(address, "/livez", 200)
    await answers(address, "/metrics", 200)
    assert "[-]state failed" in await answers(address, "/readyz", 503)
    reachable.set()
    await answers(address, "/readyz", 200)
    session.close()
    assert "[-]registration failed" in await answers(address, "/readyz", 503)
