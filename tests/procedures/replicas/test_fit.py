"""Moves that do not fit on the receivers' disks, and the nearest ones that do."""

import json
import re

import pytest
import trio

from quorate.cli.commands.partitions import group
from quorate.cli.terminal import move_steps
from quorate.cli.terminal.move_options import MoveOptions
from quorate.cli.terminal.move_steps import MoveCommand
from quorate.metadata import system
from quorate.metadata.protocol.topics import AlterPartitionReassignmentsRequest
from quorate.procedures.replicas.fit import Capacity, NoRoom
from quorate.procedures.replicas.goals import Drain, Factor, Rebalance
from quorate.procedures.replicas.reading import read_cluster
from quorate.procedures.replicas.requests import reassign
from quorate.procedures.replicas.view import Move
from quorate.procedures.replicas.volumes import LogDir, Space, Storage
from tests.cli.commands.documented_json import check_documented
from tests.controller.cluster_state import ClusterState, directory
from tests.procedures.replicas.fake_volumes import Volume
from tests.procedures.replicas.rig import REPLICA_BYTES, Killed, LaggingCluster

TOTAL = 10_000
DRAIN = Drain([1])


def with_room(room, **fields):
    """Returns a volume that, without replicas, can take this many bytes before its last 5%."""
    return Volume(total=TOTAL, other_bytes=9_500 - room, **fields)


@pytest.fixture
def make(tmp_path, monkeypatch):
    async def accept(*_, only_warns):
        """This check opens connections of its own."""

    def make_cluster(partitions, *receiver):
        """Broker 1 has a volume for itself, and broker 2 has the given ones."""
        state = ClusterState()
        state.add_broker(1)
        state.add_broker(2)
        state.add_topic("a", *partitions)
        volumes = {1: [Volume(total=TOTAL)], 2: receiver}
        return LaggingCluster(state, tmp_path / "state.json", volumes=volumes, copied_bytes=lambda: 0)

    monkeypatch.setattr(move_steps, "require_applied_configs", accept)
    monkeypatch.setattr(system, "fsync", lambda _: None)
    return make_cluster


async def run(cluster, goal=DRAIN, *, dry_run=False, yes=True, **options):
    cluster.catch_up()
    command = MoveCommand(
        session=cluster,
        goal=goal,
        options=MoveOptions(state_file=cluster.state_file, **options),
        default_file="",
        subject={"brokers": [1], "confirmed": False},
    )
    await command.perform("Done.", dry_run=dry_run, yes=yes)


def replicas(cluster):
    return [partition.replicas for _, partition in cluster.state.topic("a").partitions()]


def disk_warnings(cluster):
    return [warning for warning in cluster.warnings if "is empty, and will get replicas" not in warning]


def rows(text):
    return [re.split(" {2,}", line) for line in text.splitlines()]


def once_a_batch_starts(cluster, action):
    def after(request):
        if isinstance(request, AlterPartitionReassignmentsRequest):
            cluster.after_request = lambda _: None
            action()

    cluster.after_request = after


def kill():
    raise Killed


@pytest.mark.parametrize("goal", [DRAIN, Factor(frozenset("a"), 2)], ids=["drain", "factor"])
async def test_a_plan_must_leave_five_percent_free(autojump_clock, make, goal, capsys):
    cluster = make([[1], [1]], with_room(2 * REPLICA_BYTES - 1))
    for options in ({"dry_run": True}, {"yes": False}, {"throttle": 100, "batch_size": 1}):
        with pytest.raises(NoRoom, match="The plan does not fit") as refusal:
            await run(cluster, goal, **options)
        assert refusal.value.why == "broker 2 would get 1.4 KiB and needs 1 B more space to keep 5 % free"
        assert "--allow-full-disks" in refusal.value.remedy
    assert (replicas(cluster), cluster.configs(), cluster.state_file.exists()) == ([(1,), (1,)], {}, False)

    cluster.volumes[2] = [with_room(2 * REPLICA_BYTES)]
    capsys.readouterr()
    await run(cluster, goal)
    assert all(2 in assigned for assigned in replicas(cluster))
    assert ["2", "81.0 %", "95.0 %"] in rows(capsys.readouterr().err)
    assert not disk_warnings(cluster)


