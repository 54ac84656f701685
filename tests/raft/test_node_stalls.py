"""A node whose disk stalls, whose files are lost, or whose inbox is long keeps its event loop going."""

from unittest.mock import patch

import attrs
import pytest
import trio.testing

from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.core.messages import VoteResponse
from quorate.raft.disk import disk_calls
from quorate.raft.limits import ReplicaLimits
from tests.raft.log.building import point
from tests.raft.node_rig import Clock, NodeRig, running, vote_request


async def stall_in_a_vote(rig: NodeRig) -> list:
    """The replies, to this vote and to later requests."""
    replies: list = []
    rig.elections.may_end.clear()
    vote = attrs.evolve(vote_request(2, epoch=5), pre_vote=False, last=point(1_000, 4))
    with patch.object(disk_calls, "INLINE_WAIT_S", 0):
        rig.node.receive(vote, "c", replies.append)
        await trio.testing.wait_all_tasks_blocked()
    return replies


async def test_a_hanging_flush_is_overdue_while_it_hangs(mock_clock: Clock) -> None:
    async with running(mock_clock) as rig:
        await rig.until_leader()
        rig.log.hold()
        rig.write("a")
        await rig.pass_ms(0)
        await rig.pass_ms(1_900)
        assert rig.node.flush_overdue_ms is None
        await rig.pass_ms(5_100)
        assert rig.node.flush_overdue_ms == pytest.approx(7_000, abs=1)

        rig.log.release()
        await rig.hears_of_all_below(rig.log.end_offset)
        assert rig.node.flush_overdue_ms is None


async def test_a_vote_that_hangs_suspends_the_node_and_is_sent_once_it_is_durable(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        replies, reads = await stall_in_a_vote(rig), []
        rig.node.receive(vote_request(3, epoch=5), "c", replies.append)
        rig.peers.sent.clear()
        await rig.pass_ms(10_000)
        rig.node.confirm_read(reads.append)

        assert (replies, rig.peers.sent, reads) == ([], [], [False])
        assert rig.node.is_stalled
        assert rig.node.flush_overdue_ms == pytest.approx(10_000, abs=1)

        rig.elections.may_end.set()
        await rig.passes_until(lambda: len(replies) == 2)
        assert isinstance(replies[0], VoteResponse)
        assert replies[0].granted
        assert rig.elections.written[-1].voted.id == 2
        assert rig.node.flush_overdue_ms is None
        assert rig.core.handover.stalled_until_ms > rig.node.now_ms()


async def test_a_vote_write_that_fails_late_stops_the_node_without_a_response(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        replies = await stall_in_a_vote(rig)
        rig.elections.error = StorageFailed("EIO")
        rig.elections.may_end.set()

        assert (str(await rig.died_of()), replies) == ("EIO", [])


async def test_a_suspended_node_keeps_a_limited_number_of_requests(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3), limits=ReplicaLimits(suspended_inbox=3)) as rig:
        replies = await stall_in_a_vote(rig)
        for _ in range(10):
            rig.node.receive(vote_request(3, epoch=5), "c", replies.append)
        rig.elections.may_end.set()
        await rig.passes_until(lambda: bool(replies))

        assert len(replies) == 1 + 3


async def test_a_node_ends_within_a_second_after_it_has_lost_a_file(mock_clock: Clock) -> None:
    def check_files() -> None:
        raise StorageFailed("it was removed")

    async with running(mock_clock, check_files=check_files) as rig:
        await rig.pass_ms(1_000)

        assert str(await rig.died_of()) == "it was removed"


async def test_a_long_inbox_is_processed_over_several_turns(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as rig:
        turns: list[int] = []

        def reply_slowly(_response) -> None:
            mock_clock.jump(0.03)
            turns.append(rig.machine.turns)

        rig.node.request_turn()
        rig.node._sleeping = None  # as while its task is awake: requests queue up
        for _ in range(6):
            rig.node.receive(vote_request(2, epoch=0), "c", reply_slowly)
        await rig.passes_until(lambda: len(turns) == 6)

        assert [turn - turns[0] for turn in turns] == [0, 0, 1, 1, 2, 2]
