"""Backups, restores and recoveries of an ensemble, as its operator runs them, and as its clients see them."""

import itertools
import json
import random
import shutil

import pytest
import trio
from kazoo.protocol import serialization as kazoo

from quorate.disks.metadata_logs.member_log import read_state
from quorate.ensemble.settings import LISTENER
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import NodeId
from quorate.procedures.backups.backup import read_backup
from quorate.procedures.recovery.recovery_text import loss_warnings
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.identity import ENSEMBLE_FORMAT
from quorate.zookeeper.znodes import ErrorCode
from tests.cli.commands.documented_json import check_documented
from tests.ensemble.cluster import members
from tests.ensemble.operating import PATIENT, choice_of, document, recover_in_place, run
from tests.ensemble.storage.artefacts import of_clients, picture
from tests.ensemble.tls_stores import stores
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import CREATORS, EPHEMERAL, create, digest, multi, set_data

SEQUENTIAL = 2


async def fill(m, at):
    """A queue that is empty again, a protected znode, and a lock. Returns the lock's holder."""
    client = await m.client(at)
    await client.do(create("/queue"), create("/queue/item-", SEQUENTIAL), create("/a"), create("/b"))
    await client.do(kazoo.Delete("/queue/item-0000000000", -1), digest("user:secret"))
    await client.do(create("/secret", acl=CREATORS), create("/lock"), create("/lock/holder", EPHEMERAL))
    return client


def without_the_lock(state):
    return {path: one for path, one in of_clients(picture(state)).items() if not path.startswith("/lock")}


async def check_goes_on(m, at, old_session, last_zxid):
    client = await m.client(at)
    await client.do(create("/queue/item-", SEQUENTIAL), create("/lock/next", EPHEMERAL))
    assert (await client.call(kazoo.GetData("/secret", None))).error == ErrorCode.NO_AUTH
    state = m.running[at].member.state
    assert state.tree.children("/queue") == ["item-0000000001"]
    assert state.tree.nodes["/lock/next"].czxid > last_zxid + (999 << 32)
    assert state.tree.nodes["/lock/holder"].owner == old_session


@pytest.mark.slow
async def test_backup_under_writes_is_one_cut_and_is_restored_on_new_members(tmp_path):
    backup = tmp_path / "backup"
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3]), **PATIENT}
        await m.start_all(lines, 1, 2, 3)
        await fill(m, 1)
        writer, (session,) = await m.client(2), m.running[1].member.state.tree.owned

        async def write():
            while True:
                await writer.do(multi([set_data("/a", bytes(100)), set_data("/b", bytes(100))]))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await until(lambda: len([*m.directory(1).glob("0*.checkpoint")]) > 1, every_s=0.02)
            await until(lambda: m.running[2].member.state.tree.nodes["/b"].version)
            before = m.running[2].member.state.last_zxid
            saved = await document("snapshot", "save", backup, "--bootstrap", m.address(3))
            await until(lambda: m.running[2].member.state.last_zxid > int(saved["zxid"], 16), every_s=0.02)
            nursery.cancel_scope.cancel()
        assert await document("snapshot", "verify", backup) == saved
        cut, last_zxid = read_state(backup), m.running[2].member.state.last_zxid
        assert before <= cut.last_zxid == int(saved["zxid"], 16) < last_zxid
        assert cut.tree.nodes["/a"].version == cut.tree.nodes["/b"].version > 0
        assert (saved["ephemerals"], {one.password for one in cut.sessions.values()}) == (1, {b""})

        await m.kill(1, 2, 3)
        for member in (1, 2, 3):
            m.wipe(member)
        restored = await document("storage", "restore", backup, m.write(2, lines))
        assert restored["new_cluster_id"] != saved["cluster_id"]
        await m.start_all(lines, 1, 2, 3)
        await m.until_voters(2, 1, 2, 3)
        for member in (1, 2, 3):
            assert without_the_lock(m.running[member].member.state) == without_the_lock(cut)
        await check_goes_on(m, 3, session, last_zxid)


