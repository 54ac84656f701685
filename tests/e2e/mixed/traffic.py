"""What the users of Kafka's brokers do during a journey: they write messages, and change most kinds of metadata."""

import contextlib
import itertools
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import configs, credentials, quotas, topics
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from tests.e2e.kafka import messages
from tests.e2e.mixed.cluster import MixedCluster
from tests.rigs.nodes import WITHIN_S

_TIMEOUT_MS: Final = 120_000
_TOPIC_RESOURCE: Final = 2


class Traffic:
    """Needs two brokers. All requests go to a broker, which forwards them to the leader."""

    def __init__(self, cluster: MixedCluster) -> None:
        self._cluster = cluster
        self._first, self._second = cluster.brokers[:2]
        self._bootstrap = f"{self._first.place.advertised},{self._second.place.advertised}"
        self._numbers = itertools.count()
        self._produced: dict[str, list[str]] = {}
        self.message_count = 0

    @contextlib.asynccontextmanager
    async def streaming(self) -> AsyncIterator[None]:
        """Runs a producer and a consumer during the block. Afterwards each message must be there exactly once."""
        ids = (self._first.id, self._second.id)
        await self._create("stream", ids, ids[::-1])
        with messages.Stream(self._bootstrap, "stream", partitions=2, per_second=10) as stream:
            yield
        await trio.to_thread.run_sync(stream.check)
        for topic, values in self._produced.items():
            assert await trio.to_thread.run_sync(messages.everything, self._bootstrap, topic, 1) == values
        self.message_count = len(stream.acknowledged) + sum(map(len, self._produced.values()))

    async def exercise(self) -> None:
        """Moves a new topic with its messages to the other broker, which the brokers can only do with the leader."""
        name = f"topic-{next(self._numbers)}"
        values = [f"{name}-{number}" for number in range(20)]
        await self._create(name, (self._first.id,))
        await trio.to_thread.run_sync(messages.produce, self._bootstrap, name, values)
        self._produced[name] = values
        target = topics.ReassignablePartition(partition_index=0, replicas=(self._second.id,))
        moved = topics.ReassignableTopic(name=name, partitions=(target,))
        await self._send(topics.AlterPartitionReassignmentsRequest(topics=(moved,), timeout_ms=_TIMEOUT_MS))
        await self._cluster.until(lambda: self._is_on(name, target.replicas), f"{name} has moved")
        await self._create(f"{name}-brief", (self._first.id,))
        for request in _other_changes(f"{name}-brief"):
            await self._send(request)

    async def _create(self, name: str, *replicas: Sequence[int]) -> None:
        assignments = tuple(
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=tuple(ids))
            for index, ids in enumerate(replicas)
        )
        topic = topics.CreatableTopic(name=name, assignments=assignments)
        await self._send(topics.CreateTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS))
        await self._cluster.until(lambda: self._is_on(name, replicas[0]), f"the broker knows {name}")

    async def _is_on(self, name: str, replicas: Sequence[int] | None) -> bool:
        request = MetadataRequest(topics=(MetadataRequestTopic(name=name),), allow_auto_topic_creation=False)
        response = await self._cluster.ask(self._first, request)
        partitions = response.topics[0].partitions if response is not None else ()
        return any(one.partition_index == 0 and one.replica_nodes == replicas for one in partitions)

    async def _send(self, request: Any) -> None:
        response = repr(await self._cluster.ask(self._first, request, WITHIN_S))
        successes = response.count(repr(ErrorCode.none))
        assert 0 < successes == response.count("ErrorCode."), f"{request}:\n{response}"


def _other_changes(name: str) -> list[Any]:
    """Returns requests that change the topic and a user of this name, and then delete the topic."""
    setting = configs.IncrementalAlterableConfig(name="retention.ms", config_operation=0, value="86400000")
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=_TOPIC_RESOURCE, resource_name=name, configs=(setting,)
    )
    more = topics.CreatePartitionsTopic(name=name, count=2, assignments=None)
    credential = credentials.ScramCredentialUpsertion(
        name=name, mechanism=1, iterations=4096, salt=b"s" * 16, salted_password=b"p" * 32
    )
    quota = quotas.AlteredEntry(
        entity=(quotas.EntityData(entity_type="user", entity_name=name),),
        ops=(quotas.OpData(key="producer_byte_rate", value=1e6),),
    )
    return [
        configs.IncrementalAlterConfigsRequest(resources=(resource,)),
        topics.CreatePartitionsRequest(topics=(more,), timeout_ms=_TIMEOUT_MS),
        credentials.AlterUserScramCredentialsRequest(upsertions=(credential,)),
        quotas.AlterClientQuotasRequest(entries=(quota,)),
        topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=name),), timeout_ms=_TIMEOUT_MS),
    ]
