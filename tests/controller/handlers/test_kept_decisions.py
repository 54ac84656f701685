"""What AlterPartition keeps between requests saves work, and never changes a result."""

import random
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import pytest

from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.handlers import decisions
from quorate.controller.handlers.alter_partition import alter_partition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.image.table import Page
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerState,
)
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord
from quorate.metadata.records.features import ELR_VERSION
from quorate.metadata.records.recovery import RecoveryStateRecord
from tests.controller.cluster_state import ClusterState, directory

BROKERS = (1, 2, 3, 4)


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    made.replay([FeatureLevelRecord(name="metadata.version", feature_level=25)])
    for broker_id in BROKERS:
        made.add_broker(broker_id)
    return made


def request(cluster: ClusterState, topic: str, epochs: dict[int, int]) -> AlterPartitionRequest:
    """Broker 1 asks for an ISR of these brokers, with these broker epochs."""
    proposal = AlterPartitionRequestPartitionData(
        partition_index=0,
        leader_epoch=0,
        partition_epoch=0,
        new_isr_with_epochs=tuple(BrokerState(broker_id=id, broker_epoch=epochs[id]) for id in epochs),
    )
    topics = (AlterPartitionRequestTopicData(topic_id=cluster.topic(topic).id, partitions=(proposal,)),)
    return AlterPartitionRequest(broker_id=1, broker_epoch=cluster.broker(1).epoch, topics=topics)


def count_decisions(cluster: ClusterState, requests: int) -> int:
    with patch.object(decisions, "change_partition", wraps=decisions.change_partition) as counted:
        for number in range(requests):
            cluster.add_topic(f"t{number}", (1, 2, 3))
            cluster.run(alter_partition, request(cluster, f"t{number}", {1: -1, 2: -1}))
            assert cluster.partition(f"t{number}").isr == (1, 2)
    return counted.call_count


def test_equal_cases_in_separate_requests_are_decided_once(cluster: ClusterState) -> None:
    assert count_decisions(cluster, 20) == 1


def test_too_many_templates_are_dropped(cluster: ClusterState) -> None:
    with patch.object(decisions, "_MAX_KEPT_TEMPLATES", 0):
        assert count_decisions(cluster, 20) == 20


def config(resource_type: int, resource: str, name: str, value: str) -> list[ConfigRecord]:
    return [ConfigRecord(resource_type=resource_type, resource_name=resource, name=name, value=value)]


def changes(cluster: ClusterState, rng: random.Random) -> list[Callable[[], Any]]:
    id, is_on = rng.choice(BROKERS), rng.random() < 0.5

    def ask_to_stop() -> None:
        cluster.sessions.asking_to_stop = frozenset([id] if is_on else [])

    return [
        lambda: cluster.add_broker(id),
        lambda: cluster.add_broker(id, fenced=is_on),
        lambda: cluster.add_broker(id, shutting_down=is_on),
        lambda: cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=int(is_on))]),
        lambda: cluster.replay(config(4, "", "min.insync.replicas", rng.choice("123"))),
        lambda: cluster.replay(config(2, "a", "min.insync.replicas", rng.choice("123"))),
        lambda: cluster.replay(config(4, "", "unclean.leader.election.enable", str(is_on).lower())),
        lambda: cluster.mark(GuardrailKind.LEADS_LAST, id, value="true" if is_on else None),
        ask_to_stop,
    ]


@pytest.mark.parametrize("seed", range(4))
def test_results_equal_those_of_a_new_leader_after_any_change(cluster: ClusterState, seed: int) -> None:
    rng = random.Random(seed)
    cluster.add_topic("a", (1, 2, 3))
    cluster.add_topic("b", (1, 3, 4), isr=(1, 3))
    cluster.add_topic("c", (1, 2, 4), isr=(1, 2), adding_replicas=(4,), removing_replicas=(1,))
    for _ in range(60):
        former = {id: cluster.broker(id).epoch for id in BROKERS}
        rng.choice(changes(cluster, rng))()
        for epochs in (former, {id: cluster.broker(id).epoch for id in BROKERS}):
            for topic, isr in ("a", (1,)), ("a", (1, 2)), ("b", (1,)), ("b", (1, 3, 4)), ("c", (1, 2, 4)):
                asked = request(cluster, topic, {id: epochs[id] for id in isr})
                kept, fresh = (
                    cluster.decide(alter_partition, asked),
                    alter_partition(cluster.context(kept={}), asked),
                )
                assert (kept.response, [*kept.records]) == (fresh.response, [*fresh.records])


