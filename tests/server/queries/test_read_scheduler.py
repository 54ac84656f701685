"""The read scheduler: the cost of reads, the worker thread, the cache and the limits."""

import gc
import itertools
import threading
import weakref
from collections.abc import Callable
from typing import Any

import attrs
import pytest
import structlog
import trio
import trio.testing

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.cluster import (
    DescribeClusterRequest,
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
    MetadataResponseBroker,
)
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResource
from quorate.metadata.protocol.table import decode_response, encode_request
from quorate.metadata.protocol.topics import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopics,
)
from quorate.metadata.records import PartitionChangeRecord, RemoveTopicRecord
from quorate.network.call import Call
from quorate.server.queries.cost import SLOW_READ_COST, SLOW_RESOURCES, cost_of
from quorate.server.queries.metadata import metadata_response
from quorate.server.queries.read_scheduler import (
    MAX_CACHED_BYTES,
    MAX_CACHED_RESPONSES,
    MAX_WAITING,
    ReadScheduler,
    Sources,
    sources_of,
)
from quorate.server.queries.viewpoint import AtBroker
from tests.controller.cluster_state import ClusterState
from tests.controller.server_rig import Sent
from tests.server.queries.small_clusters import Cluster, Partition

ONE = Partition(replicas=(1,), isr=(1,), leader=1)
LARGE = Cluster(brokers={}, topics={"large": (ONE,) * SLOW_READ_COST, "small": (ONE,)})
VERSION = 13
ALL = MetadataRequest(topics=None)
NAMED = MetadataRequest(topics=(MetadataRequestTopic(name="large"),))


class ResponseSink:
    """A sink that keeps what arrives."""

    def __init__(self) -> None:
        self.values: list[Any] = []
        self.frames: list[bytes] = []
        self.arrived = trio.Event()

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        correlation_id = int.from_bytes(data[4:8], "big", signed=True)
        assert correlation_id == call.correlation_id
        self.values.append(decode_response(call.api_key, call.api_version, data[4:]))
        self.frames.append(bytes(data))
        self.arrived.set()
        self.arrived = trio.Event()

    def call(self, request: MetadataRequest = NAMED, correlation_id: int = 1) -> Call:
        frame = encode_request(request, VERSION, correlation_id, "me")[4:]
        return Call(
            self,
            frame,
            principal="User:x",
            client_host="local",
            listener_name="L",
            connection_id=1,
            received_ms=0,
        )


def is_slow(request, image) -> bool:
    return cost_of(request, image) > SLOW_READ_COST


def asking_for(*names: str | None) -> MetadataRequest:
    return MetadataRequest(topics=tuple(MetadataRequestTopic(name=name) for name in names))


def test_metadata_of_many_partitions_is_a_slow_read() -> None:
    image = LARGE.image()
    assert is_slow(MetadataRequest(topics=None), image)
    assert is_slow(asking_for("large", "small"), image)
    by_id = MetadataRequest(
        topics=tuple(MetadataRequestTopic(topic_id=LARGE.topic_id(name)) for name in LARGE.topics)
    )
    assert is_slow(by_id, image)
    assert not is_slow(asking_for("small", "nowhere"), image)
    assert not is_slow(asking_for("large"), image)  # just as many as are quick
    assert not is_slow(DescribeClusterRequest(), image)
    assert not is_slow(MetadataRequest(topics=None), Cluster(brokers={}, topics={"t": (ONE,)}).image())


def test_the_configs_of_many_topics_are_a_slow_read() -> None:
    one = DescribeConfigsResource(resource_type=2, resource_name="t")
    image = LARGE.image()
    assert not is_slow(DescribeConfigsRequest(resources=(one,) * SLOW_RESOURCES), image)
    assert is_slow(DescribeConfigsRequest(resources=(one,) * (SLOW_RESOURCES + 1)), image)


@pytest.mark.parametrize("more", [0, 1])
def test_the_cost_of_listing_reassignments_grows_with_the_partitions_visited(more: int) -> None:
    image = Cluster(brokers={}, topics={"t": (ONE,) * (SLOW_READ_COST + more)}).image()
    named = ListPartitionReassignmentsTopics(name="t", partition_indexes=(0,) * (SLOW_READ_COST + more))

    assert is_slow(ListPartitionReassignmentsRequest(), image) is bool(more)
    assert is_slow(ListPartitionReassignmentsRequest(topics=(named,)), image) is bool(more)
    assert not is_slow(ListPartitionReassignmentsRequest(topics=()), image)


@pytest.fixture
async def reads(nursery: trio.Nursery) -> ReadScheduler:
    reads = ReadScheduler()
    nursery.start_soon(reads.run)
    return reads


async def test_the_event_loop_runs_during_a_slow_read(reads: ReadScheduler) -> None:
    sink, may_end = ResponseSink(), threading.Event()
    arrived = sink.arrived

    def work() -> MetadataResponse:
        assert may_end.wait(20)
        return MetadataResponse(cluster_id="worked out")

    reads.submit_slow(sink.call(), work)
    for _ in range(10):
        await trio.lowlevel.checkpoint()
    assert sink.values == []
    may_end.set()
    with trio.fail_after(20):
        await arrived.wait()
    assert [value.cluster_id for value in sink.values] == ["worked out"]


