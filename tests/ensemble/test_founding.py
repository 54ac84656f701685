"""The first start, replaced disks, observers, growth, and members that disagree about who they are."""

import contextlib
import socket

import pytest
import structlog.testing
import trio
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, Id

from quorate.ensemble.bootstrap import with_reported_host, without_unrelated
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.main import running_member, running_server
from quorate.metadata.protocol.ensemble import DescribeMemberResponse
from quorate.raft.log.errors import DirectoryLocked, IdentityLost, IdentityMismatch
from quorate.server.startup import CannotListen
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.cluster import members
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create


@pytest.fixture
def logs():
    with structlog.testing.capture_logs() as found:
        yield found


async def logged(logs, text, member):
    await until(
        lambda: any(text in one["event"] and one.get("member") == member for one in logs), every_s=0.02
    )


async def read(client, path):
    await client.do(kazoo.Sync("/"))
    reply = await client.call(kazoo.GetData(path, None))
    assert reply.error == 0
    return reply.read().buffer()


async def refusal(path, kind):
    with pytest.raises(kind) as caught:
        async with running_member(read_zoo_cfg(path)[0]):
            pass
    return str(caught.value)


async def test_the_first_start_needs_every_voter_and_no_observer(tmp_path, logs):
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3], observers=[4])
        m.start(1, lines)
        m.start(2, lines)
        await logged(logs, "the first start needs every member; member 3", 1)
        assert not m.is_formatted(1)
        m.start(3, lines)
        await m.until_serving(1, 2, 3)
        await m.start_all(lines, 4)
        observer = await m.client(4)
        await observer.do(create("/through-the-observer"))
        await read(await m.client(2), "/through-the-observer")
        assert f"server.4={m.address(4)}:3888:observer".encode() in await read(observer, "/zookeeper/config")
        assert "Mode: observer" in await m.port(4).four_letter_word(b"srvr")
        assert sorted(m.running[1].node.voters.last.ids) == [1, 2, 3]
        assert not m.running[4].node.config.auto_join


@pytest.mark.slow
async def test_a_wiped_founder_neither_founds_nor_votes_until_it_has_the_log(tmp_path, logs):
    """Member 3 lacks a write that 1 and 2 have acknowledged. With the vote of an empty 1 it would be lost."""
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3])
        await m.start_all(lines, 1, 2, 3)
        await m.until_voters(3, 1, 2, 3)
        await m.kill(3)
        await (await m.client(1)).do(create("/acknowledged"))
        await m.kill(1, 2)
        m.wipe(1)
        m.start(1, lines)
        await logged(logs, "the first start needs every member", 1)
        logs.clear()
        m.start(3, lines)
        await until(
            lambda: 1 in m.running and sum("-> prospective" in one["event"] for one in logs) >= 3,
            every_s=0.02,
        )
        assert not any("-> leader" in one["event"] for one in logs)

        m.start(2, lines)
        await m.until_serving(1, 2, 3)
        await m.until_voters(3, 1, 2, 3)
        await m.kill(2)
        await until(lambda: m.running[1].node.leads or m.running[3].node.leads, every_s=0.02)
        await m.until_serving(1, 3)
        await read(await m.client(1), "/acknowledged")


