"""Both recovery commands elect the longest log although its Kafka broker is marked."""

import os
import pathlib
import shutil
from typing import Any

import pytest
import trio

from tests.e2e.conftest import needs
from tests.e2e.kafka.leaders import LONGEST_LOG, expect
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_TOPICS = ("first", "second")


async def run(cluster: Cluster, line: str, bootstrap: str | None = None) -> Any:
    options = ("--bootstrap", bootstrap or cluster.bootstrap, "--timeout", "120", "--output", "json")
    return (await cluster.try_quorate(*line.split(), *options)).checked(0).json()


async def write(cluster: Cluster) -> None:
    for topic in _TOPICS:
        await trio.to_thread.run_sync(produce, cluster.bootstrap, topic, ["x"] * 100)


async def recover_from_a_power_loss(cluster: Cluster) -> None:
    """The controller loses its disk, and broker 101 the last 100 of 200 messages. Broker 102 keeps running."""
    controller, leader = cluster.voters[0], cluster.nodes[101]
    await write(cluster)
    segments = [leader.files.data / f"{topic}-0" / "00000000000000000000.log" for topic in _TOPICS]
    flushed_sizes = {segment: segment.stat().st_size for segment in segments}
    await write(cluster)
    await controller.crash()
    await leader.crash()
    for segment, size in flushed_sizes.items():
        os.truncate(segment, size)
    shutil.rmtree(controller.files.data)
    copies = [
        shutil.copytree(broker.files.data, cluster.directory / f"copy-{broker.id}")
        for broker in cluster.brokers
    ]
    await cluster.quorate(
        "storage", "recover", *copies, "--config", controller.files.config, "--brokers-running", "--yes"
    )
    await controller.start()
    await leader.start()
    await cluster.ready()


async def test_both_recovery_commands_elect_the_longest_log_on_a_marked_broker(
    tmp_path: pathlib.Path,
) -> None:
    needs("java")
    settings = {"broker.session.timeout.ms": "18000"}
    layout = Layout(
        controller_kind=Kind.QUORATE, controllers=1, brokers=2, level=30, controller_settings=settings
    )
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()
        for topic in _TOPICS:
            await run(
                cluster, f"topics create {topic} --replica-assignment 102:101 --config min.insync.replicas=2"
            )
        await run(cluster, "guardrails set leads.last.102 no.replicas.102")
        for topic in _TOPICS:
            await expect(cluster, topic, "leader_id", [101])
        await recover_from_a_power_loss(cluster)
        await expect(cluster, "first", "leader_id", [-1])
        await expect(cluster, "first", "offline_replicas", [()])
        listed = (await run(cluster, "brokers describe"))["brokers"]
        assert [broker["marks"] for broker in listed] == [[], ["no.replicas", "leads.last"]]

        first = await run(cluster, f"{LONGEST_LOG} --topic first --partition 0")
        second = await run(cluster, "partitions recover --yes", cluster.bootstrap_controllers)

        for topic, result in zip(_TOPICS, (first, second), strict=True):
            (elected,) = result["partitions"]
            assert {log["broker"]: log["end_offset"] for log in elected["replicas"]} == {101: 100, 102: 200}
            assert (elected["topic"], elected["leader"]) == (topic, 102)
            await run(cluster, "brokers wait --id 101 --stable 0 --elect")
            await expect(cluster, topic, "leader_id", [101])
            assert len(everything(cluster.bootstrap, topic, 1)) == 200
