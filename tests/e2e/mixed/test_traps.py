"""Rules without which a mixed quorum breaks. Each test passes with its rule, and then sees the fault without it."""

import pathlib

import pytest
import trio

from quorate.metadata.errors import ErrorCode
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.mixed import manual, planted, stand_ins
from tests.e2e.mixed.cluster import Cell
from tests.e2e.mixed.one_voter import OneVoter, one_voter
from tests.e2e.mixed.stand_ins import StandIns

pytestmark = [pytest.mark.e2e, pytest.mark.full]

DIVERGED = 10
"""The exit code of `log diff`."""


async def faults_after_death_while_fencing(quorum: OneVoter, brokers: StandIns, broker_id: int) -> list[str]:
    await quorum.hand_over(quorum.ours)
    await brokers.set_fenced(broker_id, is_fenced=True)
    await quorum.ours.crash()
    await quorum.writes.settle()
    checkpoint = await brokers.checkpoint()
    return await trio.to_thread.run_sync(stand_ins.faults_at, [checkpoint], await quorum.cluster.leader())


async def test_no_fenced_broker_leads_when_kafka_succeeds_our_leader(tmp_path: pathlib.Path) -> None:
    async with one_voter(tmp_path, Cell(jvm_options=("-Xmx512m",), settings=stand_ins.SETTINGS)) as quorum:
        brokers = StandIns(quorum.cluster, (201, 202))
        await brokers.register()
        await brokers.create_partitions(30_000)

        assert await faults_after_death_while_fencing(quorum, brokers, 201) == []

        await brokers.set_fenced(201, is_fenced=False)
        await quorum.plant("slices")
        (fault,) = await faults_after_death_while_fencing(quorum, brokers, 202)
        assert "the fenced brokers {202} lead" in fault


async def hold_election_with_wrong_super_users(quorum: OneVoter) -> None:
    leader = await quorum.kafkas_leader()
    async with quorum.mistaken({"super.users": "User:somebody"}):
        await quorum.cluster.until(lambda: denies(quorum), "our voter has loaded the ACLs, and denies")
        await leader.crash()
        await quorum.until_logged("UNKNOWN_SERVER_ERROR")
        await quorum.cluster.until(
            lambda: quorum.ours.has_logged("denies the requests of a Kafka voter"), "it has denied a voter"
        )
        # Without a leader the command waits for half of its timeout, and the last option counts.
        options = (*manual.reach(quorum.cluster), "--timeout", "20")
        status = await quorum.cluster.try_quorate("quorum", "status", *options)
        assert status.code != 0
        # Our voter may win the election. It then denies this client too, and only its log names the cause.
        is_client_denied = "CLUSTER_AUTHORIZATION_FAILED" in status.err and quorum.ours.has_logged(
            "-> leader"
        )
        assert is_client_denied or "it denies the requests of Kafka voters" in status.output


async def denies(quorum: OneVoter) -> bool:
    response = await quorum.cluster.ask(quorum.ours, DESCRIBE_QUORUM)
    return response is not None and response.error_code is ErrorCode.cluster_authorization_failed


async def test_kafkas_controllers_survive_wrong_super_users_on_our_voter(tmp_path: pathlib.Path) -> None:
    async with one_voter(tmp_path, Cell()) as quorum:
        await hold_election_with_wrong_super_users(quorum)

        await quorum.plant("fatal-codes")
        with pytest.raises(AssertionError, match=r"kafka-\d has exited"):
            await hold_election_with_wrong_super_users(quorum)
        assert any(node.has_logged("ClusterAuthorizationException") for node in quorum.kafkas)


async def winner_without_leader(quorum: OneVoter) -> str:
    """Returns "ours" if our voter wins, and "nobody" if Kafka's candidate has lost eight elections before."""
    leader, laggard = await quorum.lose_leader()
    earlier_lines = len(laggard.lines())
    laggard.resume()

    async def outcome() -> str | None:
        if await quorum.cluster.report_of(quorum.ours):
            return "ours"
        candidacies = sum("transition to CandidateState" in line for line in laggard.lines()[earlier_lines:])
        return "nobody" if candidacies > 8 else None

    winner: str = await quorum.cluster.until(outcome, "the elections have an outcome")
    await leader.start()
    return winner


async def test_our_voter_wins_with_the_vote_of_a_kafka_without_pre_votes(tmp_path: pathlib.Path) -> None:
    async with one_voter(tmp_path, Cell(version="3.9.2")) as quorum:
        assert await winner_without_leader(quorum) == "ours"
        await quorum.judge.check()

        await quorum.plant("needs-pre-votes")
        assert await winner_without_leader(quorum) == "nobody"


async def test_log_diff_finds_no_divergence_at_our_leader_change(tmp_path: pathlib.Path) -> None:
    async with one_voter(tmp_path, Cell()) as quorum:
        await quorum.hand_over(quorum.ours)
        await quorum.judge.check()
        diff = ("log", "diff", str(quorum.ours.files.data), str(quorum.kafkas[0].files.data))

        await quorum.cluster.quorate(*diff)

        quorum.cluster.quorate_launcher = planted.launcher("diff-in-own-form")
        ran = await quorum.cluster.try_quorate(*diff)
        assert ran.code == DIVERGED
        assert "LEADER_CHANGE_RECORD v1" in ran.output
