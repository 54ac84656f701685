"""The way of a Kafka broker's Fetch and FetchSnapshot through a controller: to the core as an observer's, and back."""

import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from unittest import mock

import attrs
import pytest
import trio
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC_ID, Endpoint, Offset
from quorate.metadata.protocol import raft as wire
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import MAX_BATCH_BYTES, RecordBatch
from quorate.metadata.records.kafka_format import decode_batches
from quorate.raft.core import messages as raft
from quorate.raft.disk.free_space import FreeSpace
from quorate.server.kafka_brokers import fetch
from quorate.server.kafka_brokers.service import (
    RECORDS_AHEAD,
    RECORDS_PER_RESPONSE,
    KafkaBrokerService,
)
from quorate.server.kafka_brokers.snapshots import KafkaSnapshots
from tests.paper.rig import KEYS, CoreRig
from tests.raft.log.building import batch, row, snapshot_batches
from tests.server.kafka_brokers.fetch_rig import (
    BROKER,
    ID,
    LEADER,
    CountingLog,
    Node,
    Sent,
    asking,
    asking_for_snapshot,
    decided,
    holding,
)

CLUSTER = "c"


@attrs.define
class ServiceRig:
    node: Node
    serving: KafkaBrokerService
    log: CountingLog

    def send(self, request: Any, version: int | None = None, listener: str = "CONTROLLER") -> Sent:
        sent = Sent(request, version, listener)
        assert self.serving.handles(sent.call.request)
        self.serving.handle(sent.call)
        return sent

    def reply(self, response: Any) -> None:
        self.node.received[-1][2](response)


