"""Demotions and their undo, on the controller's real handlers behind lagging brokers."""

import itertools

import attrs
import pytest

from quorate.metadata import bounded_json, system
from quorate.metadata.command_errors import Refused
from quorate.metadata.protocol.topics import AlterPartitionReassignmentsRequest
from quorate.metadata.records import FeatureLevelRecord, RemoveTopicRecord
from quorate.procedures.replicas.demotion import Demoter
from quorate.procedures.replicas.demotion_file import DemotionFile
from quorate.procedures.replicas.reorder import reorder
from quorate.procedures.replicas.requests import reassign
from tests.controller.cluster_state import ClusterState, directory
from tests.procedures.replicas.rig import Killed, LaggingCluster

ORDERS = [*itertools.permutations((1, 2, 3))]
ORIGINAL = [(order[0], order) for order in ORDERS]


@pytest.fixture
def cluster(tmp_path, monkeypatch, autojump_clock):
    monkeypatch.setattr(system, "fsync", lambda _: None)
    state = ClusterState()
    for broker in (1, 2, 3, 4):
        state.add_broker(broker)
    state.add_topic("a", *ORDERS)
    return LaggingCluster(state, tmp_path / "demoted.json", polls_per_copy=10**9)


def demoter(cluster, *brokers, undo=False):
    cluster.catch_up()
    file = DemotionFile(cluster.state_file, "cluster")
    return Demoter(session=cluster, file=file, brokers=frozenset(brokers), undo=undo)


def layout(cluster, topic="a"):
    return [
        (partition.leader, partition.replicas) for _, partition in cluster.state.topic(topic).partitions()
    ]


async def test_a_demotion_puts_the_broker_last_as_its_dry_run_says(cluster):
    planned = await demoter(cluster, 1).preview()
    assert layout(cluster) == ORIGINAL
    assert not cluster.state_file.exists()

    assert await demoter(cluster, 1).run() == planned
    assert {*layout(cluster)} == {(2, (2, 3, 1)), (3, (3, 2, 1))}
    assert not (await demoter(cluster, 1).run()).changes

    await demoter(cluster, 1, undo=True).run()
    assert layout(cluster) == ORIGINAL
    assert not [*cluster.state_file.parent.iterdir()]
    with pytest.raises(Refused, match="No demotion of broker 1"):
        await demoter(cluster, 1, undo=True).run()


@pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1)])
async def test_two_demotions_are_undone_in_any_order(cluster, first, second):
    cluster.state.add_topic("pair", [1, 2], [2, 1])
    await demoter(cluster, 1).run()
    assert {*(await demoter(cluster, 2).run()).left.values()} == {"all of its replicas are demoted"}
    assert {leader for leader, _ in layout(cluster)} == {3}
    assert layout(cluster, "pair") == [(2, (2, 1))] * 2

    await demoter(cluster, first, undo=True).run()
    for leader, replicas in layout(cluster) + layout(cluster, "pair"):
        assert (replicas[0], replicas[-1]) == (leader, second)

    await demoter(cluster, second, undo=True).run()
    assert layout(cluster) == ORIGINAL
    assert layout(cluster, "pair") == [(1, (1, 2)), (2, (2, 1))]


@pytest.mark.parametrize("undo", [False, True])
async def test_a_command_that_is_killed_after_any_request_can_be_repeated(cluster, undo):
    for count in itertools.count(1):
        if undo:
            await demoter(cluster, 1).run()
        cluster.kill_after(count)
        try:
            await demoter(cluster, 1, undo=undo).run()
        except Killed:
            assert not (await demoter(cluster, 1, undo=undo).run()).left
        else:
            break
        if not undo:
            assert all(leader != 1 for leader, _ in layout(cluster))
            await demoter(cluster, 1, undo=True).run()
        assert layout(cluster) == ORIGINAL
    assert count > 5


async def test_partitions_that_cannot_change_are_reported_and_the_others_change(cluster):
    cluster.state.add_topic("single", [1])
    cluster.state.add_topic("alone", [1, 2], isr=(1,))
    cluster.state.add_topic("lagging", [1, 2, 3], isr=(1, 3))
    cluster.state.add_topic("unregistered", [1, 2, 9], isr=(1, 2))
    cluster.state.add_topic("moving", [1, 2])
    await reassign(cluster, {("moving", 0): (1, 4)})

    planned = await demoter(cluster, 1).preview()
    result = await demoter(cluster, 1).run()

    assert {topic: reason for (topic, _), reason in planned.left.items()} == {
        "single": "it has no other replica",
        "alone": "no other replica is in sync",
        "moving": "it is being reassigned",
        "unregistered": "broker 9 is not registered",
    }
    assert (result.left.keys(), result.changes) == (planned.left.keys(), planned.changes)
    assert layout(cluster, "lagging") == [(3, (3, 2, 1))]
    assert cluster.state.partition("moving").removing_replicas == (2,)


