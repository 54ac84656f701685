"""When a follower acts on a lost connection to its leader."""

import attrs
import pytest

from quorate.metadata.raft.core.events import PeerFailure, RequestFailed
from quorate.metadata.raft.core.messages import FetchRequest
from tests.paper.test_raft import following


@pytest.mark.parametrize(("leader", "least_ms", "most_ms"), [(3, 10, 24), (2, 80, 150)])
def test_the_voter_after_the_lost_leader_asks_first(leader: int, least_ms: int, most_ms: int) -> None:
    for seed in range(10):
        bench = following(leader=leader)
        bench.core.config = attrs.evolve(bench.core.config, suspects_in_order=True)
        bench.core.rng.seed(seed)
        bench.step(RequestFailed(bench.sent(FetchRequest)[0][0].correlation, PeerFailure.REFUSED))
        assert least_ms <= bench.core.role.suspect_at_ms - bench.now_ms <= most_ms  # type: ignore[union-attr]


def test_a_follower_backs_off_after_the_third_broken_connection() -> None:
    bench = following()
    bench.core.role.has_fetched = True  # type: ignore[union-attr]
    for retries in (1, 1, 0):
        bench.step(RequestFailed(bench.sent(FetchRequest)[0][0].correlation, PeerFailure.RESET))
        assert len(bench.sent(FetchRequest)) == retries
