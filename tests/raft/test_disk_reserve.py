"""A replica stops at its disk reserve however fast it writes. The clock stands still while these tests write."""

import pytest
import trio.testing

from quorate.metadata.records import ConfigRecord
from quorate.raft import retention
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchResponse,
    FetchSnapshotResponse,
    LeaderAndEpoch,
)
from tests.paper.rig import KEYS
from tests.raft.log.building import batch, point
from tests.raft.node_rig import ME, in_real_time, running

MIB = 2**20
FLOOR, RESERVE = 16 * MIB, 4 * MIB
LEADER = LeaderAndEpoch(1, 2)


def follow(rig):
    rig.log.room = RESERVE + 2 * MIB
    rig.node.check_space()
    rig.node.receive(BeginQuorumEpochRequest(epoch=1, leader_id=2, voter=KEYS[ME]), "c", lambda _: None)


async def next_fetch(rig):
    """Returns the follower's next request, or None if it has stopped fetching."""
    with in_real_time():
        await trio.testing.wait_all_tasks_blocked()
        while rig.core.log.flush_running:
            await trio.testing.wait_all_tasks_blocked()
    return rig.peers.sent.pop() if rig.peers.sent else None


@pytest.mark.parametrize("is_deleting", [False, True])
async def test_a_follower_that_catches_up_stops_at_its_reserve_and_resumes(
    mock_clock, monkeypatch, is_deleting
):
    if is_deleting:
        old_files = retention.Reserve(replaced_by=point(0, 0), byte_count=FLOOR)
        monkeypatch.setattr(retention, "reserve", lambda *_: old_files)
    async with running(mock_clock, voters=(1, 2, 3), floor_bytes=FLOOR) as rig:
        follow(rig)
        while fetch := await next_fetch(rig):
            count = -(-fetch.request.max_bytes // 30_000)
            batches = tuple(
                batch(fetch.request.offset + index, count=1, fill=30_000) for index in range(count)
            )
            rig.log.room -= sum(len(fetched.data) for fetched in batches)
            assert rig.log.room > RESERVE - MIB
            rig.answer(fetch, FetchResponse(leader=LEADER, batches=batches))
        assert rig.core.disk_low

        rig.log.room = 2 * FLOOR
        await rig.pass_ms(1_000)

        assert (await next_fetch(rig)).request.max_bytes == rig.node.config.fetch_max_bytes


class SlowCall:
    """A disk call that outlasts the turn that began it."""

    def __init__(self, call):
        call()
        self.began_ms = 0
        self.has_ended = iter([False, True]).__next__


async def test_a_follower_that_fetches_a_snapshot_to_a_slow_disk_stops_at_its_reserve(mock_clock):
    async with running(mock_clock, voters=(1, 2, 3), floor_bytes=FLOOR) as rig:
        follow(rig)
        rig.answer(await next_fetch(rig), FetchResponse(leader=LEADER, snapshot_id=point(9, 1)))
        rig.node.call_disk = SlowCall
        while fetch := await next_fetch(rig):
            position, data = fetch.request.position, bytes(fetch.request.max_bytes)
            rig.log.room -= len(data)
            assert rig.log.room > RESERVE - MIB
            chunk = FetchSnapshotResponse(
                leader=LEADER, snapshot_id=point(9, 1), position=position, size=FLOOR, data=data
            )
            rig.answer(fetch, chunk)
            await trio.testing.wait_all_tasks_blocked()
            rig.node.turn_soon()

        assert rig.core.disk_low


async def test_a_leader_notices_the_floor_as_it_writes(mock_clock):
    async with running(mock_clock, floor_bytes=FLOOR) as rig:
        await rig.until_leader()
        rig.log.room = FLOOR - 1
        rig.machine.queue = [
            ConfigRecord(resource_type=2, resource_name="t", name="n", value="v" * 30_000)
        ] * 10

        rig.node.request_turn()
        await trio.testing.wait_all_tasks_blocked()

        assert rig.node.disk_low
