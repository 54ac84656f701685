"""After a recovery or a restore: old members stand down, old locks last, and the check waits for every member."""

import subprocess
import sys
from pathlib import Path

import pytest
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.agreement import ask
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.main import running_member
from quorate.ensemble.peers import PeerSecurity
from quorate.ensemble.storage.log_trace import LogMissing
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.cluster import Members, members, until_found
from tests.ensemble.operating import PATIENT, document, recover_in_place
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import PATIENCE_S, Port
from tests.rigs.zookeeper_requests import EPHEMERAL, create

REPLACED = "a recovery or a restore has replaced its ensemble"


def move_aside(directory: Path) -> Path:
    return directory.rename(directory.with_suffix(".aside"))


def stored_files(directory: Path) -> dict[str, bytes]:
    paths = [*directory.glob("0*"), directory / "quorum-state", directory / "meta.properties"]
    return {path.name: path.read_bytes() for path in paths}


async def found(m: Members, keys, *ids: int) -> None:
    await m.start_all(keys, *ids)
    await (await m.client(1)).do(create("/old"))


async def succeed(m: Members, how: str, keys) -> None:
    """Gives the stopped member 1 a new ensemble."""
    if how == "recover":
        recover_in_place(m.directory(1))
        return
    backup = m.directory("backup")
    await document("snapshot", "save", backup, "--directory", move_aside(m.directory(1)))
    await document("storage", "restore", backup, m.write(1, keys), "--ignore-live-voters")


async def until_replaced(m: Members, member: int) -> None:
    config = read_zoo_cfg(m.directory(member).with_suffix(".cfg"))[0]
    with trio.fail_after(PATIENCE_S):
        while True:
            answer = await ask(config, member, PeerSecurity(config).client_security, 1000)
            if not isinstance(answer, str) and answer.successor_id:
                return
            await trio.sleep(0.02)


async def problems_at(m: Members, member: int, *options: str) -> str:
    code, result = await m.quorum(member, "check-recovery", *options)
    assert (code, result.get("finished")) == (10, False), result
    return "\n".join(result["problems"])


async def until_finished(m: Members, *ids: int) -> None:
    with trio.fail_after(PATIENCE_S):
        for member in ids:
            while (await m.quorum(member, "check-recovery"))[0] != 0:  # noqa: ASYNC110
                await trio.sleep(0.2)


@pytest.mark.slow
@pytest.mark.parametrize("how", [pytest.param("recover", marks=pytest.mark.full), "restore"])
async def test_returning_majority_stands_down_and_the_check_fails_until_all_have_joined(
    tmp_path, how
) -> None:
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3], [4]), **PATIENT}
        await found(m, lines, 1, 2, 3)
        assert "never recovered" in await problems_at(m, 2, "--wait")
        await m.kill(1, 2, 3)
        await succeed(m, how, lines)
        await m.start_waiting(lines, 1)
        assert "Member 2 does not respond" in await problems_at(m, 1)

        before = [stored_files(m.directory(one)) for one in (2, 3)]
        for one in (2, 3):
            client_port = m.ports[one + 3]
            m.start(one, {**lines, "clientPort": client_port})
            await until_replaced(m, one)
            assert REPLACED in await Port(client_port, m.stack).four_letter_word(b"srvr")
            assert REPLACED in await problems_at(m, one, "--timeout", "3")
            await until_found(m, 1, f"members 1 and {one} belong to different ensembles")
        assert "Member 3 has the log of ensemble" in await problems_at(m, 1)
        assert not m.running[1].member.is_serving
        await m.kill(2, 3)
        assert [stored_files(move_aside(m.directory(one))) for one in (2, 3)] == before

        for joining in (2, 3):
            await m.start_all(lines, joining)
            for one in range(1, joining + 1):
                assert f"Member {joining + 1} does not respond" in await problems_at(m, one)
        await (await m.client(1)).do(create("/new"))
        await m.start_all(lines, 4)
        await until_finished(m, 1, 2, 3, 4)
        await (await m.client(3)).do(kazoo.Sync("/"), kazoo.Exists("/old", None), kazoo.Exists("/new", None))
        assert "3 of 5 voters" in await problems_at(m, 1, "--voters", "5")
        await m.quorum(1, "remove-controller", "3")
        assert "Member 3 " in await problems_at(m, 1)


