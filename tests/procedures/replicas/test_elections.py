"""The longest-log election and `brokers wait --elect`, on the controller's real handlers."""

import itertools
from unittest.mock import AsyncMock

import pytest

from quorate.admin.client.impact_reading import election_impact
from quorate.admin.client.reader import read_partitions
from quorate.cli.commands.brokers.wait import return_leaderships
from quorate.cli.commands.partitions import longest_log
from quorate.cli.commands.partitions.longest_log import elect_longest_logs
from quorate.cli.terminal import move_steps
from quorate.cli.terminal.move_options import MoveOptions
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import BROKER_KINDS
from quorate.metadata.protocol.topics import ElectLeadersRequest
from quorate.metadata.records import FeatureLevelRecord, RemoveTopicRecord
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from quorate.procedures.health.broker_wait import Observation
from quorate.procedures.replicas.goals import Drain
from quorate.procedures.replicas.log_comparison import compare_logs
from quorate.procedures.replicas.requests import reassign
from tests.cli.commands.documented_json import check_documented
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.partition_logs import PartitionLog
from tests.procedures.replicas.rig import Killed, LaggingCluster


@pytest.fixture
def cluster(tmp_path, autojump_clock):
    return new_cluster(tmp_path)


def new_cluster(directory, lost=1):
    state = ClusterState()
    for broker in (1, 2, 3, 4):
        state.add_broker(broker, fenced=broker == 1)
    state.add_topic("a", [lost, 2, 3, 4], isr=(lost,), leader=-1)
    return LaggingCluster(
        state, directory, polls_per_copy=10**9, logs={2: (100, 0), 3: (200, 0), 4: (150, 0)}
    )


async def elect(cluster, *, allows_uncertain=False, dry_run=False):
    cluster.catch_up()
    await elect_longest_logs(cluster, None, allows_uncertain=allows_uncertain, dry_run=dry_run, yes=True)
    return cluster.state.partition("a").leader


async def elect_b(cluster, *, allows_uncertain=False):
    cluster.catch_up()
    await elect_longest_logs(cluster, [("b", 0)], allows_uncertain=allows_uncertain, dry_run=False, yes=True)
    return cluster.state.partition("b").leader


async def test_the_longest_log_leads_and_the_order_is_restored(cluster):
    image = cluster.state.image
    await elect(cluster, dry_run=True)
    assert cluster.state.image is image

    assert await elect(cluster) == 3
    assert cluster.state.partition("a").replicas == (1, 2, 3, 4)
    planned, done = cluster.shown
    assert planned == done | {"dry_run": True}
    assert [log["end_offset"] for log in done["partitions"][0]["replicas"]] == [None, 100, 200, 150]
    check_documented("partitions elect-leaders --longest-log", done)


@pytest.mark.parametrize(("configured", "shown"), [("1", 1), ("2", 2), ("9", 4), (None, "unknown")])
async def test_one_question_shows_each_minimum_and_the_silent_replicas(
    cluster, monkeypatch, configured, shown
):
    questions = []
    monkeypatch.setattr(longest_log, "confirm", lambda report, _: questions.append(list(report[0].lines())))
    cluster.state.add_topic("b", [1, 2], isr=(1,), leader=-1)
    cluster.set_config(ResourceType.TOPIC, "a", "min.insync.replicas", configured)
    cluster.set_config(ResourceType.TOPIC, "b", "min.insync.replicas", "2")

    await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=False)

    ((_, *rows),) = [[" ".join(line.split()) for line in table] for table in questions]
    assert rows[0] == f"a-0 {shown} 1 - - no answer: fenced"
    assert rows[2] == f"a-0 {shown} 3 200 0 longest of those that answered, would lead"
    assert rows[4] == "b-0 2 1 - - no answer: fenced"
    assert any("whatever the partition's min ISR" in warning for warning in cluster.warnings)
    assert any("(a-0) is 1" in warning for warning in cluster.warnings) == (shown == 1)
    assert cluster.state.partition("a").leader == 3


async def test_nothing_is_elected_without_confirmation(cluster):
    image = cluster.state.image
    with pytest.raises(WrongUsage, match="--yes"):
        await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=False)
    assert cluster.state.image is image


def create_again(cluster):
    cluster.state.replay([RemoveTopicRecord(topic_id=cluster.state.topic("a").id)])
    cluster.state.add_topic("a", [1, 2, 3, 4], isr=(1,), leader=-1)
    cluster.catch_up()