async def test_a_standalone_server_grows_and_cannot_shrink_by_its_file(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({}, 2)
        await (await m.client(2)).do(create("/kept"))
        await m.kill(2)
        await m.start_all(m.lines([1, 2, 3]), 1, 2, 3)
        await m.until_voters(1, 1, 2, 3)
        assert m.running[1].node.voters.last.endpoint(2).port == m.ports[2]
        await read(await m.client(1), "/kept")
        await m.kill(1)
        assert "it cannot serve alone" in await refusal(m.write(1, {}), IdentityMismatch)


async def test_a_member_with_a_wildcard_in_its_line_learns_its_name(tmp_path):
    async with members(tmp_path) as m:

        def keys(own):
            wildcard = {f"server.{own}": f"0.0.0.0:{m.ports[own]}:3888"}
            return {**m.lines([1, 2]), **wildcard, "quorate.quorum.listen.address": m.address(own)}

        m.start(1, keys(1))
        m.start(2, keys(2))
        await m.until_serving(1, 2)
        assert b"0.0.0.0" not in await read(await m.client(2), "/zookeeper/config")
        await m.kill(1, 2)
        m.start(1, keys(1))
        await until(lambda: 1 in m.running, every_s=0.02)
        assert [one.host for one in m.running[1].node.config.endpoints] == ["127.0.0.1"]


async def test_members_with_different_lines_found_nothing(tmp_path, logs):
    async with members(tmp_path) as m:
        m.start(1, m.lines([1, 2]))
        m.start(2, m.lines([1, 2, 3]))
        await logged(logs, "waits: members 1 and 2 have different server lines: member 1 lists 1, 2, and", 1)
        assert not m.is_formatted(1)


async def test_a_member_that_nobody_lists_does_not_join(tmp_path, logs):
    async with members(tmp_path) as m:
        await m.start_all(m.lines([1]), 1)
        m.start(2, m.lines([1, 2]))
        await logged(logs, "no running member has a line server.2", 2)
        assert not m.is_formatted(2)
        await m.kill(1)
        await m.start_all(m.lines([1, 2]), 1)
        await m.until_serving(2)
        await m.until_voters(1, 1, 2)


async def test_a_single_server_keeps_its_tree_when_its_quorum_port_closes_and_opens(tmp_path):
    async with members(tmp_path) as m:
        for number, is_standalone in enumerate(["false", "true", "false"]):
            await m.start_all(m.lines([2]) | {"standaloneEnabled": is_standalone}, 2)
            await (await m.client(2)).do(create(f"/{number}"))
            assert {f"/{earlier}" for earlier in range(number + 1)} <= m.running[
                2
            ].member.state.tree.nodes.keys()
            with socket.socket() as probe:
                assert (probe.connect_ex(("127.0.0.1", m.ports[2])) != 0) == (is_standalone == "true")
            await m.kill(2)


async def test_a_repeated_myid_is_named_by_its_member_and_by_the_peers(tmp_path, logs):
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3])
        m.start("second", {**lines, "quorate.quorum.listen.address": m.address(3)}, myid=2)
        m.start(1, lines)
        await logged(logs, f"the process at {m.address(3)} has myid 2, but member 1 lists that address", 1)
        text = await refusal(m.write("duplicate", lines, myid=1), CannotListen)
        assert text.startswith("Another process is member 1 already")


async def test_members_of_different_ensembles_are_named_and_not_joined(tmp_path, logs):
    async with members(tmp_path) as m:
        await m.start_all({}, 1, 2)
        await m.kill(1, 2)
        lines = m.lines([1, 2, 3])
        m.start(1, lines)
        m.start(2, lines)
        await logged(logs, "members 2 and 1 belong to different ensembles", 2)
        m.start(3, lines)
        await logged(logs, "waits: members 1 and 2 belong to different ensembles", 3)
        assert not m.is_formatted(3)


async def test_the_directory_is_checked_before_the_wait_for_peers(tmp_path, logs):
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3])
        m.start(1, lines)
        await logged(logs, "has no log yet", 1)
        assert "another directory (dataDir)" in await refusal(m.write(1, lines), DirectoryLocked)
        await m.kill(1)
        async with running_server(m.directory(2)):
            await trio.lowlevel.checkpoint()
        assert "with 1 in myid" in await refusal(m.write(2, lines), IdentityMismatch)
        (m.directory(2) / "meta.properties").unlink()
        text = await refusal(m.write(2, lines), IdentityLost)
        assert "set-aside" in text
        assert "storage format" not in text


async def test_zoo_cfg_limits_connections_and_the_schemes_of_acls(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({"maxCnxns": 1}, 1)
        client = await m.client(1)

        with contextlib.suppress(trio.BrokenResourceError):  # it may be closed before it has sent anything
            assert not await (await m.port(1).open()).connect()
        refused = await client.call(create("/a", 0, [ACL(31, Id("sasl", "kafka"))]))
        assert refused.error == ErrorCode.INVALID_ACL


@pytest.mark.slow
async def test_an_unrelated_ensemble_at_a_listed_address_keeps_no_member_from_joining_the_majority(tmp_path):
    async with members(tmp_path) as m:
        lines = m.lines([2, 3, 4])
        await m.start_all(lines, 2, 3, 4)
        await m.kill(4)
        m.directory(4).rename(tmp_path / "lost")
        await m.start_all(m.lines([1]), 1)

        await m.start_all({**lines, "server.1": f"{m.address(1)}:3888:observer"}, 4)

        assert m.running[4].node.config.cluster_id == m.running[2].node.config.cluster_id


def test_a_member_with_a_wildcard_takes_no_host_name_from_an_unrelated_ensemble(tmp_path):
    (tmp_path / "myid").write_text("1")
    path = tmp_path / "zoo.cfg"
    path.write_text(
        f"dataDir={tmp_path}\nclientPort=2181\n"
        "server.1=0.0.0.0:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n"
    )
    config, _ = read_zoo_cfg(path)
    answers = {
        peer: DescribeMemberResponse(member_id=peer, cluster_id=name, servers=f"server.1={name}:2888:3888")
        for peer, name in ((2, "foreign"), (3, "own"))
    }

    assert with_reported_host(config, without_unrelated(config, "own", answers)).address(1).host == "own"
