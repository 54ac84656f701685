"""Kafka brokers crash with JBOD, during a controller failover and after a listener has changed.

A producer with acks=all runs throughout, and each acknowledged message must be stored and consumed exactly once.
"""

import contextlib
import pathlib
import re
from collections.abc import AsyncIterator
from typing import Final

import attrs
import pytest
import trio

from quorate.controller.engine.events import PortState
from quorate.controller.port_probes import probe_port
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from quorate.network.addresses import Address
from tests.e2e.conftest import needs
from tests.e2e.early_fencing.cluster import ProbedCluster
from tests.e2e.kafka.messages import Stream
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell
from tests.rigs.nodes import Kind, Node

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

_TOPIC: Final = "orders"
_PARTITIONS: Final = 6
_CELL: Final = Cell(controller_kind=Kind.QUORATE, controllers=1, brokers=3)


@pytest.fixture(autouse=True)
def java() -> None:
    needs("java")
    needs("mvn")


@contextlib.asynccontextmanager
async def checked_traffic(cluster: ProbedCluster) -> AsyncIterator[Stream]:
    shape = ("--partitions", _PARTITIONS, "--replication-factor", 3, "--config", "min.insync.replicas=2")
    await cluster.quorate("topics", "create", "--topic", _TOPIC, *shape, *manual.reach(cluster))
    with Stream(cluster.bootstrap, _TOPIC, _PARTITIONS, per_second=20) as stream:
        await until_healthy(cluster, stream)
        yield stream
        await until_writable(cluster, stream)
    await trio.to_thread.run_sync(stream.check)


async def until_writable(cluster: ProbedCluster, stream: Stream) -> None:
    start = len(stream.acknowledged)

    def have_all_acknowledged() -> bool:
        numbers = [int(value.removeprefix("m")) for value in stream.acknowledged[start:]]
        return len({number % _PARTITIONS for number in numbers}) == _PARTITIONS

    await cluster.until(have_all_acknowledged, "every partition acknowledges a message")


async def until_in_isrs(cluster: ProbedCluster, broker: Node, count: int) -> None:
    request = MetadataRequest(topics=(MetadataRequestTopic(name=_TOPIC),), allow_auto_topic_creation=False)

    async def matches() -> bool:
        response = await cluster.ask(broker, request)
        partitions = () if response is None else response.topics[0].partitions
        return sum(broker.id in partition.isr_nodes for partition in partitions) == count

    await cluster.until(matches, f"{broker} is in {count} ISRs")


async def until_healthy(cluster: ProbedCluster, stream: Stream) -> None:
    """Waits until every broker is in sync, leads partitions and can be fenced early."""
    for broker in cluster.brokers:
        await until_in_isrs(cluster, broker, _PARTITIONS)
    election = ("--election-type", "preferred", "--all-topic-partitions")
    await cluster.quorate("partitions", "elect-leaders", *election, *manual.reach(cluster))
    await cluster.until_availability(available=3)
    await until_writable(cluster, stream)


async def until_port(cluster: ProbedCluster, address: Address, state: PortState) -> None:
    async def matches() -> bool:
        return await probe_port(address.host, address.port) is state

    await cluster.until(matches, f"a connection to {address} is {state.name.lower()}")


def refusing_ports(cluster: ProbedCluster) -> set[int]:
    """Returns the ports that the log line of the last early fence lists."""
    lists = re.findall(
        r"refuses connections on port (.*) its ISR peers", "\n".join(cluster.voters[0].lines())
    )
    return set(map(int, re.findall(r"\d+", lists[-1])))


