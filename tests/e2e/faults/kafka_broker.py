"""Stands in for a broker of Apache Kafka: registers, sends heartbeats, fetches log and snapshots in Kafka's form.

It replays what it fetches, and notes the digest of its image now and then, for the verdict. Sometimes it forgets its
log and starts again from offset 0. A response that would end a real broker is a problem; the docstring of
`quorate.server.kafka_brokers` lists them.
"""

import random
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

import trio

from quorate.local.proxy import Party
from quorate.metadata.errors import ErrorCode, InvariantViolated, check
from quorate.metadata.ids import METADATA_TOPIC, METADATA_TOPIC_ID, OffsetAndEpoch, random_uuid
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.writer import digest
from quorate.metadata.protocol import brokers, raft
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.features import supported_ranges
from quorate.metadata.records.kafka_format import checked_snapshot, read_batches
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.connection import ClientSecurity
from quorate.network.ports import LOOPBACK
from quorate.server.startup import registered_features

BROKER_ID: Final = 201
PARTY: Final = Party(f"broker-{BROKER_ID}")
_TIMEOUT_MS: Final = 5_000
_HEARTBEAT_S: Final = 0.3
_BACKOFF_S: Final = 0.05
_FORGETS_AFTER_S: Final = (2.0, 20.0)
_FETCH_BYTES: Final = (16_384, 1 << 20, 8 << 20, 2**31 - 1)


def registration(
    broker_id: int, cluster_id: str, port: int, rng: random.Random
) -> brokers.BrokerRegistrationRequest:
    """The registration of a broker that stores topic data."""
    return brokers.BrokerRegistrationRequest(
        broker_id=broker_id,
        cluster_id=cluster_id,
        incarnation_id=random_uuid(rng),
        listeners=(brokers.Listener(name="PLAINTEXT", host=LOOPBACK, port=port, security_protocol=0),),
        features=registered_features(supported_ranges()),
        log_dirs=(random_uuid(rng),),
    )


