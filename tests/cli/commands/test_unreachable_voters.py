"""`quorum status` and `quorum watch` with voters that run, but that this host cannot reach."""

import itertools
import json
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from quorate.cli.commands.quorum import status
from quorate.metadata.command_errors import TimedOut
from tests.admin.client.quorum_views import DOWN, UNREACHABLE, view_of

HEALTHY = view_of("QQQ")
ONE_UNREACHABLE = view_of("QQQ", v3=UNREACHABLE)
ONE_DOWN = view_of("QQQ", v3=DOWN)
NONE_REACHED = view_of("QQQ", v1=UNREACHABLE, v2=UNREACHABLE, v3=UNREACHABLE)


@pytest.mark.parametrize(
    ("view", "unreachable", "in_sync"),
    [
        (HEALTHY, set(), {1, 2, 3}),
        (ONE_UNREACHABLE, {3}, {1, 2}),
        (view_of("KKQ", v1=UNREACHABLE, v2=UNREACHABLE), {1, 2}, {3}),
        (ONE_DOWN, set(), {1, 2}),
        (NONE_REACHED, set(), {1, 2, 3}),
        (view_of("QQQ", v1=UNREACHABLE, v2=UNREACHABLE, v3=DOWN), set(), {1, 2}),
        (view_of("QQQ", v1=UNREACHABLE, v2=UNREACHABLE, v3={"address": None}), set(), {1, 2, 3}),
    ],
)
def test_a_voter_is_unreachable_only_if_another_has_responded(view, unreachable, in_sync):
    assert (view.unreachable_voters, view.in_sync_voters) == (unreachable, in_sync)


def test_an_unreachable_voter_is_a_problem_with_its_reason_and_keeps_its_state_in_json():
    document = json.loads(json.dumps(ONE_UNREACHABLE.document()))

    assert (document["healthy"], document["notes"], document["nodes"][2]["state"]) == (False, [], "in step")
    assert document["problems"] == [
        "voter 3 is unreachable from this host at host-3:9093, unlike other voters: certificate verify failed"
    ]
    assert ONE_UNREACHABLE.certain_problems() == []
    assert "certificate" in ONE_UNREACHABLE.remedy


def test_a_host_that_reaches_no_voter_gets_only_notes():
    assert (NONE_REACHED.problems(), len(NONE_REACHED.notes())) == ([], 3)


def watch(monkeypatch, views, timeout_s=None):
    """Shows `watch --until-healthy` one view a second. Returns after how many seconds it ended, and its error."""
    views = iter(views)

    async def quorum_view(session):
        return next(views)

    async def run():
        session = SimpleNamespace(given_timeout_s=timeout_s, printer=SimpleNamespace(line=lambda *_: None))
        try:
            await status.watch_quorum(session, 1.0, None, until_healthy=True)
        except TimedOut as error:
            return trio.current_time(), error
        return trio.current_time(), None

    monkeypatch.setattr(status, "diagnosed_view", quorum_view)
    return trio.run(run, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize(("timeout_s", "expected_s"), [(None, 30), (5, 5), (300, 300)])
def test_watch_names_an_unreachable_voter_after_a_bounded_wait(monkeypatch, timeout_s, expected_s):
    waited_s, error = watch(monkeypatch, [ONE_UNREACHABLE] * 1_000, timeout_s)

    assert waited_s == expected_s
    assert "voter 3 is unreachable from this host" in error.why


def test_watch_gives_up_on_a_voter_that_seems_down_in_between(monkeypatch):
    waited_s, error = watch(monkeypatch, itertools.chain(*[(ONE_UNREACHABLE, ONE_DOWN)] * 100))

    assert (waited_s, error.what) == (30, "This host has not reached voter 3 for 30 s.")


def test_watch_has_no_limit_for_a_voter_that_is_down_or_has_responded_in_between(monkeypatch):
    lagging = view_of("QQQ", v3={"caught_up_ms_ago": 9_000})
    views = [*[ONE_DOWN] * 100, *[ONE_UNREACHABLE] * 20, lagging, *[ONE_UNREACHABLE] * 20, HEALTHY]

    assert watch(monkeypatch, views) == (141, None)