@pytest.mark.slow
async def test_one_intact_directory_brings_the_ensemble_back(tmp_path):
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3]), **PATIENT}
        await m.start_all(lines, 1, 2, 3)
        await m.until_voters(3, 1, 2, 3)
        await fill(m, 3)
        (session,), old = m.running[3].member.state.tree.owned, m.running[3].member.state
        refused = await run("storage", "recover", m.directory(3), "--yes")
        assert (refused.code, "A member is using one of these directories" in refused.err) == (1, True)

        await m.kill(1, 2, 3)
        m.start(3, lines)
        for member in (1, 2):
            m.wipe(member)
            m.start(member, lines)
        await until(lambda: len(m.running) == 3, every_s=0.02)
        await m.kill(3)
        refused = await run("storage", "recover", m.directory(3), "--yes")
        assert (refused.code, "member 1 at" in refused.err) == (1, True)
        await m.kill(1, 2)

        ran = await run("storage", "recover", *map(m.directory, (1, 2, 3)), "--yes")
        assert (ran.code, "acknowledged writes may be missing" in ran.err) == (0, True), ran.err
        await m.start_all(lines, 1, 2, 3)  # the logs of 1 and 2 are empty, so they join the new ensemble
        await m.until_voters(3, 1, 2, 3)
        assert without_the_lock(m.running[1].member.state) == without_the_lock(old)
        await check_goes_on(m, 1, session, old.last_zxid)


async def test_each_directory_gives_its_own_tree(tmp_path):
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3]), **PATIENT}
        await m.start_all(lines, 1, 2, 3)
        await m.until_voters(1, 1, 2, 3)
        client = await fill(m, 1)
        await until(lambda: "/lock/holder" in m.running[3].member.state.tree.nodes, every_s=0.02)
        await m.kill(3)
        await client.do(create("/late"))
        await m.kill(1, 2)
        assert loss_warnings(choice_of(m.directory(3), m.directory(2))) == []
        for member in (1, 2, 3):
            assert loss_warnings(choice_of(m.directory(member)))
            new = recover_in_place(m.directory(member), tmp_path / f"into-{member}")
            state = read_state(new.directory)
            assert without_the_lock(state) == without_the_lock(read_state(m.directory(member)))
            assert ("/late" in state.tree.nodes) == (member != 3)
            assert (new.directory / "myid").read_text() == f"{member}\n"


class Killed(BaseException):
    pass


@pytest.mark.slow
async def test_recovery_that_is_killed_at_any_change_of_a_name_can_be_run_again(tmp_path, monkeypatch):
    async with members(tmp_path) as m:
        await m.start_all({"quorate.segment.bytes": 65_536}, 1)
        await fill(m, 1)
        expected = without_the_lock(m.running[1].member.state)
    (m.directory(1) / "reserve").unlink()
    calls = itertools.count()

    def dying(method):
        def call(self, *paths):
            if next(calls) == 0:
                raise Killed
            method(self, *paths)

        return call

    for name in ("rename", "remove"):
        monkeypatch.setattr(RealFiles, name, dying(getattr(RealFiles, name)))
    for step in itertools.count():
        directory, calls = shutil.copytree(m.directory(1), tmp_path / "copy"), itertools.count(-step)
        try:
            recover_in_place(directory)
            break
        except Killed:
            recover_in_place(directory)
        assert without_the_lock(read_state(directory)) == expected
        shutil.rmtree(directory)
    assert step > 8


