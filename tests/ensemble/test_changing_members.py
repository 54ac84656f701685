"""The log decides what is published about voters, and the manual's changes of members pass through no problem."""

import pytest

from quorate.ensemble.published import _voter_line
from quorate.ensemble.settings import LISTENER, NO_ENDPOINT, Server
from quorate.metadata.ids import Endpoint
from quorate.raft.core import joining
from tests.ensemble.cluster import members
from tests.ensemble.operating import run
from tests.rigs.waiting import until

_KEYS = {"quorate.fetch.timeout.ms": 2000, "4lw.commands.whitelist": "*"}
_NEW = Endpoint(LISTENER, "new", 2888)


@pytest.mark.parametrize(
    ("endpoint", "clients", "published", "expected"),
    [
        (Endpoint(LISTENER, "OLD", 2888), "old:2181", "", "old:2888:3888:participant;old:2181"),
        (NO_ENDPOINT, None, "", "old:2888:3888:participant"),
        (_NEW, "old:2181", "old:2888:3888:participant;old:2181", "new:2888:3888:participant;new:2181"),
        (_NEW, "old-outside:2181", "", "new:2888:3888:participant"),
        (_NEW, None, "new:2888:2888:participant", "new:2888:3888:participant"),
        (Endpoint(LISTENER, "::1", 2888), "OLD:2181", "", "[::1]:2888:3888:participant;[::1]:2181"),
        (Endpoint(LISTENER, "old", 3888), None, "", "old:3888:3887:participant"),
        (_NEW, "0.0.0.0:2181", "", "new:2888:3888:participant;0.0.0.0:2181"),
        (_NEW, "old:2181", "new:2888:3888:participant;new:2182", "new:2888:3888:participant;new:2182"),
        (Endpoint(LISTENER, "old", 2889), "0.0.0.0:2181", "", "old:2889:3888:participant"),
    ],
)
def test_a_voters_line_has_nothing_of_its_former_host(endpoint, clients, published, expected):
    listed = Server(host="old", port=2888, election_port=3888, client_address=clients)

    assert _voter_line(3, endpoint, listed, [f"server.3={published}"]) == f"server.3={expected}"


def test_a_voter_without_a_line_gets_two_different_ports_as_apaches_parser_demands():
    assert _voter_line(3, _NEW, None, []) == "server.3=new:2888:3888:participant"


@pytest.mark.slow
async def test_a_replaced_host_is_no_longer_published(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({**m.lines([1, 2, 3]), **_KEYS}, 1, 2, 3)
        await m.kill(3)
        m.wipe(3)
        dead = m.address(3)
        m.ports[3] = m.ports[4]
        await m.start_all({**m.lines([1, 2, 3]), **_KEYS}, 3)
        _, status = await m.quorum(1, "status")
        assert [node["address"] for node in status["nodes"] if node["id"] == 3] == [dead, None]
        waited = await run("quorum", "watch", "--until-healthy", "--timeout", 1, "--bootstrap", m.address(1))
        assert (waited.code, "did not become healthy within 1 s" in waited.err) == (3, True)

        assert (await m.quorum(1, "replace-controller", "3", "--yes", "--timeout", "60"))[0] == 0

        znodes = m.running[1].member.state.tree.nodes
        await until(
            lambda: f"server.3={m.address(3)}:".encode() in znodes["/zookeeper/config"].data, every_s=0.02
        )
        assert f"server.3={m.address(3)}:" in await m.port(1).four_letter_word(b"conf")
        await until(lambda: f"lists it at {dead}" in "".join(m.running[1].findings.warnings), every_s=0.02)
        assert m.running[1].findings.problems == ()


@pytest.mark.slow
async def test_lines_that_differ_only_in_members_without_a_vote_are_a_warning(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({**m.lines([1, 2, 3]), **_KEYS}, 1, 2, 3)
        await m.kill(3)
        await m.start_all({**m.lines([1, 2, 3, 4], observers=[5]), **_KEYS}, 3)

        waited = await run("quorum", "watch", "--until-healthy", "--timeout", 60, "--bootstrap", m.address(1))

        assert waited.code == 0
        _, status = await m.quorum(1, "status")
        assert "members 3 and 1 have different server lines" in "".join(status["warnings"])


@pytest.mark.slow
async def test_health_waits_for_members_that_join_but_not_for_removed_or_stopped_ones(tmp_path, monkeypatch):
    async with members(tmp_path) as m:

        async def watch(*words):
            return await run("quorum", "watch", "--until-healthy", *words, "--bootstrap", m.address(1))

        with monkeypatch.context() as slow:
            slow.setattr(joining, "_joining_follower", lambda _: None)
            for member in (1, 2, 3):
                m.start(member, {**m.lines([1, 2, 3]), **_KEYS})
            await until(lambda: len(m.running) == 3 and m.running[1].node.leads, every_s=0.02)
            early = await watch("--count", 1)
        assert (early.code, early.out.count("has not joined the voters yet")) == (10, 2)

        assert (await watch("--timeout", 60)).code == 0
        assert len(m.running[1].node.voters.last.ids) == 3

        assert (await m.quorum(1, "remove-controller", "3"))[0] == 0
        assert (await watch("--timeout", 60)).code == 0
        await m.kill(3)
        assert "healthy (1 warning" in (await watch("--timeout", 60)).out
