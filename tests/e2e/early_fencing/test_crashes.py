"""Real brokers are fenced early after a crash, and do not complain about the probes before it."""

import pathlib
import re
from typing import Final

import pytest
import trio

from tests.e2e.conftest import needs
from tests.e2e.early_fencing.cluster import SECURE_PROTOCOLS, ProbedCluster
from tests.e2e.kafka.cluster import NEWEST, OLDEST
from tests.e2e.kafka.messages import everything, produce
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell
from tests.e2e.mixed.elections import hand_over
from tests.e2e.mixed.judge import Judge
from tests.e2e.mixed.writes import Writes
from tests.rigs.cluster import JOINING
from tests.rigs.nodes import Kind, Node

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_TOPIC: Final = "orders"
_PARTITIONS: Final = 6
_FAILED_AUTHENTICATIONS: Final = "metric failed-authentication-total "
_COMPLAINT: Final = re.compile(
    r"Failed authentication|(WARN|ERROR) \S*\.network\.|\[(warning|error) *\].*(TLS|SASL|authenticat|connection from)"
)
"""Matches what the listeners of Kafka brokers and of lightweight brokers log about a bad connection."""


@pytest.fixture(autouse=True)
def java() -> None:
    needs("java")
    needs("mvn")


def complaints(broker: Node) -> list[str]:
    return [line for line in broker.lines() if _COMPLAINT.search(line)]


def failed_authentications(broker: Node) -> int:
    samples = [line for line in broker.lines() if line.startswith(_FAILED_AUTHENTICATIONS)]
    return int(samples[-1].removeprefix(_FAILED_AUTHENTICATIONS))


async def fail_a_handshake(cluster: ProbedCluster, broker: Node) -> None:
    """Sends plaintext to the TLS listener, and waits until the broker has logged that."""
    address = cluster.address_of(broker, "SSL")
    async with await trio.open_tcp_stream(address.host, address.port) as stream:
        await stream.send_all(b"this is not a TLS handshake")
        await cluster.until(lambda: complaints(broker), f"{broker} logs the failed handshake")


async def check_messages_survive_a_crash(cluster: ProbedCluster) -> None:
    """Kills a Kafka broker between two series of acks=all writes to partitions with a replica on each broker."""
    shape = ("--partitions", _PARTITIONS, "--replication-factor", len(cluster.brokers))
    await cluster.quorate("topics", "create", "--topic", _TOPIC, *shape, *manual.reach(cluster))
    values = [f"{number:03}" for number in range(200)]
    await trio.to_thread.run_sync(produce, cluster.bootstrap, _TOPIC, values[:100])
    await cluster.until_availability(available=len(cluster.brokers))

    await cluster.crash_and_await_fence(cluster.brokers[0])

    await trio.to_thread.run_sync(produce, cluster.bootstrap, _TOPIC, values[100:])
    assert sorted(await trio.to_thread.run_sync(everything, cluster.bootstrap, _TOPIC, _PARTITIONS)) == values


def check_all_listeners_were_probed(cluster: ProbedCluster, broker: Node) -> None:
    """The log line of an early fence lists the ports that had accepted a probe."""
    (line,) = [line for line in cluster.voters[0].lines() if f"fence broker {broker.id} early" in line]
    for protocol in SECURE_PROTOCOLS:
        assert str(cluster.address_of(broker, protocol).port) in line


@pytest.mark.parametrize(
    ("version", "level"), [(NEWEST, 33), pytest.param(OLDEST, 21, marks=pytest.mark.full)]
)
async def test_a_kafka_broker_ignores_probes_and_is_fenced_early_after_a_crash(
    tmp_path: pathlib.Path, version: str, level: int
) -> None:
    cell = Cell(
        version=version, level=level, controller_kind=Kind.QUORATE, controllers=1, brokers=2, is_secured=True
    )
    async with ProbedCluster(tmp_path, cell) as cluster:
        await cluster.start()
        victim, survivor = cluster.brokers

        await check_messages_survive_a_crash(cluster)

        check_all_listeners_were_probed(cluster, victim)
        for broker in cluster.brokers:
            assert (complaints(broker), failed_authentications(broker)) == ([], 0)
        # Both checks notice a real failure.
        await fail_a_handshake(cluster, survivor)
        await cluster.until(lambda: failed_authentications(survivor) == 1, "the failure is counted")


@pytest.mark.full
async def test_a_lightweight_broker_ignores_probes_and_is_fenced_early_after_a_crash(
    tmp_path: pathlib.Path,
) -> None:
    async with ProbedCluster(
        tmp_path, Cell(controller_kind=Kind.QUORATE, controllers=1, is_secured=True)
    ) as cluster:
        await cluster.start()
        victim, survivor = (cluster.new_node(Kind.LIGHTWEIGHT, cluster.new_place(id)) for id in (101, 102))
        await cluster.launch(victim, JOINING)
        await cluster.launch(survivor, JOINING)
        await cluster.until_availability(available=2)

        await cluster.crash_and_await_fence(victim)

        check_all_listeners_were_probed(cluster, victim)
        assert complaints(victim) + complaints(survivor) == []
        await fail_a_handshake(cluster, survivor)


@pytest.mark.full
@pytest.mark.parametrize("version", [NEWEST, OLDEST])
async def test_a_quorate_leader_of_kafka_voters_fences_a_crashed_broker_early(
    tmp_path: pathlib.Path, version: str
) -> None:
    async with ProbedCluster(tmp_path, Cell(version=version, brokers=3)) as cluster:
        await cluster.start(with_brokers=False)
        for broker in cluster.brokers:
            await broker.start()
        await cluster.ready()
        leader = await cluster.leader()
        successor = await manual.replace(
            cluster, next(voter for voter in cluster.voters if voter is not leader)
        )
        writes = Writes(cluster)
        await hand_over(cluster, writes, successor)
        await cluster.until_availability(**{"no-proof": 3})  # they registered under a Kafka leader
        for broker in cluster.brokers:
            await broker.stop()
            await broker.start()
            await cluster.ready()

        await check_messages_survive_a_crash(cluster)

        await Judge(cluster, writes).check()