def raising(error: Exception) -> Callable[[], Any]:
    def work() -> Any:
        raise error

    return work


async def test_a_rejected_slow_read_gets_an_error_response(reads: ReadScheduler) -> None:
    sink = ResponseSink()
    arrived = sink.arrived
    reads.submit_slow(sink.call(), raising(RequestRejected(ErrorCode.invalid_request, "no")))
    with trio.fail_after(20):
        await arrived.wait()
    assert sink.values[0].error_code is ErrorCode.invalid_request
    assert reads.faults == 0


async def test_a_bug_in_a_slow_read_is_logged_and_gets_unknown_server_error(reads: ReadScheduler) -> None:
    sink = ResponseSink()
    arrived = sink.arrived
    with structlog.testing.capture_logs() as logs, trio.fail_after(20):
        reads.submit_slow(sink.call(), raising(ValueError("odd")))
        await arrived.wait()
    assert sink.values[0].error_code is ErrorCode.unknown_server_error
    assert [line["event"] for line in logs] == ["unexpected error"]
    assert reads.faults == 1


async def test_the_read_of_a_disconnected_client_is_skipped(reads: ReadScheduler) -> None:
    sink, worked = ResponseSink(), []
    call = sink.call()
    reads.submit_slow(call, lambda: worked.append(1))
    call.gone()
    await trio.testing.wait_all_tasks_blocked()
    assert (sink.values, worked) == ([], [])


async def test_an_unencodable_response_counts_as_a_bug(reads: ReadScheduler) -> None:
    sink = ResponseSink()
    with structlog.testing.capture_logs(), trio.fail_after(20):
        arrived = sink.arrived
        reads.submit_slow(sink.call(), lambda: MetadataResponse(controller_id=2**40))
        await arrived.wait()
    assert sink.values[0].error_code is ErrorCode.unknown_server_error
    assert reads.faults == 1


class RepeatingClient:
    """Repeats a request; each newly computed response has a new number."""

    def __init__(self, reads: ReadScheduler) -> None:
        self._reads = reads
        self._answers = ResponseSink()
        self._numbers = itertools.count(1)
        self._correlation_ids = itertools.count(-2)

    def work(self) -> MetadataResponse:
        return MetadataResponse(controller_id=next(self._numbers))

    async def number_returned(
        self,
        sources: Sources | None,
        work: Callable[[], Any] | None = None,
        request: MetadataRequest = NAMED,
    ) -> int:
        """The number in the response."""
        arrived = self._answers.arrived
        call = self._answers.call(request, next(self._correlation_ids))
        self._reads.submit_slow(call, work or self.work, sources)
        with trio.fail_after(20):
            await arrived.wait()
        number: int = self._answers.values[-1].controller_id
        return number


async def test_an_equal_request_on_the_same_image_is_served_from_the_cache(reads: ReadScheduler) -> None:
    client = RepeatingClient(reads)
    image = LARGE.image()
    here = sources_of(ALL, image, "here")
    assert await client.number_returned(here) == 1
    assert await client.number_returned(here) == 1
    # Equal is not the same: the cache compares the parts of images by identity.
    assert await client.number_returned(sources_of(ALL, LARGE.image(), "here")) == 2
    assert await client.number_returned(here) == 3
    # A record that touches neither topics nor brokers leaves those parts as they are.
    moved = attrs.evolve(image, provenance=attrs.evolve(image.provenance, offset=image.offset + 1))
    assert await client.number_returned(sources_of(ALL, moved, "here")) == 3
    # Another viewpoint or another request misses the cache.
    assert await client.number_returned(sources_of(ALL, image, "there")) == 4
    with_operations = MetadataRequest(include_topic_authorized_operations=True)
    assert await client.number_returned(here, request=with_operations) == 5
    assert await client.number_returned(None) == 6
    assert await client.number_returned(None) == 7


async def test_cached_configs_end_with_the_release_of_the_brokers(reads: ReadScheduler) -> None:
    client, cluster = RepeatingClient(reads), ClusterState()
    numbers = []
    for broker_id, level in enumerate((21, 21, 25)):
        cluster.add_broker(broker_id, features={"metadata.version": (1, level)})
        numbers.append(
            await client.number_returned(sources_of(DescribeConfigsRequest(), cluster.image, "here"))
        )

    assert numbers == [1, 1, 2]


async def test_error_responses_are_not_cached(reads: ReadScheduler) -> None:
    client = RepeatingClient(reads)
    here = sources_of(ALL, LARGE.image(), "here")
    with structlog.testing.capture_logs():
        assert await client.number_returned(here, raising(ValueError("odd"))) == -1
    assert await client.number_returned(here, raising(RequestRejected(ErrorCode.invalid_request, "no"))) == -1
    assert await client.number_returned(here) == 1