async def test_a_dry_run_predicts_that_a_cordon_blocks_the_new_order(cluster):
    cluster.state.replay([FeatureLevelRecord(name="metadata.version", feature_level=30)])
    cluster.cordon(3)
    planned = await demoter(cluster, 1).preview()
    assert {*planned.left.values()} == {"broker 3 is cordoned"}
    assert (await demoter(cluster, 1).run()).left.keys() == planned.left.keys()
    assert not (await demoter(cluster, 1, undo=True).run()).left


async def test_an_undo_keeps_later_assignments(cluster):
    for topic in ("deleted", "recreated", "reordered"):
        cluster.state.add_topic(topic, [1, 2, 3])
    await demoter(cluster, 1).run()
    for topic in ("deleted", "recreated"):
        cluster.state.replay([RemoveTopicRecord(topic_id=cluster.state.topic(topic).id)])
    cluster.state.add_topic("recreated", [2, 3, 1])
    await reassign(cluster, {("reordered", 0): (2, 1, 3)})

    result = await demoter(cluster, 1, undo=True).run()

    assert result.superseded == [("recreated", 0), ("reordered", 0)]
    assert layout(cluster, "recreated") + layout(cluster, "reordered") == [(2, (2, 3, 1)), (2, (2, 1, 3))]
    assert layout(cluster) == ORIGINAL


async def test_an_undo_keeps_the_orders_that_it_cannot_restore_yet(cluster):
    await demoter(cluster, 1).run()
    cluster.hidden_topics = ["a"]
    with pytest.raises(Refused, match="Could not describe topic a"):
        await demoter(cluster, 1, undo=True).run()
    cluster.hidden_topics = []
    await reassign(cluster, {("a", 0): (2, 3, 4)})
    assert [*(await demoter(cluster, 1, undo=True).run()).left] == [("a", 0)]

    await reassign(cluster, {("a", 0): None})
    await demoter(cluster, 1, undo=True).run()
    assert layout(cluster) == ORIGINAL


async def test_an_undo_warns_of_a_broker_that_is_out_of_sync(cluster):
    await demoter(cluster, 1).run()
    cluster.change("a", isr=(2, 3))
    assert not (await demoter(cluster, 1, undo=True).run()).left
    assert layout(cluster)[0] == (2, (1, 2, 3))
    assert "not in sync in a-0," in cluster.warnings[-1]


@pytest.mark.parametrize("replicas", [(1, 2, 4), (1, 2, 3, 4)])
async def test_an_outdated_order_neither_copies_nor_deletes_a_replica(cluster, replicas):
    def overtake(request):
        if isinstance(request, AlterPartitionReassignmentsRequest):
            cluster.before_request = lambda _: None
            cluster.change("a", replicas=replicas, isr=replicas, directories=tuple(map(directory, replicas)))

    cluster.before_request = overtake
    assert [*await reorder(cluster, {("a", 0): (2, 3, 1)})] == [("a", 0)]
    assert {*cluster.state.partition("a").replicas} == {*replicas}


@pytest.mark.parametrize(
    ("old", "new"),
    [('"cluster"', '"other"'), ("[1]", '["1"]'), ('"original"', '"x"'), ("}]}", ""), (": 1,", ": 2,")],
)
async def test_an_unusable_state_file_is_refused_and_kept(cluster, old, new):
    await demoter(cluster, 1).run()
    damaged = cluster.state_file.read_text().replace(old, new)
    cluster.state_file.write_text(damaged)
    with pytest.raises(Refused, match="not the state file"):
        await demoter(cluster, 2).run()
    assert cluster.state_file.read_text() == damaged


async def test_a_demotion_whose_state_could_not_be_read_again_changes_nothing(cluster, monkeypatch):
    monkeypatch.setattr(bounded_json, "MAX_BYTES", 100)
    before = cluster.state.image
    marking = attrs.evolve(demoter(cluster, 1), mark=True)

    for attempt in (marking.preview, marking.run):
        with pytest.raises(Refused, match="could not be read again"):
            await attempt()

    assert cluster.state.image is before
    assert not cluster.state_file.exists()
