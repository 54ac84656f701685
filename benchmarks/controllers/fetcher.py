"""The broker that fetches the log in Kafka's form. It reads batch headers only, and keeps the committed records."""

import struct
import time
import uuid
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

import trio

from benchmarks.controllers.channel import Controllers, back_off, prepare
from benchmarks.load import LoadFailed
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, METADATA_TOPIC_ID
from quorate.metadata.protocol import raft

_MAX_BYTES: Final = 1024 * 1024
_MAX_WAIT_MS: Final = 500
"""Both values are those of Kafka brokers."""
_HEADER: Final = struct.Struct(">qii7xi34x")
"""Base offset, length, epoch, last offset delta."""
_BEFORE_LENGTH_ENDS: Final = 12


class Batch(NamedTuple):
    end_offset: int
    epoch: int
    records: bytes


class Received(NamedTuple):
    """Committed records, or a whole snapshot."""

    at: float
    records: bytes
    batches: Sequence[Batch]
    is_snapshot: bool = False


def whole_batches(data: bytes) -> Iterator[Batch]:
    """Kafka's responses may end inside a batch."""
    at = 0
    while at + _HEADER.size <= len(data):
        base_offset, length, epoch, last_delta = _HEADER.unpack_from(data, at)
        end = at + _BEFORE_LENGTH_ENDS + length
        if end > len(data):
            return
        yield Batch(base_offset + last_delta + 1, epoch, data[at + _HEADER.size : end])
        at = end


class Fetcher:
    """An observer of the quorum. It also finds the leader for all other clients."""

    def __init__(
        self, controllers: Controllers, voters: Sequence[int], cluster_id: str, broker_id: int
    ) -> None:
        self._controllers, self._voters = controllers, voters
        self._channel = controllers.channel()
        self._cluster_id, self._id, self._directory_id = cluster_id, broker_id, uuid.uuid4()
        self._high_watermark = -1
        self._committed = Batch(0, 0, b"")
        self._uncommitted: deque[Batch] = deque()
        self._progress = trio.Event()
        self.epoch = 0
        """The leader's."""
        self.received: deque[Received] = deque()
        """The reader removes what it has read."""
        self.keeps_records = True
        self.fetches = self.failed_fetches = 0

    @property
    def offset(self) -> int:
        """Of the last committed record."""
        return self._committed.end_offset - 1

    async def until(self, condition: Callable[[], bool]) -> None:
        """Checks the condition whenever records are committed."""
        while not condition():
            await self._progress.wait()

    async def until_received(self, marker: bytes, count: int) -> bool:
        """Waits for so many records, or for a snapshot, which may replace any number of them. True: a snapshot."""
        read = 0
        while count > 0:
            await self.until(lambda: len(self.received) > read)  # noqa: B023  called before `read` changes
            if self.received[read].is_snapshot:
                return True
            count -= self.received[read].records.count(marker)
            read += 1
        return False

    async def offset_of(self, marker: bytes, start: int) -> int:
        """Waits for a record with this marker, from `received[start]` on. Returns the last offset of its batch."""
        while True:
            await self.until(lambda: len(self.received) > start)  # noqa: B023  called before `start` changes
            for batch in self.received[start].batches:
                if marker in batch.records:
                    return batch.end_offset - 1
            start += 1

    async def run(self) -> None:
        began = trio.current_time()
        while True:
            if await self._fetch():
                self.fetches += 1
                began = trio.current_time()
            else:
                self.failed_fetches += 1
                await back_off(began)

    async def _fetch(self) -> bool:
        """Whether the leader has responded."""
        request, asked = prepare(self._request()), self._controllers.leader
        frame = await self._channel.attempt(request, asked)
        response = None if frame is None else request.decode(frame)
        partition = response.responses[0].partitions[0] if response and response.responses else None
        if partition is None or partition.error_code is not ErrorCode.none:
            self._find_leader(asked, partition.current_leader if partition else raft.LeaderIdAndEpoch())
            return False
        if partition.snapshot_id.end_offset >= 0:
            return await self._fetch_snapshot(partition.snapshot_id)
        if partition.diverging_epoch.end_offset >= 0:
            if not self._uncommitted:
                raise LoadFailed(f"the leader has lost committed records: {partition.diverging_epoch}")
            self._uncommitted.clear()
            return True
        self._uncommitted.extend(whole_batches(partition.records or b""))
        self._high_watermark = max(self._high_watermark, partition.high_watermark)
        committed = []
        while self._uncommitted and self._uncommitted[0].end_offset <= self._high_watermark:
            committed.append(self._uncommitted.popleft())
        if committed:
            self._commit(committed)
        return True

    def _request(self) -> raft.FetchRequest:
        last = self._uncommitted[-1] if self._uncommitted else self._committed
        partition = raft.FetchPartition(
            partition=0,
            current_leader_epoch=self.epoch,
            fetch_offset=last.end_offset,
            last_fetched_epoch=last.epoch,
            partition_max_bytes=0,
            replica_directory_id=self._directory_id,
            high_watermark=self._high_watermark,
        )
        return raft.FetchRequest(
            cluster_id=self._cluster_id,
            replica_state=raft.FetchReplicaState(replica_id=self._id),
            max_wait_ms=_MAX_WAIT_MS,
            min_bytes=0,
            max_bytes=_MAX_BYTES,
            topics=(raft.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(partition,)),),
        )

    def _find_leader(self, asked: int, named: raft.LeaderIdAndEpoch) -> None:
        if named.leader_id >= 0 and named.leader_epoch >= self.epoch:
            self._controllers.leader, self.epoch = named.leader_id, named.leader_epoch
        else:
            self._controllers.leader = self._voters[(self._voters.index(asked) + 1) % len(self._voters)]

    async def _fetch_snapshot(self, snapshot_id: raft.SnapshotId) -> bool:
        data = bytearray()
        while True:
            partition = raft.FetchSnapshotRequestPartitionSnapshot(
                partition=0,
                current_leader_epoch=self.epoch,
                snapshot_id=snapshot_id,
                position=len(data),
                replica_directory_id=self._directory_id,
            )
            topic = raft.FetchSnapshotRequestTopicSnapshot(name=METADATA_TOPIC, partitions=(partition,))
            request = prepare(
                raft.FetchSnapshotRequest(
                    cluster_id=self._cluster_id, replica_id=self._id, max_bytes=_MAX_BYTES, topics=(topic,)
                )
            )
            frame = await self._channel.attempt(request, self._controllers.leader)
            topics = () if frame is None else request.decode(frame).topics
            if not topics or topics[0].partitions[0].error_code is not ErrorCode.none:
                return False
            data += topics[0].partitions[0].unaligned_records
            if len(data) >= topics[0].partitions[0].size:
                break
        self._uncommitted.clear()
        records = b"".join([batch.records for batch in whole_batches(bytes(data))])
        self._commit([Batch(snapshot_id.end_offset, snapshot_id.epoch, records)], is_snapshot=True)
        return True

    def _commit(self, batches: Sequence[Batch], *, is_snapshot: bool = False) -> None:
        self._committed = batches[-1]._replace(records=b"")
        if self.keeps_records:
            records = b"".join([batch.records for batch in batches])
            self.received.append(Received(time.perf_counter(), records, batches, is_snapshot))
        self._progress.set()
        self._progress = trio.Event()
