"""The requests of a Kafka broker that follows the log, and fakes of the node and the log that answer them."""

from collections.abc import Callable, Iterable
from typing import Any

import trio
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, METADATA_TOPIC_ID, Endpoint, Epoch, NodeId, OffsetAndEpoch
from quorate.metadata.protocol import raft as wire
from quorate.metadata.protocol.table import APIS, decode_response, encode_request
from quorate.metadata.records.batch import RecordBatch
from quorate.network.call import Call
from quorate.raft.core import messages as raft
from quorate.raft.log.memory import MemoryLog
from tests.paper.rig import KEYS, CoreRig
from tests.raft.log.building import point, snapshot_batches
from tests.raft.node_rig import ReplicaQueries

BROKER = KEYS[5]
LEADER = raft.LeaderAndEpoch(Epoch(4), NodeId(2), Endpoint("CONTROLLER", "host-2", 9002))
ID = point(8, 3)


def asking(offset: int = 10, **fields: Any) -> wire.FetchRequest:
    """As Kafka 4.x asks."""
    partition = wire.FetchPartition(
        partition=0,
        current_leader_epoch=4,
        fetch_offset=offset,
        last_fetched_epoch=3,
        partition_max_bytes=0,
        replica_directory_id=BROKER.directory_id,  # type: ignore[arg-type]
        high_watermark=-1,
        **fields,
    )
    return wire.FetchRequest(
        cluster_id="c",
        replica_state=wire.FetchReplicaState(replica_id=BROKER.id),
        max_wait_ms=500,
        min_bytes=0,
        max_bytes=1024 * 1024,
        topics=(wire.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(partition,)),),
    )


def asking_for_snapshot(name: str = METADATA_TOPIC) -> wire.FetchSnapshotRequest:
    partition = wire.FetchSnapshotRequestPartitionSnapshot(
        partition=0,
        current_leader_epoch=4,
        snapshot_id=wire.SnapshotId(end_offset=8, epoch=3),
        position=100,
        replica_directory_id=BROKER.directory_id,  # type: ignore[arg-type]
    )
    topic = wire.FetchSnapshotRequestTopicSnapshot(name=name, partitions=(partition,))
    return wire.FetchSnapshotRequest(cluster_id="c", replica_id=BROKER.id, max_bytes=7, topics=(topic,))


class Node(ReplicaQueries):
    """Notes what reaches the core."""

    def __init__(self, rig: CoreRig) -> None:
        self.core = rig.core
        self.received: list[tuple[Any, str | None, Callable[[Any], None]]] = []

    def receive(self, request: Any, cluster_id: str | None, reply: Callable[[Any], None]) -> None:
        self.received.append((request, cluster_id, reply))


class Sent:
    """A call as it comes from a broker, and its answer."""

    def __init__(self, request: Any, version: int | None = None, listener: str = "CONTROLLER") -> None:
        self.version = APIS[request.api_key].last if version is None else version
        self.frames: list[bytes] = []
        self.answered = trio.Event()
        self.call = Call(
            self,
            encode_request(request, self.version, 7, "raft-client-201")[4:],
            principal="User:ANONYMOUS",
            client_host="10.0.0.9",
            listener_name=listener,
            connection_id=1,
            received_ms=0,
        )

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self.frames.append(data)
        self.answered.set()

    @property
    def answer(self) -> Any:
        (frame,) = self.frames
        return decode_response(self.call.api_key, self.version, frame[4:])


def decided(
    request: raft.FetchSnapshotRequest, error: ErrorCode = ErrorCode.none
) -> raft.FetchSnapshotResponse:
    """The core's response: it reads nothing for a converted snapshot."""
    assert request.is_converted
    read = raft.SnapshotRead(request.snapshot_id, request.position, min(request.max_bytes, 40))
    return raft.FetchSnapshotResponse(
        leader=LEADER,
        snapshot_id=ID,
        position=request.position,
        error=error,
        converted_read=None if error else read,
    )


class CountingLog(MemoryLog):
    """Knows how often a snapshot was read."""

    def __init__(self) -> None:
        super().__init__()
        self.read: list[OffsetAndEpoch] = []

    def snapshot_records(self, snapshot_id: OffsetAndEpoch) -> Iterable[RecordBatch]:
        found = super().snapshot_records(snapshot_id)
        self.read.append(snapshot_id)
        return found


def holding(*ids: OffsetAndEpoch, data: int = 3) -> CountingLog:
    log = CountingLog()
    for snapshot_id in ids:
        writer = log.new_snapshot(snapshot_id)
        for each in snapshot_batches(snapshot_id, 1, 2, data=data):
            writer.append(each)
        writer.finish()
    return log
