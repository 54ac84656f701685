"""The broker marks `no.replicas` and `leads.last` in requests. tests/controller/model has their histories."""

import random

import pytest

from quorate.controller.handlers import elections, isr
from quorate.controller.handlers.table import HANDLERS
from quorate.controller.partition_health import NOT_PREFERRED, IsrCounter, health_samples
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.protocol import topics
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord, PartitionChangeRecord
from quorate.metadata.records.features import ELR_VERSION
from quorate.metadata.steps import finish
from tests.controller.cluster_state import ClusterState
from tests.controller.drawn_clusters import BROKERS, all_rows, drawn_cluster

OFFSETS = "__consumer_offsets"
KEY = "quorate.guard.no.replicas.3"


@pytest.fixture
def cluster():
    cluster = ClusterState()
    for broker_id in (1, 2, 3):
        cluster.add_broker(broker_id)
    return cluster


def send(cluster, request):
    return cluster.run(HANDLERS[type(request)], request)


def create(cluster, name, replicas):
    """`replicas` is a replication factor, or the assignment of one partition."""
    if isinstance(replicas, int):
        topic = topics.CreatableTopic(name=name, num_partitions=6, replication_factor=replicas)
    else:
        assignment = topics.CreatableReplicaAssignment(partition_index=0, broker_ids=replicas)
        topic = topics.CreatableTopic(name=name, assignments=(assignment,))
    return send(cluster, topics.CreateTopicsRequest(topics=(topic,))).topics[0]


def grow(cluster, count, replicas=None):
    assignments = replicas and (topics.CreatePartitionsAssignment(broker_ids=replicas),)
    growth = topics.CreatePartitionsTopic(name="t", count=count, assignments=assignments)
    return send(
        cluster, topics.CreatePartitionsRequest(topics=(growth,), timeout_ms=1, validate_only=False)
    ).results[0]


def reassign(cluster, name, replicas):
    partition = topics.ReassignablePartition(partition_index=0, replicas=replicas)
    topic = topics.ReassignableTopic(name=name, partitions=(partition,))
    return (
        send(cluster, topics.AlterPartitionReassignmentsRequest(topics=(topic,))).responses[0].partitions[0]
    )


def holders(cluster, name):
    return {id for _, partition in cluster.topic(name).partitions() for id in partition.replicas}


def test_placement_skips_a_marked_broker(cluster):
    cluster.mark(GuardrailKind.NO_REPLICAS, 3)

    assert not any(
        result.error_code
        for result in (create(cluster, "t", 2), grow(cluster, 12), create(cluster, OFFSETS, 2))
    )
    assert holders(cluster, "t") == holders(cluster, OFFSETS) == {1, 2}


@pytest.mark.parametrize(("factor", "is_cause"), [(3, True), (4, False)])
def test_failed_placement_names_the_mark_only_if_it_is_the_cause(cluster, factor, is_cause):
    cluster.mark(GuardrailKind.NO_REPLICAS, 0, 3)

    result = create(cluster, "t", factor)

    assert (result.error_code, KEY in result.error_message) == (
        ErrorCode.invalid_replication_factor,
        is_cause,
    )


def test_no_assignment_adds_a_marked_broker(cluster):
    cluster.add_topic("t", (1, 2))
    cluster.add_topic(OFFSETS, (1, 2))
    cluster.mark(GuardrailKind.NO_REPLICAS, 3)

    for result in (
        create(cluster, "u", (1, 3)),
        grow(cluster, 2, (1, 3)),
        reassign(cluster, "t", (1, 2, 3)),
        reassign(cluster, OFFSETS, (1, 3)),
    ):
        assert (result.error_code, KEY in result.error_message) == (
            ErrorCode.invalid_replica_assignment,
            True,
        )
    assert not reassign(cluster, OFFSETS, (1, 2, 3)).error_code


@pytest.mark.parametrize("replicas", [2, 3, (3,)])
def test_an_internal_topic_uses_a_marked_broker_that_it_needs(cluster, replicas):
    cluster.mark(GuardrailKind.NO_REPLICAS, 3)
    cluster.set_broker(2, fenced=True)

    assert not create(cluster, OFFSETS, replicas).error_code
    assert 3 in holders(cluster, OFFSETS)