async def test_the_cache_evicts_the_oldest_response_at_its_size_limit(reads: ReadScheduler) -> None:
    client = RepeatingClient(reads)
    image = LARGE.image()

    brokers = MAX_CACHED_BYTES // 30_100 // 3

    def large() -> MetadataResponse:
        node = MetadataResponseBroker(node_id=1, host="h" * 30_000, port=1)
        return attrs.evolve(client.work(), brokers=(node,) * brokers)

    def at(client_key: int) -> Sources:
        return Sources(client_key=client_key, parts=(image.topics,))

    assert [await client.number_returned(at(n), large) for n in (1, 2, 3)] == [1, 2, 3]
    assert await client.number_returned(at(1), large) == 1
    assert await client.number_returned(at(4), large) == 4  # the oldest makes room
    assert await client.number_returned(at(2), large) == 2
    assert await client.number_returned(at(1), large) == 5


async def test_the_cache_keeps_a_limited_number_of_small_responses(reads: ReadScheduler) -> None:
    client, image = RepeatingClient(reads), LARGE.image()
    for place in range(MAX_CACHED_RESPONSES + 1):
        await client.number_returned(sources_of(ALL, image, place))

    assert await client.number_returned(sources_of(ALL, image, 1)) == 2
    assert await client.number_returned(sources_of(ALL, image, 0)) == MAX_CACHED_RESPONSES + 2


async def test_the_cache_keeps_neither_the_request_nor_the_image_alive(reads: ReadScheduler) -> None:
    sink, image = ResponseSink(), LARGE.image()
    call, arrived = sink.call(asking_for("large")), sink.arrived
    alive = [weakref.ref(call.request), weakref.ref(image.topics)]
    reads.submit_slow(call, MetadataResponse, sources_of(call.request, image, "here"))
    await arrived.wait()

    del call, image
    await RepeatingClient(reads).number_returned(None)  # the worker thread drops its last job
    gc.collect()

    assert [one() for one in alive] == [None, None]


async def test_slow_reads_beyond_the_queue_limit_are_rejected_at_once() -> None:
    reads = ReadScheduler()  # not running
    sink = ResponseSink()
    for _ in range(MAX_WAITING):
        reads.submit_slow(sink.call(), MetadataResponse)
    assert sink.values == []
    reads.submit_slow(sink.call(), MetadataResponse)
    assert [value.error_code for value in sink.values] == [ErrorCode.request_timed_out]

    listing = Sent(ALL)
    reads.submit_slow(listing.call, MetadataResponse)
    assert listing.is_abandoned


async def test_quick_reads_beyond_the_cost_of_a_turn_wait_for_later_turns(reads: ReadScheduler) -> None:
    sink = ResponseSink()
    calls = [sink.call() for _ in range(10)]
    for call in calls:
        reads.submit_quick(call, lambda _: MetadataResponse(), SLOW_READ_COST)
    calls[-1].gone()
    counts = [len(sink.values)]

    class Counting(trio.abc.Instrument):
        """A task would miss steps: trio runs the tasks of one turn in a random order."""

        def after_task_step(self, task: trio.lowlevel.Task) -> None:
            counts.append(len(sink.values))

    trio.lowlevel.add_instrument(Counting())
    await trio.testing.wait_all_tasks_blocked()

    assert sorted(set(counts)) == [3, 6, 9]


def test_many_unknown_names_are_a_slow_read() -> None:
    assert is_slow(asking_for(*["nowhere"] * (SLOW_READ_COST + 1)), Cluster(brokers={}, topics={}).image())


async def test_cached_metadata_has_the_bytes_of_a_new_response_after_each_change(
    reads: ReadScheduler,
) -> None:
    cluster, sink, built = ClusterState(), ResponseSink(), []
    viewpoint = AtBroker(cluster_id="c", node_id=NodeId(1), listener_name="PLAINTEXT")
    cluster.add_broker(1)
    topic_id = cluster.add_topic("t", (1, 2)).id
    changes: list[Callable[[], object]] = [
        lambda: cluster.add_topic("u", (2, 1)),
        lambda: cluster.add_broker(2),
        lambda: cluster.replay([PartitionChangeRecord(topic_id=topic_id, partition_id=0, isr=(1,))]),
        lambda: cluster.add_broker(2, fenced=True),
        lambda: cluster.replay([RemoveTopicRecord(topic_id=topic_id)]),
        lambda: cluster.add_topic("t", (1, 2)),
    ]

    def work() -> MetadataResponse:
        built.append(cluster.image)
        return metadata_response(cluster.image, ALL, viewpoint, VERSION, cluster.permits)

    for change in changes:
        change()
        sources = sources_of(ALL, cluster.image, viewpoint)
        for correlation_id, known in (1, sources), (2, sources), (2, None):
            arrived = sink.arrived
            reads.submit_slow(sink.call(ALL, correlation_id), work, known)
            with trio.fail_after(20):
                await arrived.wait()

    cached, uncached = sink.frames[1::3], sink.frames[2::3]
    assert cached == uncached
    assert len(set(uncached)) == len(changes)
    assert len(built) == 2 * len(changes)
