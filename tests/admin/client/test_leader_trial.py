"""When `quorum move-leader --wait` gives up. tests/e2e/maintenance runs it with real nodes."""

from types import SimpleNamespace

import pytest
import trio

from quorate.admin.client import leader_move, leader_trial
from quorate.metadata.command_errors import Refused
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
