"""What keeps `brokers wait` waiting."""

import attrs
import pytest
import trio

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.reader import ClusterReader
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.health.broker_wait import Observation, observe_broker, wait_until_stable
from quorate.procedures.health.wait_rules import replica_obstacles
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import LaggingCluster


@pytest.mark.parametrize(
    ("leader", "isr", "adding", "obstacles"),
    [
        (1, (1, 2), (), []),
        (1, (1,), (), ["broker 2 is not in sync in 1 partition (a-0)"]),
        (1, (1,), (2,), []),
        (-1, (1,), (2,), ["there is no leader in 1 partition (a-0)"]),
    ],
)
def test_a_partition_needs_a_leader_and_its_established_replicas(leader, isr, adding, obstacles):
    assert [*replica_obstacles([Partition("a", 0, leader, (1, 2), isr, adding=adding)])] == obstacles


@pytest.mark.parametrize(("leader", "only", "is_blocked"), [(1, 2, True), (1, 1, False), (-1, 2, False)])
def test_a_wait_for_one_broker_ignores_the_damage_of_others(leader, only, is_blocked):
    assert any(replica_obstacles([Partition("a", 0, leader, (1, 2), (1,))], only)) == is_blocked


@pytest.mark.parametrize(("wait_s", "ended", "obstacles"), [(60, 25, []), (10, 10, ["down"])])
async def test_a_broker_that_is_about_to_stop_does_not_end_the_wait(autojump_clock, wait_s, ended, obstacles):
    async def look():
        return Observation(["down"] if 3 <= trio.current_time() < 20 else [])

    reports = []
    seen = await wait_until_stable(look, reports.append, wait_s=wait_s, stable_s=5)

    assert (trio.current_time(), seen.obstacles, reports) == (ended, obstacles, ["Waiting: down."])


@attrs.define
class WaitedCluster(LaggingCluster):
    """Its brokers may reject the client's credentials."""

    rejecting: tuple[int, ...] = ()
    broker_security = None

    async def call_each(self, nodes, request_for):
        failure = Failure(kind=FailureKind.AUTHENTICATION_FAILED, written=False, text="wrong password")
        return await super().call_each(nodes, request_for) | dict.fromkeys(self.rejecting, failure)


@pytest.fixture
def cluster(tmp_path):
    state = ClusterState()
    for broker in (1, 2, 3):
        state.add_broker(broker, fenced=broker == 3)
    state.add_topic("a", [1, 2, 3], isr=(1, 2))
    return WaitedCluster(state, tmp_path)


async def test_the_wait_for_an_unknown_broker_lists_the_unfenced_ones(cluster):
    assert (await observe_broker(ClusterReader(cluster), 9)).obstacles == [
        "broker 9 is fenced or not registered (unfenced brokers: 1, 2)"
    ]


async def test_the_wait_names_another_broker_that_is_down(cluster):
    assert (await observe_broker(ClusterReader(cluster), 1)).obstacles == [
        "broker 3 is not in sync in 1 partition (a-0)",
        "broker 3 is fenced or not registered",
    ]


async def test_a_failed_login_ends_the_wait_only_if_it_fails_at_all_brokers(cluster):
    cluster.rejecting = (1,)
    assert (
        "broker 1 does not respond at broker:1: wrong password"
        in (await observe_broker(ClusterReader(cluster), 1)).obstacles
    )
    cluster.rejecting = (1, 2)
    with pytest.raises(NoResponse, match="wrong password"):
        await observe_broker(ClusterReader(cluster), 1)
