"""The throttle of a reassignment from a file."""

import pytest

from quorate.metadata.configs.codes import ResourceType
from quorate.procedures.replicas.leftover_throttles import set_throttle
from quorate.procedures.replicas.reading import read_cluster
from quorate.procedures.replicas.requests import reassign
from quorate.procedures.replicas.throttle import FOLLOWER_REPLICAS, LEADER_REPLICAS, RATES
from quorate.procedures.replicas.view import Move
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import LaggingCluster


@pytest.fixture
def cluster(tmp_path, monkeypatch, autojump_clock):
    monkeypatch.chdir(tmp_path)
    state = ClusterState()
    for id in (1, 2, 3):
        state.add_broker(id)
    state.add_topic("t", [1, 2])
    return LaggingCluster(state, tmp_path / "unused", polls_per_copy=10**9)


async def throttle(cluster, after, rate):
    cluster.catch_up()
    moves = [Move(topic="t", partition=0, before=(1, 2), after=after)]
    return await set_throttle(cluster, await read_cluster(cluster), moves, rate)


def rates(cluster):
    return [cluster.state.image.configs.of(ResourceType.BROKER, id).get(RATES[0]) for id in "123"]


async def test_a_lower_rate_and_other_entries_stay_until_the_plan_is_executed_again(cluster, tmp_path):
    cluster.set_config(ResourceType.BROKER, "1", RATES[0], "10")
    cluster.set_config(ResourceType.TOPIC, "t", FOLLOWER_REPLICAS, "7:1")

    assert await throttle(cluster, (1, 3), 500)

    assert rates(cluster) == ["10", "500", "500"]
    assert dict(cluster.state.image.configs.of(ResourceType.TOPIC, "t")) == {
        LEADER_REPLICAS: "0:1,0:2",
        FOLLOWER_REPLICAS: "7:1,0:3",
    }
    assert await reassign(cluster, {("t", 0): (1, 3)}) == {}
    await throttle(cluster, (1, 3), 900)
    assert (rates(cluster), [*tmp_path.iterdir()]) == (["900"] * 3, [])


async def test_a_new_order_needs_no_throttle(cluster):
    before = cluster.configs()

    assert (await throttle(cluster, (2, 1), 500), cluster.configs()) == (False, before)


async def test_a_receiver_that_cannot_be_reached_is_named(cluster):
    cluster.unlisted = [3]

    await throttle(cluster, (1, 3), 500)

    assert rates(cluster) == ["500", "500", None]
    assert "broker 3 gets no throttle rate" in cluster.warnings[-1]
