"""The soak of three controllers and two brokers: config changes, and topics that come and go."""

import contextlib
import itertools
import pathlib
import random
from collections.abc import AsyncIterator, Iterable
from typing import Final

import trio

from quorate.local.cluster import running
from quorate.local.cluster_files import ClusterFiles, ClusterSpec, lay_out
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import configs, topics
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.table import encode_request
from quorate.network.addresses import parse_servers
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.ports import HeldPorts
from tests.soak.load import TIMEOUT_S, Load
from tests.soak.running import FETCH_TIMEOUT_MS, RETENTION_BYTES, SEGMENT_BYTES, SNAPSHOT_BYTES, Target

_SETTINGS: Final = {
    "metadata.max.retention.bytes": str(RETENTION_BYTES),
    "metadata.log.segment.bytes": str(SEGMENT_BYTES),
    "metadata.log.max.record.bytes.between.snapshots": str(SNAPSHOT_BYTES),
    "controller.quorum.fetch.timeout.ms": str(FETCH_TIMEOUT_MS),
}
_TOPICS: Final = 2_100
"""Enough that nodes freeze their objects."""
_TIMEOUT_MS: Final = int(TIMEOUT_S * 1000)
_DONE: Final = (ErrorCode.none, ErrorCode.topic_already_exists, ErrorCode.unknown_topic_or_partition)
"""An earlier attempt of a creation or a deletion may have succeeded."""


@contextlib.asynccontextmanager
async def controllers(directory: pathlib.Path, rate: float) -> AsyncIterator[Target]:
    spec = ClusterSpec(controllers=3, brokers=2, controller_settings=_SETTINGS, broker_settings=_SETTINGS)
    with HeldPorts() as ports:
        files = lay_out(directory, ports, random.Random(), spec)
        async with running(files) as cluster:
            yield Target(
                nodes=list(cluster.nodes.values()),
                restarted=[cluster.controllers[-1], cluster.brokers[-1]],
                ready=cluster.ready,
                load=_TopicChurn(files, rate),
            )


class _TopicChurn(Load):
    def __init__(self, files: ClusterFiles, rate: float) -> None:
        super().__init__(rate)
        self._files = files

    async def write(self) -> None:
        async with open_client(parse_servers(self._files.bootstrap.split(","))) as client:
            for first in range(0, _TOPICS, 100):
                await self._send(client, _creation(range(first, first + 100)))
            async with trio.open_nursery() as nursery:
                for first in range(4):
                    nursery.start_soon(self._replace_topics, client, itertools.count(first, 4))

    async def connect(self, slot: int, stack: contextlib.ExitStack) -> None:
        """Leaves most of the response unread. One client in seven asks for all topics."""
        nodes = self._files.nodes
        stream = await self.open_until_reset(nodes[slot % len(nodes)].port, stack)
        request = MetadataRequest(topics=() if slot % 7 else None)
        await stream.send_all(encode_request(request, 12, 0, f"soak-{self.counts['reset connections']}"))
        await stream.receive_some(4)

    async def _replace_topics(self, client: ClusterClient, numbers: Iterable[int]) -> None:
        for old in numbers:
            for request in (_creation([old + _TOPICS]), _config_change(old + _TOPICS), _deletion(old)):
                await self._send(client, request)
            self.counts["replaced topics"] += 1

    async def _send(self, client: ClusterClient, request: object) -> None:
        """Retries until the request has succeeded, so that the number of topics stays the same."""
        while True:
            await self.wait_for_turn()
            with contextlib.suppress(NoResponse):
                response = await client.call_controller(request, _TIMEOUT_MS)
                is_creation = isinstance(request, topics.CreateTopicsRequest)
                results = response.topics if is_creation else response.responses
                if all(result.error_code in _DONE for result in results):
                    self.count_write()
                    return
            self.counts["failed requests"] += 1


def _creation(numbers: Iterable[int]) -> topics.CreateTopicsRequest:
    new_topics = tuple(
        topics.CreatableTopic(name=f"churn-{number}", num_partitions=1 + number % 11, replication_factor=1)
        for number in numbers
    )
    return topics.CreateTopicsRequest(topics=new_topics, timeout_ms=_TIMEOUT_MS)


def _config_change(number: int) -> configs.IncrementalAlterConfigsRequest:
    change = configs.IncrementalAlterableConfig(
        name="retention.ms", config_operation=AlterOperation.SET, value=str(1_000_000 + number)
    )
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC, resource_name=f"churn-{number}", configs=(change,)
    )
    return configs.IncrementalAlterConfigsRequest(resources=(resource,))


def _deletion(number: int) -> topics.DeleteTopicsRequest:
    topic = topics.DeleteTopicState(name=f"churn-{number}")
    return topics.DeleteTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS)