async def test_a_plan_shows_the_fill_before_and_after(autojump_clock, make, monkeypatch):
    cluster = make([[1], [1]], Volume(total=TOTAL, other_bytes=1_000))
    await run(cluster, dry_run=True)
    assert cluster.shown[-1]["disks"] == [
        {"broker": 1, "total_bytes": TOTAL, "used_bytes_before": 1_400, "used_bytes_after": 0},
        {"broker": 2, "total_bytes": TOTAL, "used_bytes_before": 1_000, "used_bytes_after": 2_400},
    ]
    check_documented("brokers drain --dry-run", cluster.shown[-1])
    asked = []
    monkeypatch.setattr(move_steps, "confirm", lambda report, _: asked.extend(report))
    await run(cluster, yes=False)
    assert [(1, "14.0 %", "0.0 %"), (2, "10.0 %", "24.0 %")] in [
        getattr(part, "rows", None) for part in asked
    ]


async def test_the_override_warns_and_is_kept_for_a_resumed_move(autojump_clock, make):
    cluster = make([[1], [1]], with_room(0))
    once_a_batch_starts(cluster, kill)
    with pytest.raises(Killed):
        await run(cluster, allow_full_disks=True, batch_size=1)
    assert "may fill up and go offline: broker 2 would get 1.4 KiB" in disk_warnings(cluster)[0]
    await run(cluster)
    assert replicas(cluster) == [(2,), (2,)]
    assert not cluster.state_file.exists()


async def test_a_state_file_without_the_override_is_resumed_and_checked(autojump_clock, make):
    cluster = make([[1], [1]], with_room(REPLICA_BYTES))
    once_a_batch_starts(cluster, kill)
    with pytest.raises(Killed):
        await run(cluster, allow_full_disks=True, batch_size=1)
    document = json.loads(cluster.state_file.read_text())
    del document["allows_full_disks"]
    cluster.state_file.write_text(json.dumps(document))
    with pytest.raises(NoRoom, match="next batch"):
        await run(cluster)
    assert replicas(cluster) == [(2,), (1,)]


async def test_a_move_stops_when_a_disk_fills_and_resumes_with_its_throttle(autojump_clock, make, capsys):
    cluster = make([[1], [1]], with_room(5_000))
    once_a_batch_starts(cluster, lambda: cluster.volumes.update({2: [with_room(2 * REPLICA_BYTES - 1)]}))
    with pytest.raises(NoRoom, match="next batch") as refusal:
        await run(cluster, throttle=100, batch_size=1)
    assert "--allow-full-disks" in refusal.value.remedy
    assert (replicas(cluster), cluster.configs()) == ([(2,), (1,)], {})
    said = capsys.readouterr().err
    assert "the throttle is removed" in said
    assert "Waiting" not in said
    with pytest.raises(NoRoom, match="The plan does not fit"):
        await run(cluster)

    cluster.volumes[2] = [with_room(2 * REPLICA_BYTES)]
    throttles = []
    once_a_batch_starts(cluster, lambda: throttles.append(str(cluster.configs())))
    await run(cluster)
    assert "'follower.replication.throttled.rate': '100'" in throttles[0]
    assert (replicas(cluster), cluster.configs(), cluster.state_file.exists()) == ([(2,), (2,)], {}, False)


async def test_a_running_batch_gets_a_new_throttle_and_is_cancelled_on_a_full_disk(autojump_clock, make):
    cluster = make([[1], [1]], with_room(5_000))
    cluster.polls_per_copy = 10**9
    once_a_batch_starts(cluster, kill)
    with pytest.raises(Killed):
        await run(cluster, throttle=100)
    cluster.volumes[2] = [with_room(0)]
    await run(cluster, throttle=50, dry_run=True)
    with trio.move_on_after(10):
        await run(cluster, throttle=50)
    assert "'follower.replication.throttled.rate': '50'" in str(cluster.configs())
    await run(cluster, cancel=True)
    assert (replicas(cluster), cluster.configs()) == ([(1,), (1,)], {})


async def test_a_batch_must_fit_the_fullest_directory(autojump_clock, make):
    cluster = make([[1], [1]], with_room(5_000), with_room(REPLICA_BYTES, path="/small"))
    await run(cluster, dry_run=True)
    assert "will stop before its first batch" in disk_warnings(cluster)[0]
    with pytest.raises(NoRoom, match="700 B more space in its fullest uncordoned log directory"):
        await run(cluster)
    assert replicas(cluster) == [(1,), (1,)]
    await run(cluster, batch_size=1)
    assert replicas(cluster) == [(2,), (2,)]


