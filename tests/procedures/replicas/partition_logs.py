"""A simulated Kafka replica that answers queries for offsets and epochs. `e2e/kafka/test_leaders.py` has real ones."""

from typing import Any

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import offsets, raft
from quorate.network.failures import Failure, FailureKind

_CURRENT_EPOCH = 99


@attrs.define
class PartitionLog:
    end_offset: int
    epoch_starts: dict[int, int]
    """The leader epoch cache. The log begins with its first entry."""
    timestamp_epoch: int | None = None
    """The epoch of the record with the highest timestamp, unless that is the last record."""
    fetch_error: ErrorCode = ErrorCode.none
    throttled_fetches: int = 0
    fetches: int = 0

    def offset(self, query: offsets.ListOffsetsPartition) -> offsets.ListOffsetsPartitionResponse:
        empty = offsets.ListOffsetsPartitionResponse(partition_index=query.partition_index)
        if query.timestamp == offsets.LATEST:
            return attrs.evolve(empty, offset=self.end_offset, leader_epoch=_CURRENT_EPOCH)
        if query.timestamp == offsets.EARLIEST:
            without_cache = self.end_offset if self.timestamp_epoch is None else 0
            return attrs.evolve(empty, offset=min(self.epoch_starts.values(), default=without_cache))
        written = [epoch for epoch, start in self.epoch_starts.items() if start < self.end_offset]
        epoch = max(written, default=None) if self.timestamp_epoch is None else self.timestamp_epoch
        return empty if epoch is None else attrs.evolve(empty, offset=self.end_offset - 1, leader_epoch=epoch)

    def fetch(self, query: raft.FetchPartition) -> raft.FetchPartitionData:
        assert query.fetch_offset > self.end_offset
        empty = raft.FetchPartitionData(partition_index=query.partition, error_code=self.fetch_error)
        wanted, starts = query.last_fetched_epoch, self.epoch_starts
        if self.fetch_error is not ErrorCode.none:
            return empty
        if wanted > max(starts, default=-1):
            return attrs.evolve(empty, error_code=ErrorCode.offset_out_of_range)
        end = raft.EpochEndOffset(
            epoch=max((epoch for epoch in starts if epoch <= wanted), default=wanted),
            end_offset=min((starts[epoch] for epoch in starts if epoch > wanted), default=self.end_offset),
        )
        return attrs.evolve(empty, diverging_epoch=end)


def respond(log: PartitionLog | tuple[int, int] | ErrorCode | None, request: Any) -> Any:
    """Answers ListOffsets or Fetch for a broker on which every partition has this log."""
    if log is None:
        return Failure(kind=FailureKind.TIMED_OUT, written=True, text="no response")
    replica = PartitionLog(log[0], {log[1]: 0}) if isinstance(log, tuple) else log
    if isinstance(request, raft.FetchRequest):
        assert isinstance(replica, PartitionLog)
        replica.fetches += 1
        if replica.fetches <= replica.throttled_fetches:
            return raft.FetchResponse(throttle_time_ms=100)
        return raft.FetchResponse(
            responses=tuple(
                raft.FetchableTopicResponse(
                    topic_id=topic.topic_id, partitions=tuple(map(replica.fetch, topic.partitions))
                )
                for topic in request.topics
            )
        )

    def answer(query: offsets.ListOffsetsPartition) -> offsets.ListOffsetsPartitionResponse:
        if isinstance(replica, ErrorCode):
            return offsets.ListOffsetsPartitionResponse(
                partition_index=query.partition_index, error_code=replica
            )
        return replica.offset(query)

    return offsets.ListOffsetsResponse(
        topics=tuple(
            offsets.ListOffsetsTopicResponse(name=topic.name, partitions=tuple(map(answer, topic.partitions)))
            for topic in request.topics
        )
    )
