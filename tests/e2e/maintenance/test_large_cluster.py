"""The manual's rolling restart and its removal of a broker work in a cluster of 300,000 partitions."""

import pytest
import trio

from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from tests.e2e.maintenance import stand_ins
from tests.e2e.maintenance.runbook import Operator
from tests.rigs.cluster import JOINING, Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.full]

PARTITIONS = 300_000
LAYOUT = Layout(
    controller_kind=Kind.QUORATE,
    controller_settings={"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "60000"},
)


class PatientOperator(Operator):
    """The loop goes on only when no partition should lag, because each of its looks reads all of them."""

    request_timeout_ms = 120_000

    def __init__(self, cluster, replication):
        super().__init__(cluster, cluster.bootstrap_controllers)
        self._replication = replication

    async def restart(self, node, while_stopped):
        await super().restart(node, while_stopped)
        await self._cluster.ready()
        committed = (await self._cluster.report()).high_watermark
        await self._cluster.until(lambda: self._replication.is_done(committed), "the followers catch up", 900)


async def add_broker(cluster, id):
    broker = cluster.new_node(Kind.LIGHTWEIGHT, cluster.new_place(id))
    broker.use_quorate(stand_ins.LAUNCHER)
    await cluster.launch(broker, JOINING)
    await cluster.ready()
    return broker


async def create(cluster, prefix, count, partitions):
    per_request = 5_000 // partitions
    for first in range(0, count, per_request):
        topics = tuple(
            CreatableTopic(name=f"{prefix}-{number}", num_partitions=partitions, replication_factor=3)
            for number in range(first, min(count, first + per_request))
        )
        response = await cluster.ask(
            await cluster.leader(), CreateTopicsRequest(topics=topics, timeout_ms=60_000)
        )
        assert not any(topic.error_code for topic in response.topics), response.topics[0]


async def test_a_large_cluster_is_restarted_and_gives_up_a_broker(tmp_path):
    async with Cluster(tmp_path, LAYOUT) as cluster, trio.open_nursery() as nursery:
        await cluster.start()
        for id in (101, 102, 104):
            await add_broker(cluster, id)
        await create(cluster, "small", 60_000, partitions=3)
        await create(cluster, "large", 23, partitions=5_000)
        # A drain moves fifty partitions at a time, so the broker that leaves has only a few thousand.
        leaving = await add_broker(cluster, 103)
        await create(cluster, "late", 50, partitions=100)
        replication = stand_ins.Replication(cluster)
        operator = PatientOperator(cluster, replication)
        nursery.start_soon(replication.run)

        (await operator.run_loop(cluster.voters, cluster.of_kind(Kind.LIGHTWEIGHT))).checked()
        assert replication.expansions > 2 * PARTITIONS
        assert await operator.elect_preferred_leaders() > 100_000
        assert await operator.elect_preferred_leaders() == 0

        planned = await operator.run("brokers", "drain", "--id", 104, "--dry-run")
        assert len(planned["partitions"]) > 295_000
        assert await operator.remove(leaving) > 3_000

        left = (await operator.run("brokers", "describe"))["brokers"]
        assert {broker["id"]: broker["holds"] for broker in left} == dict.fromkeys(
            (101, 102, 104), PARTITIONS
        )
        assert sum(broker["leads"] for broker in left) == PARTITIONS
        assert "throttled" not in str(await operator.run("configs", "describe", "--entity-type", "topics"))
        nursery.cancel_scope.cancel()
