"""Controllers like Kafka's, whose log a test writes record by record."""

import contextlib
import uuid

import attrs
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOG_START, METADATA_TOPIC_ID
from quorate.metadata.protocol import raft
from quorate.metadata.protocol.cluster import (
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
)
from quorate.metadata.records import (
    FeatureLevelRecord,
    NoOpRecord,
    PartitionRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    TopicRecord,
)
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch
from quorate.raft.core.messages import FetchResponse
from quorate.raft.messages_codec import fetched_to_wire
from tests.controller.recorded_kafka import CLUSTER_ID, LEADER_ID, RecordedKafka

FORMATTED = FeatureLevelRecord(name="metadata.version", feature_level=21)
BATCHES_IN_A_RESPONSE = 10


def topic(name, partitions=1, topic_id=None):
    """Returns the records that create a topic."""
    topic_id = topic_id or uuid.uuid4()
    rows = [
        PartitionRecord(
            version=0,
            partition_id=index,
            topic_id=topic_id,
            replicas=(1, 2),
            isr=(1, 2),
            removing_replicas=(),
            adding_replicas=(),
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        for index in range(partitions)
    ]
    return [TopicRecord(name=name, topic_id=topic_id), *rows]


def _encoded(records, base_offset, epoch, *, is_control=False):
    batch = KafkaBatch(
        base_offset=base_offset, epoch=epoch, append_time_ms=0, is_control=is_control, records=tuple(records)
    )
    return encode_batch(batch)


class ScriptedKafka(RecordedKafka):
    """It leads the epoch of its last batch, and has committed all of them, unless it `follows` another one."""

    serves = RecordedKafka.serves | {DescribeClusterRequest.api_key}

    def __init__(self, *, epoch=1):
        super().__init__()
        self.cluster_id = CLUSTER_ID
        self.batches = []
        self.log_start = 0
        self.voters = [self]
        self.follows = None
        self.is_hung = False
        self.ignored = []
        self._held_calls = []
        self.append(NoOpRecord(), epoch=epoch)  # in the place of the first LeaderChange
        self.append(FORMATTED)

    @property
    def address(self):
        return f"127.0.0.1:{self.port}"

    @property
    def end(self):
        return self.batches[-1].end if self.batches else LOG_START

    def append(self, *records, epoch=None):
        self.batches.append(read_batch(_encoded(records, self.end.offset, epoch or self.end.epoch)))

    def take_snapshot(self, *, deletes_log):
        """The snapshot has all records of the log, which replay to the same image."""
        records = [record for batch in self.batches for record in batch.records()]
        header = SnapshotHeaderRecord(last_contained_log_timestamp=0)
        epoch = self.end.epoch
        self.snapshot = b"".join(
            [
                _encoded([header], 0, epoch, is_control=True),
                _encoded(records, 1, epoch),
                _encoded([SnapshotFooterRecord()], 1 + len(records), epoch, is_control=True),
            ]
        )
        self.snapshot_id = self.end
        if deletes_log:
            self.log_start = self.end.offset

    def handle(self, call):
        if self.is_hung:
            self.ignored.append(call.request)
            self._held_calls.append(call)
            return
        if not isinstance(call.request, DescribeClusterRequest):
            super().handle(call)
            return
        nodes = tuple(
            DescribeClusterBroker(broker_id=self._id_of(voter), host="127.0.0.1", port=voter.port)
            for voter in self.voters
        )
        leader_id = self._id_of(self.follows or self)
        call.respond(
            DescribeClusterResponse(cluster_id=self.cluster_id, controller_id=leader_id, brokers=nodes)
        )

    def resume(self):
        self.is_hung = False
        while self._held_calls:
            self.handle(self._held_calls.pop(0))

    def stop(self):
        self._nursery.cancel_scope.cancel()

    def _id_of(self, voter):
        return LEADER_ID + self.voters.index(voter)

    async def _fetch(self, call):
        (asked,) = call.request.topics[0].partitions
        leader = (self.follows or self)._leader
        response = FetchResponse(leader=leader, high_watermark=self.end.offset, log_start=self.log_start)
        records = b""
        if call.request.cluster_id != self.cluster_id:
            call.respond(raft.FetchResponse(error_code=ErrorCode.inconsistent_cluster_id))
            return
        if asked.current_leader_epoch != leader.epoch:
            response = FetchResponse(leader=leader, error=ErrorCode.fenced_leader_epoch)
        elif self.follows is not None:
            response = FetchResponse(leader=leader, error=ErrorCode.not_leader_or_follower)
        elif asked.last_fetched_epoch > leader.epoch:
            response = FetchResponse(leader=leader, error=ErrorCode.invalid_request)
        elif self.snapshot_id is not None and asked.fetch_offset < max(self.log_start, 1):
            response = attrs.evolve(response, snapshot_id=self.snapshot_id)
        elif asked.fetch_offset > self.end.offset:
            response = attrs.evolve(response, diverging=self.end)
        else:
            following = [batch.data for batch in self.batches if batch.end_offset > asked.fetch_offset]
            records = b"".join(following[:BATCHES_IN_A_RESPONSE])
        call.respond(fetched_to_wire(response, METADATA_TOPIC_ID, records))

    def _quorum(self):
        response = super()._quorum()
        states = tuple(
            raft.DescribeQuorumReplicaState(replica_id=self._id_of(voter), log_end_offset=0)
            for voter in self.voters
        )
        partition = attrs.evolve(
            response.topics[0].partitions[0], leader_id=self._id_of(self), current_voters=states
        )
        nodes = tuple(
            raft.DescribeQuorumNode(
                node_id=self._id_of(voter),
                listeners=(raft.Listener(name="C0", host="127.0.0.1", port=voter.port),),
            )
            for voter in self.voters
        )
        return attrs.evolve(
            response, topics=(attrs.evolve(response.topics[0], partitions=(partition,)),), nodes=nodes
        )


class ScriptedBroker(ScriptedKafka):
    """It lists only itself, and forwards DescribeQuorum, as a broker does."""

    def __init__(self, leader):
        super().__init__()
        self._forwards_to = leader

    def _quorum(self):
        return self._forwards_to._quorum()


@contextlib.asynccontextmanager
async def running(*nodes):
    """Serves each node in a task of its own, so that it can be stopped alone."""

    async def serve(node, task_status):
        async with node.serving():
            task_status.started()
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        for node in nodes:
            await nursery.start(serve, node)
        yield
        nursery.cancel_scope.cancel()


@contextlib.asynccontextmanager
async def three_voters():
    """Yields three running controllers with equal logs. The first one leads."""
    voters = [ScriptedKafka() for _ in range(3)]
    async with running(*voters):
        for voter in voters:
            voter.voters = voters
        for voter in voters[1:]:
            voter.follows = voters[0]
        yield voters
