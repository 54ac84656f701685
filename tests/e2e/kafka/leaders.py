"""What the tests of docs/leaders.md share."""

from typing import Any

from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from tests.rigs.cluster import Cluster

LONGEST_LOG = "partitions elect-leaders --election-type unclean --longest-log --yes"


async def expect(cluster: Cluster, topic: str, field: str, values: list[Any]) -> None:
    """Waits until every running broker reports these values for the topic's partitions."""
    request = MetadataRequest(topics=(MetadataRequestTopic(name=topic),), allow_auto_topic_creation=False)

    async def is_reported() -> bool:
        for broker in cluster.brokers:
            if broker.running:
                response = await cluster.ask(broker, request)
                partitions = response.topics[0].partitions if hasattr(response, "topics") else ()
                reported = {partition.partition_index: getattr(partition, field) for partition in partitions}
                if reported != dict(enumerate(values)):
                    return False
        return True

    await cluster.until(is_reported, f"{field} {values} in {topic}")
