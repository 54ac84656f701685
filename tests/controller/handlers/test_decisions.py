"""Every rule of the handlers keeps the contract of `Rule`, and every part of a template's key is needed.

The plain twin of the cache asks the rule and `decide_for_target` for each partition.
"""

import ast
import random
from pathlib import Path

import pytest

from quorate.controller.handlers import decisions, elections, isr
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import PartitionView, Target, without
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.image.runs import as_record
from quorate.metadata.image.table import PAGE_ROWS
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord, PartitionChangeRecord
from quorate.metadata.records.features import ELR_VERSION
from tests.controller.cluster_state import ClusterState
from tests.controller.drawn_clusters import BROKERS, all_rows, drawn_cluster
from tests.rigs.sizes import size

OPERATIONS = {
    "_remove_from_isrs": lambda context, broker_id, rows: isr._remove_from_isrs(context, broker_id, rows),
    "_elect_or_rejoin": lambda context, broker_id, rows: isr._elect_or_rejoin(
        context, context.broker(broker_id), rows
    ),
    "_remove_after_data_loss": lambda context, broker_id, rows: isr._remove_after_data_loss(
        context, broker_id, rows
    ),
    "_if_preferred_can_lead": lambda context, _, rows: elections.elect_preferred(context, rows).records,
    "_if_marked_leader_can_yield": lambda context, _, rows: (
        elections.replace_marked_leaders(context, rows).records
    ),
    "_if_leaderless": lambda context, _, rows: elections.elect_leaderless(context, rows).records,
}
"""By the function that defines a rule: an operation that applies this rule."""


