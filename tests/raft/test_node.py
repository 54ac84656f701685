"""The shell around one core: what it makes of events, of disks that are slow or fail, of much to do."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

import pytest
import trio
import trio.testing

from quorate.metadata.clock import now_ms
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.records import ConfigRecord, NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.events import SpaceChanged
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    LeaderAndEpoch,
    Response,
    VoteResponse,
)
from quorate.raft.limits import ReplicaLimits
from quorate.raft.snapshot_writer import SnapshotSchedule
from tests.paper.rig import KEYS, endpoint
from tests.raft.log.building import point, row
from tests.raft.node_rig import ME, Clock, NodeRig, in_real_time, records_of, running, vote_request

# --- gathering ------------------------------------------------------------------------------------------


async def test_concurrent_writes_share_one_batch_and_one_flush(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        base, flushes = rig.log.end_offset, rig.log.flushes
        for name in ("a", "b", "c"):
            rig.write(name)
        await rig.hears(f"committed {base}..{base + 3}")

        assert records_of(rig.log, base) == [["a", "b", "c"]]
        assert rig.log.flushes == flushes + 1


async def test_writes_during_a_flush_share_the_next_flush(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        base, flushes = rig.log.end_offset, rig.log.flushes
        rig.log.hold()
        for names in (("a",), ("b", "c"), ("d",)):
            for name in names:
                rig.write(name)
            await trio.testing.wait_all_tasks_blocked()
        assert rig.log.end_offset == base + 4  # written all the same
        assert not any(told.startswith(f"committed {base}") for told in rig.machine.told)

        rig.log.release()
        await rig.hears(f"committed {base + 1}..{base + 4}")

        assert records_of(rig.log, base) == [["a"], ["b", "c"], ["d"]]
        assert rig.log.flushes == flushes + 2


async def test_a_single_write_is_appended_without_delay(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        base = rig.log.end_offset
        rig.write("a")
        await rig.hears(f"committed {base}..{base + 1}")

        rig.write("b")
        assert rig.log.end_offset == base + 2  # before any other task had a turn


async def test_two_writes_behind_an_uncommitted_single_write_share_a_batch(
    mock_clock: Clock,
) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        base = rig.log.end_offset
        rig.write("a")
        await rig.hears(f"committed {base}..{base + 1}")
        rig.log.hold()
        rig.write("b")
        for name in ("c", "d"):
            rig.write(name)
        rig.log.release()
        await rig.hears(f"committed {base + 2}..{base + 4}")

        assert records_of(rig.log, base) == [["a"], ["b"], ["c", "d"]]


async def test_writes_are_batched_while_a_single_write_is_not_replicated(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        await rig.be_elected()
        await rig.is_fetched_from()
        await rig.hears(f"active in epoch {rig.epoch} at {rig.log.end_offset}")
        base = rig.log.end_offset
        rig.write("a")
        await trio.testing.wait_all_tasks_blocked()
        for name in ("b", "c"):
            rig.write(name)
        await rig.is_fetched_from()
        await rig.hears_of_all_below(base + 3)

        assert records_of(rig.log, base) == [["a"], ["b", "c"]]


# --- the end --------------------------------------------------------------------------------------------


async def test_a_vote_that_cannot_be_written_is_not_sent_and_ends_the_node(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        asked = await rig.asks_for_votes()
        rig.elections.error = StorageFailed("the disk says no")
        rig.answer(asked[0][0], VoteResponse(leader=LeaderAndEpoch(Epoch(0)), granted=True))  # does not raise

        assert isinstance(await rig.died_of(), StorageFailed)
        assert rig.peers.sent == []


async def test_a_node_sends_nothing_after_a_failed_effect(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        asked = await rig.asks_for_votes()
        written = list(rig.elections.written)
        rig.elections.error = StorageFailed("the disk says no")
        granted = VoteResponse(leader=LeaderAndEpoch(Epoch(0)), granted=True)
        rig.answer(asked[0][0], granted)
        rig.elections.error = None
        replies: list[Response | None] = []
        rig.node.receive(vote_request(2, epoch=9), "c", replies.append)
        rig.answer(asked[1][0], granted)
        await rig.died_of()

        assert (replies, rig.peers.sent) == ([], [])
        assert rig.elections.written == written


async def test_a_failed_append_stops_the_node(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        told = list(rig.machine.told)
        rig.log.append_error = StorageFailed("no room")
        rig.write("a")

        assert isinstance(await rig.died_of(), StorageFailed)
        assert rig.machine.told == told


async def test_a_flush_that_fails_ends_the_node_and_nothing_is_acknowledged(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        told = list(rig.machine.told)
        rig.log.hold()
        rig.write("a")
        rig.write("b")
        await trio.testing.wait_all_tasks_blocked()
        rig.log.flush_error = StorageFailed("EIO")
        rig.log.release()

        assert str(await rig.died_of()) == "EIO"
        assert rig.machine.told == told


async def test_a_stopped_node_exits_without_a_fault(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        rig.node.stop()
        with in_real_time():
            await rig.ended.wait()

        assert rig.fault is None


async def test_a_cancelled_node_runs_no_more_turns(mock_clock: Clock) -> None:
    """Connections end after it, and may still bring something; the thread that flushes has ended."""
    async with running(mock_clock) as rig:
        await rig.until_leader()
    rig.node.submit(SpaceChanged(low=True))

    assert not rig.core.disk_low


# --- applying -------------------------------------------------------------------------------------------


def large_batch(base: int) -> RecordBatch:
    """So large that two of them are no single read."""
    records = [ConfigRecord(resource_type=2, resource_name="t", name="n", value="v" * 30_000)] * 20
    return RecordBatch.seal(records, base_offset=Offset(base), epoch=Epoch(1), append_time_ms=0)


LONG_LOG: Final = [large_batch(base) for base in range(0, 80, 20)]


def slow_to_apply(rig: NodeRig) -> None:
    """Each batch takes longer than a slice."""
    rig.machine.when_shown = lambda batches: rig.clock.jump(0.03)


async def test_the_core_is_told_while_the_replay_is_far_behind(mock_clock: Clock) -> None:
    replaying = []

    def watch(rig: NodeRig) -> None:
        def shown(batches: Sequence[RecordBatch]) -> None:
            rig.clock.jump(0.03)
            replaying.append(rig.core.replaying)

        rig.machine.when_shown = shown

    async with running(
        mock_clock, written=LONG_LOG, prepare=watch, limits=ReplicaLimits(far_behind_records=30)
    ) as rig:
        await rig.until_leader()

    assert replaying == [True, True, True, False, False]


@pytest.mark.parametrize("limits", [(600, 0), (10**6, 600)], ids=["by size", "by time"])
def test_nodes_take_their_snapshots_at_staggered_offsets(limits: tuple[int, int]) -> None:
    def offsets(node_id: int) -> Iterator[int]:
        schedule = SnapshotSchedule.of(node_id, *limits)
        for offset in range(100, 1300, 100):
            schedule.applied(100)
            if schedule.due(offset):
                schedule.taken(offset)
                yield offset

    assert [[*offsets(node_id)] for node_id in (1, 2, 3)] == [[500, 1100], [400, 1000], [300, 900]]


async def test_leadership_is_announced_after_all_committed_records_are_applied(mock_clock: Clock) -> None:
    async with running(mock_clock, written=LONG_LOG, prepare=slow_to_apply) as rig:
        await rig.until_leader()

        assert rig.machine.told[-6:] == [
            "committed 0..20",
            "committed 20..40",
            "committed 40..60",
            "committed 60..80",
            f"committed 80..{rig.log.end_offset}",
            f"active in epoch 2 at {rig.log.end_offset}",
        ]


async def test_a_node_responds_to_requests_during_a_long_replay(mock_clock: Clock) -> None:
    answered_after: list[str] = []

    def ask_early(rig: NodeRig) -> None:
        def shown(batches: Sequence[RecordBatch]) -> None:
            rig.clock.jump(0.03)
            if batches[0].base_offset == 0:
                rig.node.receive(
                    vote_request(2, epoch=1), "c", lambda _: answered_after.extend(rig.machine.told)
                )

        rig.machine.when_shown = shown

    async with running(mock_clock, written=LONG_LOG, prepare=ask_early) as rig:
        await rig.until_leader()

    assert "committed 0..20" in answered_after
    assert "committed 20..40" not in answered_after


async def test_small_batches_are_applied_in_groups_and_a_large_one_in_steps(mock_clock: Clock) -> None:
    written = [
        RecordBatch.seal(
            [NoOpRecord()] * (end - base), base_offset=Offset(base), epoch=Epoch(1), append_time_ms=0
        )
        for base, end in pairwise((0, 30, 64, 70, 170))
    ]

    def asked_while_preparing(rig: NodeRig) -> None:
        def preparing() -> None:
            rig.clock.jump(0.03)
            rig.node.receive(vote_request(2, epoch=1), "c", lambda _: rig.machine.told.append("voted"))

        rig.machine.when_preparing = preparing

    async with running(mock_clock, written=written, prepare=asked_while_preparing) as rig:
        await rig.until_leader()

    assert [one for one in rig.machine.told if not one.startswith("leader")][:7] == [
        "committed 0..64",
        "committed 64..70",
        *["prepares 70..170", "voted"] * 2,
        "committed 70..170",
    ]


async def test_a_snapshot_is_loaded_before_later_records_are_applied(mock_clock: Clock) -> None:

    def slow_to_load(rig: NodeRig) -> None:
        rig.machine.load_slices = 3
        rig.machine.when_loading = lambda: rig.clock.jump(0.03)

    async with running(mock_clock, written=row(4), snapshot_id=point(4, 1), prepare=slow_to_load) as rig:
        await rig.until_leader()

        told = [one for one in rig.machine.told if not one.startswith("leader")]
        assert told == [
            "loaded 4@1",
            f"committed 4..{rig.log.end_offset}",
            f"active in epoch 2 at {rig.log.end_offset}",
        ]


async def test_a_node_responds_to_requests_while_it_loads_a_snapshot(mock_clock: Clock) -> None:
    answered: list[Response | None] = []

    def asked_while_loading(rig: NodeRig) -> None:
        rig.machine.load_slices = 3

        def loading() -> None:
            rig.clock.jump(0.03)
            rig.machine.told.append(f"{len(answered)} answered")
            rig.node.receive(vote_request(2, epoch=1), "c", answered.append)

        rig.machine.when_loading = loading

    async with running(
        mock_clock, written=row(4), snapshot_id=point(4, 1), prepare=asked_while_loading
    ) as rig:
        await rig.hears("loaded 4@1")
        told = [one for one in rig.machine.told if not one.startswith("leader")]
        assert told[:4] == ["0 answered", "1 answered", "2 answered", "loaded 4@1"]


# --- reads ----------------------------------------------------------------------------------------------


async def test_a_non_leader_confirms_no_read(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        told: list[bool] = []
        rig.node.confirm_read(told.append)
        await trio.testing.wait_all_tasks_blocked()

        assert told == [False]


async def test_a_read_is_confirmed_after_all_earlier_commits_are_applied(
    mock_clock: Clock,
) -> None:
    confirmed_after: list[list[str]] = []

    def read_early(rig: NodeRig) -> None:
        def shown(batches: Sequence[RecordBatch]) -> None:
            rig.clock.jump(0.03)
            if batches[0].base_offset == 0:
                rig.node.confirm_read(
                    lambda leads: confirmed_after.append([str(leads), rig.machine.told[-1]])
                )

        rig.machine.when_shown = shown

    async with running(mock_clock, written=LONG_LOG, prepare=read_early) as rig:
        await rig.until_leader()

        assert confirmed_after == [["True", f"committed 80..{rig.log.end_offset}"]]


async def test_slow_reads_are_spread_over_several_turns(mock_clock: Clock) -> None:
    answered_in: list[int] = []

    async with running(mock_clock) as rig:

        def slowly(leads: bool) -> None:
            assert leads
            rig.clock.jump(0.003)
            answered_in.append(rig.machine.turns)

        def read_all(batches: Sequence[RecordBatch]) -> None:
            rig.machine.when_shown = lambda batches: None
            for _ in range(5):
                rig.node.confirm_read(slowly)

        await rig.until_leader()
        rig.machine.when_shown = read_all
        end = rig.log.end_offset
        rig.write("a")
        await rig.hears_of_all_below(end + 1)

        first = answered_in[0]
        assert answered_in == [first, first, first + 1, first + 1, first + 2]


async def test_a_read_is_rejected_if_leadership_ends_before_a_majority_confirms_it(
    mock_clock: Clock,
) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        await rig.be_elected()
        told: list[bool] = []
        rig.node.confirm_read(told.append)
        await trio.testing.wait_all_tasks_blocked()
        assert told == []  # nobody has said yet that it still leads

        rig.node.resign(rig.epoch, "the test says so")
        await trio.testing.wait_all_tasks_blocked()
        assert told == [False]


# --- leaving --------------------------------------------------------------------------------------------


async def test_a_leader_hands_over_and_goes_on_following(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        await rig.be_elected()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(rig.node.hand_over)
            await trio.testing.wait_all_tasks_blocked()
            assert {one.peer.id for one, _ in rig.asked(EndQuorumEpochRequest)} == {2, 3}
            assert nursery.child_tasks  # the others have not answered

            successor = LeaderAndEpoch(Epoch(rig.epoch + 1), NodeId(2), endpoint(2))
            replies: list[Response | None] = []
            begin = BeginQuorumEpochRequest(
                epoch=successor.epoch,
                leader_id=NodeId(2),
                voter=KEYS[ME],
                endpoints=(endpoint(2),),
            )
            rig.node.receive(begin, "c", replies.append)
            await trio.testing.wait_all_tasks_blocked()
            assert not nursery.child_tasks
        assert (len(replies), rig.node.leader.leader_id) == (1, 2)
        assert rig.machine.told[-1] == f"leader {successor}"
        assert not rig.ended.is_set()


async def test_a_handover_without_a_successor_times_out(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        await rig.be_elected()
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(rig.node.hand_over)
            await trio.testing.wait_all_tasks_blocked()
            while nursery.child_tasks:
                await rig.pass_ms(50)

        longest_ms = 2 * rig.core.config.election_timeout_ms
        assert (trio.current_time() - began) * 1000 <= longest_ms + 100


async def test_a_sole_voter_hands_over_at_once(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        with in_real_time():
            await rig.node.hand_over()

        assert not rig.core.leads
        assert rig.node.active_epoch is None


# --- time -----------------------------------------------------------------------------------------------


async def test_a_node_wakes_once_at_the_state_machines_deadline(mock_clock: Clock) -> None:
    async with running(mock_clock, prepare=lambda rig: setattr(rig.machine, "deadline", 7)) as rig:
        before = rig.machine.turns
        await rig.pass_ms(6)
        assert (rig.machine.turns, rig.machine.deadline) == (before, 7)
        await rig.pass_ms(2)

        assert (rig.machine.turns, rig.machine.deadline) == (before + 1, None)


async def test_an_event_may_bring_the_next_deadline_nearer(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        rig.machine.deadline = now_ms() + 60_000
        rig.node.confirm_read(lambda leads: None)  # taken while the node's task sleeps
        rig.machine.deadline = now_ms() + 40
        rig.node.confirm_read(lambda leads: None)
        await rig.pass_ms(41)

        assert rig.machine.deadline is None


# --- the rest -------------------------------------------------------------------------------------------


async def test_a_request_that_names_another_cluster_is_rejected(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        replies: list[Response | None] = []
        rig.node.receive(vote_request(2, epoch=1), "another", replies.append)
        rig.node.receive(vote_request(2, epoch=1), "c", replies.append)
        await trio.testing.wait_all_tasks_blocked()

        assert replies[0] is None
        assert isinstance(replies[1], VoteResponse)


async def test_a_low_disk_is_detected_and_clears_only_with_a_margin(
    mock_clock: Clock,
) -> None:
    async with running(mock_clock, floor_bytes=100) as rig:
        seen = []
        for room in (99, 100, 124, 125, 100, 99):
            rig.log.room = room
            await rig.pass_ms(1_000)
            seen.append(rig.node.disk_low)

        assert seen == [True, True, True, False, False, True]
