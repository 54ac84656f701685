"""The live console shows the brokers that do not respond, and does not repeat rejected credentials."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from quorate.admin.client import node_state
from quorate.console import sources
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from tests.history.logs import Log

_OK = SimpleNamespace(cluster_id="c")
_REFUSED, _RESET, _DENIED, _SILENT = (
    Failure(kind=kind, written=False, text="why")
    for kind in (
        FailureKind.REFUSED,
        FailureKind.RESET,
        FailureKind.AUTHENTICATION_FAILED,
        FailureKind.TIMED_OUT,
    )
)
_HIDDEN = "unreachable from this host"


@pytest.mark.parametrize(
    ("responses", "is_seen", "expected"),
    [
        pytest.param([_OK, _REFUSED, _OK], False, [None, "down", None], id="down and back"),
        pytest.param([_OK, _SILENT, _OK], False, [None, "not responding", None], id="paused and back"),
        pytest.param([_REFUSED] * 2 + [_SILENT] * 2, None, ["down", "not responding"], id="fenced"),
        pytest.param([_OK, _RESET, _OK], True, [None, _HIDDEN, None], id="one broken connection"),
        pytest.param([_REFUSED, _OK, _OK], True, [None, None], id="second listener"),
        pytest.param([_RESET, _RESET], True, [_HIDDEN, _HIDDEN], id="another protocol"),
        pytest.param([_REFUSED, _DENIED], True, [_HIDDEN, _HIDDEN], id="other credentials"),
    ],
)
async def test_each_sample_shows_the_state_of_a_broker(monkeypatch, responses, is_seen, expected):
    remaining, is_fenced = [*responses], is_seen is None

    async def call_nodes(requests, options):
        assert 102 not in requests, "it does not fetch from this quorum"
        return {id: remaining.pop(0) for id in requests}

    brokers = {
        id: node_state.Registration(is_fenced, [Address("a", id), Address("b", id)]) for id in (101, 102)
    }
    monkeypatch.setattr(sources, "logged_registrations", lambda image: brokers)
    monkeypatch.setattr(node_state, "call_nodes", call_nodes)
    monkeypatch.setattr(node_state, "seen_by_leader", AsyncMock(return_value={101: is_seen}))
    session = MagicMock(timeout_ms=1_000, cluster_id=AsyncMock(return_value="c"))
    source = sources.LiveSource(session, 1 << 20)
    source.history, source._quorum = Log().history(), {"nodes": [{"id": 101}]}

    samples = [await source._probe(session)]
    source._quorum = {"nodes": []}  # the leader forgets a broker that has stopped fetching
    samples += [await source._probe(session) for _ in expected[1:]]

    assert [sample["brokers"].get(101, {}).get("state") for sample in samples] == expected
    assert not remaining
