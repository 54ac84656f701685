"""Servers that list each other, but have the logs of different ensembles: at most one of them serves."""

import pathlib
import random

import pytest
import structlog.testing
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.agreement import Rivals
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.metrics import readiness
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.files import RealFiles
from quorate.metadata.protocol.ensemble import DescribeMemberResponse
from quorate.raft.log.successors import MetSuccessors, forget_successors
from quorate.zookeeper.lineage import successor_id
from tests.ensemble.cluster import Members, members, until_found
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create

OLD = "ESTMZIqiy3EHCA8-Rz6otg"
OWN = successor_id(OLD, 0, random.Random(1))
NEW = successor_id(OWN, 0, random.Random(2))
ANSWERS = {
    "own": {"cluster_id": OWN},
    "rival": {"cluster_id": "B"},
    "starting-rival": {"cluster_id": "B", "stands_down": True},
    "third": {"cluster_id": "C"},
    "empty": {"cluster_id": ""},
    "successor": {"cluster_id": NEW},
    "witness": {"cluster_id": OWN, "successor_id": NEW, "stands_down": True},
    "replaced": {"cluster_id": OLD, "successor_id": OWN, "stands_down": True},
    "serving-predecessor": {"cluster_id": OLD},
}


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def rivals_of_member_1(peers: str, observers: tuple[int, ...] = ()) -> Rivals:
    """`peers`: a word for each of the members from 2 on, with its answers in their order."""
    answers = dict(enumerate(peers.split(), 2))
    servers = {
        at: Server(host=f"zk{at}", port=2888, election_port=3888, is_observer=at in observers)
        for at in (1, *answers)
    }
    rivals = Rivals(MemberConfig(directory=pathlib.Path(), settings=MemberSettings(servers=servers)), OWN)
    for peer, words in answers.items():
        for word in words.split(","):
            if word == "silent":
                rivals.note(peer, "no response")
            elif word == "myself":
                rivals.note(peer, DescribeMemberResponse(member_id=1, cluster_id=OWN, servers=""))
            elif word != "unasked":
                rivals.note(peer, DescribeMemberResponse(member_id=peer, **ANSWERS[word]))
    return rivals


@pytest.mark.parametrize(
    ("peers", "serves"),
    [
        ("", True),
        ("empty silent", True),
        ("silent", True),
        ("rival", False),
        ("rival third", False),
        ("rival empty", False),
        ("rival silent", False),
        ("rival myself", False),
        ("rival own", True),
        ("rival rival own", False),
        ("rival rival own own", True),
        ("silent unasked", False),
        ("own unasked", False),
        ("rival,silent rival,silent", False),
        ("rival,empty rival,empty", True),
        ("rival own,silent", True),
        ("rival own,empty", False),
        ("rival own,rival", False),
    ],
)
def test_member_with_a_rival_serves_only_with_a_majority(peers: str, serves: bool) -> None:
    assert (rivals_of_member_1(peers).why_not_serving is None) is serves


@pytest.mark.parametrize(
    ("peers", "observers", "serves"),
    [
        ("own rival rival rival", (4, 5), True),
        ("rival rival own own", (4, 5), False),
        ("rival", (2,), True),
        ("rival", (1,), False),
        ("silent silent rival", (4,), False),
    ],
)
def test_observer_can_be_a_rival_but_makes_no_majority(
    peers: str, observers: tuple[int, ...], serves: bool
) -> None:
    assert (rivals_of_member_1(peers, observers).why_not_serving is None) is serves


@pytest.mark.parametrize(
    ("peers", "serves"),
    [
        ("successor own own own", False),
        ("successor,silent own", False),
        ("successor,empty own", True),
        ("successor,own own", True),
        ("silent witness", False),
        ("silent witness,own", True),
        ("own witness,silent", True),
        ("replaced replaced,silent", True),
        ("replaced serving-predecessor", False),
        ("own serving-predecessor", True),
        ("starting-rival starting-rival", False),
        ("replaced successor", False),
    ],
)
def test_member_yields_to_a_successor_and_ignores_predecessors_that_stand_down(
    peers: str, serves: bool
) -> None:
    assert (rivals_of_member_1(peers).why_not_serving is None) is serves


def test_member_reports_only_a_successor_that_it_has_met_itself() -> None:
    assert rivals_of_member_1("silent witness").met_successor_id == ""
    assert rivals_of_member_1("successor own").met_successor_id == NEW


async def once_standalone(m: Members, *ids: int) -> None:
    await m.start_all({}, *ids)
    for one in ids:
        await (await m.client(one)).do(create(f"/of-{one}"))
    await m.kill(*ids)


@pytest.mark.slow
async def test_former_standalone_servers_serve_nobody_until_one_tree_is_left(tmp_path) -> None:
    why = (
        "another ensemble answers at server.2, server.3, and its own has only 1 of the 3 listed participants"
    )
    async with members(tmp_path) as m:
        await once_standalone(m, 1, 2, 3)
        lines = m.lines([1, 2, 3])
        await m.start_all(lines, 1)
        client = await m.client(1)
        await client.do(create("/while-the-others-are-down"))

        with structlog.testing.capture_logs() as logs:
            m.start(2, lines)
            m.start(3, lines)
            await until_found(m, 1, why)
        assert await client.receive() is None
        for one in (1, 2, 3):
            await until_found(m, one, "serves no clients")
            assert not await (await m.port(one).open()).connect()
        assert any(why in one["event"] and one["log_level"] == "warning" for one in logs)
        assert f"not currently serving requests\nReason: {why}" in await m.port(1).four_letter_word(b"srvr")
        first = m.running[1]
        assert why in readiness(first.node, first.member, first.findings.rivals, is_observer=False)["clients"]
        code, status = await m.quorum(1, "status")
        assert (code != 0, f"member 1 serves no clients: {why}" in str(status)) == (True, True)

        await m.kill(2, 3)
        m.wipe(2)
        m.wipe(3)
        await m.start_all(lines, 2, 3)
        await m.until_serving(1)
        await (await m.client(3)).do(kazoo.Sync("/"), kazoo.Exists("/of-1", None))


async def test_majority_keeps_its_clients_and_a_returning_rival_never_serves(tmp_path) -> None:
    async with members(tmp_path) as m:
        await once_standalone(m, 1, 3)
        lines = m.lines([1, 2, 3])
        await m.start_all(lines, 1, 2)
        client = await m.client(1)
        await until(lambda: m.running[1].findings.rivals.has_majority, every_s=0.02)

        m.start(3, lines)
        await until(lambda: 3 in m.running, every_s=0)
        assert not m.running[3].member.is_serving
        await until_found(m, 3, "serves no clients")
        await until_found(m, 1, "members 1 and 3 belong to different ensembles")
        await client.do(create("/still-served"))
        assert not m.running[3].member.is_serving


def test_member_remembers_a_successor_across_restarts_until_it_is_told_to_forget(
    tmp_path: pathlib.Path,
) -> None:
    rivals_of_member_1("successor own")

    assert NEW in (rivals_of_member_1("silent own").why_not_serving or "")
    assert MetSuccessors(tmp_path, NEW).by_address == {}, "a later log in this directory is not bound"
    assert forget_successors(RealFiles(), tmp_path)
    assert rivals_of_member_1("silent own").why_not_serving is None
