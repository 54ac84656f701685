"""The Fetches of observers that are up to date cause no turn each, and are served as if they did."""

from contextlib import asynccontextmanager

import attrs
import pytest
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.raft.core.flow_control.pacing import GATHER_MS, STEP_MS
from quorate.raft.core.messages import FetchRequest
from tests.paper.rig import KEYS
from tests.raft.node_rig import NodeRig, running

OBSERVERS = [attrs.evolve(KEYS[4], id=NodeId(100 + number)) for number in range(5)]


@asynccontextmanager
async def leading(clock):
    async with running(clock) as rig:
        await rig.until_leader()
        await commit(rig)
        yield rig


async def commit(rig: NodeRig) -> None:
    end = rig.log.end_offset + 1
    rig.write("a")
    await rig.hears_of_all_below(end)


async def fetch(rig: NodeRig, **changes) -> list:
    """Lets each observer fetch in an iteration of its own. Returns the list that gets the responses."""
    end, responses = rig.log.end_offset, []
    for key in OBSERVERS:
        request = FetchRequest(
            replica=key,
            epoch=rig.epoch,
            offset=end,
            last_fetched_epoch=rig.epoch,
            max_wait_ms=500,
            max_bytes=1000,
            high_watermark=end,
        )
        rig.node.receive(attrs.evolve(request, **changes), "c", responses.append)
        await trio.testing.wait_all_tasks_blocked()
    return responses


async def test_one_turn_takes_all_fetches_and_they_time_out_as_usual(mock_clock) -> None:
    async with leading(mock_clock) as rig:
        for _ in range(2):
            turns = rig.machine.turns
            responses = await fetch(rig)
            assert rig.machine.turns == turns

            await rig.pass_ms(GATHER_MS + 1)
            assert rig.machine.turns == turns + 1
            assert rig.node.live_observers() == set(OBSERVERS)
            assert responses == []

            await rig.pass_ms(501)
            assert [response.batches for response in responses] == [()] * 5


async def test_a_commit_reaches_them_without_delay_and_is_read_once(mock_clock) -> None:
    async with leading(mock_clock) as rig:
        responses = await fetch(rig)
        await commit(rig)

        assert [response.batches[-1].end_offset for response in responses] == [rig.log.end_offset] * 5
        assert all(response is responses[0] for response in responses)


async def test_a_resignation_reaches_them_without_delay(mock_clock) -> None:
    async with leading(mock_clock) as rig:
        responses = await fetch(rig)
        rig.node.resign(rig.epoch, "a test")
        await trio.testing.wait_all_tasks_blocked()

        assert [response.error for response in responses] == [ErrorCode.not_leader_or_follower] * 5


@pytest.mark.parametrize("field", ["offset", "high_watermark", "epoch", "last_fetched_epoch"])
async def test_a_fetch_that_is_not_up_to_date_gets_its_response_at_once(mock_clock, field: str) -> None:
    async with leading(mock_clock) as rig:
        current = rig.epoch if "epoch" in field else rig.log.end_offset
        assert len(await fetch(rig, **{field: current - 1})) == 5


async def test_a_fetch_with_a_short_wait_is_not_prolonged(mock_clock) -> None:
    async with leading(mock_clock) as rig:
        responses = await fetch(rig, max_wait_ms=STEP_MS)
        await rig.pass_ms(STEP_MS + 1)
        assert len(responses) == 5