@asynccontextmanager
async def serving(tmp_path: Any, rig: CoreRig | None = None, **options: Any) -> AsyncIterator[ServiceRig]:
    node, log = Node(rig or CoreRig()), holding(ID)
    stands: Any = node
    made = KafkaBrokerService(
        stands, KafkaSnapshots(log, tmp_path, FreeSpace(log.free_bytes, 0)), CLUSTER, **options
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(made.run)
        yield ServiceRig(node, made, log)
        nursery.cancel_scope.cancel()


async def test_a_brokers_fetch_reaches_the_core_as_an_observer_fetch(tmp_path: Any) -> None:
    async with serving(tmp_path) as served:
        for version in (17, 18):
            sent = served.send(asking(), version)
            request, cluster_id, _ = served.node.received[-1]
            assert (request.replica, request.offset, cluster_id) == (BROKER, 10, CLUSTER)
            assert request.high_watermark == (None if version == 17 else -1)
            assert sent.frames == []
            served.reply(
                raft.FetchResponse(leader=LEADER, high_watermark=Offset(12), batches=(batch(10, 3),))
            )
            (topic,) = sent.answer.responses
            assert topic.topic_id == METADATA_TOPIC_ID
            (found,) = decode_batches(topic.partitions[0].records)
            assert (found.base_offset, len(found.records)) == (10, 2)
            assert sent.answer.node_endpoints[0].port == 9002


@pytest.mark.parametrize("version", [16, 17, 18])
async def test_every_fetch_version_of_brokers_returns_the_leaders_endpoint(
    tmp_path: Any, version: int
) -> None:
    async with serving(tmp_path) as served:
        sent = served.send(asking(), version)
        served.reply(raft.FetchResponse(leader=LEADER, error=ErrorCode.not_leader_or_follower))
        assert [(n.node_id, n.host) for n in sent.answer.node_endpoints] == [(2, "host-2")]


async def test_the_leaders_address_is_that_of_the_brokers_listener(tmp_path: Any) -> None:
    """The quorum's own listener is the first; a broker may come by another, with other addresses."""
    rig = CoreRig()
    voters = rig.core.log.voters
    moved = attrs.evolve(
        voters.last,
        voters={
            id: attrs.evolve(one, endpoints=(*one.endpoints, Endpoint("FOR_BROKERS", f"other-{id}", 1)))
            for id, one in voters.last.voters.items()
        },
    )
    rig.core.log.voters = voters.with_record(Offset(5), moved.record())
    async with serving(tmp_path, rig) as served:
        sent = served.send(asking(), listener="FOR_BROKERS")
        served.reply(raft.FetchResponse(leader=LEADER, error=ErrorCode.fenced_leader_epoch))
        assert [(n.node_id, n.host) for n in sent.answer.node_endpoints] == [(2, "other-2")]
        sent = served.send(asking(), listener="SOMETHING_ELSE")
        served.reply(raft.FetchResponse(leader=LEADER, error=ErrorCode.fenced_leader_epoch))
        assert [(n.node_id, n.host) for n in sent.answer.node_endpoints] == [(2, "host-2")]


async def test_a_fetch_with_a_later_epoch_is_rejected_after_a_delay(
    tmp_path: Any, autojump_clock: trio.testing.MockClock
) -> None:
    """It would ask again at once, for ever."""
    async with serving(tmp_path) as served:
        sent = served.send(asking())
        began = trio.current_time()
        served.reply(raft.FetchResponse(leader=LEADER, error=ErrorCode.unknown_leader_epoch))
        await trio.lowlevel.checkpoint()
        assert sent.frames == []
        await trio.sleep(0.09)
        assert sent.frames == []
        await trio.sleep(0.02)
        assert sent.answer.responses[0].partitions[0].error_code is ErrorCode.unknown_leader_epoch
        assert trio.current_time() - began < 0.2


async def test_a_fetch_from_another_cluster_gets_inconsistent_cluster_id(tmp_path: Any) -> None:
    async with serving(tmp_path) as served:
        sent = served.send(attrs.evolve(asking(), cluster_id="other"))
        assert served.node.received[-1][1] == "other"
        served.reply(None)
        assert sent.answer.error_code is ErrorCode.inconsistent_cluster_id


async def test_after_a_recovery_kafkas_brokers_still_know_the_cluster_by_its_id(tmp_path: Any) -> None:
    rig = CoreRig(recovery_id=KEYS[2].directory_id)
    async with serving(tmp_path, rig) as served:
        served.send(asking())
        assert served.node.received[-1][1] == rig.core.quorum_name != CLUSTER
        served.send(attrs.evolve(asking(), cluster_id="other"))
        assert served.node.received[-1][1] == "other"


async def test_a_malformed_fetch_gets_an_error_and_keeps_its_connection(tmp_path: Any) -> None:
    async with serving(tmp_path) as served:
        sent = served.send(attrs.evolve(asking(), topics=asking().topics * 2))
        assert sent.answer.error_code is ErrorCode.unknown_server_error


# --- many records


def long_log(records: int, batches: int) -> raft.FetchResponse:
    found = tuple(batch(10 + records * at, 3, count=records) for at in range(batches))
    return raft.FetchResponse(leader=LEADER, high_watermark=found[-1].end_offset, batches=found)


def records_in(sent: Sent) -> int:
    return sum(len(one.records) for one in decode_batches(sent.answer.responses[0].partitions[0].records))


@pytest.mark.parametrize(
    ("records", "batches", "sent_records"), [(1_000, 8, RECORDS_PER_RESPONSE), (6_000, 2, 6_000)]
)
async def test_a_large_response_is_cut_and_converted_in_slices(
    tmp_path: Any, monkeypatch: pytest.MonkeyPatch, records: int, batches: int, sent_records: int
) -> None:
    monkeypatch.setattr("time.thread_time", itertools.count(step=0.00002).__next__)  # 100 records a slice
    async with serving(tmp_path) as served:
        sent = served.send(asking())
        served.reply(long_log(records, batches))
        turns = 0
        while not sent.frames:
            turns += 1
            await trio.lowlevel.checkpoint()

    assert records_in(sent) == sent_records
    assert turns >= sent_records // 110


async def test_the_response_to_a_voter_is_converted_before_those_to_brokers(tmp_path: Any) -> None:
    """A commit waits for the voter."""
    log = long_log(RECORDS_PER_RESPONSE, 3)
    (topic,) = asking().topics
    partition = attrs.evolve(
        topic.partitions[0],
        fetch_offset=log.batches[2].base_offset,
        replica_directory_id=KEYS[2].directory_id,
    )
    voter = wire.FetchReplicaState(replica_id=KEYS[2].id)
    async with serving(tmp_path) as served:
        to_brokers = [fetch_from(served, log, 0), fetch_from(served, log, 1)]
        to_voter = served.send(
            attrs.evolve(
                asking(), replica_state=voter, topics=(attrs.evolve(topic, partitions=(partition,)),)
            )
        )
        served.reply(attrs.evolve(log, batches=log.batches[2:]))
        await to_voter.answered.wait()

        assert records_in(to_voter) == RECORDS_PER_RESPONSE
        assert [sent.frames for sent in to_brokers] == [[], []]


async def test_a_repeated_fetch_is_served_from_the_cache(tmp_path: Any) -> None:
    async with serving(tmp_path) as served:
        first = served.send(asking())
        served.reply(long_log(1_000, 8))
        await first.answered.wait()
        again = served.send(asking())
        served.reply(long_log(1_000, 8))

        assert again.frames == first.frames


def fetch_from(served: ServiceRig, log: raft.FetchResponse, first: int, end: int | None = None) -> Sent:
    (topic,) = asking().topics
    partition = attrs.evolve(topic.partitions[0], fetch_offset=log.batches[first].base_offset)
    sent = served.send(attrs.evolve(asking(), topics=(attrs.evolve(topic, partitions=(partition,)),)))
    served.reply(attrs.evolve(log, batches=log.batches[first:end]))
    return sent


async def test_a_limited_number_of_records_is_converted_for_the_next_fetch(tmp_path: Any) -> None:
    log, first, ahead = long_log(1_000, 40), RECORDS_PER_RESPONSE // 1_000, RECORDS_AHEAD // 1_000
    async with serving(tmp_path) as served:
        fetch_from(served, log, 0)
        for at in (first, first + ahead):
            await trio.testing.wait_all_tasks_blocked()
            records = fetch_from(served, log, at).answer.responses[0].partitions[0].records

            assert records == b"".join(map(fetch.in_kafka_format, log.batches[at : at + ahead]))


async def test_a_waiting_fetch_goes_before_the_conversion_ahead(
    tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("time.thread_time", itertools.count(step=0.00002).__next__)
    log = long_log(1_000, 30)
    async with serving(tmp_path) as served:
        await fetch_from(served, log, 0).answered.wait()
        await trio.lowlevel.checkpoint()
        await fetch_from(served, log, 29).answered.wait()

        assert records_in(fetch_from(served, log, 0)) == RECORDS_PER_RESPONSE + 1_000


async def test_a_malformed_batch_fails_only_the_fetch_that_asks_for_it(tmp_path: Any) -> None:
    log = long_log(RECORDS_PER_RESPONSE, 1)
    malformed = RecordBatch.seal_payload(
        b"\xff", record_count=1_000, base_offset=log.high_watermark, epoch=3, append_time_ms=0
    )
    log = attrs.evolve(log, batches=(*log.batches, malformed))
    async with serving(tmp_path) as served:
        first = fetch_from(served, log, 0)
        await trio.testing.wait_all_tasks_blocked()
        second = fetch_from(served, log, 1)
        await second.answered.wait()

    assert records_in(first) == RECORDS_PER_RESPONSE
    assert second.answer.error_code is ErrorCode.unknown_server_error


@pytest.mark.sampled(1)
@pytest.mark.parametrize("brokers", [1, 30])
async def test_brokers_keep_up_with_a_leader_whose_turns_are_long(
    tmp_path: Any, monkeypatch: pytest.MonkeyPatch, brokers: int
) -> None:
    """A turn appends 2,000 records in 60 ms, and their conversion takes 20 ms."""
    log, steps, turn = long_log(2_000, 60), itertools.count(step=0.00001), 0
    monkeypatch.setattr("time.thread_time", lambda: next(steps) + 0.06 * turn)
    batch_bytes, received, fetches = len(fetch.in_kafka_format(log.batches[0])), [0] * brokers, {}
    async with serving(tmp_path) as served:
        for turn in range(1, 61):
            for broker in range(brokers):
                if broker not in fetches:
                    fetches[broker] = fetch_from(served, log, received[broker], turn)
                elif fetches[broker].frames:
                    records = fetches.pop(broker).answer.responses[0].partitions[0].records
                    received[broker] += round(len(records) / batch_bytes)
            for _ in range(5):
                await trio.lowlevel.checkpoint()

            assert turn - min(received) <= 8


def test_converting_a_cheap_response_does_not_evict_its_cached_batches(monkeypatch) -> None:
    monkeypatch.setattr(fetch, "CACHE_BATCHES", 4)
    cache, batches = fetch.KafkaBatches(), long_log(1, 5).batches
    for one in batches[1:]:
        cache.bytes_of(one)
    for one in cache.within(batches[:3], 1):
        cache.bytes_of(one)

    assert cache.translated == 5


def test_the_largest_batch_stays_cached_while_the_next_ones_are_converted() -> None:
    record = ConfigRecord(resource_type=2, resource_name="t", name="k", value="v" * 32_700)
    largest = RecordBatch.seal([record] * 256, base_offset=0, epoch=2, append_time_ms=1)
    cache = fetch.KafkaBatches()
    assert len(cache.bytes_of(largest)) > 0.99 * MAX_BATCH_BYTES
    for one in long_log(1_000, 3).batches:
        cache.bytes_of(one)

    assert largest in cache


async def test_a_waiting_broker_that_has_left_or_fails_does_not_stop_the_others(tmp_path: Any) -> None:
    log = long_log(2_000, 1)
    async with serving(tmp_path) as served:
        first, left, failing, last = [fetch_from(served, log, 0, 1) for _ in range(4)]
        left.call.connected = lambda: False
        failing.call.listener_name = mock.MagicMock(**{"__eq__.side_effect": ValueError})
        await trio.testing.wait_all_tasks_blocked()

    assert (records_in(first), records_in(last), left.frames) == (2_000, 2_000, [])
    assert failing.answer.error_code is ErrorCode.unknown_server_error


async def test_nothing_is_converted_for_a_broker_that_has_left(tmp_path: Any) -> None:
    async with serving(tmp_path) as served:
        sent = served.send(asking())
        served.reply(long_log(1_000, 1))
        sent.call.connected = lambda: False
        await trio.testing.wait_all_tasks_blocked()

        assert sent.frames == []


def test_the_conversion_cache_keeps_a_limited_number_of_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch, "CACHE_BATCHES", 2)
    cache, batches = fetch.KafkaBatches(), long_log(1, 3).batches
    for one in batches:
        cache.bytes_of(one)

    assert [one in cache for one in batches] == [False, True, True]


async def test_a_refused_broker_gets_neither_log_nor_snapshot(tmp_path: Any) -> None:
    async with serving(tmp_path, refusal=lambda asked: "held back") as served:
        for request in (asking(), asking_for_snapshot()):
            assert served.send(request).answer.error_code is ErrorCode.broker_not_available
        assert served.node.received == []


# --- snapshots


async def test_a_part_of_a_snapshot_is_read_from_its_kafka_form(
    tmp_path: Any, autojump_clock: trio.testing.MockClock
) -> None:
    async with serving(tmp_path) as served:
        whole = b""
        while True:
            partition = attrs.evolve(asking_for_snapshot().topics[0].partitions[0], position=len(whole))
            topic = attrs.evolve(asking_for_snapshot().topics[0], partitions=(partition,))
            sent = served.send(attrs.evolve(asking_for_snapshot(), topics=(topic,), max_bytes=50))
            request = served.node.received[-1][0]
            assert (request.replica, request.snapshot_id, request.position) == (BROKER, ID, len(whole))
            served.reply(decided(request))
            await sent.answered.wait()
            part = sent.answer.topics[0].partitions[0]
            assert (part.error_code, part.position) == (ErrorCode.none, len(whole))
            assert len(part.unaligned_records) == min(40, part.size - len(whole))  # the core's limit
            whole += part.unaligned_records
            if len(whole) >= part.size:
                break
        assert len(whole) == part.size
        assert sum(len(one.records) for one in decode_batches(whole)) == sum(
            one.record_count for one in snapshot_batches(ID, 1, 2)
        )


async def test_a_snapshot_that_the_core_rejects_is_not_read(tmp_path: Any) -> None:
    async with serving(tmp_path) as served:
        sent = served.send(asking_for_snapshot())
        served.reply(decided(served.node.received[-1][0], ErrorCode.snapshot_not_found))
        assert sent.answer.topics[0].partitions[0].error_code is ErrorCode.snapshot_not_found
        assert served.log.read == []


async def test_a_position_outside_the_snapshot_gets_position_out_of_range(
    tmp_path: Any, autojump_clock: trio.testing.MockClock
) -> None:
    partition = attrs.evolve(asking_for_snapshot().topics[0].partitions[0], position=10**6)
    topic = attrs.evolve(asking_for_snapshot().topics[0], partitions=(partition,))
    async with serving(tmp_path) as served:
        sent = served.send(attrs.evolve(asking_for_snapshot(), topics=(topic,)))
        served.reply(decided(served.node.received[-1][0]))
        await sent.answered.wait()
        part = sent.answer.topics[0].partitions[0]
        assert (part.error_code, part.unaligned_records) == (ErrorCode.position_out_of_range, b"")


def test_brokers_share_the_joined_batches_only_if_they_fetch_the_same_ones() -> None:
    cache, batches = fetch.KafkaBatches(), row(3)
    rewritten = [*batches[:2], *row(1, base=4, epoch=2)]

    assert cache.joined((*batches,)) is cache.joined((*batches,))
    for fetched in (rewritten, batches, batches[1:], batches[:2], []):
        assert cache.joined(fetched) == fetch.KafkaBatches().joined(fetched)


async def test_brokers_that_share_a_response_get_the_frames_that_they_would_get_alone(tmp_path: Any) -> None:
    batches = (batch(10, 3), batch(batch(10, 3).end_offset, 3))
    response = raft.FetchResponse(leader=LEADER, high_watermark=batches[-1].end_offset, batches=batches)
    as_leader = attrs.evolve(asking(), replica_state=wire.FetchReplicaState(replica_id=LEADER.leader_id))
    others = [(asking(), 18), (asking(), 17), (as_leader, 18), (asking(offset=11), 18)]
    async with serving(tmp_path) as served:
        for number, (request, version) in enumerate(
            fetched for other in others for fetched in ((asking(), 18), other)
        ):
            sent = served.send(request, version)
            sent.call.own_tags, sent.call.correlation_id = False, number
            served.reply(response)
            alone = fetch.fetched_to_kafka(response, fetch.fetch_from_kafka(request), fetch.KafkaBatches())
            assert sent.frames == [sent.call.response_frame(alone)]
