"""The shell around one core: what it makes of events, of disks that are slow or fail, of much to do."""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

import pytest
import trio
import trio.testing

from quorate.metadata.clock import now_ms
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.raft.core import takeover
from quorate.metadata.raft.core.events import SpaceChanged
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.core.messages import (
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    LeaderAndEpoch,
    Response,
    VoteResponse,
)
from quorate.metadata.raft.core.snapshots import SnapshotSchedule
from quorate.metadata.records import ConfigRecord, NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from tests.metadata.raft.log.building import point, row
from tests.metadata.raft.node_rig import ME, Bench, Clock, in_real_time, records_of, running, vote_request
from tests.paper.rig import KEYS, endpoint

# --- gathering ------------------------------------------------------------------------------------------


async def test_what_arrives_together_is_one_batch_and_one_flush(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        base, flushes = bench.log.end_offset, bench.log.flushes
        for name in ("a", "b", "c"):
            bench.write(name)
        await bench.hears(f"committed {base}..{base + 3}")

        assert records_of(bench.log, base) == [["a", "b", "c"]]
        assert bench.log.flushes == flushes + 1


async def test_what_arrives_while_a_flush_runs_goes_into_one_flush_after_it(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        base, flushes = bench.log.end_offset, bench.log.flushes
        bench.log.hold()
        for names in (("a",), ("b", "c"), ("d",)):
            for name in names:
                bench.write(name)
            await trio.testing.wait_all_tasks_blocked()
        assert bench.log.end_offset == base + 4  # written all the same
        assert not any(told.startswith(f"committed {base}") for told in bench.machine.told)

        bench.log.release()
        await bench.hears(f"committed {base + 1}..{base + 4}")

        assert records_of(bench.log, base) == [["a"], ["b", "c"], ["d"]]
        assert bench.log.flushes == flushes + 2


async def test_a_write_that_is_alone_waits_for_nothing(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        base = bench.log.end_offset
        bench.write("a")
        await bench.hears(f"committed {base}..{base + 1}")

        bench.write("b")
        assert bench.log.end_offset == base + 2  # before any other task had a turn


async def test_two_that_follow_one_alone_are_not_torn_apart_while_it_is_not_committed(
    mock_clock: Clock,
) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        base = bench.log.end_offset
        bench.write("a")
        await bench.hears(f"committed {base}..{base + 1}")
        bench.log.hold()
        bench.write("b")
        for name in ("c", "d"):
            bench.write(name)
        bench.log.release()
        await bench.hears(f"committed {base + 2}..{base + 4}")

        assert records_of(bench.log, base) == [["a"], ["b"], ["c", "d"]]


async def test_while_the_others_have_not_what_was_alone_the_next_ones_are_gathered(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        await bench.be_elected()
        await bench.is_fetched_from()
        await bench.hears(f"claimed epoch {bench.epoch} at {bench.log.end_offset}")
        base = bench.log.end_offset
        bench.write("a")
        await trio.testing.wait_all_tasks_blocked()
        for name in ("b", "c"):
            bench.write(name)
        await bench.is_fetched_from()
        await bench.hears_of_all_below(base + 3)

        assert records_of(bench.log, base) == [["a"], ["b", "c"]]


# --- the end --------------------------------------------------------------------------------------------


async def test_a_vote_that_cannot_be_written_is_not_sent_and_ends_the_node(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        asked = await bench.asks_for_votes()
        bench.elections.error = StorageFailed("the disk says no")
        bench.answer(
            asked[0][0], VoteResponse(leader=LeaderAndEpoch(Epoch(0)), granted=True)
        )  # does not raise

        assert isinstance(await bench.died_of(), StorageFailed)
        assert bench.peers.sent == []


async def test_after_an_effect_that_failed_nothing_is_said_any_more(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        asked = await bench.asks_for_votes()
        written = list(bench.elections.written)
        bench.elections.error = StorageFailed("the disk says no")
        granted = VoteResponse(leader=LeaderAndEpoch(Epoch(0)), granted=True)
        bench.answer(asked[0][0], granted)
        bench.elections.error = None
        replies: list[Response | None] = []
        bench.node.receive(vote_request(2, epoch=9), "c", replies.append)
        bench.answer(asked[1][0], granted)
        await bench.died_of()

        assert (replies, bench.peers.sent) == ([], [])
        assert bench.elections.written == written


async def test_what_cannot_be_appended_ends_the_node(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        told = list(bench.machine.told)
        bench.log.append_error = StorageFailed("no room")
        bench.write("a")

        assert isinstance(await bench.died_of(), StorageFailed)
        assert bench.machine.told == told


async def test_a_flush_that_fails_ends_the_node_and_nothing_is_acknowledged(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        told = list(bench.machine.told)
        bench.log.hold()
        bench.write("a")
        bench.write("b")
        await trio.testing.wait_all_tasks_blocked()
        bench.log.flush_error = StorageFailed("EIO")
        bench.log.release()

        assert str(await bench.died_of()) == "EIO"
        assert bench.machine.told == told


async def test_stopped_it_ends_by_itself(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        bench.node.stop()
        with in_real_time():
            await bench.ended.wait()

        assert bench.fault is None


async def test_a_node_that_was_cancelled_takes_no_turn_any_more(mock_clock: Clock) -> None:
    """Connections end after it, and may still bring something; the thread that flushes has ended."""
    async with running(mock_clock) as bench:
        await bench.until_leader()
    bench.node.submit(SpaceChanged(low=True))

    assert not bench.node.core.disk_low


# --- applying -------------------------------------------------------------------------------------------


def large_batch(base: int) -> RecordBatch:
    """So large that two of them are no single read."""
    records = [ConfigRecord(resource_type=2, resource_name="t", name="n", value="v" * 30_000)] * 20
    return RecordBatch.seal(records, base_offset=Offset(base), epoch=Epoch(1), append_time_ms=0)


LONG_LOG: Final = [large_batch(base) for base in range(0, 80, 20)]


def slow_to_apply(bench: Bench) -> None:
    """Each batch takes longer than a slice."""
    bench.machine.when_shown = lambda batches: bench.clock.jump(0.03)


async def test_the_core_knows_while_the_replay_is_far_behind(
    mock_clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(takeover, "FAR_BEHIND_RECORDS", 30)
    replaying = []

    def watch(bench: Bench) -> None:
        def shown(batches: Sequence[RecordBatch]) -> None:
            bench.clock.jump(0.03)
            replaying.append(bench.node.core.replaying)

        bench.machine.when_shown = shown

    async with running(mock_clock, written=LONG_LOG, prepare=watch) as bench:
        await bench.until_leader()

    assert replaying == [True, True, True, False, False]


@pytest.mark.parametrize("limits", [(600, 0), (10**6, 600)], ids=["by size", "by time"])
def test_neighbours_take_their_snapshots_at_other_offsets(limits: tuple[int, int]) -> None:
    def offsets(node_id: int) -> Iterator[int]:
        schedule = SnapshotSchedule.of(node_id, *limits)
        for offset in range(100, 1300, 100):
            schedule.applied(100)
            if schedule.due(offset):
                schedule.taken(offset)
                yield offset

    assert [[*offsets(node_id)] for node_id in (1, 2, 3)] == [[500, 1100], [400, 1000], [300, 900]]


async def test_leadership_is_announced_after_all_committed_records_are_applied(mock_clock: Clock) -> None:
    async with running(mock_clock, written=LONG_LOG, prepare=slow_to_apply) as bench:
        await bench.until_leader()

        assert bench.machine.told[-6:] == [
            "committed 0..20",
            "committed 20..40",
            "committed 40..60",
            "committed 60..80",
            f"committed 80..{bench.log.end_offset}",
            f"claimed epoch 2 at {bench.log.end_offset}",
        ]


async def test_a_request_is_answered_while_much_is_applied(mock_clock: Clock) -> None:
    answered_after: list[str] = []

    def ask_early(bench: Bench) -> None:
        def shown(batches: Sequence[RecordBatch]) -> None:
            bench.clock.jump(0.03)
            if batches[0].base_offset == 0:
                bench.node.receive(
                    vote_request(2, epoch=1), "c", lambda _: answered_after.extend(bench.machine.told)
                )

        bench.machine.when_shown = shown

    async with running(mock_clock, written=LONG_LOG, prepare=ask_early) as bench:
        await bench.until_leader()

    assert "committed 0..20" in answered_after
    assert "committed 20..40" not in answered_after


async def test_small_batches_are_applied_in_groups_and_a_large_one_in_steps(mock_clock: Clock) -> None:
    written = [
        RecordBatch.seal(
            [NoOpRecord()] * (end - base), base_offset=Offset(base), epoch=Epoch(1), append_time_ms=0
        )
        for base, end in pairwise((0, 30, 64, 70, 170))
    ]

    def asked_while_preparing(bench: Bench) -> None:
        def preparing() -> None:
            bench.clock.jump(0.03)
            bench.node.receive(vote_request(2, epoch=1), "c", lambda _: bench.machine.told.append("voted"))

        bench.machine.when_preparing = preparing

    async with running(mock_clock, written=written, prepare=asked_while_preparing) as bench:
        await bench.until_leader()

    assert [one for one in bench.machine.told if not one.startswith("leader")][:7] == [
        "committed 0..64",
        "committed 64..70",
        *["prepares 70..170", "voted"] * 2,
        "committed 70..170",
    ]


async def test_a_snapshot_is_loaded_before_what_follows_it(mock_clock: Clock) -> None:

    def slow_to_load(bench: Bench) -> None:
        bench.machine.load_slices = 3
        bench.machine.when_loading = lambda: bench.clock.jump(0.03)

    async with running(mock_clock, written=row(4), snapshot_id=point(4, 1), prepare=slow_to_load) as bench:
        await bench.until_leader()

        told = [one for one in bench.machine.told if not one.startswith("leader")]
        assert told == [
            "loaded 4@1",
            f"committed 4..{bench.log.end_offset}",
            f"claimed epoch 2 at {bench.log.end_offset}",
        ]


async def test_a_snapshot_that_takes_long_to_load_holds_nobody_up(mock_clock: Clock) -> None:
    answered: list[Response | None] = []

    def asked_while_loading(bench: Bench) -> None:
        bench.machine.load_slices = 3

        def loading() -> None:
            bench.clock.jump(0.03)
            bench.machine.told.append(f"{len(answered)} answered")
            bench.node.receive(vote_request(2, epoch=1), "c", answered.append)

        bench.machine.when_loading = loading

    async with running(
        mock_clock, written=row(4), snapshot_id=point(4, 1), prepare=asked_while_loading
    ) as bench:
        await bench.hears("loaded 4@1")
        told = [one for one in bench.machine.told if not one.startswith("leader")]
        assert told[:4] == ["0 answered", "1 answered", "2 answered", "loaded 4@1"]


# --- reads ----------------------------------------------------------------------------------------------


async def test_who_does_not_lead_confirms_no_read(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        told: list[bool] = []
        bench.node.confirm_read(told.append)
        await trio.testing.wait_all_tasks_blocked()

        assert told == [False]


async def test_a_read_is_confirmed_when_all_is_applied_that_was_committed_before_it(
    mock_clock: Clock,
) -> None:
    confirmed_after: list[list[str]] = []

    def read_early(bench: Bench) -> None:
        def shown(batches: Sequence[RecordBatch]) -> None:
            bench.clock.jump(0.03)
            if batches[0].base_offset == 0:
                bench.node.confirm_read(
                    lambda leads: confirmed_after.append([str(leads), bench.machine.told[-1]])
                )

        bench.machine.when_shown = shown

    async with running(mock_clock, written=LONG_LOG, prepare=read_early) as bench:
        await bench.until_leader()

        assert confirmed_after == [["True", f"committed 80..{bench.log.end_offset}"]]


async def test_reads_that_take_long_are_answered_over_several_turns(mock_clock: Clock) -> None:
    answered_in: list[int] = []

    async with running(mock_clock) as bench:

        def slowly(leads: bool) -> None:
            assert leads
            bench.clock.jump(0.003)
            answered_in.append(bench.machine.turns)

        def read_all(batches: Sequence[RecordBatch]) -> None:
            bench.machine.when_shown = lambda batches: None
            for _ in range(5):
                bench.node.confirm_read(slowly)

        await bench.until_leader()
        bench.machine.when_shown = read_all
        end = bench.log.end_offset
        bench.write("a")
        await bench.hears_of_all_below(end + 1)

        first = answered_in[0]
        assert answered_in == [first, first, first + 1, first + 1, first + 2]


async def test_a_read_is_refused_when_leadership_ends_before_a_majority_confirmed_it(
    mock_clock: Clock,
) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        await bench.be_elected()
        told: list[bool] = []
        bench.node.confirm_read(told.append)
        await trio.testing.wait_all_tasks_blocked()
        assert told == []  # nobody has said yet that it still leads

        bench.node.resign(bench.epoch, "the test says so")
        await trio.testing.wait_all_tasks_blocked()
        assert told == [False]


# --- leaving --------------------------------------------------------------------------------------------


async def test_a_leader_hands_over_and_goes_on_following(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        await bench.be_elected()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bench.node.hand_over)
            await trio.testing.wait_all_tasks_blocked()
            assert {one.peer.id for one, _ in bench.asked(EndQuorumEpochRequest)} == {2, 3}
            assert nursery.child_tasks  # the others have not answered

            successor = LeaderAndEpoch(Epoch(bench.epoch + 1), NodeId(2), endpoint(2))
            replies: list[Response | None] = []
            begin = BeginQuorumEpochRequest(
                epoch=successor.epoch,
                leader_id=NodeId(2),
                voter=KEYS[ME],
                endpoints=(endpoint(2),),
            )
            bench.node.receive(begin, "c", replies.append)
            await trio.testing.wait_all_tasks_blocked()
            assert not nursery.child_tasks
        assert (len(replies), bench.node.leader.leader_id) == (1, 2)
        assert bench.machine.told[-1] == f"leader {successor}"
        assert not bench.ended.is_set()


async def test_handing_over_to_nobody_ends_in_time(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        await bench.be_elected()
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bench.node.hand_over)
            await trio.testing.wait_all_tasks_blocked()
            while nursery.child_tasks:
                await bench.pass_ms(50)

        longest_ms = 2 * bench.node.core.config.election_timeout_ms
        assert (trio.current_time() - began) * 1000 <= longest_ms + 100


async def test_a_voter_that_is_alone_hands_over_at_once(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        with in_real_time():
            await bench.node.hand_over()

        assert not bench.node.core.leads
        assert bench.node.claimed_epoch is None


# --- time -----------------------------------------------------------------------------------------------


async def test_it_wakes_for_the_state_machine_once_and_not_before(mock_clock: Clock) -> None:
    async with running(mock_clock, prepare=lambda bench: setattr(bench.machine, "deadline", 7)) as bench:
        before = bench.machine.turns
        await bench.pass_ms(6)
        assert (bench.machine.turns, bench.machine.deadline) == (before, 7)
        await bench.pass_ms(2)

        assert (bench.machine.turns, bench.machine.deadline) == (before + 1, None)


async def test_an_event_may_bring_the_next_deadline_nearer(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        bench.machine.deadline = now_ms() + 60_000
        bench.node.confirm_read(lambda leads: None)  # taken while the node's task sleeps
        bench.machine.deadline = now_ms() + 40
        bench.node.confirm_read(lambda leads: None)
        await bench.pass_ms(41)

        assert bench.machine.deadline is None


# --- the rest -------------------------------------------------------------------------------------------


async def test_a_request_that_names_another_cluster_is_rejected(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        replies: list[Response | None] = []
        bench.node.receive(vote_request(2, epoch=1), "another", replies.append)
        bench.node.receive(vote_request(2, epoch=1), "c", replies.append)
        await trio.testing.wait_all_tasks_blocked()

        assert replies[0] is None
        assert isinstance(replies[1], VoteResponse)


async def test_a_disk_that_fills_is_noticed_and_counts_as_mended_only_with_room_to_spare(
    mock_clock: Clock,
) -> None:
    async with running(mock_clock, floor_bytes=100) as bench:
        seen = []
        for room in (99, 100, 124, 125, 100, 99):
            bench.log.room = room
            await bench.pass_ms(1_000)
            seen.append(bench.node.core.disk_low)

        assert seen == [True, True, True, False, False, True]
