"""Single cases of confirmed plans, missing information, plan files, progress and throttle repair."""

import json
from collections import Counter

import pytest
import trio

from quorate.admin.text.partition_files import read_plan
from quorate.cli.commands.partitions.rebalance import rebalance_topics
from quorate.cli.terminal import move_steps
from quorate.cli.terminal.move_options import MoveOptions
from quorate.metadata import system
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol.topics import AlterPartitionReassignmentsRequest
from quorate.metadata.records import RemoveTopicRecord
from quorate.procedures.replicas.goals import Drain, Factor, Rebalance
from quorate.procedures.replicas.log_dirs import check_directories
from quorate.procedures.replicas.plan import plan_onto
from quorate.procedures.replicas.reading import read_cluster
from quorate.procedures.replicas.requests import reassign
from quorate.procedures.replicas.throttle import FOLLOWER_REPLICAS, LEADER_REPLICAS, RATES, Throttle
from tests.controller.cluster_state import ClusterState, directory
from tests.procedures.replicas.rig import Killed, LaggingCluster

TOPIC = frozenset("a")


@pytest.fixture
def make(tmp_path, monkeypatch):
    async def accept(*_, only_warns):
        """This check opens connections of its own."""

    def make_cluster(racks, *partitions, **options):
        state = ClusterState()
        for id, rack in enumerate(racks, 1):
            state.add_broker(id, rack=rack.strip("-") or None)
        state.add_topic("a", *partitions)
        return LaggingCluster(state, tmp_path / "state.json", **options)

    monkeypatch.setattr(move_steps, "require_applied_configs", accept)
    monkeypatch.setattr(system, "fsync", lambda _: None)
    return make_cluster


def counts(cluster):
    return Counter(id for _, partition in cluster.state.topic("a").partitions() for id in partition.replicas)


async def rebalance(cluster, *, yes=True, **options):
    cluster.catch_up()
    await rebalance_topics(
        cluster, None, MoveOptions(state_file=cluster.state_file, **options), dry_run=False, yes=yes
    )


def after_first_batch_starts(cluster, action):
    def after(request):
        if isinstance(request, AlterPartitionReassignmentsRequest):
            cluster.after_request = lambda _: None
            action()

    cluster.after_request = after


def kill():
    raise Killed


async def interrupt_rebalance(cluster, **options):
    after_first_batch_starts(cluster, kill)
    with pytest.raises(Killed):
        await rebalance(cluster, batch_size=1, **options)


@pytest.mark.parametrize("lists_fenced", [True, False])
async def test_a_higher_factor_waits_for_the_only_broker_of_a_rack(autojump_clock, make, lists_fenced):
    cluster = make("aabbc", [1], [2], [3], [4], lists_fenced=lists_fenced)
    cluster.on_confirmation = lambda _: cluster.state.set_broker(5, fenced=True)
    cluster.before_request = lambda _: trio.current_time() > 60 and cluster.state.set_broker(5, fenced=False)
    await cluster.reach(Factor(TOPIC, 3))
    assert counts(cluster)[5] == 4
    assert "Waiting up to 10 minutes for target broker 5" in cluster.reports[0]


async def test_a_rebalance_fails_if_its_target_stays_down(autojump_clock, make):
    cluster = make("--", [1], [1])
    cluster.on_confirmation = lambda _: cluster.state.set_broker(2, fenced=True)
    with pytest.raises(Refused, match="target broker 2 is fenced"):
        await cluster.reach(Rebalance(None))


@pytest.mark.parametrize("gets_new_topic", [False, True])
async def test_a_confirmed_target_is_not_refilled_after_a_drain(autojump_clock, make, gets_new_topic):
    cluster = make("--", [2], *[[1]] * 5)

    def drain(_plan):
        cluster.change("a", replicas=(1,), isr=(1,), leader=1, directories=(directory(1),))
        if gets_new_topic:
            cluster.state.add_topic("new", [2])
        cluster.catch_up()

    cluster.on_confirmation = drain
    with pytest.raises(Refused, match="target broker 2 has been drained"):
        await cluster.reach(Rebalance(None))
    assert counts(cluster) == {1: 6}


async def test_a_target_that_restarts_in_another_rack_stops_the_move(autojump_clock, make):
    cluster = make("ab", [1])
    cluster.on_confirmation = lambda _: cluster.state.add_broker(2, rack="a")
    with pytest.raises(Refused, match="too few racks"):
        await cluster.reach(Factor(TOPIC, 2))


