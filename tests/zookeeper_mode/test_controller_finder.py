"""How a broker in ZooKeeper mode finds the controller."""

import trio
from trio.testing import MockClock

from quorate.metadata.ids import Endpoint, Epoch, NodeId
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.zookeeper.embedded import EmbeddedServer
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.nodes import (
    BrokerListener,
    BrokerZnode,
    ControllerZnode,
    encode_broker,
    encode_controller,
)
from quorate.zookeeper_mode.controller_finder import ControllerFinder
from quorate.zookeeper_mode.migrating_broker import QuorumFollower


class Found:
    """The controllers that a finder reported, newest last."""

    def __init__(self) -> None:
        self.reported: list[LeaderAndEpoch] = []
        self._more = trio.Event()

    def __call__(self, leader: LeaderAndEpoch) -> None:
        self.reported.append(leader)
        self._more.set()

    @property
    def last(self) -> tuple[int | None, Endpoint | None]:
        return self.reported[-1].leader_id, self.reported[-1].endpoint

    async def until(self, leader: int | None) -> None:
        while not self.reported or self.reported[-1].leader_id != leader:
            self._more = trio.Event()
            await self._more.wait()


def controller_data(broker_id: int, kraft_epoch: int = -1) -> bytes:
    return encode_controller(ControllerZnode(broker_id=broker_id, timestamp_ms=0, kraft_epoch=kraft_epoch))


def broker(broker_id: int) -> bytes:
    listeners = (
        BrokerListener(name="EXT", host="ext", port=1000 + broker_id, security_protocol="SSL"),
        BrokerListener(name="INT", host="int", port=2000 + broker_id, security_protocol="PLAINTEXT"),
    )
    return encode_broker(BrokerZnode(listeners=listeners, rack=None, features={}, timestamp_ms=0))


async def cluster() -> EmbeddedServer:
    server = EmbeddedServer()
    session = server.connect()
    await session.create("/brokers")
    await session.create(paths.BROKER_IDS)
    for broker_id in (1, 2):
        await session.create(f"{paths.BROKER_IDS}/{broker_id}", broker(broker_id))
    return server


async def test_finder_reports_the_inter_broker_endpoint(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    server, found = await cluster(), Found()
    await server.connect().create(paths.CONTROLLER, controller_data(2))
    nursery.start_soon(ControllerFinder(server.connect(), "INT", found).run)
    await found.until(2)

    assert found.last == (2, Endpoint("INT", "int", 2002))


async def test_finder_reports_a_higher_epoch_for_each_claim(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """Requests that were sent to the former controller must not wait for a response of the next."""
    server, found = await cluster(), Found()
    session = server.connect()
    nursery.start_soon(ControllerFinder(server.connect(), "INT", found).run)
    await found.until(None)
    await session.create(paths.CONTROLLER, controller_data(1))
    await found.until(1)
    first = found.reported[-1]
    await session.delete(paths.CONTROLLER)
    await found.until(None)
    await session.create(paths.CONTROLLER, controller_data(1))
    await found.until(1)

    assert found.reported[-1].epoch > first.epoch


async def test_finder_waits_for_the_controllers_registration(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    server, found = await cluster(), Found()
    session = server.connect()
    await session.create(paths.CONTROLLER, controller_data(3))
    nursery.start_soon(ControllerFinder(server.connect(), "INT", found).run)
    await found.until(None)
    await session.create(f"{paths.BROKER_IDS}/3", broker(3))
    with trio.fail_after(1):
        await found.until(3)


async def test_finder_follows_the_quorum_while_it_holds_the_controller_znode(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    server, found = await cluster(), Found()
    session = server.connect()
    quorum = QuorumFollower((), "CONTROLLER", "test", None)
    await session.create(paths.CONTROLLER, controller_data(1))
    nursery.start_soon(ControllerFinder(server.connect(), "INT", found, quorum=quorum).run)
    await found.until(1)
    active = LeaderAndEpoch(Epoch(1), NodeId(3000), Endpoint("CONTROLLER", "c", 9093))
    quorum.set_active(active)
    await trio.sleep(1)
    assert found.last[0] == 1  # the quorum has not taken over yet

    await session.delete(paths.CONTROLLER)
    await session.create(paths.CONTROLLER, controller_data(3001, kraft_epoch=4))
    await found.until(3000)
    quorum.set_active(LeaderAndEpoch(Epoch(2), NodeId(3001), Endpoint("CONTROLLER", "d", 9093)))
    await found.until(3001)

    await session.delete(paths.CONTROLLER)
    await session.create(paths.CONTROLLER, controller_data(2))
    await found.until(2)


async def test_a_broker_that_does_not_migrate_finds_no_controller_once_a_quorum_has_taken_over(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    server, found = await cluster(), Found()
    session = server.connect()
    await session.create(paths.CONTROLLER, controller_data(1))
    nursery.start_soon(ControllerFinder(server.connect(), "INT", found).run)
    await found.until(1)
    await session.set(paths.CONTROLLER, controller_data(3000, kraft_epoch=4))
    await found.until(None)
