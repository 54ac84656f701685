"""`brokers describe` shows what the delayed shutdown of a Kafka broker waits for."""

import pytest

from benchmarks.__main__ import parse
from benchmarks.controllers.options import chosen_sides
from benchmarks.stall.cluster import SECOND_SHUTDOWN, WITHIN_S, open_cluster
from quorate.local.kafka_distribution import from_maven
from tests.e2e.conftest import needs
from tests.rigs.commands import quorate_async
from tests.rigs.waiting import until


@pytest.mark.full
async def test_brokers_describe_names_the_broker_that_a_shutdown_waits_for(tmp_path):
    needs("java")
    needs("mvn")
    arguments = parse(["stall", "--sides", "quorate"])
    controllers = chosen_sides(arguments)["quorate"]
    async with open_cluster(controllers, tmp_path, from_maven(arguments.kafka), {}, {}) as (cluster, _):
        await cluster.start(6)
        await cluster.restore()
        await cluster.set_guardrail_for(SECOND_SHUTDOWN)
        first, *others = cluster.brokers
        for broker in others:
            broker.terminate()

        async def is_described():
            ran = await quorate_async("brokers", "describe", "--bootstrap", first.files.address)
            return "would fall below min.insync.replicas=2, and waits for broker" in ran.out

        await until(is_described, within_s=WITHIN_S)