async def test_a_resumed_command_keeps_its_targets_and_its_rack_override(autojump_clock, make):
    cluster = make("a-", *[[1]] * 6)
    await interrupt_rebalance(cluster, disable_rack_aware=True)
    cluster.state.add_broker(3)
    await rebalance(cluster, yes=False)
    assert counts(cluster) == {1: 3, 2: 3}


async def test_a_target_that_loses_one_of_its_replicas_is_not_drained(autojump_clock, make):
    cluster = make("--", [2], [2], *[[1]] * 6)

    def move_one_replica(_plan):
        cluster.change("a", replicas=(1,), isr=(1,), leader=1, directories=(directory(1),))
        cluster.catch_up()

    cluster.on_confirmation = move_one_replica
    assert len(await cluster.reach(Rebalance(None))) == 2


async def test_a_resumed_rebalance_keeps_its_moves_while_a_source_is_down(autojump_clock, make):
    cluster = make("---", *[[2, 1]] * 12)
    await interrupt_rebalance(cluster)
    cluster.state.set_broker(1, fenced=True)
    await rebalance(cluster, yes=False)
    assert counts(cluster) == {1: 8, 2: 8, 3: 8}


async def test_a_resumed_rebalance_succeeds_if_its_last_batch_has_ended(autojump_clock, make):
    cluster = make("--", [1], [1], polls_per_copy=1)
    await interrupt_rebalance(cluster)
    cluster.state.set_broker(2, fenced=True)
    await rebalance(cluster, yes=False)
    assert cluster.shown[-1]["state"] == "complete"


async def test_a_deleted_topic_adds_no_moves_to_a_rebalance(autojump_clock, make):
    cluster = make("--", *[[1]] * 4)
    cluster.state.add_topic("old", [1], [1])

    def replace_topic(_plan):
        cluster.state.replay([RemoveTopicRecord(topic_id=cluster.state.topic("old").id)])
        cluster.state.add_topic("new", [1], [1])

    cluster.on_confirmation = replace_topic
    assert [move.topic for move in await cluster.reach(Rebalance(None))] == ["a", "a"]


@pytest.mark.parametrize("has_empty_broker", [False, True])
async def test_a_state_file_of_0_5_0_fills_an_empty_broker_only_with_yes(
    autojump_clock, make, has_empty_broker
):
    cluster = make("--", *[[1]] * 6)
    await interrupt_rebalance(cluster, throttle=1000)
    saved = json.loads(cluster.state_file.read_text())
    for key in ("limits", "has_ended", "is_rack_aware", "shared_brokers"):
        del saved[key]
    cluster.state_file.write_text(json.dumps(saved))
    if has_empty_broker:
        cluster.state.add_broker(3)
        with pytest.raises(WrongUsage, match="--yes"):
            await rebalance(cluster, yes=False)
        assert counts(cluster) == {1: 5, 2: 1}
    await rebalance(cluster, yes=has_empty_broker)
    assert counts(cluster)[1] == (2 if has_empty_broker else 3)
    assert not cluster.configs()


async def test_generate_rejects_a_mistyped_broker_without_the_create_permission(autojump_clock, make):
    cluster = make("--", [1], [1])
    cluster.state.permits = lambda operation, *_, **__: operation.name != "CREATE"
    reading = await read_cluster(cluster, expected_brokers=[1, 20])
    with pytest.raises(Refused, match=r"not listed.*: 20"):
        plan_onto(reading.view, TOPIC, [1, 20])


@pytest.mark.parametrize("goal", [Drain([1]), Factor(TOPIC, 3), Rebalance(None)])
async def test_a_missing_or_unknown_rack_is_refused(autojump_clock, make, goal):
    with pytest.raises(Refused, match=r"broker 3 has no broker\.rack"):
        await make("ab-", [1, 2]).reach(goal)
    cluster = make("abcc", [1, 3], lists_fenced=False)
    cluster.state.set_broker(3, fenced=True)
    with pytest.raises(Refused, match="rack is unknown"):
        await cluster.reach(goal)


async def test_the_broker_without_a_rack_can_be_drained(autojump_clock, make):
    assert await make("ab-", [1, 3]).drain(3)


async def test_a_mistyped_rack_gets_a_warning(autojump_clock, make):
    cluster = make("ababB", *[[1, 2, 3], [2, 3, 4], [3, 4, 1], [4, 1, 2]] * 3)
    await cluster.reach(Rebalance(None))
    assert "broker 5 will have 12 replicas" in cluster.warnings[0]


