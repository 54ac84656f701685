"""A remembered decision equals the one that `change_partition` makes for that partition alone."""

import random
from functools import partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.controller.handlers import decisions as decisions_module
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import Election, Target, change_partition, without
from quorate.controller.handlers.result import Records
from quorate.metadata.image.runs import as_record
from tests.controller.cluster_state import ClusterState
from tests.controller.drawn_clusters import BROKERS, all_partitions, all_rows, drawn_cluster
from tests.rigs.sizes import size


def decided_alone(electorate, topic, index, target, election=None, stopped_uncleanly=()):
    context, partition = electorate.context, topic.partition(index)
    allowed = Election.UNCLEAN if context.unclean_election_allowed(topic.name) else Election.ONLINE
    record = target and change_partition(
        partition,
        topic_id=topic.id,
        partition_id=index,
        version=2,
        may_lead=partial(electorate.admits, partition=partition),
        election=election or allowed,
        target=target,
        min_isr=context.effective_min_isr(topic),
        stopped_uncleanly=stopped_uncleanly,
        served_until=partial(electorate.served_until, partition=partition),
    )
    return [] if record is None else [record]


def rules(broker):
    return {
        "leaves": lambda one: Target(isr=without(one.isr, broker)) if broker in one.isr else None,
        "rejoins": lambda one: Target(isr=tuple(r for r in one.replicas if r == broker or r in one.isr)),
        "elects": lambda _: Target(),
    }


@settings(max_examples=size(60, full=600))
@given(st.integers(0, 2**32), st.sampled_from([*rules(0)]), st.sampled_from([None, *Election]), st.booleans())
@pytest.mark.slow
def test_decisions_of_a_rule_equal_those_of_change_partition(seed, kind, election, is_unclean):
    rng = random.Random(seed)
    cluster, broker = drawn_cluster(rng), rng.choice(BROKERS)
    electorate = LeaderEligibility(
        cluster.context(), **{"leaving" if kind == "leaves" else "joining": broker}
    )
    rule, unclean = rules(broker)[kind], (rng.choice(BROKERS),) * is_unclean

    made = Decisions(electorate, rule, election=election, stopped_uncleanly=unclean).for_all(
        all_rows(cluster)
    )

    expected = [
        record
        for topic, index in all_partitions(cluster)
        for record in decided_alone(electorate, topic, index, rule(topic.partition(index)), election, unclean)
    ]
    assert ([*made], len(made)) == (expected, len(expected))


@settings(max_examples=size(30, full=300))
@given(st.integers(0, 2**32))
@pytest.mark.slow
def test_decisions_for_a_requested_isr_equal_those_of_change_partition(seed):
    rng = random.Random(seed)
    cluster = drawn_cluster(rng)
    electorate = LeaderEligibility(cluster.context())
    decisions, made, expected = Decisions(electorate), Records(), []

    for topic, index in all_partitions(cluster) * 2:
        isr = topic.partition(index).replicas[:: rng.choice([1, -1, 2])][: rng.randrange(4)]
        made.extend([as_record(change)] if (change := decisions.decide(topic.row(index), isr)) else [])
        expected += decided_alone(electorate, topic, index, Target(isr=isr))

    assert [*made] == expected


def test_change_partition_is_asked_once_for_each_pattern(monkeypatch: pytest.MonkeyPatch):
    cluster, rng, asked = ClusterState(), random.Random(1), []
    for broker_id in range(30):
        cluster.add_broker(broker_id)
    cluster.add_topic("t", *[rng.sample(range(30), 3) for _ in range(500)])
    monkeypatch.setattr(
        decisions_module, "change_partition", lambda *a, **k: asked.append(a) or change_partition(*a, **k)
    )

    made = Decisions(LeaderEligibility(cluster.context(), leaving=0), rules(0)["leaves"]).for_all(
        all_rows(cluster)
    )

    assert len(made) > 30
    assert len(asked) == 3, "the broker is the first, the second or the third replica"
