"""A new Kafka broker gets its snapshot from a real node, through the real service and conversion."""

from pathlib import Path

import attrs
import pytest
import trio
import trio.testing

from quorate.metadata import slices
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import raft as wire
from quorate.metadata.records import ConfigRecord
from quorate.raft.retention import RetentionLimits
from quorate.raft.state_machine import SnapshotSource
from quorate.server import converted_snapshots
from quorate.server.kafka_brokers.service import KafkaBrokerService
from quorate.server.kafka_brokers.snapshots import KafkaSnapshots, snapshot_in_kafka_format
from tests.raft.log.building import point
from tests.raft.node_rig import Clock, NodeRig, in_real_time, running
from tests.server.kafka_brokers.fetch_rig import Sent, asking, asking_for_snapshot

REQUEST_TIMEOUT_MS = 2_000
"""The default of Kafka's brokers."""
CHUNK_BYTES = 100


@attrs.define
class NewBroker:
    """A broker with an empty log."""

    rig: NodeRig
    service: KafkaBrokerService

    async def fetch_offer(self) -> wire.SnapshotId:
        request = asking(offset=0)
        (topic,) = request.topics
        partition = attrs.evolve(
            topic.partitions[0], current_leader_epoch=self.rig.epoch, last_fetched_epoch=0
        )
        sent = self._send(attrs.evolve(request, topics=(attrs.evolve(topic, partitions=(partition,)),)))
        await self._until_answered(sent)
        return sent.answer.responses[0].partitions[0].snapshot_id

    def ask_for_chunk(self, offer: wire.SnapshotId, position: int) -> Sent:
        request = asking_for_snapshot()
        (topic,) = request.topics
        partition = attrs.evolve(
            topic.partitions[0], current_leader_epoch=self.rig.epoch, snapshot_id=offer, position=position
        )
        topics = (attrs.evolve(topic, partitions=(partition,)),)
        return self._send(attrs.evolve(request, max_bytes=CHUNK_BYTES, topics=topics))

    async def fetch_chunk(self, offer: wire.SnapshotId, position: int):
        sent = self.ask_for_chunk(offer, position)
        await self._until_answered(sent)
        return sent.answer.topics[0].partitions[0]

    def _send(self, request) -> Sent:
        sent = Sent(request)
        self.service.handle(sent.call)
        return sent

    async def _until_answered(self, sent: Sent) -> None:
        await self.rig.passes_until(sent.answered.is_set)


async def write_snapshot(rig: NodeRig):
    """Commits a change, and returns the id of the snapshot that follows it. No two have the same content."""
    end = rig.log.end_offset + 1
    rig.machine.source = None
    rig.write("a")
    await rig.hears_of_all_below(end)
    snapshot_id = point(end, rig.epoch)
    record = ConfigRecord(resource_type=2, resource_name="a", name="n", value=str(end))
    rig.machine.source = SnapshotSource(snapshot_id, 0, iter([record]))
    with in_real_time():
        while snapshot_id not in rig.core.log.snapshots:
            rig.node.request_turn()
            # The clock stands while a thread finishes the snapshot. Otherwise a slow thread would outlast the offer.
            is_in_thread = trio.to_thread.current_default_thread_limiter().borrowed_tokens > 0
            await rig.pass_ms(0 if is_in_thread else 20)
    return snapshot_id


async def test_the_first_offer_is_delivered_despite_a_timeout_and_newer_snapshots(
    mock_clock: Clock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_convert = trio.Event()

    async def convert_late(steps):
        await may_convert.wait()
        await slices.in_fair_slices(steps)

    monkeypatch.setattr(converted_snapshots, "in_fair_slices", convert_late)
    async with running(mock_clock, snapshot_bytes=1) as rig, trio.open_nursery() as nursery:
        await rig.until_leader()
        rig.node._retention_limits = RetentionLimits(max_bytes=0)
        service = KafkaBrokerService(rig.node, KafkaSnapshots(rig.log, tmp_path, rig.node.space), "c")
        sent_ends = set()
        service.on_sent = lambda _replica_id, end: sent_ends.add(end)
        nursery.start_soon(service.run)
        broker = NewBroker(rig, service)
        first = await write_snapshot(rig)
        expected = b"".join(snapshot_in_kafka_format(rig.log.snapshot_records(first)))

        offer = await broker.fetch_offer()
        timed_out = broker.ask_for_chunk(offer, 0)
        await rig.pass_ms(REQUEST_TIMEOUT_MS)
        unread = await write_snapshot(rig)
        await write_snapshot(rig)
        assert timed_out.frames == []

        assert await broker.fetch_offer() == offer
        may_convert.set()
        received = b""
        while len(received) < len(expected):
            chunk = await broker.fetch_chunk(offer, len(received))
            assert (chunk.error_code, chunk.size) == (ErrorCode.none, len(expected))
            received += chunk.unaligned_records
            await write_snapshot(rig)

        assert (offer.end_offset, received) == (first.offset, expected)
        assert sent_ends == {first.offset}  # otherwise the broker's next Fetch would be refused
        assert unread not in rig.log.summary().snapshots
        nursery.cancel_scope.cancel()
