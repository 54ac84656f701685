"""A restored or recovered ensemble serves once a majority of its listed participants has joined, and not before."""

import random

import pytest
import structlog.testing
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.first_service import why_too_few_joined
from quorate.ensemble.in_memory import InMemory
from quorate.ensemble.leases import grace_ms
from quorate.ensemble.settings import MemberSettings, Server
from quorate.ensemble.storage.new_ensemble import take_over
from quorate.raft.core.voters import VoterHistory
from quorate.zookeeper.state import ServerState
from tests.ensemble.cluster import members
from tests.ensemble.operating import PATIENT, document, get, recover_in_place
from tests.raft.log.building import voters
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create

WAITS = "needs 2 of its 3 listed participants, and members 2, 3 have not joined"


@pytest.mark.parametrize(
    ("listed", "joined", "successor_serves", "first_start_serves"),
    [
        ([], [1], True, True),
        ([1], [1], True, True),
        ([1, 2], [1], False, False),
        ([1, 2, 3], [1], False, False),
        ([1, 2, 3], [1, 3], True, False),
        ([1, 2, 3], [1, 4], False, False),
        ([1, 2, 3], [1, 2, 3], True, True),
        ([1, 2, 3, 4], [1, 2], False, False),
        ([1, 2, 3, 4, 5], [1, 2], False, False),
        ([1, 2, 3, 4, 5], [1, 2, 5], True, False),
    ],
)
def test_a_successor_needs_a_majority_and_a_first_start_needs_everybody(
    listed, joined, successor_serves, first_start_serves
):
    assert (why_too_few_joined(frozenset(listed), joined, is_successor=True) is None) == successor_serves
    assert (why_too_few_joined(frozenset(listed), joined, is_successor=False) is None) == first_start_serves


@pytest.mark.parametrize(("joined", "can_serve_alone"), [([1], True), ([1, 2], False)])
def test_only_a_sole_voter_is_told_how_to_serve_alone_with_its_quorum_port_open(joined, can_serve_alone):
    why = why_too_few_joined(frozenset(range(1, 6)), joined, is_successor=True)

    assert ("only its own line" in why, "standaloneEnabled=false" in why) == (can_serve_alone,) * 2


def test_the_timeouts_of_old_sessions_begin_when_the_ensemble_serves():
    def run_until(end_ms):
        while host.time_ms < end_ms:
            host.time_ms += 50
            host.run()

    state, timeout_ms = ServerState(), 4000
    state.open_session(7, timeout_ms, b"password", time_ms=0)
    take_over(state, 5 << 32)
    servers = {member: Server(host=f"host{member}", port=1, election_port=2) for member in (1, 2)}
    host = InMemory(MemberSettings(servers=servers), state, rng=random.Random(1))
    run_until(5 * timeout_ms)
    assert (host.member.is_serving, [*state.sessions]) == (False, [7])

    host.voters = VoterHistory.of([(0, voters(1, 2))])
    host.run()
    expires_ms = host.time_ms + timeout_ms + grace_ms(timeout_ms)
    run_until(expires_ms - 100)
    assert (host.member.is_serving, [*state.sessions]) == (True, [7])

    run_until(expires_ms + 500)
    assert not state.sessions


async def create_successor(m, how, keys):
    """Gives the stopped member 1 a new ensemble with the znode /old."""
    await m.start_all(m.lines([1]), 1)
    await (await m.client(1)).do(create("/old"))
    await m.kill(1)
    if how == "recover":
        recover_in_place(m.directory(1))
        return
    await document("snapshot", "save", m.directory("backup"), "--directory", m.directory(1))
    m.wipe(1)
    await document("storage", "restore", m.directory("backup"), m.write(1, keys))


@pytest.mark.slow
@pytest.mark.parametrize("how", [pytest.param("recover", marks=pytest.mark.full), "restore"])
async def test_the_first_acknowledged_write_survives_the_loss_of_the_restored_member(tmp_path, how):
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3], observers=[4]), **PATIENT}
        probes = {"metricsProvider.httpHost": "127.0.0.1", "metricsProvider.httpPort": m.ports[5]}
        await create_successor(m, how, lines)

        with structlog.testing.capture_logs() as logs:
            await m.start_waiting(lines | probes, 1)
            await until(lambda: any(WAITS in entry["event"] for entry in logs), every_s=0.02)
        m.start(4, lines)
        await until(lambda: 4 in m.running and "/old" in m.running[4].member.state.tree.nodes, every_s=0.02)
        for member in (1, 4):
            assert not await (await m.port(member).open()).connect(timeout_ms=40_000)
        code, status = await m.quorum(1, "status")
        assert (code != 0, WAITS in str(status["problems"])) == (True, True), status
        assert WAITS in await m.port(1).four_letter_word(b"srvr")
        code, checks = await get(m.ports[5], "/readyz")
        assert (code, WAITS in checks) == (503, True)
        assert (await get(m.ports[5], "/livez"))[0] == 200

        await m.start_all(lines, 2)
        await (await m.client(1)).do(create("/acknowledged"))
        code, status = await m.quorum(1, "status")
        assert "serves no clients" not in str(status["problems"])
        assert "only 2 of the 3 listed participants" in str(status["warnings"])

        await m.kill(1, 2, 4)
        m.wipe(1)
        recover_in_place(m.directory(2))
        await m.start_all(m.lines([1, 2, 3]), 3, 2)
        await (await m.client(3)).do(kazoo.Exists("/old", None), kazoo.Exists("/acknowledged", None))


@pytest.mark.slow
@pytest.mark.parametrize("standalone", ["true", "false"])
async def test_a_waiting_member_serves_at_once_after_a_restart_with_only_its_own_line(tmp_path, standalone):
    async with members(tmp_path) as m:
        await create_successor(m, "recover", {})
        await m.start_waiting(m.lines([1, 2, 3]), 1)
        await m.kill(1)

        await m.start_all({**m.lines([1]), "standaloneEnabled": standalone}, 1)

        await (await m.client(1)).do(kazoo.Exists("/old", None), create("/new"))


@pytest.mark.slow
async def test_two_of_five_members_still_wait_after_a_restart_and_serve_without_the_lost_lines(tmp_path):
    def is_explained():
        reasons = [running.member.why_too_few_joined or "" for running in m.running.values()]
        return any("members 3, 4, 5 have not joined" in why for why in reasons)

    async with members(tmp_path) as m:
        await create_successor(m, "recover", {})
        for _ in range(2):
            for member in (1, 2):
                m.start(member, m.lines([1, 2, 3, 4, 5]))
            await until(lambda: is_explained() and len(m.running) == 2, every_s=0.02)
            await until(lambda: 2 in m.running[2].member.voters.ids, every_s=0.02)
            assert not any(running.member.is_serving for running in m.running.values())
            await m.kill(1, 2)

        await m.start_all(m.lines([1, 2]), 1, 2)

        await (await m.client(2)).do(kazoo.Exists("/old", None), create("/new"))