@pytest.mark.parametrize("state", ["is_cordoned", "is_offline"])
async def test_a_directory_that_takes_no_replicas_neither_blocks_nor_helps(autojump_clock, make, state):
    cluster = make([[1]], with_room(0), with_room(5_000, path="/other", **{state: True}))
    with pytest.raises(NoRoom, match="The plan does not fit"):
        await run(cluster)
    cluster.volumes[2] = [with_room(5_000), with_room(0, path="/other", **{state: True})]
    await run(cluster)
    assert replicas(cluster) == [(2,)]


async def test_two_directories_on_one_volume_count_once(autojump_clock, make):
    volumes = with_room(1_100, topics="a"), with_room(1_100, path="/other", topics="b")
    cluster = make([[1], [2]], *volumes)
    cluster.state.add_topic("b", [2])
    with pytest.raises(NoRoom, match="300 B more space"):
        await run(cluster, dry_run=True)
    cluster.volumes[2] = [volumes[0], with_room(1_000, path="/other", topics="b")]
    await run(cluster, dry_run=True)


async def test_the_identical_empty_disks_of_a_new_broker_give_a_warning(autojump_clock, make):
    cluster = make([[1], [1]], with_room(REPLICA_BYTES), with_room(REPLICA_BYTES, path="/other"))
    await run(cluster, dry_run=True, batch_size=1)
    needs_disks, counted_once = disk_warnings(cluster)
    assert needs_disks == "the new replicas fit on broker 2 only if it has several disks"
    assert "they count as one volume" in counted_once
    with pytest.raises(NoRoom, match="next batch"):
        await run(cluster)
    cluster.volumes[2] = [with_room(REPLICA_BYTES - 1, path=path) for path in ("/first", "/second")]
    with pytest.raises(NoRoom, match="2 B more space"):
        await run(cluster, dry_run=True)


async def test_identical_empty_disks_get_a_warning_also_if_one_has_room(autojump_clock, make):
    cluster = make([[1]], with_room(5_000), with_room(5_000, path="/other"))
    await run(cluster, dry_run=True)
    (warning,) = disk_warnings(cluster)
    assert "they count as one volume" in warning


async def test_the_missing_space_includes_the_reserve_that_is_in_use(autojump_clock, make):
    cluster = make([[1]], with_room(-200))
    with pytest.raises(NoRoom, match="would get 700 B and needs 900 B more space"):
        await run(cluster, dry_run=True)


async def start_other_move(cluster):
    """Starts to move b-0 from broker 3 to broker 2, which has copied 100 bytes and gets no further."""
    cluster.polls_per_copy = 10**9
    cluster.replica_sizes[2, "b"] = 100
    await reassign(cluster, {("b", 0): (2,)})


async def start_to_catch_up(cluster):
    cluster.replica_sizes[2, "b"] = 100
    cluster.change("b", replicas=(3, 2), isr=(3,), directories=(directory(3), directory(2)))


@pytest.fixture
def make_with_b(make):
    def make_cluster(partitions, *receiver):
        cluster = make(partitions, *receiver)
        cluster.state.add_broker(3)
        cluster.state.add_topic("b", [3])
        return cluster

    return make_cluster


@pytest.mark.parametrize("start_copy", [start_other_move, start_to_catch_up])
async def test_a_plan_counts_what_the_receiver_has_yet_to_copy(autojump_clock, make_with_b, start_copy):
    cluster = make_with_b([[1]], with_room(2 * REPLICA_BYTES - 1))
    await start_copy(cluster)
    with pytest.raises(NoRoom, match="700 B, besides 600 B that it is still copying, and needs 1 B more"):
        await run(cluster, to="2", additional=True, dry_run=True)

    cluster.volumes[2] = [with_room(2 * REPLICA_BYTES)]
    await run(cluster, to="2", additional=True, dry_run=True)
    assert cluster.shown[-1]["disks"][1]["used_bytes_after"] == 9_500
    assert not disk_warnings(cluster)


async def test_a_batch_counts_a_move_that_began_after_the_plan(autojump_clock, make_with_b):
    cluster = make_with_b([[1], [1]], with_room(3 * REPLICA_BYTES - 1))

    def start_after_first_batch(_request):
        if replicas(cluster) == [(2,), (1,)]:
            cluster.before_request, cluster.polls_per_copy = lambda _: None, 10**9
            directories = (directory(2), directory(3))
            cluster.change(
                "b", replicas=(2, 3), adding_replicas=(2,), removing_replicas=(3,), directories=directories
            )

    cluster.before_request = start_after_first_batch
    with trio.fail_after(1_000), pytest.raises(NoRoom, match="next batch"):
        await run(cluster, to="2", batch_size=1)
    assert replicas(cluster) == [(2,), (1,)]


