"""aiokafka, with the context manager. The cluster has its own thread, so it works beside any event loop."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiokafka.admin import AIOKafkaAdminClient, NewTopic

from quorate.testing import LocalCluster, cluster


@asynccontextmanager
async def admin_of(running: LocalCluster) -> AsyncIterator[AIOKafkaAdminClient]:
    admin = AIOKafkaAdminClient(**running.client_options())
    try:
        await admin.start()
        yield admin
    finally:
        await admin.close()


async def leaders_after_stopping(running: LocalCluster, broker: int) -> set[int]:
    async with admin_of(running) as admin:
        await admin.create_topics([NewTopic("orders", num_partitions=4, replication_factor=2)])

    await asyncio.to_thread(running.stop, broker)
    await asyncio.to_thread(running.wait_until_ready)

    async with admin_of(running) as admin:
        (topic,) = await admin.describe_topics(["orders"])
    return {partition["leader"] for partition in topic["partitions"]}


def test_partitions_leave_a_stopped_broker() -> None:
    with cluster(brokers=2) as running:
        assert asyncio.run(leaders_after_stopping(running, 101)) == {102}
