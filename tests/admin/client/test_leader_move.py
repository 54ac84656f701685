"""What the quorum's status tells `quorum move-leader`, and the note that names the command."""

from types import SimpleNamespace

import attrs
import pytest

from quorate.admin.client import leader_move
from quorate.admin.client.leader_move import check_voters, pre_vote_warnings
from quorate.metadata.command_errors import Refused
from quorate.metadata.protocol.raft import VoteRequest
from tests.admin.client.quorum_views import DOWN, UNREACHABLE, view_of


@pytest.mark.parametrize("kinds", ["KKQ", "QKK", "QQQ"])
def test_a_move_needs_one_quorate_side_and_only_a_majority(kinds):
    leader, target = check_voters(view_of(kinds, v2=DOWN), 3)

    assert (leader.id, target.id) == (1, 3)


@pytest.mark.parametrize(
    ("view", "why"),
    [
        (view_of("KKQ", v3=DOWN), "controller 3 does not respond: connection refused"),
        (
            view_of("KKQ", v3={"no_vote": "it has lost its log"}),
            "controller 3 has no vote: it has lost its log",
        ),
        (view_of("KKQ", v3={"caught_up_ms_ago": 5_001}), "controller 3 is not in sync (lagging)"),
        (view_of("KKQ", v3={"disk_stalled": True}), "controller 3 is not in sync (disk stalled)"),
        (view_of("KKQK", v2=DOWN, v4=DOWN), "no majority is healthy:\ncontroller 2 does not respond"),
        (view_of("QQQ", v3=UNREACHABLE), "controller 3 is unreachable from this host"),
        (view_of("QQQQ", v2=UNREACHABLE, v4=DOWN), "no majority is healthy:\ncontroller 2 is unreachable"),
        (view_of("KKQ", leader_id=None), "there is no active controller"),
        (view_of("KKQ", leader_id=7), "the leader is being removed"),
        (view_of("KK"), "node 3 is not a voter"),
    ],
)
def test_the_status_rules_a_move_out(view, why):
    with pytest.raises(Refused) as refused:
        check_voters(view, 3)

    assert refused.value.why.startswith(why)


@pytest.mark.parametrize(
    ("kinds", "remedy"), [("KQK", "move-leader 2`"), ("KKK", "needs a healthy Quorate voter")]
)
def test_a_move_between_kafka_voters_is_refused_with_the_way_around(kinds, remedy):
    with pytest.raises(Refused, match="controllers 1 and 3 both run Kafka") as refused:
        check_voters(view_of(kinds), 3)

    assert remedy in refused.value.remedy


@pytest.mark.parametrize(
    ("kinds", "vote_versions", "warns"),
    [
        ("QKKKK", (2, 2, 2, 2, 2), True),
        ("QKKK", (2, 2, 2, 2), True),
        ("QKKKK", (2, 1, 2, 2, 2), False),
        ("QKKKK", (2, 2, 1, 2, 2), False),
        ("QQKKK", (2, 2, 2, 2, 2), False),
        ("QKK", (2, 2, 2), False),
        ("KKQKK", (2, 2, 2, 2, 2), False),
    ],
)
def test_a_kafka_target_that_needs_a_kafka_followers_pre_vote_gets_a_warning(kinds, vote_versions, warns):
    view = view_of(kinds)
    apis = {id: {VoteRequest.api_key: version} for id, version in enumerate(vote_versions, start=1)}

    assert bool(pre_vote_warnings(view, view.voters[2], apis)) is warns


def session_with(monkeypatch, events, *views):
    """Returns a session that sees these views in turn. Its controllers pass every check with a warning."""
    remaining = list(views)

    async def quorum_view(session):
        return remaining.pop(0) if len(remaining) > 1 else remaining[0]

    async def validate(session, view, target_id):
        check_voters(view, target_id)
        return None, None, ["warning"]

    monkeypatch.setattr(leader_move, "quorum_view", quorum_view)
    monkeypatch.setattr(leader_move, "_validate", validate)
    return SimpleNamespace(timeout_ms=1_000, reporter=SimpleNamespace(warn=events.extend))


async def test_the_warning_comes_once_and_before_the_request(monkeypatch, autojump_clock):
    events = []

    async def send(*_):
        events.append("request")
        raise leader_move._Busy("busy")

    monkeypatch.setattr(leader_move, "_send", send)
    with pytest.raises(leader_move._Busy):
        await leader_move.move_leader(session_with(monkeypatch, events, view_of("QKK")), 3, dry_run=False)

    assert (events[:3], events.count("warning")) == (["warning", "request", "request"], 1)


@pytest.mark.parametrize(("winner", "epoch"), [(2, None), (3, 5)])
async def test_a_dry_run_starts_over_after_an_election(monkeypatch, autojump_clock, winner, epoch):
    later = attrs.evolve(view_of("QQQ", leader_id=winner), leader_epoch=5)
    session = session_with(monkeypatch, [], view_of("QQQ", v3=DOWN), later)

    outcome = await leader_move.move_leader(session, 3, dry_run=True)

    assert outcome == leader_move.Outcome(before=later, leader_id=3, leader_epoch=epoch)


def test_the_status_names_the_command_only_while_kafka_leads_a_mixed_quorum():
    (note,) = view_of("KQQ", v2={"caught_up_ms_ago": 5_001}).document()["notes"]

    assert note.endswith("run `quorate quorum move-leader 3`.")
    assert view_of("KKQ").document()["healthy"]
    assert view_of("KKQ").document()["warnings"] == []
    assert [view_of(kinds).notes() for kinds in ("QKK", "KKK", "QQQ")] == [[], [], []]
