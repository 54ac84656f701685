"""The leader reports each voter's fitness to lead, and never calls a voter fit on outdated evidence."""

import pytest

from quorate.controller.config import LEADS_WHEN_UNFIT
from quorate.controller.mixed.peer_settings import SettingsReply
from tests.controller.fitness.voters import LEADER, NO_AUTHORIZER, Voter

FIT, UNKNOWN, REFUSES, LOCKS_OUT = "fit-to-lead", "fitness-unknown", "refuses-to-lead", "locks-out"
OVERRIDDEN = NO_AUTHORIZER | {LEADS_WHEN_UNFIT: "true"}


def leader_with(reply, *, is_willing=True):
    """Returns a leader that has got this reply from voter 3. Voter 2 is healthy."""
    leader = Voter(LEADER)
    leader.willing = {2, 3} if is_willing else {2}
    leader.ask({2: Voter(2).reply(), 3: reply})
    return leader


def of_0_10(reply):
    return reply._replace(leads_when_unfit=None)


def test_a_healthy_quorum_is_fit_and_is_not_asked_again():
    leader = leader_with(Voter(3).reply())
    leader.now_ms += 60_000

    assert leader.ask({}) == set()
    assert leader.reported() == {1: FIT, 2: FIT, 3: FIT}


@pytest.mark.parametrize(
    ("reply", "is_willing", "expected"),
    [
        pytest.param(lambda: Voter(3, NO_AUTHORIZER).reply(), False, REFUSES, id="no authorizer"),
        pytest.param(lambda: Voter(3, NO_AUTHORIZER).reply(), True, REFUSES, id="has not compared yet"),
        pytest.param(lambda: Voter(3, OVERRIDDEN).reply(), True, FIT, id="overridden"),
        pytest.param(lambda: Voter(3).reply()._replace(is_yielding=True), False, FIT, id="prefers another"),
        pytest.param(lambda: Voter(3).reply(), False, UNKNOWN, id="declines since its reply"),
        pytest.param(lambda: None, True, UNKNOWN, id="no reply"),
        pytest.param(lambda: SettingsReply(False, is_denied=True), True, UNKNOWN, id="denies the leader"),
        pytest.param(lambda: SettingsReply(True), True, None, id="Kafka"),
        pytest.param(lambda: of_0_10(Voter(3).reply()), True, None, id="0.10.0"),
        pytest.param(lambda: of_0_10(Voter(3, NO_AUTHORIZER).reply()), False, REFUSES, id="0.10.0 refuses"),
        pytest.param(lambda: of_0_10(Voter(3, OVERRIDDEN).reply()), True, None, id="0.10.0 overridden"),
    ],
)
def test_the_leader_judges_a_voter_by_its_reply_and_its_willingness(reply, is_willing, expected):
    assert leader_with(reply(), is_willing=is_willing).reported().get(3) == expected


def test_a_kafka_voter_that_has_not_replied_is_known_by_its_registration():
    leader = leader_with(None)
    leader.register(3, is_quorate=False)

    assert leader.reported() == {1: FIT, 2: FIT}


def test_the_leader_relays_a_lockout():
    follower = Voter(3)
    follower.preference.lockouts.locked_out = {7}

    assert leader_with(follower.reply()).reported()[3] == LOCKS_OUT
    assert follower.reported() == {3: LOCKS_OUT}


def test_the_first_acl_makes_a_voter_without_an_authorizer_unfit_without_another_question():
    leader = Voter(LEADER)
    leader.acls.clear()
    leader.ask({2: Voter(2).reply(), 3: Voter(3, NO_AUTHORIZER).reply()})
    assert leader.reported()[3] == FIT

    leader.acls.append("an ACL")

    assert leader.ask({}) == set()
    assert leader.reported()[3] == REFUSES


def test_a_restarted_voter_is_unknown_until_its_new_process_replies():
    leader = leader_with(Voter(3).reply())
    leader.register(3)
    assert leader.reported()[3] == UNKNOWN

    assert leader.ask({}) == {3}
    assert leader.reported()[3] == UNKNOWN

    leader.now_ms += 5_000
    leader.ask({3: Voter(3).reply()})
    assert leader.reported()[3] == FIT


def test_a_restarted_voter_is_unknown_from_its_first_fetch_although_it_has_not_registered():
    leader = leader_with(Voter(3).reply())
    open_connections = {"old", "second"}

    def fetch_on(connection):
        leader.mixed.peers.on_fetch_connection(3, lambda: connection in open_connections)

    for connection in ("old", "second", "old"):
        fetch_on(connection)
    assert (leader.ask({}), leader.reported()[3]) == (set(), FIT)

    open_connections = {"new"}
    fetch_on("new")
    assert leader.reported()[3] == UNKNOWN

    assert leader.ask({3: Voter(3).reply()}) == {3}
    fetch_on("new")
    assert (leader.ask({}), leader.reported()[3]) == (set(), FIT)


def test_a_voter_that_begins_to_decline_is_asked_again_after_a_pause():
    leader = leader_with(Voter(3).reply(), is_willing=False)
    replies = {3: Voter(3).reply()._replace(is_yielding=True)}
    assert leader.ask(replies) == set()

    leader.now_ms += 2_000

    assert leader.ask(replies) == {3}
    assert leader.reported()[3] == FIT


def test_a_follower_reports_only_itself_and_without_an_authorizer_only_once_it_has_compared():
    assert Voter(2).reported() == {2: FIT}
    follower = Voter(2, NO_AUTHORIZER)
    assert follower.reported() == {}

    follower.ask({3: Voter(3).reply()})

    assert follower.reported() == {2: REFUSES}