@pytest.mark.parametrize(
    ("epoch_is_known", "state"), [(True, {}), (False, {"fenced": True}), (False, {"shutting_down": True})]
)
def test_an_admitted_member_is_checked_again_after_its_broker_changes(
    cluster: ClusterState, epoch_is_known: bool, state: dict[str, Any]
) -> None:
    cluster.add_topic("t", (1, 2, 3), isr=(1,))
    asked = request(cluster, "t", {1: -1, 2: cluster.broker(2).epoch if epoch_is_known else -1})
    assert len(cluster.decide(alter_partition, asked).records) == 1

    cluster.add_broker(2, **state)

    assert (
        cluster.run(alter_partition, asked).topics[0].partitions[0].error_code is ErrorCode.ineligible_replica
    )


def test_only_the_first_of_equal_cases_makes_an_object_of_its_row(cluster: ClusterState) -> None:
    with patch.object(Page, "partition", autospec=True, side_effect=Page.partition) as counted:
        for name in "abcde":
            cluster.add_topic(name, (1, 2, 3))
            assert len(cluster.decide(alter_partition, request(cluster, name, {1: -1})).records) == 1
    assert counted.call_count == 1


def decide_without_leaders_directory(cluster: ClusterState, isr: tuple[int, ...]) -> list[Any]:
    """Returns the records for a partition whose leader lacks its directory, so that the request needs an election."""
    if cluster.image.topics.by_name("t") is None:
        cluster.add_topic("t", (1, 2, 3), isr=isr, directories=(directory(1, 9), directory(2), directory(3)))
    return [*cluster.decide(alter_partition, request(cluster, "t", dict.fromkeys(isr, -1))).records]


def test_a_delayed_shutdown_counts_although_it_writes_no_record(cluster: ClusterState) -> None:
    cluster.replay(config(4, "", GuardrailKind.SHUTDOWN_DELAY_MS.key(), "60000"))
    assert decide_without_leaders_directory(cluster, (1, 2, 3))[0].leader == 2

    cluster.sessions.asking_to_stop = frozenset([2])

    assert decide_without_leaders_directory(cluster, (1, 2, 3))[0].leader == 3


def test_a_recovery_ends_unclean_elections_at_once(cluster: ClusterState) -> None:
    cluster.replay(config(4, "", "unclean.leader.election.enable", "true"))
    assert decide_without_leaders_directory(cluster, (1,))[0].leader == 2

    cluster.replay(
        [
            RecoveryStateRecord(
                first_offset=0,
                former_voters=3,
                known_at_ms=0,
                highest_epoch=0,
                awaited_brokers=(4,),
                highest_producer_id=0,
                highest_broker_epoch=0,
                first_epoch=1,
                is_raised=True,
            )
        ]
    )

    assert decide_without_leaders_directory(cluster, (1,))[0].leader == -1


def test_the_sessions_are_asked_again_about_a_replica_that_may_not_lead(cluster: ClusterState) -> None:
    cluster.replay(
        [FeatureLevelRecord(name=ELR_VERSION, feature_level=1), *config(4, "", "min.insync.replicas", "3")]
    )
    before = decide_without_leaders_directory(cluster, (1, 2, 3))

    with patch.object(BrokerSessions, "has_started_without", return_value=True):
        after = decide_without_leaders_directory(cluster, (1, 2, 3))
        cluster.kept.clear()
        assert before != after == decide_without_leaders_directory(cluster, (1, 2, 3))
