"""A drain among other people's throttles, and through a kill at each of its requests."""

import contextlib
import pathlib
from typing import Any

import pytest
from trio.testing import MockClock

from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.metadata import bounded_json, system
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol.configs import DescribeConfigsRequest
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from quorate.metadata.records import RemoveTopicRecord
from quorate.network.cluster_client import NoResponse
from quorate.procedures.replicas.goals import Drain
from quorate.procedures.replicas.state import locked, open_state
from quorate.procedures.replicas.throttle import FOLLOWER_REPLICAS, LEADER_REPLICAS, RATES
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import Killed, LaggingCluster

LEADER_RATE, FOLLOWER_RATE = RATES
RATE = 1000


@pytest.fixture(autouse=True)
def without_flushes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(system, "fsync", lambda _: None)


@pytest.fixture
def cluster(tmp_path: pathlib.Path) -> LaggingCluster:
    return new_cluster(tmp_path)


def new_cluster(directory: pathlib.Path) -> LaggingCluster:
    """Broker 1 has three replicas. Others have set a lower rate, a higher one, and overlapping lists."""
    state = ClusterState()
    for broker in (1, 2, 3):
        state.add_broker(broker)
    state.add_topic("a", [1, 2], [2, 3], [3, 1])
    state.add_topic("b", [2, 1])
    cluster = LaggingCluster(state, directory / "drain.json")
    cluster.set_config(ResourceType.BROKER, "2", LEADER_RATE, "10")
    cluster.set_config(ResourceType.BROKER, "3", FOLLOWER_RATE, "5000")
    cluster.set_config(ResourceType.TOPIC, "a", LEADER_REPLICAS, "0:1,1:3")
    cluster.set_config(ResourceType.TOPIC, "b", FOLLOWER_REPLICAS, "*")
    cluster.after_request = lambda _: check_throttled(cluster)
    return cluster


def check_throttled(cluster: LaggingCluster) -> None:
    """Checks that at most a batch moves, that all of it is throttled, and that no lower rate was raised."""
    configs = cluster.state.image.configs
    assert len(cluster.moving()) <= 2
    assert configs.of(ResourceType.BROKER, "2")[LEADER_RATE] == "10"
    for name, index in cluster.moving():
        partition = cluster.state.partition(name, index)
        for broker in partition.replicas:
            key = FOLLOWER_REPLICAS if broker in partition.adding_replicas else LEADER_REPLICAS
            assert {"*", f"{index}:{broker}"} & {*configs.of(ResourceType.TOPIC, name)[key].split(",")}
            assert all(int(configs.of(ResourceType.BROKER, str(broker))[rate]) <= RATE for rate in RATES)


def holders(cluster: LaggingCluster) -> list[int]:
    return cluster.state.image.topics.brokers_with_replicas()


def when_reassigned(cluster: LaggingCluster, action: Any) -> None:
    """Runs the action once, right after the first batch has started."""

    def after(request: object) -> None:
        if isinstance(request, AlterPartitionReassignmentsRequest):
            cluster.after_request = lambda _: None
            action()

    cluster.after_request = after


def kill() -> None:
    raise Killed


async def test_a_drain_empties_the_broker_and_leaves_the_configs_as_they_were(
    autojump_clock: MockClock,
    cluster: LaggingCluster,
) -> None:
    before = cluster.configs()
    moves = await cluster.drain(1, throttle=RATE)
    assert [(move.topic_partition, move.after) for move in moves] == [
        (("a", 0), (3, 2)),
        (("a", 2), (3, 2)),
        (("b", 0), (2, 3)),
    ]
    assert holders(cluster) == [2, 3]
    assert cluster.configs() == before
    assert cluster.warnings == [f"broker 2 keeps its {LEADER_RATE} of 10"]
    assert not [*cluster.state_file.parent.iterdir()]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("cancel", [False, True])
@pytest.mark.parametrize("hook", ["before_request", "after_request"])
async def test_a_drain_that_is_killed_at_any_request_is_resumed_or_cancelled(
    autojump_clock: MockClock, tmp_path: pathlib.Path, hook: str, cancel: bool
) -> None:
    whole = new_cluster(tmp_path)
    before = whole.configs()
    await whole.drain(1, throttle=RATE)
    for last in range(1, whole.requests + 1):
        cluster = new_cluster(tmp_path)
        usual = getattr(cluster, hook)
        setattr(cluster, hook, lambda _, cluster=cluster, last=last: cluster.requests == last and kill())
        with pytest.raises(Killed):
            await cluster.drain(1, throttle=RATE)
        check_throttled(cluster)
        setattr(cluster, hook, usual)

        await cluster.drain(1, throttle=RATE, cancel=cancel)

        assert cluster.configs() == before, last
        assert not cluster.moving()
        assert cancel or holders(cluster) == [2, 3]
        assert not cluster.state_file.exists()