async def test_a_rebalance_replaces_an_unregistered_broker_but_no_unlisted_one(autojump_clock, make):
    with pytest.raises(Refused, match="Broker 3 is running without the listener"):
        await make("---", [1, 3], unlisted={3}).reach(Rebalance(None))
    (move,) = await make("--", [1, 3]).reach(Rebalance(None))
    assert move.after == (1, 2)


@pytest.mark.parametrize(
    ("broker", "path", "spare", "conflicts", "warnings"),
    [
        (1, "/data", ["/b"], 0, 0),
        (2, "/data", [], 0, 0),
        (2, "/b", ["/b"], 0, 1),
        (1, "/b", ["/b"], 1, 0),
        (2, "/b", [], 1, 0),
    ],
)
async def test_only_another_log_directory_is_a_conflict(
    autojump_clock, make, broker, path, spare, conflicts, warnings
):
    cluster = make("--", [1], empty_directories=spare)
    entry = {"topic": "a", "partition": 0, "replicas": [broker], "log_dirs": [path]}
    cluster.state_file.write_text(json.dumps({"partitions": [entry]}))
    result = await check_directories(cluster, read_plan(cluster.state_file))
    assert (len(result.conflicts), len(result.warnings)) == (conflicts, warnings)


@pytest.mark.parametrize("bytes_per_s", [0, 2])
async def test_progress_shows_bytes_and_time_or_warns(autojump_clock, make, bytes_per_s):
    cluster = make("--", [1], polls_per_copy=60, copied_bytes=lambda: bytes_per_s * int(trio.current_time()))
    await cluster.reach(Factor(TOPIC, 2), throttle=1000)
    expected = "630 bytes left, about 5 minutes." if bytes_per_s else "700 bytes left, time unknown."
    assert cluster.reports[1] == f"Still copying a-0. {expected}"
    assert any("not converging" in warning for warning in cluster.warnings) == (bytes_per_s == 0)


@pytest.mark.parametrize(("polls", "consequence"), [(30, "set again"), (6, "full speed")])
async def test_deleted_throttle_lists_are_restored_or_reported(autojump_clock, make, polls, consequence):
    cluster = make("--", [1], polls_per_copy=polls)
    after_first_batch_starts(
        cluster, lambda: cluster.set_config(ResourceType.TOPIC, "a", FOLLOWER_REPLICAS, None)
    )
    await cluster.reach(Factor(TOPIC, 2), throttle=1000)
    (warning,) = cluster.warnings
    assert warning.endswith(consequence)
    assert not cluster.configs()


@pytest.mark.parametrize("other_ends_first", [True, False])
async def test_the_rate_of_an_overlapping_move_is_restored_because_it_may_be_a_standing_rate(
    autojump_clock, make, other_ends_first
):
    cluster = make("--", [1], polls_per_copy=20, allows_other_reassignments=True)
    cluster.state.add_topic("other", [1])
    cluster.set_config(ResourceType.BROKER, "1", RATES[0], "5000")
    cluster.set_config(ResourceType.TOPIC, "other", LEADER_REPLICAS, "0:1")
    before = cluster.configs()
    await reassign(cluster, {("other", 0): (2,)})
    if other_ends_first:
        after_first_batch_starts(
            cluster, lambda: cluster.set_config(ResourceType.TOPIC, "other", LEADER_REPLICAS, None)
        )
    await cluster.reach(Factor(TOPIC, 2), throttle=1000)
    assert cluster.configs() == (
        {(ResourceType.BROKER, "1"): {RATES[0]: "5000"}} if other_ends_first else before
    )
    assert f"quorate configs alter --broker 1 --delete-config {RATES[0]} " in cluster.warnings[-1]


async def test_cancel_reports_its_result_although_a_stopped_broker_keeps_its_rate(
    autojump_clock, make, monkeypatch, capsys
):
    async def reject(*_):
        """A Kafka broker rejects changes to another broker's configs."""
        return False

    monkeypatch.setattr(Throttle, "_try_to_restore_stopped_broker", reject)
    cluster = make("--", [1], [1], polls_per_copy=1000)
    after_first_batch_starts(cluster, kill)
    with pytest.raises(Killed):
        await rebalance(cluster, throttle=1000)
    cluster.state.set_broker(2, fenced=True)
    capsys.readouterr()
    with pytest.raises(Refused, match="still set on broker 2"):
        await rebalance(cluster, cancel=True)
    assert capsys.readouterr().err.startswith("Cancelled 1 reassignment.\nNo partition is moving.")
