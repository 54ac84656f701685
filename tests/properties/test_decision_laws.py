"""A remembered decision equals the one that `change_partition` makes for that partition alone."""

import random
import uuid
from functools import partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.controller.handlers import decisions as decisions_module
from quorate.controller.handlers.decisions import Decisions, Electorate
from quorate.controller.handlers.partition_change import Election, Target, change_partition, without
from quorate.controller.handlers.result import Records
from quorate.metadata.ids import LOST_DIRECTORY
from quorate.metadata.image.runs import as_record
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord, PartitionRecord, TopicRecord
from quorate.metadata.records.features import ELR_VERSION
from tests.controller.cluster_state import ClusterState, directory
from tests.sizes import size

BROKERS = range(7)
"""Broker 6 is not registered."""


def template(rng):
    """A partition with positions instead of brokers. A position beyond the replicas is a stranger."""
    count = rng.choice([1, 2, 3, 3, 3, 4])

    def some(chance, among=count):
        return rng.sample(range(among), rng.randint(0, among)) if rng.random() < chance else []

    isr = some(1, count + (rng.random() < 0.1))
    lists = {"isr": isr, "eligible_leader_replicas": some(0.15), "last_known_elr": some(0.1)[:1]}
    lists |= {"adding_replicas": some(0.1), "removing_replicas": some(0.1), "replicas": range(count)}
    return lists, rng.choice([*isr, None])


def instance(rng, topic_id, index, lists, leader):
    brokers = rng.sample(BROKERS, 5) if rng.random() < 0.95 else rng.choices(BROKERS, k=5)
    fields = {name: tuple(brokers[at] for at in positions) for name, positions in lists.items()}
    return PartitionRecord(
        version=2,
        partition_id=index,
        topic_id=topic_id,
        leader=-1 if leader is None else brokers[leader],
        leader_recovery_state=int(rng.random() < 0.3),
        leader_epoch=rng.randrange(3),
        partition_epoch=rng.randrange(300),
        directories=tuple(LOST_DIRECTORY if rng.random() < 0.1 else directory(b) for b in fields["replicas"]),
        **fields,
    )


def drawn_cluster(rng):
    cluster = ClusterState()
    cluster.replay([FeatureLevelRecord(name="metadata.version", feature_level=25)])
    if rng.random() < 0.6:
        cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    for broker_id in BROKERS[:-1]:
        cluster.add_broker(broker_id, fenced=rng.random() < 0.25, shutting_down=rng.random() < 0.1)
    for broker_id in rng.sample(BROKERS[:-1], 2):  # these leave in a known order
        cluster.set_broker(broker_id, fenced=True)
    templates = [template(rng) for _ in range(4)]
    for number in range(5):
        topic = TopicRecord(name=f"t{number}", topic_id=uuid.UUID(int=1000 + number))
        configs = {"min.insync.replicas": rng.choice("123"), "unclean.leader.election.enable": "true"}
        cluster.replay([
            topic,
            *[ConfigRecord(resource_type=2, resource_name=topic.name, name=name, value=value)
              for name, value in configs.items() if rng.random() < 0.5],
            *[instance(rng, topic.topic_id, index, *rng.choice(templates)) for index in range(40)],
        ])  # fmt: skip
    return cluster


def all_partitions(cluster):
    return [(topic, index) for topic in cluster.image.topics for index in topic.indexes()]


def all_rows(cluster):
    return [topic.row(index) for topic, index in all_partitions(cluster)]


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
    electorate = Electorate(cluster.context(), **{"leaving" if kind == "leaves" else "joining": broker})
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
    electorate = Electorate(cluster.context())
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

    made = Decisions(Electorate(cluster.context(), leaving=0), rules(0)["leaves"]).for_all(all_rows(cluster))

    assert len(made) > 30
    assert len(asked) == 3, "the broker is the first, the second or the third replica"