async def test_a_batch_counts_a_lagging_replica_in_its_own_directory(autojump_clock, make_with_b):
    first = with_room(REPLICA_BYTES)
    cluster = make_with_b([[1]], first, with_room(2 * REPLICA_BYTES - 1, path="/other", topics="b"))
    await start_to_catch_up(cluster)
    with pytest.raises(NoRoom, match="1 B more space in its fullest"):
        await run(cluster, to="2")
    cluster.volumes[2] = [first, with_room(5_000, path="/other", topics="b")]
    await run(cluster, to="2")
    assert replicas(cluster) == [(2,)]


async def test_the_own_batch_of_an_interrupted_move_counts_once(autojump_clock, make):
    cluster = make([[1], [1]], with_room(2 * REPLICA_BYTES))
    cluster.polls_per_copy, cluster.copied_bytes = 10**9, lambda: 100
    once_a_batch_starts(cluster, kill)
    with pytest.raises(Killed):
        await run(cluster, batch_size=1)
    await run(cluster, dry_run=True)
    assert cluster.shown[-1]["disks"][1]["used_bytes_after"] == 9_500

    cluster.polls_per_copy = 3
    await run(cluster)
    assert (replicas(cluster), disk_warnings(cluster)) == ([(2,), (2,)], [])


async def test_a_running_copy_of_an_unknown_size_gives_a_warning(autojump_clock, make_with_b):
    cluster = make_with_b([[1]], with_room(5_000))
    await start_to_catch_up(cluster)
    cluster.volumes[3] = [Volume(is_offline=True)]
    await run(cluster, to="2", dry_run=True)
    assert "still copying other replicas" in " ".join(disk_warnings(cluster))


async def test_a_lagging_replica_that_cannot_be_read_is_not_taken_for_empty(autojump_clock, make_with_b):
    cluster = make_with_b([[1]], with_room(REPLICA_BYTES), Volume(path="/other", topics="b", is_offline=True))
    await start_to_catch_up(cluster)
    await run(cluster, to="2", dry_run=True)
    assert "still copying other replicas" in " ".join(disk_warnings(cluster))


@pytest.mark.parametrize(("isr", "size"), [((3, 1), 100), ((3,), None)])
async def test_without_the_leader_only_a_follower_in_the_isr_tells_the_size(
    autojump_clock, make_with_b, isr, size
):
    cluster = make_with_b([[1]], with_room(5_000))
    cluster.change("a", replicas=(3, 1), isr=isr, leader=3, directories=(directory(3), directory(1)))
    cluster.replica_sizes[1, "a"] = 100
    cluster.volumes[3] = [Volume(is_offline=True)]
    await run(cluster, to="2", dry_run=True)
    assert cluster.shown[-1]["bytes"] == size
    assert ("could not be read" in " ".join(cluster.warnings)) == (size is None)


async def test_a_move_that_stops_for_space_keeps_ignoring_the_racks(autojump_clock, make):
    cluster = make([[1], [1]], with_room(5_000))
    once_a_batch_starts(cluster, lambda: cluster.volumes.update({2: [with_room(REPLICA_BYTES)]}))
    with pytest.raises(NoRoom, match="next batch"):
        await run(cluster, disable_rack_aware=True, batch_size=1)
    assert json.loads(cluster.state_file.read_text())["is_rack_aware"] is False


class Swap(Rebalance):
    """Moves partition 0 from broker 2 to broker 1, and then partition 1 the other way."""

    def plan(self, view, receivers):
        return [
            Move(topic="a", partition=0, before=(2,), after=(1,)),
            Move(topic="a", partition=1, before=(1,), after=(2,)),
        ]


@pytest.mark.parametrize(("deleted_after_s", "moved"), [(60, (2,)), (200, (1,))])
async def test_a_batch_waits_two_minutes_for_the_deletion_of_replicas(
    autojump_clock, make, deleted_after_s, moved
):
    cluster = make([[2], [1]], with_room(REPLICA_BYTES))
    once_a_batch_starts(cluster, lambda: cluster.volumes.update({2: [with_room(0)]}))

    async def delete():
        await trio.sleep(deleted_after_s)
        cluster.volumes[2] = [with_room(REPLICA_BYTES)]

    async with trio.open_nursery() as nursery:
        nursery.start_soon(delete)
        try:
            await run(cluster, Swap(None), batch_size=1)
        except NoRoom:
            assert 120 <= trio.current_time() < 200
    assert replicas(cluster) == [(1,), moved]


