"""Queries the offsets and leader epochs of replicas on Kafka brokers, also in partitions without a leader (shell).

Any replica answers ListOffsets with the debugging replica id. It also answers a consumer's Fetch whose offset is beyond
the log, with no records but the end of the "last fetched" epoch. OffsetForLeaderEpoch would need a leader.
"""

import uuid
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.client.partitions import by_topic
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.offsets import ListOffsetsPartitionResponse, offsets_request
from quorate.metadata.protocol.raft import (
    FetchPartition,
    FetchPartitionData,
    FetchRequest,
    FetchResponse,
    FetchTopic,
)
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.procedures.replicas.epoch_search import EpochEnd, EpochQuery, Search

type Replica = tuple[int, TopicPartition]

_BEYOND_ANY_LOG: Final = 2**62
_THROTTLE_PAUSE_MS: Final = 1_000


@attrs.define
class ReplicaQueries:
    """Sends queries in batches. A broker that fails gets no further request, so it costs only one timeout.

    In a result, a string says why there is no answer.
    """

    _session: Session
    _addresses: Mapping[int, Address]
    _topic_ids: Mapping[str, uuid.UUID]
    _failures: dict[int, str] = attrs.field(init=False, factory=dict)

    async def offsets(
        self, replicas: Sequence[Replica], timestamp: int
    ) -> dict[Replica, ListOffsetsPartitionResponse | str]:
        responses = await self._call(replicas, lambda _, batch: offsets_request(batch, timestamp))
        answers = {
            (broker, (topic.name, partition.partition_index)): _offset(partition)
            for broker, response in responses
            for topic in response.topics
            for partition in topic.partitions
        }
        return {replica: answers.get(replica, self._why_missing(replica)) for replica in replicas}

    async def search(self, searches: Mapping[Replica, Search]) -> dict[Replica, int | str | None]:
        """Runs the searches in rounds. Each may query any broker about the partition of its key."""
        results: dict[Replica, int | str | None] = {}
        pending: dict[Replica, EpochQuery] = {key: next(search) for key, search in searches.items()}
        while pending:
            # A Fetch can name a partition only once, so a query for another epoch waits for the next round.
            epochs = {(query.broker, partition): query.epoch for (_, partition), query in pending.items()}
            answers = await self._epoch_ends(epochs)
            for key, query in [*pending.items()]:
                replica = (query.broker, key[1])
                if epochs[replica] != query.epoch:
                    continue
                del pending[key]
                if isinstance(answer := answers[replica], str):
                    results[key] = answer
                    continue
                try:
                    pending[key] = searches[key].send(answer)
                except StopIteration as finished:
                    results[key] = finished.value
        return results

    async def _epoch_ends(self, epochs: Mapping[Replica, int]) -> dict[Replica, EpochEnd | str | None]:
        def request(broker: int, batch: Sequence[TopicPartition]) -> FetchRequest:
            topics = tuple(
                FetchTopic(
                    topic_id=self._topic_ids.get(name, ZERO_UUID),
                    partitions=tuple(_epoch_query(index, epochs[broker, (name, index)]) for index in indexes),
                )
                for name, indexes in by_topic(batch).items()
            )
            return FetchRequest(max_wait_ms=0, min_bytes=0, max_bytes=1, topics=topics)

        names = {topic_id: name for name, topic_id in self._topic_ids.items()}
        answers = {
            (broker, (names.get(topic.topic_id, ""), partition.partition_index)): _epoch_end(partition)
            for broker, response in await self._call(epochs, request)
            for topic in response.responses
            for partition in topic.partitions
        }
        return {replica: answers.get(replica, self._why_missing(replica)) for replica in epochs}

    async def _call(
        self, replicas: Iterable[Replica], request: Callable[[int, Sequence[TopicPartition]], Any]
    ) -> list[tuple[int, Any]]:
        """Returns the responses, each with its broker. A throttled Fetch is repeated until the session's timeout."""
        partitions: defaultdict[int, list[TopicPartition]] = defaultdict(list)
        for broker, partition in replicas:
            partitions[broker].append(partition)
        batches = {broker: [*in_parts(held)] for broker, held in partitions.items()}
        throttled_ms = dict.fromkeys(batches, 0)
        answered = []
        while targets := {
            broker: self._addresses[broker]
            for broker, remaining in batches.items()
            if remaining and broker not in self._failures
        }:
            responses = await self._session.call_each(targets, lambda id: request(id, batches[id][-1]))
            for broker, response in responses.items():
                if isinstance(response, Failure):
                    self._failures[broker] = " ".join(response.text.split())
                elif not _is_throttled(response):
                    answered.append((broker, response))
                    batches[broker].pop()
                    throttled_ms[broker] = 0
                elif throttled_ms[broker] < self._session.timeout_ms:
                    throttled_ms[broker] += _THROTTLE_PAUSE_MS
                else:
                    self._failures[broker] = "a client quota throttles the requests"
            if any(map(_is_throttled, responses.values())):
                await trio.sleep(_THROTTLE_PAUSE_MS / 1000)
        return answered

    def _why_missing(self, replica: Replica) -> str:
        return self._failures.get(replica[0], "its response lacks the partition")


def _epoch_query(index: int, epoch: int) -> FetchPartition:
    return FetchPartition(
        partition=index, fetch_offset=_BEYOND_ANY_LOG, last_fetched_epoch=epoch, partition_max_bytes=1
    )


def _is_throttled(response: object) -> bool:
    return isinstance(response, FetchResponse) and response.throttle_time_ms > 0 and not response.responses


def _offset(partition: ListOffsetsPartitionResponse) -> ListOffsetsPartitionResponse | str:
    if partition.error_code is not ErrorCode.none:
        return partition.error_code.name.upper()
    return partition if partition.offset >= 0 else "its response has no offset"


def _epoch_end(partition: FetchPartitionData) -> EpochEnd | str | None:
    if partition.error_code is ErrorCode.offset_out_of_range:
        return None
    if partition.error_code is not ErrorCode.none:
        return partition.error_code.name.upper()
    end = partition.diverging_epoch
    if end.epoch < 0:
        return "its response has no epoch"
    return EpochEnd(end.epoch, end.end_offset)
