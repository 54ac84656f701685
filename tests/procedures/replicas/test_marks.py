"""Plans and demotions beside marked brokers, on the controller's real handlers."""

import itertools
from collections import Counter

import pytest

from quorate.admin.client.brokers import read_brokers
from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.policies import PolicyViolation
from quorate.metadata import system
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.protocol.configs import DescribeConfigsRequest
from quorate.procedures.replicas.demotion import Demoter
from quorate.procedures.replicas.demotion_file import DemotionFile
from quorate.procedures.replicas.goals import Drain, Factor, Rebalance
from quorate.procedures.replicas.plan import plan_drain, plan_factor, plan_onto, plan_rebalance
from quorate.procedures.replicas.reading import read_cluster
from quorate.procedures.replicas.unlisted import BrokerStatus, read_unlisted
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import Killed, LaggingCluster

ORDERS = [*itertools.permutations((1, 2, 3))]


@pytest.fixture
def cluster(tmp_path, monkeypatch, autojump_clock):
    monkeypatch.setattr(system, "fsync", lambda _: None)
    state = ClusterState()
    for broker in (1, 2, 3, 4, 5):
        state.add_broker(broker)
    state.add_topic("a", *ORDERS)
    return LaggingCluster(state, tmp_path / "state.json")


def demoter(cluster, broker, **options):
    cluster.catch_up()
    file = DemotionFile(cluster.state_file, "cluster")
    return Demoter(session=cluster, file=file, brokers=frozenset([broker]), **{"undo": False, **options})


def layout(cluster):
    return [(partition.leader, partition.replicas) for _, partition in cluster.state.topic("a").partitions()]


@pytest.mark.parametrize(
    "goal", [Drain([1]), Factor(frozenset("a"), 4), Rebalance(None)], ids=["drain", "factor", "rebalance"]
)
async def test_a_move_adds_no_replica_to_a_marked_broker_and_keeps_its_present_ones(cluster, goal):
    cluster.state.mark(GuardrailKind.NO_REPLICAS, 3, 4)

    moves = await cluster.reach(goal)

    assert {broker for move in moves for broker in move.receivers} == {5}
    assert all(3 in replicas for _, replicas in layout(cluster))


@pytest.mark.parametrize(
    "plan",
    [
        lambda view: plan_drain(view, [1], to=[4]),
        lambda view: plan_factor(view, "a", 5),
        lambda view: plan_onto(view, "a", [2, 3, 4]),
    ],
)
async def test_a_plan_that_needs_a_marked_broker_says_how_to_lift_the_mark(cluster, plan):
    cluster.state.mark(GuardrailKind.NO_REPLICAS, 4)

    with pytest.raises(Refused, match=r"guardrails remove no\.replicas\.4"):
        plan((await read_cluster(cluster)).view)


async def test_a_mark_does_not_hide_the_status_of_an_unlisted_broker(cluster):
    cluster.state.mark(GuardrailKind.NO_REPLICAS, 1, 2)
    cluster.state.set_broker(1, fenced=True)
    cluster.unlisted = (1, 2)

    assert (await read_cluster(cluster)).unlisted == {1: BrokerStatus.FENCED, 2: BrokerStatus.RUNNING}


async def test_a_create_topic_policy_does_not_hide_the_status_of_an_unlisted_broker(cluster):
    class NoNewTopics:
        def validate(self, request):
            raise PolicyViolation("No new topics.")

    cluster.state.policies = Policies(create_topic=NoNewTopics())
    cluster.state.set_broker(1, fenced=True)
    cluster.unlisted = (1, 2)

    statuses = await read_unlisted(cluster, await read_brokers(cluster), [1, 2])

    assert statuses == {1: BrokerStatus.FENCED, 2: BrokerStatus.RUNNING}


async def test_a_move_stops_when_its_target_is_marked(cluster):
    def mark(_plan):
        cluster.state.mark(GuardrailKind.NO_REPLICAS, 4)
        cluster.catch_up()

    cluster.on_confirmation = mark
    with pytest.raises(Refused, match="broker 4 has been marked"):
        await cluster.drain(1)


async def test_a_rebalance_evens_out_the_leaders_of_the_unmarked_brokers(cluster):
    cluster.state.add_topic("b", *[(1, 2, 3)] * 14)
    cluster.state.mark(GuardrailKind.LEADS_LAST, 1)

    await cluster.reach(Rebalance(None))

    view = (await read_cluster(cluster)).view
    leaders = Counter(next(id for id in replicas if id != 1) for replicas in view.assignments.values())
    assert leaders == {2: 5, 3: 5, 4: 5, 5: 5}
    assert not plan_rebalance(view)


async def test_a_rebalance_moves_replicas_if_all_brokers_lead_last(cluster):
    cluster.state.mark(GuardrailKind.LEADS_LAST, 1, 2, 3, 4, 5)
    assert await cluster.reach(Rebalance(None))


async def test_a_demotion_with_a_mark_also_reorders_and_any_part_of_it_can_be_undone(cluster):
    before = layout(cluster)
    planned = await demoter(cluster, 1, mark=True).preview()
    assert not cluster.configs()
    cluster.requests = 0
    assert await demoter(cluster, 1, mark=True).run() == planned
    assert cluster.state.image.configs.guardrails.leads_last == {1}
    assert {*layout(cluster)} == {(2, (2, 3, 1)), (3, (3, 2, 1))}

    for count in range(1, cluster.requests):
        if cluster.configs():
            await demoter(cluster, 1, undo=True).run()
        assert (layout(cluster), cluster.configs(), cluster.state_file.exists()) == (before, {}, False)
        cluster.kill_after(count)
        with pytest.raises(Killed):
            await demoter(cluster, 1, mark=True).run()


async def test_a_demotion_gives_no_leadership_to_a_marked_broker(cluster):
    cluster.state.add_topic("b", (1, 2, 3), (1, 2))
    cluster.state.mark(GuardrailKind.LEADS_LAST, 2)

    result = await demoter(cluster, 1).run()

    assert cluster.state.partition("b").leader == 3
    assert result.left == {("b", 1): "the other in-sync replicas are marked leads.last"}
    assert not (await demoter(cluster, 1, undo=True).run()).left
    assert cluster.state.image.configs.guardrails.leads_last == {2}


async def test_an_undo_with_a_mark_refuses_a_mistyped_broker(cluster):
    await demoter(cluster, 1, mark=True).run()

    with pytest.raises(Refused, match="No demotion of broker 11"):
        await demoter(cluster, 11, mark=True, undo=True).run()

    assert (await demoter(cluster, 1, mark=True, undo=True).run()).changed_marks == {1}


@pytest.mark.parametrize("is_allowed", [False, True])
async def test_marks_are_not_requested_if_the_authorizer_would_log_a_denial(cluster, is_allowed):
    cluster.cluster_operations = 1 << Operation.DESCRIBE | is_allowed << Operation.DESCRIBE_CONFIGS
    requests = []
    cluster.before_request = requests.append

    await read_cluster(cluster)

    assert (DescribeConfigsRequest in map(type, requests)) == is_allowed
