"""When `quorum move-leader --wait` gives up. tests/e2e/maintenance runs it with real nodes."""

from types import SimpleNamespace
from unittest import mock

import pytest
import trio

from quorate.admin.client import leader_move, leader_trial
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.server.conditions import Condition, ConditionKind, conditions_text
from tests.admin.client.quorum_views import DOWN, view_of


@pytest.mark.parametrize(
    ("view", "why", "waits"),
    [
        (view_of("QQ"), "node 3 is not a voter", False),
        (view_of("KKK"), "both run Kafka", False),
        (view_of("QQQ", leader_id=None), "there is no active controller", True),
        (view_of("QQQ", v3=DOWN), "controller 3 does not respond", True),
    ],
)
async def test_it_waits_only_if_waiting_can_help(monkeypatch, autojump_clock, view, why, waits):
    async def quorum_view(_):
        return view

    for module in (leader_move, leader_trial):
        monkeypatch.setattr(module, "quorum_view", quorum_view)
    began_s = trio.current_time()

    with pytest.raises(Refused) as refusal:
        await leader_trial.try_leader(SimpleNamespace(timeout_ms=10_000), 3, 120, lambda _: None)

    assert why in refusal.value.why
    assert (trio.current_time() - began_s >= 120) == waits


@pytest.mark.parametrize("is_fetching", [True, False])
async def test_a_broker_has_arrived_only_if_it_fetches_during_the_wait(
    monkeypatch, autojump_clock, is_fetching
):
    async def describe_quorum(*_):
        now_ms = 60_000 + int(trio.current_time() * 1000)
        quorum = SimpleNamespace(
            leader_epoch=4,
            current_voters=[SimpleNamespace(replica_id=3, last_caught_up_timestamp=now_ms)],
            observers=[SimpleNamespace(replica_id=7, last_fetch_timestamp=now_ms if is_fetching else 59_000)],
        )
        conditions = conditions_text([] if is_fetching else [Condition(ConditionKind.NO_FETCH, 7)])
        return DescribeQuorumResponse(remarks="The last failure: TLS.", conditions=conditions), quorum

    outcome = SimpleNamespace(leader_id=3, leader_epoch=4)
    listing = SimpleNamespace(
        error_code=ErrorCode.none, error_message=None, brokers=[SimpleNamespace(broker_id=7)]
    )
    session = SimpleNamespace(timeout_ms=10_000, write=mock.AsyncMock(return_value=listing))
    monkeypatch.setattr(leader_trial, "_move", mock.AsyncMock(return_value=outcome))
    monkeypatch.setattr(leader_trial, "describe_quorum", describe_quorum)

    if is_fetching:
        assert await leader_trial.try_leader(session, 3, 0, lambda _: None) is outcome
    else:
        with pytest.raises(Refused) as refusal:
            await leader_trial.try_leader(session, 3, 20, lambda _: None)
        assert refusal.value.why.splitlines() == [
            "broker 7 did not reach it within 20 s",
            "The last failure: TLS.",
        ]
