"""Members whose disks are below the free-space floor."""

from quorate.metadata.files import RealFiles
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.cluster import members
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create, delete

MIB = 1024 * 1024
PATIENT = {"quorate.fetch.timeout.ms": 4000}


def with_free_bytes(monkeypatch):
    free = dict.fromkeys("123", 1000 * MIB)
    monkeypatch.setattr(RealFiles, "free_bytes", lambda self, directory: free[directory.name])
    return free


def leader(m):
    return next((at for at, one in m.running.items() if one.member.leader is not None), None)


async def test_three_members_below_the_floor_elect_a_leader_and_delete(tmp_path, monkeypatch):
    free = with_free_bytes(monkeypatch)
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3]), **PATIENT}
        await m.start_all(lines, 1, 2, 3)
        await m.until_voters(1, 1, 2, 3)
        await (await m.client(1)).do(create("/old"))
        await m.kill(1, 2, 3)
        free.update(dict.fromkeys("123", 33 * MIB))
        await m.start_all(lines, 1, 2, 3)
        await until(lambda: leader(m), every_s=0.02)

        client = await m.client(2)
        assert (await client.call(create("/new"))).error == ErrorCode.QUOTA_EXCEEDED
        await client.do(delete("/old"))
        assert m.running[2].node.disk_low
        await until(
            lambda: m.running[2].ports.mode and not any(m.running[2].node.readiness().values()), every_s=0.02
        )


async def test_leader_below_the_floor_hands_over_and_stops_fetching_near_the_end(tmp_path, monkeypatch):
    free = with_free_bytes(monkeypatch)
    async with members(tmp_path) as m:
        await m.start_all({**m.lines([1, 2, 3]), **PATIENT}, 1, 2, 3)
        await m.until_voters(1, 1, 2, 3)
        await until(lambda: leader(m), every_s=0.02)
        low = leader(m)
        client = await m.client(low)
        free[str(low)] = 100 * MIB
        await until(lambda: leader(m) not in (None, low), every_s=0.02)
        await client.do(create("/new"))

        free[str(low)] = 31 * MIB
        await until(lambda: m.running[low].node._core.disk_low, every_s=0.02)
        assert "not currently serving requests" in await m.port(low).four_letter_word(b"srvr")
        assert m.running[low].node.is_left_behind
