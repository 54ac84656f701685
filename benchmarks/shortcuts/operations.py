"""Whole operations in one process. Each function prepares one, and returns the part that is timed."""

import functools
import random
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeAlias

from benchmarks import acls, load
from quorate.metadata.acls.index import AclIndex
from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.ids import Epoch, NodeId, OffsetAndEpoch, ReplicaKey
from quorate.metadata.image import writer
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.network.call import Call
from quorate.metadata.protocol.table import APIS, encode_request
from quorate.metadata.protocol.topics import DeleteTopicsRequest, DeleteTopicState
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.state import QuorumConfig
from quorate.metadata.raft.log.memory import MemoryLog
from quorate.metadata.raft.snapshot_writer import snapshot_batches
from quorate.metadata.raft.state_machine import SnapshotSource
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.server.kafka_brokers.fetch import KafkaBatches
from tests.controller.stepped_controller import SteppedController, codes, create

Timed: TypeAlias = Callable[[], object]
_BROKERS: Final = 12
_PARTITIONS_PER_TOPIC: Final = 10


class _Connection:
    """Decodes requests as a listener does, and keeps the last response."""

    frame = b""

    def receive(self, frame: bytes) -> Call:
        return Call(
            self,
            frame,
            principal="User:alice",
            client_host="10.0.0.7",
            listener_name="CLIENTS",
            connection_id=1,
            received_ms=0,
        )

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self.frame = data[4:]

    def abandon(self, call: Call) -> None:
        raise load.LoadFailed(f"{call} got no response")


def _frame(request: Any) -> bytes:
    return encode_request(request, APIS[request.api_key].last, 1, "benchmark")[4:]


def _serve(node: SteppedController, call: Call) -> None:
    response = node.call(call.request)
    check(set(codes(response)) == {ErrorCode.none}, "a request was rejected")
    call.respond(response)


def _creations(partitions: int, each: int) -> list[bytes]:
    names = [f"topic-{number}" for number in range(partitions // each)]
    return [
        _frame(create(*names[at : at + 100], partitions=each, factor=3)) for at in range(0, len(names), 100)
    ]


def _leader(partitions: int = 0, each: int = _PARTITIONS_PER_TOPIC) -> SteppedController:
    node = SteppedController().lead()
    for broker in range(_BROKERS):
        node.broker(broker)
    for frame in _creations(partitions, each):
        _serve(node, _Connection().receive(frame))
    return node


_unchanging_leader: Final = functools.cache(_leader)


def _fetch(node: SteppedController, first: int, brokers: int) -> None:
    converted = KafkaBatches(recent=node.controller.recent_batches)
    for batch in node.log[first:]:
        for _ in range(brokers):
            converted.bytes_of(batch)


def create_topics(partitions: int, each: int = 50) -> Timed:
    """From the request's bytes to those of the response and of the log in Kafka's form."""
    node, frames = _leader(), _creations(partitions, each)

    def timed() -> None:
        for frame in frames:
            first = len(node.log)
            _serve(node, _Connection().receive(frame))
            _fetch(node, first, 1)

    return timed


def create_small_topics(partitions: int) -> Timed:
    return create_topics(partitions // 10, each=2)


def delete_topics(partitions: int) -> Timed:
    """On the leader and on two standbys."""
    node = _leader(partitions, each=50)
    standbys = [SteppedController(log=[*node.log]) for _ in range(2)]
    for standby in standbys:
        standby.commit()
    topics = tuple(DeleteTopicState(name=name) for name in node.controller.committed_image.topics.names())
    frames = [
        _frame(DeleteTopicsRequest(topics=topics[at : at + 100], timeout_ms=60_000))
        for at in range(0, len(topics), 100)
    ]

    def timed() -> None:
        for frame in frames:
            first = len(node.log)
            _serve(node, _Connection().receive(frame))
            _fetch(node, first, 1)
            for standby in standbys:
                standby.log += node.log[first:]
                standby.commit()
        check(not any(one.controller.committed_image.topics.topic_count for one in standbys), "topics remain")

    return timed


def fence(partitions: int) -> Timed:
    """From the heartbeat until every broker has the changes in Kafka's form."""
    node = _leader(partitions)

    def timed() -> None:
        first = len(node.log)
        node.submit(node.heartbeat(want_fence=True))
        while node.turn().append:
            node.commit()
        node.pass_time(1)
        check(node.is_fenced(1), "the broker was not fenced")
        _fetch(node, first, _BROKERS)

    return timed


def replay_partitions(partitions: int) -> Timed:
    """As a standby."""
    return SteppedController(log=_unchanging_leader(partitions).log).commit


def replay_configs(partitions: int) -> Timed:
    """As a standby, in the batches of 64 clients."""
    node = _leader()
    for first in range(0, partitions // 10, 64):
        for number in range(first, first + 64):
            node.submit(load.write(number))
        node.turn()
        node.commit()
    return SteppedController(log=node.log).commit


def write_and_load_snapshot(partitions: int) -> Timed:
    node = _unchanging_leader(partitions)
    return lambda: _load(node, _snapshot(node))


def load_snapshot(partitions: int) -> Timed:
    node = _unchanging_leader(partitions, 50)
    return functools.partial(_load, node, [*_snapshot(node)])


def _snapshot(node: SteppedController) -> Iterable[RecordBatch]:
    config = QuorumConfig(replica=ReplicaKey(NodeId(1)), cluster_id="benchmark")
    core = RaftCore(config, ElectionState.primordial(), MemoryLog().summary(), random.Random(1))
    records = writer.packed_snapshot_records(node.controller.committed_image)
    return snapshot_batches(
        core.log.voters, SnapshotSource(OffsetAndEpoch(node.log_end, Epoch(1)), 0, records)
    )


def _load(node: SteppedController, batches: Iterable[RecordBatch]) -> None:
    loading, topics = (
        SnapshotLoad(OffsetAndEpoch(node.log_end, Epoch(1))),
        node.controller.committed_image.topics,
    )
    list(loading.steps(batches))
    check(loading.image().topics.partition_count == topics.partition_count, "partitions were lost")


def authorize(partitions: int) -> Timed:
    names = [f"topic-{number}" for number in range(partitions // 10)]
    index = AclIndex.EMPTY.changed((), [*map(acls._acl, names)])

    def timed() -> None:
        for name in names:
            acls._decide(index, name)

    return timed
