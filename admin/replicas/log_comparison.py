"""Ranks a partition's replicas by log end offset for an unclean leader election, and reports signs that the longest
log may not be the best.

A Kafka broker answers ListOffsets with the debugging replica id even if it does not lead. The end offset comes with the
partition's current leader epoch, which says nothing about the log. Only the record with the highest timestamp comes
with the epoch in which it was written. Producers choose timestamps, so that is a lower bound of the log's last epoch.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

import attrs

from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.replicas.unlisted import read_unlisted
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import Failure
from quorate.metadata.protocol.offsets import (
    LATEST,
    MAX_TIMESTAMP,
    ListOffsetsPartitionResponse,
    offsets_request,
)

_OffsetResult = ListOffsetsPartitionResponse | Failure | None


@attrs.frozen(kw_only=True)
class ReplicaLog:
    """What is known about the log of one replica."""

    broker: int
    end_offset: int | None = None
    epoch: int | None = None
    """The leader epoch of the record with the highest timestamp."""
    problem: str | None = None
    """Why the end offset is unknown."""
    is_online: bool = True
    """Whether the controller could elect this replica."""


@attrs.frozen
class LogComparison:
    """The logs of one partition's candidates, in the order in which they were given."""

    logs: Sequence[ReplicaLog]
    needs_every_log: bool = False
    """Whether an offline candidate is a reason for doubt too."""

    @property
    def ranking(self) -> list[ReplicaLog]:
        """The replicas that answered, longest first. The higher epoch breaks a tie, and then the given order."""
        answered = [log for log in self.logs if log.end_offset is not None]
        return sorted(answered, key=lambda log: (log.end_offset, log.epoch or 0), reverse=True)

    @property
    def longest(self) -> ReplicaLog | None:
        return next(iter(self.ranking), None)

    @property
    def doubts(self) -> list[str]:
        """The signs that another replica may be a better leader than the longest."""
        doubts = [
            f"broker {log.broker} may be running, but did not report its log"
            for log in self.logs
            if log.is_online and log.end_offset is None
        ]
        if self.needs_every_log:
            doubts += [
                f"broker {log.broker} is offline, and may have more" for log in self.logs if not log.is_online
            ]
        longest = self.longest
        if longest is not None and longest.epoch is not None:
            doubts += [
                f"the shorter log of broker {log.broker} shows a later leader epoch than the longest"
                for log in self.logs
                if log.epoch is not None and log.epoch > longest.epoch
            ]
        return doubts


async def compare_logs(
    session: Session, candidates: Assignments, listeners: Mapping[int, Address] | None = None
) -> dict[TopicPartition, LogComparison]:
    """Asks the given replicas of each partition for their logs. `listeners` overrides their listed addresses."""
    brokers = await read_brokers(session)
    listeners = listeners or {}
    addresses = {id: listeners.get(id, listed) for id, listed in brokers.running_with_data.items()}
    unlisted = await read_unlisted(
        session, brokers, (id for replicas in candidates.values() for id in replicas)
    )
    partitions_by_broker: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for partition, replicas in candidates.items():
        for broker in addresses.keys() & replicas:
            partitions_by_broker[broker].append(partition)
    ends, failures = await _list_offsets(session, addresses, partitions_by_broker, LATEST)
    responsive = {
        broker: partitions for broker, partitions in partitions_by_broker.items() if broker not in failures
    }
    newest, _ = await _list_offsets(session, addresses, responsive, MAX_TIMESTAMP)

    def log_of(broker: int, partition: TopicPartition) -> ReplicaLog:
        if status := unlisted.get(broker):
            return ReplicaLog(broker=broker, problem=status.value, is_online=status.may_be_running)
        if broker not in addresses:
            return _unavailable_log(brokers, broker)
        return _replica_log(
            broker, ends.get((broker, partition)) or failures.get(broker), newest.get((broker, partition))
        )

    return {
        partition: LogComparison([log_of(broker, partition) for broker in replicas])
        for partition, replicas in candidates.items()
    }


async def _list_offsets(
    session: Session,
    addresses: Mapping[int, Address],
    partitions_by_broker: Mapping[int, Sequence[TopicPartition]],
    timestamp: int,
) -> tuple[dict[tuple[int, TopicPartition], ListOffsetsPartitionResponse], dict[int, Failure]]:
    """Sends ListOffsets requests, and returns the offsets and the failed brokers.

    A broker that fails gets no further request, so it costs only one timeout.
    """
    offsets = {}
    failures: dict[int, Failure] = {}
    pending = {broker: [*in_parts(partitions)] for broker, partitions in partitions_by_broker.items()}
    while targets := {broker: addresses[broker] for broker, parts in pending.items() if parts}:
        responses = await session.call_each(
            targets, lambda broker: offsets_request(pending[broker].pop(), timestamp)
        )
        for broker, response in responses.items():
            if isinstance(response, Failure):
                failures[broker] = response
                del pending[broker]
                continue
            for topic in response.topics:
                for partition in topic.partitions:
                    offsets[broker, (topic.name, partition.partition_index)] = partition
    return offsets, failures


def _unavailable_log(brokers: BrokerList, broker: int) -> ReplicaLog:
    if brokers.by_id[broker].is_fenced:
        return ReplicaLog(broker=broker, problem="fenced", is_online=False)
    return ReplicaLog(broker=broker, problem="a lightweight broker has no log")


def _replica_log(broker: int, end: _OffsetResult, newest: ListOffsetsPartitionResponse | None) -> ReplicaLog:
    if isinstance(end, Failure):
        return ReplicaLog(broker=broker, problem=" ".join(end.text.split()))
    if end is not None and end.error_code is not ErrorCode.none:
        has_disk = end.error_code is not ErrorCode.kafka_storage_error
        return ReplicaLog(broker=broker, problem=end.error_code.name.upper(), is_online=has_disk)
    if end is None or end.offset < 0:
        return ReplicaLog(broker=broker, problem="its response has no offset")
    epoch = newest.leader_epoch if newest is not None and newest.leader_epoch >= 0 else None
    return ReplicaLog(broker=broker, end_offset=end.offset, epoch=epoch)