class KafkaBroker:
    """Talks to the controllers as Kafka's broker does. It advertises `port`, but does not listen."""

    def __init__(
        self,
        cluster_id: str,
        controllers: Mapping[int, Address],
        *,
        port: int,
        rng: random.Random,
        security: ClientSecurity,
    ) -> None:
        self.problems: list[str] = []
        self.digests: list[tuple[int, bytes]] = []
        """The last offset and the digest of some of its images."""
        self.counts: Counter[str] = Counter()
        self._controllers, self._rng, self._security = controllers, rng, security
        self._identity = registration(BROKER_ID, cluster_id, port, rng)
        self._epoch, self._leader = 0, None
        self._high_watermark = 0
        self._forget()

    async def run(self) -> None:
        """Runs until cancelled."""
        async with (
            self._client(f"broker-{BROKER_ID}-heartbeat") as heartbeats,
            self._client(f"raft-client-{BROKER_ID}") as fetches,
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(self._stay_registered, heartbeats)
            while True:
                try:
                    await self._fetch(fetches)
                except NoResponse:
                    self._leader = None
                    await trio.sleep(_BACKOFF_S)
                except (InvariantViolated, ReplayError, MalformedRecord, CorruptBatch) as error:
                    self.problems.append(f"the Kafka broker at {self._end} would have ended: {error}")
                    await trio.sleep_forever()

    async def catch_up(self, end: int) -> None:
        """Waits until it has the log below `end`: first on top of what it has, then from an empty log."""
        self._forget_at_s = float("inf")
        await self._reach(end)
        self._forget_at_s, before = 0.0, self.counts["starts from an empty log"]
        while self.counts["starts from an empty log"] == before and not self.problems:  # noqa: ASYNC110
            await trio.sleep(_BACKOFF_S)
        self._forget_at_s = float("inf")
        await self._reach(end)
        self._note_digest()

    async def _reach(self, end: int) -> None:
        while self._end.offset < end and not self.problems:  # noqa: ASYNC110  another task fetches
            await trio.sleep(_BACKOFF_S)

    def _client(self, name: str) -> Any:
        servers, rng = list(self._controllers.values()), random.Random(self._rng.random())
        return open_client(servers, client_id=name, security=self._security, rng=rng)

    def _forget(self) -> None:
        self._builder, self._end = ImageBuilder(), OffsetAndEpoch(0, 0)
        self._max_bytes = self._rng.choice(_FETCH_BYTES)
        self._forget_at_s = trio.current_time() + self._rng.uniform(*_FORGETS_AFTER_S)
        self.counts["starts from an empty log"] += 1

    def _note_digest(self) -> None:
        image = self._builder.image()
        if image.offset >= 0:
            self.digests.append((image.offset, digest(image)))

    async def _stay_registered(self, client: ClusterClient) -> None:
        epoch = -1
        while True:
            beat = brokers.BrokerHeartbeatRequest(
                broker_id=BROKER_ID, broker_epoch=epoch, current_metadata_offset=self._end.offset - 1
            )
            try:
                response = await self._ask_leader(client, self._identity if epoch < 0 else beat)
            except NoResponse:
                await trio.sleep(_HEARTBEAT_S)
                continue
            if epoch < 0:
                epoch = response.broker_epoch
            elif response.error_code is ErrorCode.none:
                self.counts["heartbeats while fenced" if response.is_fenced else "heartbeats"] += 1
            elif response.error_code in (ErrorCode.stale_broker_epoch, ErrorCode.broker_id_not_registered):
                self.problems.append(f"the Kafka broker's registration is lost: {response.error_code.name}")
                return
            await trio.sleep(_HEARTBEAT_S)

    async def _ask_leader(self, client: ClusterClient, request: Any) -> Any:
        node = self._leader or self._rng.choice(sorted(self._controllers))
        return await client.call_at(self._controllers[node], request, _TIMEOUT_MS)

    async def _call(self, client: ClusterClient, request: Any) -> Any:
        """The one partition of the response, or None if it has an error."""
        response = await self._ask_leader(client, request)
        if response.error_code is ErrorCode.broker_not_available:
            # A starting controller says so. Kafka's broker has the same code for a lost connection, and asks again.
            self.counts["fetches that had to wait"] += 1
            await trio.sleep(_BACKOFF_S)
            return None
        check(response.error_code is ErrorCode.none, f"its request was refused: {response.error_code.name}")
        (topic,) = response.responses if isinstance(response, raft.FetchResponse) else response.topics
        (partition,) = topic.partitions
        error, said = partition.error_code, partition.current_leader
        check(
            error not in (ErrorCode.invalid_request, ErrorCode.offset_out_of_range),
            f"it was told {error.name}",
        )
        if said.leader_epoch >= self._epoch:
            self._epoch, self._leader = said.leader_epoch, said.leader_id if said.leader_id >= 0 else None
            located = self._leader in {None, *(one.node_id for one in response.node_endpoints)}
            check(located, f"leader {self._leader} has no address")
        else:
            self._leader = None
        if error is ErrorCode.none:
            return partition
        await trio.sleep(_BACKOFF_S)
        return None

    async def _fetch(self, client: ClusterClient) -> None:
        if trio.current_time() >= self._forget_at_s and self._end.offset >= self._high_watermark:
            self._note_digest()
            self._forget()
        asked = raft.FetchPartition(
            partition=0,
            current_leader_epoch=self._epoch,
            fetch_offset=self._end.offset,
            last_fetched_epoch=self._end.epoch,
            partition_max_bytes=0,
            replica_directory_id=self._identity.log_dirs[0],
        )
        request = raft.FetchRequest(
            cluster_id=self._identity.cluster_id,
            replica_state=raft.FetchReplicaState(replica_id=BROKER_ID),
            max_wait_ms=500,
            min_bytes=0,
            max_bytes=self._max_bytes,
            topics=(raft.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(asked,)),),
        )
        partition = await self._call(client, request)
        if partition is None:
            return
        check(
            partition.diverging_epoch.epoch < 0,
            f"it is to cut committed records: {partition.diverging_epoch}",
        )
        if partition.snapshot_id.epoch >= 0:
            await self._fetch_snapshot(client, partition.snapshot_id)
            return
        check(partition.records is not None, "a response has no records field")
        for batch in read_batches(partition.records):
            check(batch.base_offset == self._end.offset, f"it was sent a batch at {batch.base_offset}")
            self._builder.add(batch)
            self._end = batch.end
            self.counts["batches"] += 1
        if partition.high_watermark >= 0:
            check(partition.high_watermark >= self._high_watermark, "the high watermark went back")
            self._high_watermark = partition.high_watermark

    async def _fetch_snapshot(self, client: ClusterClient, snapshot: raft.SnapshotId) -> None:
        check(snapshot.end_offset >= self._end.offset, f"it was offered the older snapshot {snapshot}")
        data, size, leader = bytearray(), 1, (self._epoch, self._leader)
        while len(data) < size:
            asked = raft.FetchSnapshotRequestPartitionSnapshot(
                partition=0,
                current_leader_epoch=self._epoch,
                snapshot_id=snapshot,
                position=len(data),
                replica_directory_id=self._identity.log_dirs[0],
            )
            request = raft.FetchSnapshotRequest(
                cluster_id=self._identity.cluster_id,
                replica_id=BROKER_ID,
                max_bytes=self._max_bytes,
                topics=(raft.FetchSnapshotRequestTopicSnapshot(name=METADATA_TOPIC, partitions=(asked,)),),
            )
            chunk = await self._call(client, request)
            if chunk is None or leader != (self._epoch, self._leader):
                self.counts["snapshots given up"] += 1
                return
            check(chunk.position == len(data), f"it was sent position {chunk.position}, not {len(data)}")
            data += chunk.unaligned_records
            size = chunk.size
        self._builder = ImageBuilder(_image_of(snapshot, bytes(data)))
        self._end = OffsetAndEpoch(snapshot.end_offset, snapshot.epoch)
        self.counts["snapshots"] += 1
        self._note_digest()


def _image_of(snapshot: raft.SnapshotId, data: bytes) -> MetadataImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    for batch in checked_snapshot(read_batches(data)):
        for record in () if batch.is_control else batch.records():
            delta.replay(record)
    return delta.apply(Provenance(offset=snapshot.end_offset - 1, epoch=snapshot.epoch, append_time_ms=0))