async def test_a_resumed_drain_takes_a_new_rate_but_not_one_above_that_of_others(
    autojump_clock: MockClock,
    cluster: LaggingCluster,
) -> None:
    before = cluster.configs()
    when_reassigned(cluster, kill)
    with pytest.raises(Killed):
        await cluster.drain(1, throttle=RATE)
    rates = []
    when_reassigned(cluster, lambda: rates.append(cluster.configs()[ResourceType.BROKER, "3"]))
    await cluster.drain(1, throttle=9000)
    assert rates == [{LEADER_RATE: "9000", FOLLOWER_RATE: "5000"}]
    assert cluster.configs() == before


async def test_throttles_that_others_set_during_a_drain_stay(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    def interfere() -> None:
        cluster.set_config(ResourceType.BROKER, "1", LEADER_RATE, "77")
        listed = cluster.configs()[ResourceType.TOPIC, "a"][FOLLOWER_REPLICAS]
        cluster.set_config(ResourceType.TOPIC, "a", FOLLOWER_REPLICAS, f"{listed},1:2")

    when_reassigned(cluster, interfere)
    await cluster.drain(1, throttle=RATE)
    assert cluster.configs()[ResourceType.BROKER, "1"] == {LEADER_RATE: "77"}
    assert cluster.configs()[ResourceType.TOPIC, "a"][FOLLOWER_REPLICAS] == "1:2"


async def test_a_drain_follows_topics_that_come_and_go(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    def change_topics() -> None:
        cluster.state.replay([RemoveTopicRecord(topic_id=cluster.state.topic("a").id)])
        cluster.state.add_topic("late", [1])

    when_reassigned(cluster, change_topics)
    moves = await cluster.drain(1, throttle=RATE)
    assert [move.topic_partition for move in moves] == [("b", 0), ("late", 0)]
    assert holders(cluster) == [2, 3]


async def test_a_drain_stops_without_a_throttle_when_somebody_cancels_a_move(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    before = cluster.configs()
    when_reassigned(cluster, lambda: reassign(cluster, "a", 2, None))
    with pytest.raises(Refused, match="somebody else has cancelled"):
        await cluster.drain(1, throttle=RATE)
    assert cluster.state.partition("a", 2).replicas == (3, 1)
    assert cluster.configs() == before


def reassign(cluster: LaggingCluster, topic: str, index: int, replicas: tuple[int, ...] | None) -> None:
    partitions = (ReassignablePartition(partition_index=index, replicas=replicas),)
    request = AlterPartitionReassignmentsRequest(
        timeout_ms=1000, topics=(ReassignableTopic(name=topic, partitions=partitions),)
    )
    cluster.state.run(alter_partition_reassignments, request)


async def test_a_broker_that_is_down_is_drained_and_loses_the_drains_rate(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    before = cluster.configs()
    when_reassigned(cluster, lambda: cluster.state.set_broker(1, fenced=True))
    await cluster.drain(1, throttle=RATE)
    assert holders(cluster) == [2, 3]
    assert cluster.configs() == before


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (lambda cluster: cluster.state.set_broker(3, fenced=True), "replication factor of 2 partitions"),
        (lambda cluster: reassign(cluster, "a", 1, (2, 1)), "already being reassigned"),
        (lambda cluster: (cluster.state.add_broker(4), reassign(cluster, "a", 1, (2, 4))), "--additional"),
    ],
)
async def test_a_refused_drain_changes_nothing(
    autojump_clock: MockClock, cluster: LaggingCluster, spoil: Any, reason: str
) -> None:
    cluster.after_request = lambda _: None
    spoil(cluster)
    image = cluster.state.image
    with pytest.raises(Refused, match=reason):
        await cluster.drain(1, throttle=RATE)
    assert cluster.state.image is image


async def test_a_state_file_serves_only_its_own_drain_and_one_command(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    when_reassigned(cluster, kill)
    with pytest.raises(Killed):
        await cluster.drain(1)
    with pytest.raises(Refused, match="belongs to another command"):
        await cluster.drain(2)
    with (
        open_state(cluster.state_file, "cluster", Drain([1])),
        pytest.raises(Refused, match="already running"),
    ):
        await cluster.drain(1)
    with pytest.raises(Refused, match="is a directory"), open_state(pathlib.Path(), "cluster", Drain([1])):
        pass
    cluster.state_file.write_text("[]")
    with pytest.raises(Refused, match="not the state file of a drain"):
        await cluster.drain(1)
    assert cluster.state_file.read_text() == "[]"


def delete_rates(cluster: LaggingCluster, broker: str) -> None:
    """Does what the end of another drain does, and `kafka-reassign-partitions --verify`."""
    for key in RATES:
        cluster.set_config(ResourceType.BROKER, broker, key, None)


async def test_rates_that_another_drain_takes_away_are_set_again_for_the_next_batch(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    before = cluster.configs()
    for key in RATES:
        cluster.set_config(ResourceType.BROKER, "1", key, str(RATE))
    rates = []

    def after(request: object) -> None:
        if isinstance(request, AlterPartitionReassignmentsRequest):
            rates.append(cluster.configs().get((ResourceType.BROKER, "1")))
            if len(rates) == 1:
                delete_rates(cluster, "1")

    cluster.after_request = after
    await cluster.drain(1, throttle=RATE)
    assert rates == [dict.fromkeys(RATES, str(RATE))] * 2
    assert cluster.configs() == before


async def test_a_long_batch_gets_a_deleted_rate_back_but_keeps_a_raised_one(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    rates = []

    def note_rates(_request: object) -> None:
        if len(cluster.moving()) == 2:
            rates.append(cluster.configs()[ResourceType.BROKER, "1"])

    def interfere() -> None:
        delete_rates(cluster, "1")
        cluster.set_config(ResourceType.BROKER, "1", LEADER_RATE, "9000")
        cluster.after_request = note_rates

    cluster.polls_per_copy = 30
    when_reassigned(cluster, interfere)
    await cluster.drain(1, throttle=RATE)
    assert rates[-1] == {LEADER_RATE: "9000", FOLLOWER_RATE: str(RATE)}
    assert cluster.configs()[ResourceType.BROKER, "1"] == {LEADER_RATE: "9000"}
    assert f"the {FOLLOWER_RATE} of broker 1 was deleted, and is set again" in cluster.warnings


async def test_a_broker_that_dies_before_it_is_fenced_does_not_end_a_long_batch(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    def refuse(request: Any) -> None:
        is_asked = isinstance(request, DescribeConfigsRequest) and request.resources[0].resource_name == "1"
        if is_asked and len(cluster.moving()) == 2:
            refused.append(request)
            raise NoResponse("broker 1 did not respond", {})

    refused: list[object] = []
    cluster.polls_per_copy = 30
    cluster.before_request = refuse
    await cluster.drain(1, throttle=RATE)
    assert refused
    assert holders(cluster) == [2, 3]


async def test_a_second_drain_warns_before_it_fills_the_broker_that_the_first_has_emptied(
    autojump_clock: MockClock, cluster: LaggingCluster
) -> None:
    cluster.after_request = lambda _: None
    await cluster.drain(1)
    await cluster.drain(2)
    assert cluster.warnings == [
        "broker 1 is empty, and will get replicas. If it was drained on purpose, add it to --id"
    ]


@pytest.mark.parametrize("has_successor", [False, True])
def test_a_lock_file_that_its_holder_has_deleted_grants_no_lock(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, has_successor: bool
) -> None:
    path, try_lock = tmp_path / "drain.json", system.try_lock

    def lock_after_the_holder_ends(fd: int, *, shared: bool) -> bool:
        monkeypatch.setattr(system, "try_lock", try_lock)
        holder.close()
        if has_successor:
            holder.enter_context(locked(path))
        return try_lock(fd, shared=shared)

    with contextlib.ExitStack() as holder:
        holder.enter_context(locked(path))
        monkeypatch.setattr(system, "try_lock", lock_after_the_holder_ends)
        with pytest.raises(Refused, match="already running"), locked(path):
            pass
        assert (tmp_path / "drain.json.lock").exists() == has_successor


async def test_a_drain_whose_state_could_not_be_read_again_changes_nothing(
    autojump_clock: MockClock, cluster: LaggingCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bounded_json, "MAX_WEIGHT", 100)
    before = cluster.state.image

    with pytest.raises(Refused, match="too many values"):
        await cluster.drain(1, throttle=RATE)

    assert cluster.state.image is before
    assert not [*cluster.state_file.parent.iterdir()]
