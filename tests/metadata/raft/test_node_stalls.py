"""A node whose disk stalls, whose files are lost, or whose inbox is long keeps its event loop going."""

from unittest.mock import patch

import attrs
import pytest
import trio.testing

from quorate.metadata.raft import node
from quorate.metadata.raft.core.log_interface import StorageFailed
from quorate.metadata.raft.core.messages import VoteResponse
from quorate.metadata.raft.disk import disk_calls
from tests.metadata.raft.log.building import point
from tests.metadata.raft.node_rig import Bench, Clock, running, vote_request


async def stall_in_a_vote(bench: Bench) -> list:
    """The replies, to this vote and to later requests."""
    replies: list = []
    bench.elections.may_end.clear()
    vote = attrs.evolve(vote_request(2, epoch=5), pre_vote=False, last=point(1_000, 4))
    with patch.object(disk_calls, "PATIENCE_S", 0):
        bench.node.receive(vote, "c", replies.append)
        await trio.testing.wait_all_tasks_blocked()
    return replies


async def test_a_hanging_flush_is_overdue_while_it_hangs(mock_clock: Clock) -> None:
    async with running(mock_clock) as bench:
        await bench.until_leader()
        bench.log.hold()
        bench.write("a")
        await bench.pass_ms(0)
        await bench.pass_ms(1_900)
        assert bench.node.flush_overdue_ms is None
        await bench.pass_ms(5_100)
        assert bench.node.flush_overdue_ms == pytest.approx(7_000, abs=1)

        bench.log.release()
        await bench.hears_of_all_below(bench.log.end_offset)
        assert bench.node.flush_overdue_ms is None


async def test_a_vote_that_hangs_suspends_the_node_and_is_sent_once_it_is_durable(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        replies, reads = await stall_in_a_vote(bench), []
        bench.node.receive(vote_request(3, epoch=5), "c", replies.append)
        bench.peers.sent.clear()
        await bench.pass_ms(10_000)
        bench.node.confirm_read(reads.append)

        assert (replies, bench.peers.sent, reads) == ([], [], [False])
        assert bench.node.is_stalled
        assert bench.node.flush_overdue_ms == pytest.approx(10_000, abs=1)

        bench.elections.may_end.set()
        await bench.passes_until(lambda: len(replies) == 2)
        assert isinstance(replies[0], VoteResponse)
        assert replies[0].granted
        assert bench.elections.written[-1].voted.id == 2
        assert bench.node.flush_overdue_ms is None


async def test_a_vote_that_fails_late_ends_the_node_without_a_reply(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        replies = await stall_in_a_vote(bench)
        bench.elections.error = StorageFailed("EIO")
        bench.elections.may_end.set()

        assert (str(await bench.died_of()), replies) == ("EIO", [])


async def test_a_suspended_node_keeps_a_limited_number_of_requests(mock_clock: Clock, monkeypatch) -> None:
    monkeypatch.setattr(node, "_SUSPENDED_INBOX", 3)
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        replies = await stall_in_a_vote(bench)
        for _ in range(10):
            bench.node.receive(vote_request(3, epoch=5), "c", replies.append)
        bench.elections.may_end.set()
        await bench.passes_until(lambda: bool(replies))

        assert len(replies) == 1 + 3


async def test_a_node_ends_within_a_second_after_it_has_lost_a_file(mock_clock: Clock) -> None:
    def check_files() -> None:
        raise StorageFailed("it was removed")

    async with running(mock_clock, check_files=check_files) as bench:
        await bench.pass_ms(1_000)

        assert str(await bench.died_of()) == "it was removed"


async def test_a_long_inbox_is_taken_over_several_turns(mock_clock: Clock) -> None:
    async with running(mock_clock, voters=(1, 2, 3)) as bench:
        turns: list[int] = []

        def reply_slowly(_response) -> None:
            mock_clock.jump(0.03)
            turns.append(bench.machine.turns)

        bench.node.request_turn()
        bench.node._sleeping = None  # as while its task is awake: requests queue up
        for _ in range(6):
            bench.node.receive(vote_request(2, epoch=0), "c", reply_slowly)
        await bench.passes_until(lambda: len(turns) == 6)

        assert [turn - turns[0] for turn in turns] == [0, 0, 1, 1, 2, 2]
