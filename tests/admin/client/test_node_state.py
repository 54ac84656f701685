"""A node that refuses connections is down, unless the leader hears from it afterwards."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from quorate.admin.client import node_state
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import Failure, FailureKind

_REFUSED = Failure(kind=FailureKind.REFUSED, written=False, text="refused")
_SESSION = SimpleNamespace(timeout_ms=500)  # shorter than two fetches


@pytest.mark.parametrize("kind", [FailureKind.REFUSED, FailureKind.RESET, FailureKind.DISCONNECTED])
@pytest.mark.parametrize(
    ("last_fetch_ms", "is_observer", "expected"),
    [
        pytest.param(9_000, False, True, id="keeps fetching"),
        pytest.param(0, False, False, id="just killed"),
        pytest.param(500, False, False, id="its parked fetch completes"),
        pytest.param(9_000, True, None, id="an observer has its id"),
    ],
)
async def test_only_fetches_after_the_refusal_count(
    autojump_clock, monkeypatch, kind, last_fetch_ms, is_observer, expected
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

    failures = dict.fromkeys((1, 2), Failure(kind=kind, written=False, text="why"))

    assert await node_state.seen_by_leader(_SESSION, failures, only_voters=True) == {1: True, 2: expected}


async def test_a_leader_that_has_died_since_its_report_is_not_seen(monkeypatch):
    async def ask_leader(session, timeout_ms):
        raise NoResponse("no leader", {})

    monkeypatch.setattr(node_state, "ask_leader", ask_leader)

    assert await node_state.seen_by_leader(_SESSION, {1: _REFUSED}) == {}


@pytest.mark.parametrize(("is_fenced", "expected"), [(False, "unreachable from this host"), (True, "down")])
async def test_fencing_decides_for_a_broker_that_never_fetched_from_this_leader(
    monkeypatch, is_fenced, expected
):
    report = SimpleNamespace(leader_id=1, leader_epoch=1, current_voters=[], observers=[])
    monkeypatch.setattr(node_state, "ask_leader", AsyncMock(return_value=(None, report)))
    monkeypatch.setattr(
        node_state, "call_nodes", AsyncMock(side_effect=lambda ids, _: dict.fromkeys(ids, _REFUSED))
    )
    session = SimpleNamespace(timeout_ms=500, request_options=None, cluster_id=AsyncMock())
    brokers = {101: node_state.Registration(is_fenced, [Address("h", 1)])}

    assert (await node_state.probe_brokers(session, brokers, brokers))[101].state == expected