def decide_plainly(self, row):
    page, slot = self._pages[row // PAGE_ROWS], row % PAGE_ROWS
    partition = page.partition(slot)
    target = self._rule(partition)
    if target is None:
        return None
    return self.decide_for_target(page.topic_ids[slot], page.indexes[slot], partition, target)


def with_and_without_cache(operation, seed):
    rng = random.Random(seed)
    cluster = drawn_cluster(rng, lightweight=seed % 2 == 1)
    cluster.mark(GuardrailKind.LEADS_LAST, *rng.sample(BROKERS, 3 if seed % 3 else 0))
    arguments = (cluster.context(), rng.choice(BROKERS[:-1]), all_rows(cluster))
    cached = [*operation(*arguments)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Decisions, "decide", decide_plainly)
        return cached, [*operation(*arguments)]


@pytest.mark.parametrize("name", OPERATIONS)
def test_the_cached_decisions_of_a_rule_equal_those_made_alone(name):
    changes = 0
    for seed in range(size(12, full=200)):
        cached, plain = with_and_without_cache(OPERATIONS[name], seed)
        assert cached == plain, seed
        changes += len(plain)

    assert changes > 50


def test_a_rule_that_looks_for_a_broker_without_a_role_fails_that_comparison():
    def operation(context, _, rows):
        return Decisions(
            LeaderEligibility(context), lambda partition: Target(isr=without(partition.isr, 3))
        ).for_all(rows)

    results = (with_and_without_cache(operation, seed) for seed in range(12))

    assert any(cached != plain for cached, plain in results)


def test_every_rule_of_the_handlers_is_compared():
    def is_rule(node):
        return (
            isinstance(node, ast.FunctionDef)
            and node.returns
            and ast.unparse(node.returns) == "Target | None"
            and "key" not in [argument.arg for argument in node.args.args]  # its result cannot be cached
        )

    modules = [ast.parse(path.read_text()) for path in Path(decisions.__file__).parent.glob("*.py")]
    with_rules = [top.name for module in modules for top in module.body if any(map(is_rule, ast.walk(top)))]

    assert sorted(with_rules) == sorted(OPERATIONS)


def test_a_rule_cannot_name_an_epoch():
    assert [name for name in dir(PartitionView) if "epoch" in name] == []


# --- each part of the key, with two partitions that differ in nothing else ----------------------------------


@pytest.fixture
def cluster():
    cluster = ClusterState()
    cluster.replay([FeatureLevelRecord(name="metadata.version", feature_level=25)])
    for broker_id in range(1, 7):
        cluster.add_broker(broker_id)
    return cluster


def configure(cluster, topic, name, value):
    cluster.replay([ConfigRecord(resource_type=2, resource_name=topic, name=name, value=value)])


def change(cluster, topic, **fields):
    topic_id = cluster.topic(topic).id
    cluster.replay([PartitionChangeRecord(version=2, topic_id=topic_id, partition_id=0, **fields)])


def after_broker_1_leaves(cluster):
    """Returns the one partition of topic "a", and that of topic "b"."""
    cluster.replay(isr._remove_from_isrs(cluster.context(), 1, all_rows(cluster)))
    return cluster.partition("a"), cluster.partition("b")


def test_topics_with_different_elections_share_no_decision(cluster):
    cluster.add_topic("a", [1, 2], isr=(1,))
    cluster.add_topic("b", [1, 2], isr=(1,))
    configure(cluster, "a", "unclean.leader.election.enable", "true")

    assert [partition.leader for partition in after_broker_1_leaves(cluster)] == [2, -1]


def test_topics_with_different_min_isr_share_no_decision(cluster):
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    cluster.add_topic("a", [1, 2])
    cluster.add_topic("b", [1, 2])
    configure(cluster, "a", "min.insync.replicas", "2")

    assert [partition.eligible_leader_replicas for partition in after_broker_1_leaves(cluster)] == [(1,), ()]


def test_topics_whose_replicas_limit_min_isr_differently_share_no_decision(cluster):
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    for topic, replicas in ("a", [1]), ("b", [1, 2]):
        cluster.add_topic(topic, replicas)
        configure(cluster, topic, "min.insync.replicas", "2")

    assert [partition.eligible_leader_replicas for partition in after_broker_1_leaves(cluster)] == [
        (1,),
        (1,),
    ]


def test_partitions_with_different_patterns_share_no_decision(cluster):
    cluster.add_topic("a", [1, 2, 3])
    cluster.add_topic("b", [1, 2, 3], isr=(1, 3))

    assert [partition.leader for partition in after_broker_1_leaves(cluster)] == [2, 3]


def test_requests_for_different_isrs_share_no_decision(cluster):
    first, second = cluster.add_topic("a", [1, 2, 3], [1, 2, 3]).rows
    made = Decisions(LeaderEligibility(cluster.context()))

    changes = [made.decide(first, (1, 2)), made.decide(second, (1, 3))]

    assert [as_record(flat).isr for flat in changes] == [(1, 2), (1, 3)]


def test_replicas_with_different_roles_share_no_decision(cluster):
    cluster.add_topic("a", [1, 2, 3])
    cluster.add_topic("b", [1, 4, 5])
    cluster.set_broker(4, fenced=True)

    assert [partition.leader for partition in after_broker_1_leaves(cluster)] == [2, 5]


def test_a_replica_that_stopped_uncleanly_shares_no_decision(cluster):
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    rows = cluster.add_topic("a", [1, 2], [1, 3]).rows
    configure(cluster, "a", "min.insync.replicas", "2")
    made = Decisions(LeaderEligibility(cluster.context()), stopped_uncleanly=(3,))

    cluster.replay([as_record(made.decide(row, (1,))) for row in rows])

    assert [partition.eligible_leader_replicas for _, partition in cluster.topic("a").partitions()] == [
        (2,),
        (),
    ]


def test_a_partition_that_lists_a_broker_twice_shares_no_decision(cluster):
    returning = cluster.add_broker(7, lightweight=True)
    cluster.add_topic("a", [1, 1, 7], isr=(1,))
    cluster.add_topic("b", [1, 2, 7], isr=(1,))

    cluster.replay(isr._elect_or_rejoin(cluster.context(), returning, all_rows(cluster)))

    assert cluster.partition("b").isr == (1, 7)


@pytest.mark.parametrize("eligible_before", [1, 2])
def test_eligible_replicas_in_a_different_order_of_ids_share_no_decision(cluster, eligible_before):
    """If both are eligible before, the list of "a" needs no change, while that of "b" must be sorted."""
    cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    for topic, replicas in ("a", (1, 2, 3, 4)), ("b", (1, 3, 2, 4)):
        cluster.add_topic(topic, replicas)
        configure(cluster, topic, "min.insync.replicas", "4")
        eligible = replicas[1 : 1 + eligible_before]
        change(cluster, topic, isr=without(replicas, *eligible), eligible_leader_replicas=eligible)
    made = Decisions(LeaderEligibility(cluster.context()))

    cluster.replay([as_record(made.decide(row, (4, 1))) for row in all_rows(cluster)])

    assert [cluster.partition(topic).eligible_leader_replicas for topic in "ab"] == [(2, 3), (2, 3)]
