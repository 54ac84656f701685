"""A node that refuses connections is down, unless the leader hears from it afterwards."""

from types import SimpleNamespace

import pytest
import trio

from quorate.admin.client import node_state
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import Failure, FailureKind

_REFUSED = Failure(kind=FailureKind.REFUSED, written=False, text="refused")
_SESSION = SimpleNamespace(timeout_ms=30_000)


@pytest.mark.parametrize(
    ("last_fetch_ms", "is_observer", "expected"),
    [
        pytest.param(9_000, False, {1, 2}, id="keeps fetching"),
        pytest.param(0, False, {1}, id="just killed"),
        pytest.param(500, False, {1}, id="its parked fetch completes"),
        pytest.param(9_000, True, {1}, id="an observer has its id"),
    ],
)
async def test_only_fetches_after_the_refusal_count(
    autojump_clock, monkeypatch, last_fetch_ms, is_observer, expected
):
    def replica(id, at_ms):
        return SimpleNamespace(replica_id=id, last_fetch_timestamp=at_ms, last_caught_up_timestamp=at_ms)

    async def ask_leader(session, timeout_ms):
        now_ms = int(trio.current_time() * 1000)
        report = SimpleNamespace(
            leader_id=1, leader_epoch=1, current_voters=[replica(1, now_ms)], observers=[]
        )
        group = report.observers if is_observer else report.current_voters
        group.append(replica(2, min(now_ms // 500 * 500, last_fetch_ms)))
        return None, report

    monkeypatch.setattr(node_state, "ask_leader", ask_leader)

    assert await node_state.seen_by_leader(_SESSION, {1: _REFUSED, 2: _REFUSED}, only_voters=True) == expected


async def test_a_leader_that_has_died_since_its_report_is_not_seen(monkeypatch):
    async def ask_leader(session, timeout_ms):
        raise NoResponse("no leader", {})

    monkeypatch.setattr(node_state, "ask_leader", ask_leader)

    assert await node_state.seen_by_leader(_SESSION, {1: _REFUSED}) is None
