"""A leader that serves a log which Kafka's controllers wrote, and a real controller that follows it as a standby."""

import contextlib
import random
from functools import partial

import trio

from quorate.controller.main import run_controller
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, METADATA_TOPIC_ID, Endpoint, NodeId, OffsetAndEpoch
from quorate.metadata.protocol import brokers, raft
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.table import offered
from quorate.metadata.records.kafka_format import read_batches
from quorate.network.addresses import Address
from quorate.network.binding import listen
from quorate.network.listener import Listener
from quorate.raft.core.messages import FetchResponse, FetchSnapshotResponse, LeaderAndEpoch
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.layout import snapshot_id_of
from quorate.raft.messages_codec import fetched_to_wire
from quorate.server.kafka_brokers.fetch import snapshot_to_kafka
from tests.metadata.records.kafka_logs import ARTEFACTS
from tests.rigs.ports import free_port
from tests.rigs.waiting import until
from tests.server.listener_ports import config

CLUSTER_ID = "abcdefghijklmnopqrstuA"
LEADER_ID = 70
_CHUNK_BYTES = 700


class RecordedKafka:
    """A `call.Service` that behaves like the leader of Kafka's quorum. Tests may append to `batches`."""

    serves = frozenset(
        kind.api_key
        for kind in (
            raft.FetchRequest,
            raft.FetchSnapshotRequest,
            raft.DescribeQuorumRequest,
            brokers.ControllerRegistrationRequest,
        )
    )

    def __init__(self, release="4.3.1", *, offers_snapshot=False):
        folder = ARTEFACTS / f"log-{release}"
        self.batches = list(read_batches((folder / f"{0:020}.log").read_bytes()))
        (path,) = folder.glob("0*.checkpoint")
        self.snapshot_id = snapshot_id_of(path.name) if offers_snapshot else None
        self.snapshot = path.read_bytes()
        self.voter_ids = [LEADER_ID]
        self.requests = []
        self.port = free_port()
        self._nursery = None

    @property
    def end(self) -> OffsetAndEpoch:
        return self.batches[-1].end

    @property
    def _leader(self):
        return LeaderAndEpoch(self.end.epoch, NodeId(LEADER_ID), Endpoint("C0", "127.0.0.1", self.port))

    def received(self, kind):
        return [request for request in self.requests if isinstance(request, kind)]

    def api_versions(self, listener_name, request=None):
        return ApiVersionsResponse(api_keys=offered((*self.serves, ApiVersionsRequest.api_key)))

    def handle(self, call):
        request = call.request
        self.requests.append(request)
        if isinstance(request, raft.FetchRequest):
            self._nursery.start_soon(self._fetch, call)
        elif isinstance(request, raft.FetchSnapshotRequest):
            call.respond(self._chunk(request))
        elif isinstance(request, raft.DescribeQuorumRequest):
            call.respond(self._quorum())
        else:
            call.respond(brokers.ControllerRegistrationResponse())

    async def _fetch(self, call):
        (topic,) = call.request.topics
        (asked,) = topic.partitions
        assert topic.topic_id == METADATA_TOPIC_ID
        records = b""
        if asked.current_leader_epoch < self.end.epoch:
            response = FetchResponse(leader=self._leader, error=ErrorCode.fenced_leader_epoch)
        elif self.snapshot_id is not None and asked.fetch_offset == 0:
            response = FetchResponse(leader=self._leader, snapshot_id=self.snapshot_id)
        else:
            if asked.fetch_offset == self.end.offset:
                await trio.sleep(0.02)  # a parked Fetch
            response = FetchResponse(leader=self._leader, high_watermark=self.end.offset)
            following = [batch.data for batch in self.batches if batch.base_offset >= asked.fetch_offset]
            # Kafka cuts a response at a number of bytes, also inside a batch.
            records = b"".join(following[:50]) + b"".join(following[50:51])[:40]
        call.respond(fetched_to_wire(response, METADATA_TOPIC_ID, records))

    def _chunk(self, request):
        (topic,) = request.topics
        (asked,) = topic.partitions
        assert topic.name == METADATA_TOPIC
        response = FetchSnapshotResponse(
            leader=self._leader,
            snapshot_id=self.snapshot_id,
            position=asked.position,
            size=len(self.snapshot),
            data=self.snapshot[asked.position : asked.position + _CHUNK_BYTES],
        )
        return snapshot_to_kafka(response, request.replica_id)

    def _quorum(self):
        voters = tuple(
            raft.DescribeQuorumReplicaState(replica_id=one, log_end_offset=self.end.offset)
            for one in self.voter_ids
        )
        partition = raft.DescribeQuorumResponsePartitionData(
            partition_index=0,
            leader_id=LEADER_ID,
            leader_epoch=self.end.epoch,
            high_watermark=self.end.offset,
            current_voters=voters,
        )
        topic = raft.DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
        return raft.DescribeQuorumResponse(topics=(topic,))

    @contextlib.asynccontextmanager
    async def serving(self):
        async with trio.open_nursery() as self._nursery:
            sources = await listen(Address("127.0.0.1", self.port))
            await self._nursery.start(Listener("C0", self).serve, sources)
            yield self
            self._nursery.cancel_scope.cancel()


@contextlib.asynccontextmanager
async def standby_of(kafka, directory, **settings):
    """Runs controller 1 in this process, and yields its address. A new directory is formatted first."""
    port = free_port()
    node = config(
        directory,
        port,
        quorate_free_space_floor_bytes="0",
        controller_quorum_bootstrap_servers=f"127.0.0.1:{kafka.port}",
        **settings,
    )
    if not directory.exists():
        plan = FormatPlan(
            directory=directory,
            cluster_id=CLUSTER_ID,
            node_id=node.node_id,
            listener="C0",
            is_controller=True,
            quorum=Quorum.NONE,
        )
        format_directory(plan, random.Random(1))
    stop = trio.Event()
    async with trio.open_nursery() as nursery:
        await nursery.start(partial(run_controller, node, stop=stop))
        yield Address("127.0.0.1", port)
        stop.set()


def fetches(kafka):
    """Returns the replica id and the offset of each Fetch."""
    received = kafka.received(raft.FetchRequest)
    return [(one.replica_state.replica_id, one.topics[0].partitions[0].fetch_offset) for one in received]


async def caught_up(kafka, replica_id=1):
    await until(lambda: (replica_id, kafka.end.offset) in fetches(kafka), within_s=120)