async def test_a_jbod_broker_is_fenced_early_with_intact_disks_and_with_a_failed_one(
    tmp_path: pathlib.Path,
) -> None:
    # A broker notices a failed directory when it writes this checkpoint.
    settings = {"replica.high.watermark.checkpoint.interval.ms": "1000"}
    async with ProbedCluster(tmp_path, attrs.evolve(_CELL, log_dirs=2, broker_settings=settings)) as cluster:
        await cluster.start()
        victim = cluster.brokers[0]
        async with checked_traffic(cluster) as stream:
            await cluster.crash_and_await_fence(victim)
            await until_writable(cluster, stream)
            await victim.start()
            await until_healthy(cluster, stream)

            disk = victim.files.home / "data-1"
            lost_replicas = len(list(disk.glob(f"{_TOPIC}-*")))
            assert 0 < lost_replicas < _PARTITIONS
            disk.rename(disk.with_name("failed"))
            disk.touch()
            await until_in_isrs(cluster, victim, _PARTITIONS - lost_replicas)
            described = await cluster.try_quorate("brokers", "describe", "--json", *manual.reach(cluster))
            states = [broker["early_fencing"] for broker in described.json()["brokers"]]
            assert states[1:] == ["small-isr", "small-isr"]

            await cluster.crash_and_await_fence(victim)


async def test_a_crash_during_a_controller_failover_waits_for_the_session_and_a_later_one_does_not(
    tmp_path: pathlib.Path,
) -> None:
    cell = attrs.evolve(_CELL, controllers=3, settings={"broker.session.timeout.ms": "30000"})
    async with ProbedCluster(tmp_path, cell) as cluster:
        await cluster.start()
        first, second, _ = cluster.brokers
        async with checked_traffic(cluster) as stream:
            await (await cluster.leader()).crash()
            await first.crash()

            assert await cluster.until(cluster.fenced_ids, f"{first} is fenced") == {first.id}
            await cluster.until_metric("quorate_controller_sessions_expired_total", 1)
            await cluster.until_metric("quorate_controller_early_fences_total", 0)
            await until_writable(cluster, stream)
            await first.start()
            await until_healthy(cluster, stream)

            await cluster.crash_and_await_fence(second)


async def test_a_broker_that_restarts_with_another_port_is_fenced_early(tmp_path: pathlib.Path) -> None:
    async with ProbedCluster(tmp_path, _CELL) as cluster:
        await cluster.start()
        victim = cluster.brokers[0]
        async with checked_traffic(cluster) as stream:
            await victim.stop()
            await cluster.until_availability(inactive=1)
            victim.move_to(cluster.new_place(victim.id))
            cluster.configure(victim)
            await victim.start()
            await until_healthy(cluster, stream)

            await cluster.crash_and_await_fence(victim)

            assert refusing_ports(cluster) == {victim.place.port}


async def test_a_broker_whose_listeners_change_dynamically_is_fenced_early(tmp_path: pathlib.Path) -> None:
    """A Kafka broker keeps its registration, so it goes on advertising a port that it has closed."""
    async with ProbedCluster(tmp_path, _CELL) as cluster:
        await cluster.start(with_brokers=False)
        victim = cluster.brokers[0]
        external, old, new = (cluster.address_of(victim, name) for name in ("EXTERNAL", "OLD", "NEW"))
        internal = f"PLAINTEXT://{victim.place.address}"
        kept = f"{internal},EXTERNAL://{external}"
        names = ("CONTROLLER", "PLAINTEXT", "EXTERNAL", "OLD", "NEW")
        # Kafka refuses to remove an advertised listener, so another one advertises the port that will close.
        victim.override(
            {
                "listeners": f"{kept},OLD://{old}",
                "advertised.listeners": f"{internal},EXTERNAL://{old}",
                "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in names),
            }
        )
        for broker in cluster.brokers:
            await broker.start()
        await cluster.ready()
        alter = (
            "--bootstrap-server",
            victim.place.advertised,
            "--alter",
            "--broker",
            str(victim.id),
            "--add-config",
        )
        async with checked_traffic(cluster):
            refusal = await cluster.try_tool("kafka-configs", *alter, f"listeners=[{internal}]")
            assert "a subset of the ones defined in listeners" in refusal.output
            await cluster.tool("kafka-configs", *alter, f"listeners=[{kept},NEW://{new}]")
            await until_port(cluster, new, PortState.ACCEPTED)
            await until_port(cluster, old, PortState.REFUSED)
            note = f"no longer accepts probes on port {old.port}"
            await cluster.until(lambda: cluster.voters[0].has_logged(note), "the controller forgets the port")
            assert await cluster.fenced_ids() == set()

            await cluster.crash_and_await_fence(victim)

            assert refusing_ports(cluster) == {victim.place.port}