@pytest.mark.slow
async def test_serving_majority_stands_down_until_the_recovery_is_undone(tmp_path) -> None:
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3])
        await found(m, lines, 1, 2, 3)
        await m.kill(1)
        client = await m.client(2)
        await succeed(m, "recover", lines)

        await m.start_all(m.lines([1]), 1)
        await until(lambda: not any(m.running[one].member.is_serving for one in (2, 3)), every_s=0.02)
        assert await client.receive() is None
        await (await m.client(1)).do(create("/new"))
        await m.kill(3)
        m.start(3, lines)
        await until_replaced(m, 3)

        await m.kill(1)
        move_aside(m.directory(1))
        m.start(1, lines)
        await m.until_serving(1, 2, 3)
        await until(lambda: "/old" in m.running[1].member.state.tree.nodes, every_s=0.02)
        assert "/new" not in m.running[1].member.state.tree.nodes


@pytest.mark.slow
async def test_copy_at_another_address_leaves_the_original_serving(tmp_path) -> None:
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3]), **PATIENT}
        await found(m, lines, 1, 2, 3)
        await document("snapshot", "save", tmp_path / "backup", "--directory", m.directory(1))
        of_copy = {**lines, "server.1": f"{m.address(4)}:3888"}
        await document("storage", "restore", tmp_path / "backup", m.write("copy", of_copy, myid=1))

        m.start("copy", of_copy, myid=1)

        await until_found(m, "copy", "serves no clients: another ensemble answers")
        for one in (1, 2, 3):
            await (await m.client(one)).do(create(f"/at-{one}"))


@pytest.mark.slow
@pytest.mark.parametrize("how", ["recover", "restore"])
async def test_session_of_the_copy_cannot_be_resumed_and_keeps_its_lock_until_it_expires(
    tmp_path, how
) -> None:
    keys = {"minSessionTimeout": 2000, "maxSessionTimeout": 600_000}
    async with members(tmp_path) as m:
        await m.start_all(keys, 1)
        await (await m.client(1, timeout_ms=600_000)).do(create("/long", EPHEMERAL))
        ((session, held),) = m.running[1].member.state.sessions.items()
        await (await m.client(1, timeout_ms=2000)).do(create("/short", EPHEMERAL))
        await m.kill(1)
        await succeed(m, how, keys)
        await m.start_all(keys, 1)

        for password in (held.password, b""):
            returning = await m.client(1, session=session, password=password)
            assert (returning.session, returning.timeout_ms) == (0, 0)
        await until(lambda: "/short" not in m.running[1].member.state.tree.nodes, every_s=0.02)
        assert (await (await m.client(1)).call(create("/long"))).error == ErrorCode.NODE_EXISTS


@pytest.mark.slow
async def test_command_under_a_lock_is_ended_although_the_znode_of_its_lost_session_remains(tmp_path) -> None:
    started, results = tmp_path / "started", []

    async def hold(port: int) -> None:
        words = ["zookeeper", "lock", "/lock", f"--zookeeper=127.0.0.1:{port}", "--session-timeout=60"]
        job = ["sh", "-c", 'touch "$0"; exec sleep 600', str(started)]
        command = [sys.executable, "-m", "quorate", *words, "--", *job]
        results.append(
            await trio.run_process(command, stdin=subprocess.DEVNULL, capture_stderr=True, check=False)
        )

    async with members(tmp_path) as m, trio.open_nursery() as nursery:
        keys = {"clientPort": m.ports[2], "maxSessionTimeout": 60_000}
        await m.start_all(keys, 1)
        nursery.start_soon(hold, m.ports[2])
        await until(started.exists, every_s=0.05)
        await m.kill(1)
        await succeed(m, "recover", keys)
        await m.start_all(keys, 1)

        await until(lambda: results, every_s=0.05)
        assert (results[0].returncode, b"the session that created" in results[0].stderr) == (1, True)
        assert m.running[1].member.state.tree.children("/lock")


@pytest.mark.slow
async def test_member_without_its_data_log_dir_joins_only_a_successor_that_lacks_it(tmp_path) -> None:
    async def check_refuses() -> None:
        with pytest.raises(LogMissing):
            async with running_member(read_zoo_cfg(m.write(2, with_log_dir))[0]):
                pass

    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2]), **PATIENT}
        with_log_dir = {**lines, "dataLogDir": tmp_path / "log"}
        m.start(2, with_log_dir)
        await found(m, lines, 1)
        await m.kill(2)
        move_aside(tmp_path / "log")
        await check_refuses()

        await m.kill(1)
        await succeed(m, "recover", lines)
        await m.start_waiting(lines, 1)
        await m.start_all(with_log_dir, 2)
        await m.until_voters(1, 1, 2)

        await m.kill(2)
        (tmp_path / "log").rename(tmp_path / "unmounted")
        await check_refuses()
