"""A voter whose flush is overdue does not lead, if another one can."""

import pytest

from quorate.metadata.raft.core.events import TimePassed
from quorate.metadata.raft.core.messages import EndQuorumEpochRequest, VoteRequest
from tests.paper.rig import Bench


def stalled_leader(followers: tuple[int, ...], ms: int, voters: tuple[int, ...] = (1, 2, 3)) -> Bench:
    """Its first flush has run for so long, while the followers have fetched all of its log."""
    bench = Bench(voters=voters)
    bench.become_leader()
    for _ in range(ms // 500):
        for node in followers:
            bench.fetch(node)
        bench.step(TimePassed(), 500)
    return bench


def test_a_leader_resigns_when_its_flush_becomes_overdue() -> None:
    assert stalled_leader((2, 3), 1_500).role == "leader"

    bench = stalled_leader((2, 3), 2_000)
    assert (bench.role, len(bench.sent(EndQuorumEpochRequest))) == ("resigned", 2)


@pytest.mark.parametrize(("voters", "followers"), [((1, 2, 3), (2,)), ((1, 2), (2,))])
def test_a_leader_stays_if_the_others_cannot_elect_a_successor(voters, followers) -> None:
    bench = stalled_leader(followers, 10_000, voters)

    assert (bench.role, bench.core.flush_overdue) == ("leader", True)


def test_a_leader_stays_if_the_others_have_not_flushed_either() -> None:
    bench = stalled_leader((), 0)
    for _ in range(10):
        for node in (2, 3):
            bench.fetch(node, offset=10, last_epoch=3)
        bench.step(TimePassed(), 500)

    assert (bench.role, bench.core.flush_overdue) == ("leader", True)


def test_a_voter_stands_for_election_only_after_its_overdue_flush_has_ended() -> None:
    bench = stalled_leader((2, 3), 2_000)
    bench.step(TimePassed(), 60_000)
    assert (bench.role, bench.sent(VoteRequest)) == ("resigned", [])

    bench.flushed()
    assert bench.role == "prospective"
