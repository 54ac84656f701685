"""Three controllers and three brokers go through the manual's rolling restart, and no client's request fails."""

import pytest
import trio

from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from tests.e2e.conftest import needs
from tests.e2e.kafka import messages
from tests.e2e.maintenance.application import PARTITIONS, REPLICAS, Application
from tests.e2e.maintenance.runbook import Operator
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

NO_REBALANCE = {"auto.leader.rebalance.enable": "false"}
"""The last step then has leaders to elect, however long the restart takes."""


async def restart_all(cluster, operator, application, while_stopped):
    async with application.running():
        for node in cluster.nodes.values():
            await operator.restart(node, while_stopped)
        assert await operator.elect_preferred_leaders() > 0

    async def are_all_topics_whole():
        topics = {
            topic["name"]: topic["partitions"]
            for topic in (await operator.run("topics", "describe"))["topics"]
        }
        partitions = [partition for name in application.topics for partition in topics.get(name, ())]
        return len(partitions) == len(application.topics) * PARTITIONS and all(map(is_whole, partitions))

    await cluster.until(are_all_topics_whole, "every partition has its replicas and its preferred leader")


def is_whole(partition):
    return len(partition["isr"]) == REPLICAS and partition["leader"] == partition["replicas"][0]


async def test_lightweight_brokers_create_topics_throughout_a_rolling_restart(tmp_path):
    layout = Layout(
        controller_kind=Kind.QUORATE, lightweight_ids=(101, 102, 103), controller_settings=NO_REBALANCE
    )
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()
        application = Application(
            ",".join(node.place.advertised for node in cluster.of_kind(Kind.LIGHTWEIGHT))
        )
        operator = Operator(cluster, cluster.bootstrap_controllers)

        await restart_all(cluster, operator, application, while_stopped=application.add_topic)


@pytest.mark.full
@pytest.mark.parametrize("controllers", [Kind.QUORATE, Kind.KAFKA], ids=lambda kind: kind.value)
async def test_kafkas_brokers_lose_no_message_and_no_request_in_a_rolling_restart(tmp_path, controllers):
    needs("java")
    needs("mvn")
    settings = NO_REBALANCE | {"broker.session.timeout.ms": "30000"}
    async with Cluster(
        tmp_path, Layout(controller_kind=controllers, brokers=3, controller_settings=settings)
    ) as cluster:
        await cluster.start()
        application = Application(cluster.bootstrap)
        # Kafka's controllers describe no topics.
        bootstrap = cluster.bootstrap if controllers is Kind.KAFKA else cluster.bootstrap_controllers
        values, written = [f"{number:02}" for number in range(30)], []

        async def write_to_a_new_topic():
            written.append(await application.add_topic())
            await trio.to_thread.run_sync(messages.produce, cluster.bootstrap, written[-1], values)

        operator, streamed = Operator(cluster, bootstrap), await application.add_topic()
        await cluster.until(lambda: is_known_to_all_brokers(cluster, streamed), "the brokers know the topic")
        with messages.Stream(cluster.bootstrap, streamed, PARTITIONS, per_second=20) as stream:
            await restart_all(cluster, operator, application, while_stopped=write_to_a_new_topic)

        await trio.to_thread.run_sync(stream.check)
        for topic in written:
            stored = await trio.to_thread.run_sync(messages.everything, cluster.bootstrap, topic, PARTITIONS)
            assert sorted(stored) == values
        counts = f"{len(application.topics)} topics, {len(stream.acknowledged)} streamed messages"
        print(f"{counts}, {application.refusals} refusals during shutdowns")  # noqa: T201


async def is_known_to_all_brokers(cluster, topic):
    request = MetadataRequest(topics=(MetadataRequestTopic(name=topic),), allow_auto_topic_creation=False)
    responses = [await cluster.ask(broker, request) for broker in cluster.brokers]
    return all(len(response.topics[0].partitions) == PARTITIONS for response in responses)
