"""Which of two quorums of a cluster replaces the other."""

import uuid

import pytest

from quorate.metadata.ids import quorum_name
from quorate.raft.core.election_state import NOT_BEGUN
from quorate.raft.core.safeguards.recovery_ids import Generation, is_successor

FIRST, SECOND = (quorum_name("c", uuid.UUID(int=number)) for number in (100, 200))


@pytest.mark.parametrize(
    ("newer", "older"),
    [
        pytest.param((FIRST, 1003, NOT_BEGUN), ("c", 9, 50), id="before its first commit"),
        pytest.param((SECOND, 2004, 10), (FIRST, 1004, 50), id="with a clock that is behind"),
        pytest.param((SECOND, 1004, 60), (FIRST, 1009, 50), id="a second attempt with fewer elections"),
        pytest.param((FIRST, 1004, 60), (FIRST, 1009, 50), id="the same restore again"),
        pytest.param((FIRST, -1, 60), ("c", 900, 50), id="of a release that reports no epoch"),
    ],
)
def test_only_the_newer_quorum_is_a_successor(newer, older):
    assert is_successor(Generation(*newer), Generation(*older), "c")
    assert not is_successor(Generation(*older), Generation(*newer), "c")


@pytest.mark.parametrize(
    ("other", "own"),
    [
        pytest.param(("c", 2000, 60), ("c", 9, 50), id="formatted again"),
        pytest.param(("d" + FIRST, 2000, 60), ("c", 9, 50), id="another cluster"),
        pytest.param(("", -1), ("c", 9, 50), id="Kafka's controller"),
        pytest.param((FIRST, 3000, 50), (FIRST, 1004, 50), id="a peer after many elections"),
        pytest.param((FIRST, 1004, NOT_BEGUN), (FIRST, 1004, 50), id="a peer that starts late"),
        pytest.param((FIRST, 1005), (SECOND, 1004, 50), id="the announcement of an abandoned attempt"),
    ],
)
def test_other_quorums_are_no_successors(other, own):
    assert not is_successor(Generation(*other), Generation(*own), "c")
