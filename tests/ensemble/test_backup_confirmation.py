"""A backup has every acknowledged write, or says that no majority has confirmed its leader."""

import pytest
import trio

from quorate.cli.entry import main
from quorate.cluster.log_leader import find_leader
from quorate.disks.metadata_logs.backup_file import read_backup_file
from quorate.disks.metadata_logs.member_log import read_state
from quorate.procedures.backups import source as backup_source
from tests.ensemble.cluster import members
from tests.rigs.zookeeper_requests import create

pytestmark = pytest.mark.slow

NEVER_RESIGNS = {"quorate.fetch.timeout.ms": 60_000}


async def start(m):
    """Returns the leader, and then the followers."""
    await m.start_all({**m.lines([1, 2, 3]), **NEVER_RESIGNS}, 1, 2, 3)
    await m.until_voters(1, 1, 2, 3)
    await (await m.client(1)).do(create("/early"))
    return sorted(m.running, key=lambda one: m.running[one].member.leader is None)


async def save(path, *addresses):
    words = ["snapshot", "save", str(path), "--bootstrap", ",".join(addresses), "--timeout", "60"]
    assert await trio.to_thread.run_sync(main, words) == 0
    return read_backup_file(path)


async def test_a_leader_without_a_majority_gives_a_backup_that_says_so(tmp_path, monkeypatch, capsys):
    async with members(tmp_path) as m:
        leader, second, third = await start(m)
        await m.kill(third)
        assert (await save(tmp_path / "two", m.address(leader))).leader_confirmed is True
        await m.kill(second)
        monkeypatch.setattr(backup_source, "_CONFIRM_WITHIN_MS", 1000)
        assert (await save(tmp_path / "one", m.address(leader))).leader_confirmed is False

    assert capsys.readouterr().err.count("may lack acknowledged writes") == 1
    assert main(["snapshot", "verify", str(tmp_path / "one")]) == 0
    assert "NOT CONFIRMED" in capsys.readouterr().out
    assert "/early" in read_state(tmp_path / "one").tree.nodes


async def test_a_deposed_leader_is_not_confirmed_and_its_successors_writes_are_read(tmp_path, monkeypatch):
    async with members(tmp_path) as m:
        leader, second, _ = await start(m)
        members_loop, found = trio.lowlevel.current_trio_token(), []

        async def depose():
            await m.running[leader].node.hand_over()
            await (await m.client(second)).do(create("/late"))

        async def find_and_depose_the_first(session):
            found.append(await find_leader(session))
            if len(found) == 1:
                await trio.to_thread.run_sync(lambda: trio.from_thread.run(depose, trio_token=members_loop))
            return found[-1]

        monkeypatch.setattr(backup_source, "find_leader", find_and_depose_the_first)
        monkeypatch.setattr(backup_source, "_CONFIRM_WITHIN_MS", 60_000)
        backup = await save(tmp_path / "backup", m.address(leader))

    assert found[-1].epoch > found[0].epoch
    assert backup.leader_confirmed
    assert "/late" in read_state(tmp_path / "backup").tree.nodes
