"""`quorate brokers drain` with Kafka's brokers, which really copy the messages and obey the throttle."""

import pathlib
import random
import signal
import subprocess
from functools import partial

import pytest
import trio

from quorate.local.cluster import QUORATE
from tests.e2e.conftest import needs
from tests.e2e.kafka.cluster import FIRST_ID, NEWEST, OLDEST, Cell, KafkaCluster, kafka_cluster
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.commands import environment, quorate_async

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_SOURCE, _RECEIVER = FIRST_ID, FIRST_ID + 1
_SMALL_FETCHES = {"replica.fetch.max.bytes": "20000", "replica.fetch.response.max.bytes": "20000"}
"""A throttle acts only between two fetches."""
_OTHERS_LIST = "leader.replication.throttled.replicas=7:7"


def drain_command(cluster: KafkaCluster, *words: str) -> list[str]:
    where = ["--bootstrap", cluster.bootstrap, "--timeout", "90", "--output", "json"]
    state = ["--state-file", str(cluster.directory / "drain.json")]
    return ["brokers", "drain", "--id", str(_SOURCE), *where, *state, *words]


async def run_drain(cluster: KafkaCluster, *words: str) -> str:
    ran = await quorate_async(*drain_command(cluster, *words))
    return ran.checked().json()["state"]


async def interrupt_a_slow_drain(cluster: KafkaCluster) -> None:
    command = [*QUORATE, *drain_command(cluster, "--throttle", "100", "--yes")]
    process = await trio.lowlevel.open_process(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, env=environment()
    )
    try:
        await cluster.settles("t", lambda found: _RECEIVER in found[0].replicas, "a reassignment")
    finally:
        process.send_signal(signal.SIGINT)
    assert process.stderr is not None
    said = b"".join([chunk async for chunk in process.stderr]).decode()
    assert await process.wait() == 130, said
    assert "Repeat the command to resume it, or add --cancel" in said


async def throttles(cluster: KafkaCluster) -> set[str]:
    """Returns the dynamic configs about throttles, as Kafka's own tool prints them."""
    printed = [
        await cluster.admin("kafka-configs", "--describe", "--entity-type", kind)
        for kind in ("topics", "brokers")
    ]
    return {line.split()[0] for line in "\n".join(printed).splitlines() if "throttled" in line}


@pytest.mark.parametrize(
    "cell", [Cell(version=NEWEST, level=21, brokers=2), Cell(version=OLDEST, level=21, brokers=2)], ids=str
)
async def test_a_throttled_drain_is_interrupted_cancelled_and_resumed(
    tmp_path: pathlib.Path, cell: Cell
) -> None:
    needs("java")
    async with kafka_cluster(tmp_path, cell, broker_settings=_SMALL_FETCHES) as cluster:
        assignment = ("--replica-assignment", f"{_SOURCE},{_SOURCE}", "--config", _OTHERS_LIST)
        await cluster.admin("kafka-topics", "--create", "--topic", "t", *assignment)
        await cluster.in_sync("t")
        rng = random.Random(1)
        values = [rng.randbytes(500).hex() for _ in range(1000)]
        await trio.to_thread.run_sync(produce, cluster.bootstrap, "t", values, {"batch.size": 10_000})

        await interrupt_a_slow_drain(cluster)
        assert await run_drain(cluster, "--cancel") == "cancelled"
        assert [partition.replicas for partition in await cluster.partitions("t")] == [(_SOURCE,)] * 2
        assert await throttles(cluster) == {_OTHERS_LIST}

        await interrupt_a_slow_drain(cluster)
        assert "follower.replication.throttled.rate=100" in await throttles(cluster)
        # The throttle acts: an unthrottled topic of the same size starts later, and is copied first.
        await cluster.admin(
            "kafka-topics", "--create", "--topic", "free", "--replica-assignment", str(_SOURCE)
        )
        await trio.to_thread.run_sync(produce, cluster.bootstrap, "free", values, {"batch.size": 10_000})
        plan = {"version": 1, "partitions": [{"topic": "free", "partition": 0, "replicas": [_RECEIVER]}]}
        execute = ("--execute", "--additional", "--reassignment-json-file", cluster.file("free.json", plan))
        await cluster.admin("kafka-reassign-partitions", *execute)
        await cluster.settles("free", lambda found: found[0].replicas == (_RECEIVER,), "moved")
        assert [partition.isr for partition in await cluster.partitions("t")] == [(_SOURCE,)] * 2

        assert await run_drain(cluster, "--throttle", "50000000") == "drained"
        assert await throttles(cluster) == {_OTHERS_LIST}
        assert not (tmp_path / "drain.json").exists()
        await cluster.nodes[_SOURCE].stop(20.0)
        stored = await trio.to_thread.run_sync(partial(everything, cluster.bootstrap, "t", 2))
        assert sorted(stored) == sorted(values)
        cluster.check_unharmed()
