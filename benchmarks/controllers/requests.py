"""The requests of the phases, encoded before the clock starts (pure)."""

import functools
import uuid
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeVar

from benchmarks.controllers.channel import Prepared, prepare
from benchmarks.controllers.partitions import Partition, Partitions
from quorate.metadata.protocol import brokers, topics

PARTITIONS_PER_TOPIC: Final = 50
REPLICAS: Final = 3
_TOPICS_PER_REQUEST: Final = 100
_ISR_CHANGES_PER_REQUEST: Final = 1_000
_ELECTIONS_PER_REQUEST: Final = 5_000
_TIMEOUT_MS: Final = 600_000
_ERROR_CODE: Final = slice(9, 11)
"""In responses to AlterPartition and ElectLeaders: after the header and the throttle time."""

_Item = TypeVar("_Item")


def create_topics(names: Sequence[str]) -> list[Prepared]:
    return [
        prepare(
            topics.CreateTopicsRequest(topics=tuple(map(new_topic, part)), timeout_ms=_TIMEOUT_MS),
            functools.partial(_lists_configs, len(part)),
        )
        for part in _parts(names, _TOPICS_PER_REQUEST)
    ]


def new_topic(name: str) -> topics.CreatableTopic:
    return topics.CreatableTopic(name=name, num_partitions=PARTITIONS_PER_TOPIC, replication_factor=REPLICAS)


def delete_topics(names: Sequence[str]) -> list[Prepared]:
    states = tuple(topics.DeleteTopicState(name=name) for name in names)
    return [
        prepare(topics.DeleteTopicsRequest(topics=tuple(part), timeout_ms=_TIMEOUT_MS))
        for part in _parts(states, _TOPICS_PER_REQUEST)
    ]


def expand_isrs(
    partitions: Sequence[Partition], returning: int, epochs: Mapping[int, int]
) -> dict[int, list[Prepared]]:
    """The AlterPartition requests of each leader that add a broker to the ISRs. `epochs`: of all brokers."""
    members = {id: brokers.BrokerState(broker_id=id, broker_epoch=epoch) for id, epoch in epochs.items()}

    @functools.cache
    def expanded(isr: tuple[int, ...]) -> tuple[brokers.BrokerState, ...]:
        return tuple(members[id] for id in (*isr, returning))

    def change(one: Partition) -> brokers.AlterPartitionRequestPartitionData:
        return brokers.AlterPartitionRequestPartitionData(
            partition_index=one.number,
            leader_epoch=one.leader_epoch,
            new_isr_with_epochs=expanded(one.state.isr),
            partition_epoch=one.partition_epoch,
        )

    def request(leader: int, part: Sequence[Partition]) -> Prepared:
        data = tuple(
            brokers.AlterPartitionRequestTopicData(
                topic_id=uuid.UUID(bytes=id), partitions=tuple(map(change, found))
            )
            for id, found in _by_topic(part).items()
        )
        return prepare(
            brokers.AlterPartitionRequest(broker_id=leader, broker_epoch=epochs[leader], topics=data),
            _has_no_error,
        )

    led = defaultdict(list)
    for one in partitions:
        led[one.state.leader].append(one)
    return {
        leader: [request(leader, part) for part in _parts(found, _ISR_CHANGES_PER_REQUEST)]
        for leader, found in led.items()
    }


def elect_preferred(partitions: Sequence[Partition], known: Partitions) -> list[Prepared]:
    def request(part: Sequence[Partition]) -> Prepared:
        wanted = tuple(
            topics.TopicPartitions(topic=known.names[id], partitions=tuple(one.number for one in found))
            for id, found in _by_topic(part).items()
        )
        return prepare(
            topics.ElectLeadersRequest(topic_partitions=wanted, timeout_ms=_TIMEOUT_MS), _has_no_error
        )

    return [request(part) for part in _parts(partitions, _ELECTIONS_PER_REQUEST)]


def _by_topic(partitions: Sequence[Partition]) -> dict[bytes, list[Partition]]:
    found = defaultdict(list)
    for one in partitions:
        found[one.topic_id].append(one)
    return found


def _parts(items: Sequence[_Item], size: int) -> Iterator[Sequence[_Item]]:
    return (items[at : at + size] for at in range(0, len(items), size))


def _lists_configs(count: int, response: bytes) -> bool:
    """A response lists the configs of each topic that was created."""
    return response.count(b"cleanup.policy") == count


def _has_no_error(response: bytes) -> bool:
    return response[_ERROR_CODE] == b"\0\0"
