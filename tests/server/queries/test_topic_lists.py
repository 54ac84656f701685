"""A long list of topics, which stencils write, has the bytes of the structures that a short one is made of."""

import tracemalloc
from functools import cache, partial

import pytest

from quorate.metadata.acls.permissions import Operation
from quorate.metadata.image import byte_templates
from quorate.metadata.image.table import Page
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from quorate.metadata.protocol.table import APIS, encode_response, reports_not_controller
from quorate.metadata.protocol.topics import DescribeTopicPartitionsRequest
from quorate.metadata.protocol.writing import Encoded, TooLongToWrite
from quorate.server.queries import topic_lists
from quorate.server.queries.metadata import metadata_response
from quorate.server.queries.partitions import PartitionView
from quorate.server.queries.topic_partitions import topic_partitions_response
from quorate.server.queries.viewpoint import AtBroker, AtController
from tests.metadata.image.odd_clusters import LISTENER, odd_cluster
from tests.server.queries.small_clusters import Cluster, Partition, leader

METADATA, DESCRIBE = MetadataRequest.api_key, DescribeTopicPartitionsRequest.api_key
VIEWPOINTS = (
    AtBroker(cluster_id="c", node_id=1, listener_name=LISTENER),
    AtController(cluster_id="c", leader=leader(3001), listener_name="CONTROLLER"),
)
ALL = MetadataRequest(topics=None)
cluster = cache(odd_cluster)


def permits(operation, _resource, name, **_):
    return name != "c" and (operation is Operation.DESCRIBE or name < "h")


@pytest.fixture
def check_twins(monkeypatch):
    monkeypatch.setattr(byte_templates, "ROWS_BEFORE_A_TEMPLATE", 2)
    monkeypatch.setattr(byte_templates, "MAX_TEMPLATES_PER_PAGE", 50)

    def check(api_key, version, respond):
        monkeypatch.setattr(topic_lists, "LONG_LIST_PARTITIONS", -1)
        fast = respond()
        monkeypatch.setattr(topic_lists, "LONG_LIST_PARTITIONS", 10**9)
        plain = respond()
        assert (type(fast.topics), type(plain.topics)) == (Encoded, tuple)
        expected = encode_response(api_key, version, 1, plain)
        for _ in range(2):  # a worker encodes a response again that was too large for the event loop
            assert encode_response(api_key, version, 1, fast) == expected
        assert not reports_not_controller(api_key, fast)  # it reads the response to a forwarded request
        return plain

    return check


@pytest.mark.sampled(5)
@pytest.mark.parametrize("version", range(APIS[METADATA].last + 1))
@pytest.mark.parametrize("seed", range(3))
def test_metadata_is_the_same_in_every_version(check_twins, seed, version):
    image = cluster((seed + version) % 8)
    names = ["missing", *reversed(image.topics.names()), "not legal", "a"]
    named = MetadataRequest(
        topics=tuple(MetadataRequestTopic(name=name) for name in names),
        include_topic_authorized_operations=version >= 8,
    )
    for request in ALL, named:
        respond = partial(metadata_response, image, request, VIEWPOINTS[seed % 2], version, permits)
        check_twins(METADATA, version, respond)


@pytest.mark.parametrize("version", range(APIS[DESCRIBE].last + 1))
@pytest.mark.parametrize("seed", range(8))
def test_pages_are_the_same_and_have_every_partition_once(check_twins, seed, version):
    image, cursor, shown = cluster(seed), None, []
    while cursor or not shown:
        request = DescribeTopicPartitionsRequest(
            topics=(), response_partition_limit=63 + 32 * seed, cursor=cursor
        )
        respond = partial(topic_partitions_response, image, request, VIEWPOINTS[seed % 2], permits)
        page = check_twins(DESCRIBE, version, respond)
        shown += [(topic.name, one.partition_index) for topic in page.topics for one in topic.partitions]
        cursor = page.next_cursor

    assert shown == [
        (one.name, index) for one in image.topics if one.name != "c" for index, _ in one.partitions()
    ]


def test_rows_too_wide_for_a_stencil_are_not_sorted_into_kinds(check_twins, monkeypatch):
    replicas = tuple(range(byte_templates.MAX_REPLICAS + 1))
    partitions = (Partition(replicas=replicas, isr=replicas, leader=1),) * 3
    image = Cluster(brokers={}, topics={"wide": partitions}).image()
    monkeypatch.delattr(PartitionView, "statuses")

    check_twins(METADATA, 12, partial(metadata_response, image, ALL, VIEWPOINTS[0], 12))


@pytest.fixture(scope="module")
def one_large_topic():
    partitions = (Partition(replicas=(1, 2, 3), isr=(1, 2, 3), leader=1),) * 10_000
    image = Cluster(brokers={}, topics={"large": partitions}).image()
    return partial(encode_response, METADATA, 12, 1, metadata_response(image, ALL, VIEWPOINTS[0], 12))


def test_a_listing_makes_no_object_for_a_usual_partition(one_large_topic, monkeypatch):
    expected = one_large_topic()
    monkeypatch.delattr(Page, "partition")

    assert one_large_topic() == expected


def test_the_limit_of_a_response_bounds_the_memory_within_one_topic(one_large_topic):
    whole = len(one_large_topic())
    tracemalloc.start()
    try:
        with pytest.raises(TooLongToWrite):
            one_large_topic(1_000)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak < whole / 2