def test_a_marked_broker_keeps_its_replica_in_a_reordering_and_a_cancellation(cluster):
    cluster.add_topic("t", (3, 1))
    cluster.mark(GuardrailKind.NO_REPLICAS, 3)

    for replicas in ((1, 3), (1, 2), None):
        assert not reassign(cluster, "t", replicas).error_code
    assert cluster.partition("t").replicas == (1, 3)


def test_a_marked_broker_leads_a_new_or_reassigned_partition_only_as_the_last_resort(cluster):
    cluster.mark(GuardrailKind.LEADS_LAST, 3)
    for name, replicas in {"a": (3, 1), "b": (3,), "c": (1, 3, 2)}.items():
        create(cluster, name, replicas)
    reassign(cluster, "c", (3, 2))

    assert [cluster.partition(name).leader for name in "abc"] == [1, 3, 2]
    assert cluster.partition("a").replicas == (3, 1)


def test_fencing_elects_a_marked_broker_last_but_before_an_unclean_leader(cluster):
    cluster.add_topic("a", (1, 2, 3))
    cluster.add_topic("b", (1, 3, 2))
    cluster.add_topic("c", (1, 2, 3), isr=(1, 3))
    cluster.add_topic("d", (1, 3, 2), isr=(1,))
    cluster.replay(
        [ConfigRecord(resource_type=4, resource_name="", name="unclean.leader.election.enable", value="true")]
    )
    cluster.mark(GuardrailKind.LEADS_LAST, 3)

    cluster.replay(isr.fence(cluster.context(), cluster.broker(1)).records)

    assert [cluster.partition(name).leader for name in "abcd"] == [2, 2, 3, 3]


def test_an_unmarked_eligible_replica_is_elected_first(cluster):
    topic = cluster.add_topic("t", (3, 2, 1), isr=(), leader=-1)
    eligible = PartitionChangeRecord(
        version=2, topic_id=topic.id, partition_id=0, eligible_leader_replicas=(2, 3)
    )
    cluster.replay(
        [
            FeatureLevelRecord(name="metadata.version", feature_level=25),
            FeatureLevelRecord(name=ELR_VERSION, feature_level=1),
            eligible,
        ]
    )
    cluster.mark(GuardrailKind.LEADS_LAST, 3)

    cluster.replay(elections.elect_leaderless(cluster.context(), all_rows(cluster)).records)

    assert cluster.partition("t").leader == 2


def test_a_preferred_election_of_all_partitions_follows_the_marks(cluster):
    cluster.add_topic("a", (3, 1, 2))
    cluster.add_topic("b", (3, 1, 2), isr=(3, 2))
    cluster.add_topic("c", (3, 1, 2), isr=(3,))
    cluster.add_topic("d", (3, 1, 2), leader=1)
    cluster.add_topic("e", (3,))
    cluster.mark(GuardrailKind.LEADS_LAST, 3)

    response = send(cluster, topics.ElectLeadersRequest(election_type=0, topic_partitions=None))

    codes = {
        result.topic: result.partition_result[0].error_code for result in response.replica_election_results
    }
    assert codes == {"a": 0, "b": 0, "c": ErrorCode.preferred_leader_not_available}
    assert [cluster.partition(name).leader for name in "abcde"] == [1, 2, 3, 1, 3]


async def test_the_imbalance_metric_follows_the_marks():
    cluster = drawn_cluster(random.Random(1))
    partitions = [partition for topic in cluster.image.topics for _, partition in topic.partitions()]
    counter = IsrCounter(cluster.config, lambda: cluster.image)
    counts = set()
    for marked in (BROKERS[:1], BROKERS[:3], ()):
        cluster.mark(GuardrailKind.LEADS_LAST, *BROKERS, value=None)
        cluster.mark(GuardrailKind.LEADS_LAST, *marked)
        finish(counter.count(cluster.image))

        expected = sum(
            partition.leader != min(partition.replicas, key=marked.__contains__) for partition in partitions
        )
        assert NOT_PREFERRED.of(expected) in health_samples(cluster.image.topics.table, counter.not_preferred)
        counts.add(expected)
    assert len(counts) == 3