async def test_a_topic_that_was_created_again_during_the_question_gets_no_leader(cluster, monkeypatch):
    monkeypatch.setattr(longest_log, "confirm", lambda *_: create_again(cluster))

    with pytest.raises(Refused, match="have changed"):
        await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=False)
    assert cluster.state.partition("a").leader == -1


async def test_a_topic_that_was_created_again_during_the_question_is_not_moved(cluster, monkeypatch):
    cluster.change("a", leader=2, isr=(2, 3, 4))
    cluster.state.add_broker(5)
    monkeypatch.setattr(move_steps, "require_applied_configs", AsyncMock())
    monkeypatch.setattr(move_steps, "confirm", lambda *_: create_again(cluster))
    command = move_steps.MoveCommand(
        session=cluster,
        goal=Drain([4]),
        options=MoveOptions(state_file=cluster.state_file / "move.json"),
        subject={},
        default_file="",
    )

    with pytest.raises(Refused, match="topic a was deleted and created again"):
        await command.move(yes=False)
    assert not cluster.moving()


async def test_the_longest_log_leads_on_a_marked_broker(cluster):
    for kind in BROKER_KINDS:
        cluster.state.mark(kind, 3)
    assert await elect(cluster) == 3


def enable_elr(cluster):
    levels = {METADATA_VERSION: 25, ELR_VERSION: 1}
    cluster.state.replay(FeatureLevelRecord(name=key, feature_level=level) for key, level in levels.items())


async def test_without_replacements_a_lost_eligible_replica_needs_no_override(cluster):
    enable_elr(cluster)
    cluster.state.add_topic(
        "b", [2, 3, 1], leader=-1, isr=(), eligible_leader_replicas=(1,), last_known_elr=(2,)
    )

    assert await elect_b(cluster) == 3


async def test_every_replica_must_answer_in_a_partition_that_a_recovery_holds(cluster):
    cluster.state.add_topic("b", [1, 2, 3], leader=-1, isr=())
    cluster.logs[2] = (100, 1)

    with pytest.raises(Refused, match="broker 1 is offline, and may have more"):
        await elect_b(cluster)

    assert await elect_b(cluster, allows_uncertain=True) == 2


async def test_the_later_epoch_breaks_a_tie(cluster):
    cluster.logs[4] = (200, 1)
    assert await elect(cluster) == 4


@pytest.mark.parametrize(
    "log",
    [ErrorCode.kafka_storage_error, PartitionLog(200, {0: 0}, fetch_error=ErrorCode.kafka_storage_error)],
)
async def test_a_failed_disk_does_not_block_the_election(cluster, log):
    cluster.logs[3] = log
    assert await elect(cluster) == 4


@pytest.mark.parametrize(
    ("log", "reason"),
    [
        (PartitionLog(100, {0: 0}, fetch_error=ErrorCode.unknown_topic_id), "UNKNOWN_TOPIC_ID"),
        (PartitionLog(100, {0: 0}, throttled_fetches=10**9), "quota"),
        (None, "did not report"),
        (ErrorCode.not_leader_or_follower, "did not report"),
        ((100, 1), "later"),
    ],
)
async def test_uncertain_evidence_needs_the_override(cluster, log, reason):
    cluster.logs[2] = log
    image = cluster.state.image
    with pytest.raises(Refused, match=reason):
        await elect(cluster)
    assert cluster.state.image is image
    assert await elect(cluster, allows_uncertain=True) == 3


async def test_timestamps_do_not_hide_a_later_epoch(cluster):
    cluster.logs[2] = PartitionLog(121, {0: 0, 1: 101}, timestamp_epoch=0)
    with pytest.raises(Refused, match="broker 2 shows a later leader epoch"):
        await elect(cluster)
    logs = cluster.shown[0]["partitions"][0]["replicas"]
    assert [(log["epoch"], log["diverges_at"]) for log in logs[1:]] == [(1, 101), (0, None), (0, None)]


async def test_without_read_permission_the_election_warns(cluster):
    cluster.logs[3] = PartitionLog(200, {0: 0}, fetch_error=ErrorCode.topic_authorization_failed)
    assert await elect(cluster) == 3
    assert "no READ permission" in " ".join(cluster.warnings)


