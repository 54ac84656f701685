"""Creates and deletes topics through one of Kafka's brokers, and waits until a broker shows the change."""

from collections.abc import Callable, Sequence
from typing import Any, Final

import trio

from benchmarks import load
from quorate.admin.client.node_client import RequestOptions
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.connection import Connection
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)

OPTIONS: Final = RequestOptions(timeout_ms=60_000, client_id="benchmark")
APPLIED_WITHIN_S: Final = 600.0


async def create(
    connection: Connection, names: Sequence[str], *, partitions: int = 1, replicas: int = 2
) -> None:
    topics = tuple(
        CreatableTopic(name=name, num_partitions=partitions, replication_factor=replicas) for name in names
    )
    request = CreateTopicsRequest(topics=topics, timeout_ms=OPTIONS.timeout_ms)
    _check((await connection.call(request, OPTIONS.timeout_ms)).topics)


async def delete(connection: Connection, names: Sequence[str]) -> None:
    topics = tuple(DeleteTopicState(name=name) for name in names)
    request = DeleteTopicsRequest(topics=topics, timeout_ms=OPTIONS.timeout_ms)
    _check((await connection.call(request, OPTIONS.timeout_ms)).responses)


def has_leaders(topic: Any) -> bool:
    return bool(topic.partitions) and all(one.leader_id >= 0 for one in topic.partitions)


def is_unknown(topic: Any) -> bool:
    return topic.error_code is ErrorCode.unknown_topic_or_partition


async def wait_until(condition: Callable[[Any], bool], connection: Connection, names: Sequence[str]) -> None:
    """Returns when the broker's metadata of all these topics meet the condition.

    Polling must not slow the broker: it asks for one topic until that is ready, and pauses for 2 % of the time so far.
    """
    began = trio.current_time()
    with trio.fail_after(APPLIED_WITHIN_S):
        for part in filter(None, (names[-1:], names[:-1])):
            topics = tuple(MetadataRequestTopic(name=name) for name in part)
            request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
            while not all(map(condition, (await connection.call(request, OPTIONS.timeout_ms)).topics)):
                pause_ms = int((trio.current_time() - began) * 20)
                await trio.sleep(pause_ms / 1000)


def _check(results: Sequence[Any]) -> None:
    for result in results:
        if result.error_code is not ErrorCode.none:
            raise load.LoadFailed(str(result))