@pytest.mark.slow
async def test_standalone_server_is_backed_up_from_its_directory_and_mistakes_are_refused(tmp_path):
    backup = tmp_path / "backup"
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        await fill(m, 1)
        await document("snapshot", "save", backup, "--directory", m.directory(1))
        assert picture(read_state(backup)) == picture(m.running[1].member.state)
        await m.kill(1)
    with pytest.raises(Refused, match="backup belongs to a ZooKeeper ensemble"):
        read_backup(backup)
    occupied = await run("storage", "restore", backup, m.write(1, {}))
    assert (occupied.code, "has Quorate's data already" in occupied.err) == (1, True)
    assert (await run("storage", "restore", backup, m.write(2, {}), "--cluster-id", "x")).code == 2

    head, _, content = backup.read_bytes().partition(b"\n")
    backup.write_bytes(json.dumps({**json.loads(head), "image_digest": "0"}).encode() + b"\n" + content)
    with pytest.raises(Refused, match="invalid"):
        read_state(backup)


async def saved_standalone(m, backup):
    """Member 1 has run alone, and is stopped."""
    await m.start_all({}, 1)
    await m.kill(1)
    await document("snapshot", "save", backup, "--directory", m.directory(1))


@pytest.mark.slow
async def test_restore_names_a_running_member_of_any_ensemble_also_with_tls(tmp_path):
    async with members(tmp_path) as m:
        await saved_standalone(m, tmp_path / "backup")
        tls = {"sslQuorum": "true", **stores(tmp_path, "ssl.quorum.", "zk")}
        keys = {**m.lines([2, 3]), **tls, "quorate.fetch.timeout.ms": 60_000}
        await m.start_all({**m.lines([2]), **tls}, 2)

        ran = await run("storage", "restore", tmp_path / "backup", m.write(3, keys))

    assert (ran.code, ran.err.count(" responds: ")) == (0, 1), ran.err
    assert f"member 2 at {m.address(2)} responds: " in ran.err


@pytest.mark.slow
async def test_empty_log_is_not_saved_as_a_backup(tmp_path):
    plan = FormatPlan(
        directory=tmp_path / "1",
        cluster_id="ESTMZIqiy3EHCA8-Rz6otg",
        node_id=NodeId(1),
        listener=LISTENER,
        is_controller=True,
        quorum=Quorum.NONE,
        format=ENSEMBLE_FORMAT,
    )
    format_directory(plan, random.Random(1))

    ran = await run("snapshot", "save", tmp_path / "backup", "--directory", plan.directory)

    assert (ran.code, "log is empty" in ran.err, (tmp_path / "backup").exists()) == (1, True, False)


@pytest.mark.slow
async def test_mistakes_leave_the_log_in_place_and_get_a_members_remedy(tmp_path):
    backup = tmp_path / "backup"
    async with members(tmp_path) as m:
        await saved_standalone(m, backup)
    directory = m.directory(1)
    names = sorted(directory.iterdir())

    ran = await run("storage", "recover", directory, "--yes", "--epoch-above", 0x1_0000_0007)
    assert (ran.code, "--epoch-above" in ran.err, sorted(directory.iterdir())) == (1, True, names)

    for command in ("info", "downgrade"):
        assert "backup of a ZooKeeper ensemble" in (await run("storage", command, backup)).err

    (directory / "quorum-state").write_text("damaged")
    said = (await run("log", "verify", directory)).err
    next(directory.glob("*.log")).unlink()
    said += (await run("snapshot", "save", tmp_path / "other", "--directory", directory)).err
    assert (said.count("set-aside"), "storage format" in said) == (1, False), said


@pytest.mark.slow
async def test_backup_and_recovery_print_the_documented_members(tmp_path):
    backup = tmp_path / "backup"
    async with members(tmp_path) as m:
        await saved_standalone(m, backup)
        verified = await document("snapshot", "verify", backup)
        restored = await document("storage", "restore", backup, m.write(2, {}))
        recovered = await document("storage", "recover", m.directory(1), "--yes")

    check_documented("snapshot verify, for an ensemble", verified)
    check_documented("storage restore, for an ensemble", restored)
    check_documented("storage recover, for an ensemble", recovered)
