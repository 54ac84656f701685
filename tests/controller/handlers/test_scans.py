"""Searches of the table end each slice in time, and their rows are checked again when they are used."""

from itertools import chain, islice
from unittest import mock

import pytest

from quorate.controller.handlers import isr, scans
from quorate.metadata.image.patterns import Trait
from quorate.metadata.image.table import PAGE_ROWS, Page
from quorate.metadata.records import PartitionChangeRecord, RemoveTopicRecord
from tests.controller.cluster_state import ClusterState


@pytest.fixture
def cluster(monkeypatch):
    """Broker 3 has one partition, after six pages. A slice searches two."""
    monkeypatch.setattr(scans, "WORK_PER_SLICE", 16)
    cluster = ClusterState()
    for broker_id in (1, 2, 3):
        cluster.add_broker(broker_id, lightweight=True)
    cluster.add_topic("large", *[[1, 2]] * (6 * PAGE_ROWS))
    cluster.add_topic("last", [3, 1])
    return cluster


def change(cluster, name, **fields):
    cluster.replay([PartitionChangeRecord(topic_id=cluster.topic(name).id, partition_id=0, **fields)])


def test_a_search_that_finds_nothing_still_ends_its_slice(cluster):
    change(cluster, "last", leader=-1)
    expected = [[], [], [], [6 * PAGE_ROWS]]

    assert [*isr.find_replicas(lambda: cluster.image, 3, 100)] == expected
    assert [*scans.partitions_with(Trait.LEADERLESS, cluster.image, 100)] == expected


def test_a_partition_beyond_the_first_search_is_left_to_the_slices(cluster):
    context = cluster.context()
    assert isr.may_lead_partitions(context, 3)

    fenced = isr.fence(context, context.broker(3))
    cluster.replay(fenced.records)
    assert (fenced.more_partitions_of, cluster.partition("last").leader) == (3, 3)

    for stage in isr.find_partitions(lambda: cluster.image, 3, 100):
        for rows in stage:
            cluster.replay(isr.continue_change(cluster.context(), 3, rows).records)
    assert (cluster.partition("last").leader, cluster.partition("last").isr) == (1, (1,))


@pytest.mark.parametrize("led_slices_first", [0, 1, 100])
def test_the_followed_partitions_are_found_however_far_the_led_ones_were_read(cluster, led_slices_first):
    followed = cluster.add_topic("followed", [1, 3], [2, 3]).rows
    cluster.add_topic("out-of-sync", [1, 3], isr=(1,))
    cluster.set_broker(3, fenced=True)
    stages = isr.find_partitions(lambda: cluster.image, 3, 100)

    led = [*islice(stages.led, led_slices_first)]
    others = [*stages.others]
    led += stages.led

    assert [*chain(*led)] == [*cluster.topic("last").rows]
    assert [*chain(*others)] == [*followed]


def test_both_stages_together_search_each_page_once(cluster):
    cluster.set_broker(1, fenced=True)

    with mock.patch.object(Page, "replicas_on", autospec=True, side_effect=Page.replicas_on) as searches:
        rows = [*chain(*chain(*isr.find_partitions(lambda: cluster.image, 1, 100)))]

    assert len(rows) == 6 * PAGE_ROWS + 1
    assert searches.call_count == 7


@pytest.mark.parametrize("fenced", [False, True])
@pytest.mark.parametrize("is_used_again", [False, True])
def test_a_slice_leaves_a_row_alone_whose_topic_was_deleted(cluster, is_used_again, fenced):
    rows = cluster.topic("last").rows
    cluster.set_broker(3, fenced=fenced)
    cluster.replay([RemoveTopicRecord(topic_id=cluster.topic("last").id)])
    if is_used_again:
        assert cluster.add_topic("other", [1, 2]).rows == rows
        change(cluster, "other", isr=(2, 1))

    assert not isr.continue_change(cluster.context(), 3, rows).records


@pytest.mark.parametrize("is_twice_in_isr", [False, True])
@pytest.mark.parametrize("replicas", [(2, 2, 1), (2, 1, 2), (1, 2, 2)])
def test_a_broker_that_a_migrated_partition_lists_twice_leaves_it_with_one_change(replicas, is_twice_in_isr):
    cluster = ClusterState()
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)
    cluster.add_topic("t", replicas, isr=replicas if is_twice_in_isr else (2, 1))

    fenced = isr.fence(cluster.context(), cluster.broker(2))
    cluster.replay(fenced.records)
    for stage in isr.find_partitions(lambda: cluster.image, 2, 100) if fenced.more_partitions_of else ():
        for rows in stage:
            cluster.replay(isr.continue_change(cluster.context(), 2, rows).records)

    partition = cluster.partition("t")
    assert (partition.leader, partition.isr, partition.partition_epoch) == (1, (1,), 1)
    assert cluster.image.topics.table.count_in_sync(2) == 0