async def test_what_leaves_in_the_same_batch_makes_no_room(autojump_clock, make):
    cluster = make([[2], [1]], with_room(REPLICA_BYTES))
    with pytest.raises(NoRoom, match="next batch"):
        await run(cluster, Swap(None))


async def test_what_leaves_a_cordoned_directory_makes_no_room(autojump_clock, make):
    cluster = make([[2], [1]], with_room(0), with_room(5_000, path="/other", topics="a", is_cordoned=True))
    with pytest.raises(NoRoom, match="The plan does not fit"):
        await run(cluster, Swap(None), dry_run=True)


@pytest.mark.parametrize(("goal", "factor"), [(Rebalance(None), 2), (Factor(frozenset("a"), 1), 1)])
async def test_reordering_and_dropping_replicas_need_no_room(autojump_clock, make, goal, factor):
    cluster = make([[1, 2], [1, 2]], with_room(0))
    cluster.volumes[1] = [with_room(0)]
    await run(cluster, goal)
    assert [*map(len, replicas(cluster))] == [factor, factor]
    assert replicas(cluster) != [(1, 2), (1, 2)]
    assert not [warning for warning in disk_warnings(cluster) if "fit" in warning or "fill" in warning]


@pytest.mark.parametrize(
    ("source", "receiver", "after"),
    [
        (Volume(), Volume(), ["2", "unknown", "unknown"]),
        (Volume(is_offline=True), with_room(0), ["2", "95.0 %", "unknown"]),
    ],
    ids=["space", "size"],
)
async def test_an_unknown_number_gives_one_warning_and_no_refusal(
    autojump_clock, make, capsys, source, receiver, after
):
    cluster = make([[1], [1]], receiver)
    cluster.volumes[1] = [source]
    await run(cluster, batch_size=1)
    assert replicas(cluster) == [(2,), (2,)]
    (warning,) = disk_warnings(cluster)
    assert warning.startswith("it is unknown whether the new replicas fit on broker 2")
    assert after in rows(capsys.readouterr().err)


def test_bytes_that_are_copied_already_need_no_more_room():
    directory = LogDir(path="/data", space=Space(total=TOTAL, usable=600))
    move = Move(topic="a", partition=0, before=(1,), after=(2,))
    for copied, needed in ((600, []), (599, [101])):
        storage = Storage(directories=[directory], sizes={("a", 0): copied})
        capacity = Capacity(sizes={("a", 0): 700}, brokers={2: storage})
        assert [shortfall.needed for shortfall in capacity.batch_shortfalls([move])] == needed


@pytest.mark.parametrize(("room", "warnings"), [(REPLICA_BYTES, 0), (REPLICA_BYTES - 1, 1)])
async def test_a_reassignment_file_only_warns(autojump_clock, make, room, warnings):
    cluster = make([[1]], with_room(room))
    reading = await read_cluster(cluster)
    plan, current = {("a", 0): (2,)}, {("a", 0): (1,)}
    await group._start(cluster, reading, plan, current, None, may_resize=True, dry_run=False)
    assert cluster.moving() == [("a", 0)]
    assert sum("may fill up" in warning for warning in disk_warnings(cluster)) == warnings


@pytest.mark.parametrize(
    ("goal", "other_bytes", "uninvolved_bytes", "warnings"),
    [
        (Rebalance(None), 1_200, 0, 1),  # the fullest goes from 14% to 19%
        (Rebalance(None), 1_190, 0, 0),
        (Rebalance(None), 1_200, 5_000, 0),
        (DRAIN, 1_200, 0, 0),
    ],
)
async def test_a_rebalance_by_counts_warns_if_the_fullest_disk_gets_five_points_fuller(
    autojump_clock, make, goal, other_bytes, uninvolved_bytes, warnings
):
    cluster = make([[1], [1]], Volume(total=TOTAL, other_bytes=other_bytes))
    cluster.state.add_broker(3)
    cluster.volumes[3] = [Volume(total=TOTAL, other_bytes=uninvolved_bytes)]
    await run(cluster, goal, to="2")
    assert (2,) in replicas(cluster)
    assert sum("--by size" in warning for warning in disk_warnings(cluster)) == warnings
