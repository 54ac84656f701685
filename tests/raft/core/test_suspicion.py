"""When a follower acts on a lost connection to its leader."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.raft.core.events import PeerFailure, RequestFailed, ResponseReceived
from quorate.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from tests.paper.roles import following


@pytest.mark.parametrize(("leader", "least_ms", "most_ms"), [(3, 10, 24), (2, 80, 150)])
def test_the_next_voter_by_id_suspects_a_lost_leader_first(leader: int, least_ms: int, most_ms: int) -> None:
    for seed in range(10):
        rig = following(leader=leader)
        rig.core.config = attrs.evolve(rig.core.config, suspects_in_order=True)
        rig.core.rng.seed(seed)
        rig.step(RequestFailed(rig.sent(FetchRequest)[0][0].correlation, PeerFailure.REFUSED))
        assert least_ms <= rig.core.role.suspicion.suspect_at_ms - rig.now_ms <= most_ms  # type: ignore[union-attr]


@pytest.mark.parametrize("leader", [2, 3])
def test_no_voter_hurries_to_overtake_the_successor_of_a_leader_that_has_resigned(leader: int) -> None:
    """The response to Fetch arrives before EndQuorumEpoch does."""
    for seed in range(10):
        rig = following(leader=leader)
        rig.core.config = attrs.evolve(rig.core.config, suspects_in_order=True)
        rig.core.rng.seed(seed)
        denial = FetchResponse(leader=LeaderAndEpoch(rig.epoch, None), error=ErrorCode.not_leader_or_follower)
        rig.step(ResponseReceived(rig.sent(FetchRequest)[0][0].correlation, denial))
        assert 80 <= rig.core.role.suspicion.suspect_at_ms - rig.now_ms <= 150  # type: ignore[union-attr]


def test_a_follower_backs_off_after_the_third_broken_connection() -> None:
    rig = following()
    rig.core.role.has_fetched = True  # type: ignore[union-attr]
    for retries in (1, 1, 0):
        rig.step(RequestFailed(rig.sent(FetchRequest)[0][0].correlation, PeerFailure.RESET))
        assert len(rig.sent(FetchRequest)) == retries
