"""Drains, factors and rebalances beside cordoned, lost and lightweight brokers, and hidden topics."""

import pathlib
from collections import Counter
from typing import Any, cast

import pytest
from trio.testing import MockClock

from quorate.cli.commands.brokers.drain import drain
from quorate.cli.commands.partitions.rebalance import rebalance_topics
from quorate.cli.terminal import move_steps
from quorate.cli.terminal.move_options import MoveOptions
from quorate.metadata import system
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from quorate.metadata.records import NO_LEADER, FeatureLevelRecord, PartitionChangeRecord
from quorate.metadata.records.features import CORDONED_DIRECTORIES_SINCE, METADATA_VERSION
from quorate.procedures.replicas.goals import Drain, Factor, Goal, Rebalance
from quorate.procedures.replicas.reading import read_cluster
from quorate.procedures.replicas.requests import reassign
from quorate.procedures.replicas.state import read_state
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import REPLICA_BYTES, Killed, LaggingCluster

TOPIC = frozenset("a")


@pytest.fixture
def cluster(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> LaggingCluster:
    async def accept(*_: object, only_warns: bool) -> None:
        """This check opens connections of its own."""

    monkeypatch.setattr(move_steps, "require_applied_configs", accept)
    monkeypatch.setattr(system, "fsync", lambda _: None)
    state = ClusterState()
    state.replay([FeatureLevelRecord(name=METADATA_VERSION, feature_level=CORDONED_DIRECTORIES_SINCE)])
    for broker in (1, 2, 3):
        state.add_broker(broker)
    return LaggingCluster(state, tmp_path / "state.json")


async def drain_command(
    cluster: LaggingCluster, *brokers: int, cordon: bool = False, dry_run: bool = False
) -> Any:
    options = MoveOptions(state_file=cluster.state_file, throttle=1000)
    await drain(cast(Any, cluster), brokers, options, cordon=cordon, dry_run=dry_run, yes=True)
    return cluster.shown[-1]


def replicas(cluster: LaggingCluster) -> list[tuple[int, ...]]:
    return [partition.replicas for _, partition in cluster.state.topic("a").partitions()]


async def test_a_drain_avoids_cordoned_and_lightweight_brokers(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.state.add_topic("a", [1], [1], [2])
    cluster.state.add_broker(4, lightweight=True)
    cluster.cordon(3)
    assert (await drain_command(cluster, 1, dry_run=True))["bytes"] == 2 * REPLICA_BYTES
    assert (await drain_command(cluster, 1))["confirmed"]
    assert replicas(cluster) == [(2,)] * 3


@pytest.mark.parametrize(("other", "reason"), [(9, "not registered"), (4, "cordoned")])
async def test_a_dry_run_refuses_to_keep_a_broker_that_the_controller_rejects(
    autojump_clock: MockClock, cluster: LaggingCluster, other: int, reason: str
) -> None:
    cluster.state.add_broker(4)
    cluster.cordon(4)
    cluster.state.add_topic("a", [1, other], isr=(1,))
    with pytest.raises(Refused, match=reason):
        await drain_command(cluster, 1, dry_run=True)
    await drain_command(cluster, 1, other)
    assert sorted(replicas(cluster)[0]) == [2, 3]


@pytest.mark.parametrize("dry_run", [False, True])
async def test_a_drain_names_a_replica_that_only_the_broker_shows(
    autojump_clock: MockClock, cluster: LaggingCluster, dry_run: bool
) -> None:
    cluster.state.add_topic("payroll", [1])
    cluster.state.add_topic("a", [1])
    cluster.hidden_topics = ["payroll"]
    with pytest.raises(Refused, match="payroll-0"):
        await drain_command(cluster, 1, dry_run=dry_run)
    assert cluster.shown[-1]["state"] != "drained"
    assert replicas(cluster) == [(1,)]


async def test_a_drain_says_that_it_could_not_ask_the_broker(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.state.set_broker(1, fenced=True)
    assert not (await drain_command(cluster, 1))["confirmed"]
    assert cluster.warnings == ["broker 1 could not confirm that it is empty: it is not running"]


async def test_a_drain_fails_if_neither_the_broker_nor_the_principal_sees_all_replicas(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.state.add_topic("payroll", [1, 2])
    cluster.hidden_topics = ["payroll"]
    cluster.state.set_broker(1, fenced=True)
    with pytest.raises(Refused, match="may not be empty"):
        await drain_command(cluster, 1)
    assert cluster.shown[-1]["state"] == "incomplete"


async def test_a_drain_of_a_lost_broker_moves_all_that_has_a_leader(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.state.add_topic("a", [2, 9], isr=(2,))
    cluster.state.add_topic("single", [9], leader=NO_LEADER)
    for _ in range(2):
        with pytest.raises(Refused, match="no leader to copy from"):
            await drain_command(cluster, 9)
    (shown,) = cluster.shown
    assert (shown["state"], shown["left"]) == ("incomplete", [{"topic": "single", "partition": 0}])
    assert 9 not in replicas(cluster)[0]
    assert not cluster.configs()


async def test_a_drain_cordons_only_on_request(
    autojump_clock: MockClock, cluster: LaggingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    await drain_command(cluster, 1)
    assert "--cordon prevents that" in capsys.readouterr().err
    await drain_command(cluster, 1, cordon=True, dry_run=True)
    assert not cluster.configs()
    await drain_command(cluster, 1, cordon=True)
    assert cluster.configs() == {(ResourceType.BROKER, "1"): {"cordoned.log.dirs": "*"}}


@pytest.mark.parametrize("isr", [(1,), (1, 2), (1, 3)])
async def test_lowering_looks_at_the_isr_before_each_batch(
    autojump_clock: MockClock, cluster: LaggingCluster, isr: tuple[int, ...]
) -> None:
    topic = cluster.state.add_topic("a", *[[1, 2, 3]] * 3)
    cluster.set_config(ResourceType.TOPIC, "a", "min.insync.replicas", "2")

    def shrink_the_last_isr(request: object) -> None:
        if isinstance(request, AlterPartitionReassignmentsRequest):
            cluster.after_request = lambda _: None
            cluster.state.replay(
                [PartitionChangeRecord(version=1, topic_id=topic.id, partition_id=2, isr=isr)]
            )

    cluster.after_request = shrink_the_last_isr
    if len(isr) < 2:
        with pytest.raises(Refused, match="cannot be lowered now"):
            await cluster.reach(Factor(TOPIC, 2))
        assert [*map(len, replicas(cluster))] == [2, 2, 3]
    else:
        await cluster.reach(Factor(TOPIC, 2))
        assert replicas(cluster)[2] == isr


@pytest.mark.parametrize("cancel", [False, True])
@pytest.mark.parametrize(("goal", "each"), [(Factor(TOPIC, 3), 6), (Rebalance(None), 2)])
async def test_a_killed_command_is_resumed_or_cancelled(
    autojump_clock: MockClock, cluster: LaggingCluster, goal: Goal, each: int, cancel: bool
) -> None:
    def kill(_request: object) -> None:
        if cluster.moving():
            raise Killed

    cluster.state.add_topic("a", *[[1]] * 6)
    cluster.polls_per_copy = 10
    cluster.after_request = kill
    with pytest.raises(Killed):
        await cluster.reach(goal, throttle=1000)
    cluster.after_request = lambda _: None
    assert cluster.configs()
    with pytest.raises(Refused, match="belongs to another command"):
        await cluster.reach(Factor(TOPIC, 2))

    await cluster.reach(goal, cancel=cancel)

    counts = Counter(broker for brokers in replicas(cluster) for broker in brokers)
    assert counts == ({1: 6} if cancel else dict.fromkeys((1, 2, 3), each))
    assert not cluster.configs()


async def test_a_rebalance_elects_its_preferred_leaders(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.state.add_topic("a", *[[1, 2, 3]] * 3)
    await cluster.reach(Rebalance(None))
    assert {cluster.state.partition("a", index).leader for index in range(3)} == {1, 2, 3}


async def test_only_a_proposal_does_without_the_right_to_list_reassignments(
    cluster: LaggingCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    denied = ListPartitionReassignmentsResponse(error_code=ErrorCode.cluster_authorization_failed)
    monkeypatch.setattr(LaggingCluster, "_reassignments", lambda _: denied)
    await read_cluster(cast(Any, cluster), may_miss_moves=True)
    assert "too many replicas" in cluster.warnings[0]
    with pytest.raises(Refused, match="CLUSTER_AUTHORIZATION_FAILED"):
        await cluster.drain(1)


async def test_lowering_keeps_no_replica_on_a_fenced_broker_for_its_rack(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    for broker in (1, 2, 3):
        cluster.state.add_broker(broker, rack="main")
    cluster.state.add_broker(4, rack="other")
    cluster.state.set_broker(4, fenced=True)
    cluster.state.add_topic("a", [1, 2, 4], isr=(1, 2))
    await cluster.reach(Factor(TOPIC, 2))
    assert replicas(cluster) == [(1, 2)]


async def test_lowering_warns_of_a_lagging_replica_and_refuses_to_wait_for_a_fenced_one(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    for topic in "ab":
        cluster.state.add_topic(topic, [1, 2, 3], isr=(1,))
    await cluster.reach(Factor(frozenset("b"), 2))
    assert cluster.warnings == ["the move of b-0 keeps a replica that is not in sync, and waits for it"]
    for broker in (2, 3):
        cluster.state.set_broker(broker, fenced=True)
    with pytest.raises(Refused, match="these brokers are fenced"):
        await cluster.reach(Factor(TOPIC, 2))


async def test_lowering_warns_of_the_last_spare_replica_and_not_of_an_unavoidable_rack(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    for broker in range(1, 6):
        cluster.state.add_broker(broker, rack=str(broker))
    cluster.state.add_topic("a", [4, 5])
    await cluster.reach(Factor(TOPIC, 1))
    (warning,) = cluster.warnings
    assert "topic a keeps no replica beyond min.insync.replicas" in warning


@pytest.mark.parametrize("min_isr", [1, 2])
@pytest.mark.parametrize("goal", [Factor(TOPIC, 3), Rebalance(None), Drain([1])])
async def test_a_plan_warns_if_writes_fail_during_the_copy(
    autojump_clock: MockClock, cluster: LaggingCluster, goal: Goal, min_isr: int
) -> None:
    cluster.state.add_topic("a", [1], [1])
    cluster.set_config(ResourceType.TOPIC, "a", "min.insync.replicas", str(min_isr))
    await cluster.reach(goal)
    assert any("fail until the new replicas" in warning for warning in cluster.warnings) == (min_isr == 2)


async def test_a_rebalance_counts_and_names_the_moves_of_others(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.state.add_topic("a", [1], [1], [2], [2], [1], [2])
    cluster.polls_per_copy = 1000
    await reassign(cast(Any, cluster), {("a", 4): (3,), ("a", 5): (3,)})
    assert await cluster.reach(Rebalance(None)) == []
    assert cluster.warnings == ["another command is still moving a-4, a-5"]


async def test_an_interruption_between_two_batches_keeps_the_receivers(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    def interrupt(_request: object) -> None:
        if replicas(cluster)[0] == (2,) and not read_state(cluster.state_file, "cluster", Drain([1])).batch:
            raise Killed

    cluster.state.add_topic("a", [1], [1])
    cluster.after_request = interrupt
    options = MoveOptions(state_file=cluster.state_file, to="2", batch_size=1)
    with pytest.raises(Killed):
        await drain(cast(Any, cluster), [1], options, cordon=False, dry_run=False, yes=True)
    cluster.after_request = lambda _: None
    await drain_command(cluster, 1)
    assert replicas(cluster) == [(2,), (2,)]
    assert not cluster.state_file.exists()


@pytest.mark.parametrize("hidden", [[], ["payroll"]])
async def test_a_rebalance_says_that_topics_may_be_hidden(cluster: LaggingCluster, hidden: list[str]) -> None:
    cluster.hidden_topics = hidden
    options = MoveOptions(state_file=cluster.state_file)
    await rebalance_topics(cast(Any, cluster), None, options, dry_run=True, yes=False)
    assert any("may not describe all topics" in warning for warning in cluster.warnings) == bool(hidden)


@pytest.mark.parametrize(
    ("granted", "lacking"),
    [
        (Operation.ALTER, "ALTER_CONFIGS on the cluster"),
        (Operation.ALTER_CONFIGS, "ALTER on the cluster"),
    ],
)
async def test_a_dry_run_names_the_rights_that_the_run_would_lack(
    cluster: LaggingCluster, granted: Operation, lacking: str
) -> None:
    cluster.state.add_topic("a", [1], [2], [3])
    cluster.cluster_operations = 1 << granted | 1 << Operation.DESCRIBE | 1 << Operation.DESCRIBE_CONFIGS
    await drain_command(cluster, 1, dry_run=True)
    assert cluster.warnings == [f"this principal cannot run the plan: it lacks {lacking}"]