async def test_nobody_is_elected_without_any_answer(cluster):
    cluster.logs.clear()
    with pytest.raises(Refused, match="no replica has reported") as refusal:
        await elect(cluster, allows_uncertain=True)
    assert cluster.state.partition("a").leader == -1
    assert "--broker-command-config" in str(refusal.value.remedy)


async def test_an_unknown_partition_is_explained(cluster):
    with pytest.raises(Refused, match="it does not exist") as refusal:
        await elect_longest_logs(cluster, [("a", 7)], allows_uncertain=False, dry_run=False, yes=True)
    assert "--command-config" not in str(refusal.value.remedy)


async def test_a_plain_unclean_election_points_to_the_longest_log(cluster):
    assert (await election_impact(cluster, [("a", 0)], is_unclean=True)).targets == [
        "elect the first running replica of partition a-0, however short its log (see --longest-log)"
    ]


async def test_a_rejected_order_elects_nobody_until_the_operator_reassigns(tmp_path, autojump_clock):
    cluster = new_cluster(tmp_path, lost=9)
    for dry_run in (True, False):
        with pytest.raises(Refused, match="cannot become the first replica"):
            await elect(cluster, dry_run=dry_run)
    assert cluster.state.partition("a").leader == -1

    await reassign(cluster, {("a", 0): (3, 2, 4)})
    assert await elect(cluster) == 3
    assert cluster.state.partition("a").removing_replicas == (9,)


async def reassign_unnoticed(cluster, replicas):
    """Reassigns the partition, while the next Metadata response still has the longest log first."""
    await reassign(cluster, {("a", 0): (3, 4, 2, 1)})
    await read_partitions(cluster)
    await reassign(cluster, {("a", 0): replicas})


async def test_an_outdated_order_does_not_elect_a_shorter_log(cluster):
    await reassign_unnoticed(cluster, (2, 3, 4, 1))
    await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=True)
    assert cluster.state.partition("a").leader == 3


async def test_a_reassignment_that_has_just_begun_does_not_elect_its_empty_replica(cluster):
    cluster.state.add_broker(5)
    await reassign_unnoticed(cluster, (5, 3, 4, 2))
    with pytest.raises(Refused, match="being reassigned"):
        await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=True)
    assert cluster.state.partition("a").leader == -1


async def test_the_second_longest_wins_and_is_reported_if_the_longest_is_fenced_meanwhile(cluster):
    def fence(request):
        if isinstance(request, ElectLeadersRequest):
            cluster.state.add_broker(3, fenced=True)

    cluster.before_request = fence
    with pytest.raises(Refused, match="broker 4 leads instead of broker 3"):
        await elect(cluster)


async def test_an_election_that_is_killed_after_any_request_can_be_repeated(tmp_path, autojump_clock):
    for count in itertools.count(1):
        cluster = new_cluster(tmp_path)
        cluster.kill_after(count)
        try:
            await elect(cluster)
        except Killed:
            assert await elect(cluster) == 3
        else:
            break
    assert count > 5


async def test_a_comparison_covers_only_the_candidates_of_any_number_of_partitions(cluster):
    log = cluster.logs[4] = PartitionLog(150, {7: 0}, throttled_fetches=2)
    comparisons = await compare_logs(cluster, {("a", index): (2, 4) for index in range(1001)})
    assert [comparison.best.broker for comparison in comparisons.values()] == [4] * 1001
    assert {
        (comparison.best.epoch, comparison.best.epoch_problem) for comparison in comparisons.values()
    } == {(7, None)}
    assert log.fetches == 2 + 3 * 3, "three batches in each of three rounds"


async def test_wait_elects_only_the_awaited_broker_where_it_is_preferred_and_in_sync(cluster):
    cluster.state.add_topic("b", [2, 4], [3, 2, 4], [4, 2], leader=4)
    cluster.state.add_topic("adding", [2, 4], leader=4, isr=(4,), adding_replicas=(2,))
    seen = Observation([], await read_partitions(cluster))
    assert await return_leaderships(cluster, 2, seen) == ([("b", 0)], [])
    assert [cluster.state.partition("b", index).leader for index in range(3)] == [2, 4, 4]

    cluster.change("b", leader=4, isr=(4,))
    elected, (error,) = await return_leaderships(cluster, 2, seen)
    assert (elected, error.code) == ([], ErrorCode.preferred_leader_not_available)
