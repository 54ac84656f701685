"""A voter whose flush is overdue does not lead, if another one can."""

import pytest

from quorate.raft.core.events import TimePassed
from quorate.raft.core.messages import EndQuorumEpochRequest, VoteRequest
from tests.paper.rig import CoreRig


def stalled_leader(followers: tuple[int, ...], ms: int, voters: tuple[int, ...] = (1, 2, 3)) -> CoreRig:
    """Its first flush has run for so long, while the followers have fetched all of its log."""
    rig = CoreRig(voters=voters)
    rig.become_leader()
    for _ in range(ms // 500):
        for node in followers:
            rig.fetch(node)
        rig.step(TimePassed(), 500)
    return rig


def test_a_leader_resigns_when_its_flush_becomes_overdue() -> None:
    assert stalled_leader((2, 3), 1_500).role == "leader"

    rig = stalled_leader((2, 3), 2_000)
    assert (rig.role, len(rig.sent(EndQuorumEpochRequest))) == ("resigned", 2)


@pytest.mark.parametrize(("voters", "followers"), [((1, 2, 3), (2,)), ((1, 2), (2,))])
def test_a_leader_stays_if_the_others_cannot_elect_a_successor(voters, followers) -> None:
    rig = stalled_leader(followers, 10_000, voters)

    assert (rig.role, rig.core.flush_overdue) == ("leader", True)


def test_a_leader_stays_if_the_others_have_not_flushed_either() -> None:
    rig = stalled_leader((), 0)
    for _ in range(10):
        for node in (2, 3):
            rig.fetch(node, offset=10, last_epoch=3)
        rig.step(TimePassed(), 500)

    assert (rig.role, rig.core.flush_overdue) == ("leader", True)


def test_a_voter_stands_for_election_only_after_its_overdue_flush_has_ended() -> None:
    rig = stalled_leader((2, 3), 2_000)
    rig.step(TimePassed(), 60_000)
    assert (rig.role, rig.sent(VoteRequest)) == ("resigned", [])

    rig.flushed()
    assert rig.role == "prospective"
