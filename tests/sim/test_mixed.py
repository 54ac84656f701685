"""Simulated quorums of both kinds of controllers."""

from collections import Counter

import pytest

from quorate.raft.core.effects import SendRequest
from quorate.raft.core.messages import VoteRequest
from quorate.sim.kinds import KINDS
from quorate.sim.mixed.network import MixedNetwork
from quorate.sim.node import SimNode
from quorate.sim.world import World
from tests.rigs.sizes import size


@pytest.mark.slow
def test_a_mixed_quorum_stays_safe_and_harms_no_node_of_kafka() -> None:
    marks: Counter[str] = Counter()
    for seed in sorted({3, 8, *range(1, size(1, full=30) + 1)}):  # these two reach both marks
        outcome = World(seed, KINDS["mixed"](seed)).run()
        replay = f"python -m tests.sim --seed {seed} --kind mixed --steps {outcome.steps} --trace"
        assert outcome.violation is None, f"{replay}: {outcome.violation}"
        marks += outcome.marks

    assert marks["observer gets uncommitted records"] > 0
    assert marks["lasting fault: leader_dies"] > 0


@pytest.mark.slow
def test_a_removed_kafka_voter_without_pre_vote_starts_no_election(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it raises its epoch forever, once the only voter in its log has been removed too."""
    request, are_pre_votes = MixedNetwork.request, set()

    def record(network: MixedNetwork, source: SimNode, message: SendRequest) -> None:
        is_removed = source.is_kafka and not source.core.is_voter and not source.is_voter
        if is_removed and isinstance(message.request, VoteRequest):
            are_pre_votes.add(message.request.pre_vote)
        request(network, source, message)

    monkeypatch.setattr(MixedNetwork, "request", record)
    outcome = World(11, KINDS["mixed"](600290027)).run()

    assert outcome.violation is None
    assert are_pre_votes, "no removed voter times out any more: look for another seed"
    assert all(are_pre_votes)


@pytest.mark.slow
def test_a_quorum_is_not_mixed_once_its_only_kafka_voter_has_lost_its_disk() -> None:
    """The node returns as a Quorate controller, and brokers are fenced while its old directory is still a voter."""
    seed = 77531057

    assert World(seed, KINDS["mixed"](seed)).run().violation is None
