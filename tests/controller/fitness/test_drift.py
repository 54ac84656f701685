"""Which voters a voter with configuration drift prefers to itself."""

import itertools

import pytest

from quorate.controller.fitness.drift import find_drift
from quorate.controller.mixed.compared_settings import ComparedSettings
from quorate.server.access.authorizer import STANDARD_AUTHORIZER

RIGHT = {
    "controller.listener.names": "CONTROLLER,BROKERS",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:node;User:broker",
    "delete.topic.enable": "false",
}
MISTAKES = {
    "no authorizer": {"authorizer.class.name": ""},
    "one listener": {"controller.listener.names": "CONTROLLER"},
    "a super user less": {"super.users": "User:node"},
    "a super user more": {"super.users": "User:node;User:broker;User:eve"},
    "deletes topics": {"delete.topic.enable": "true"},
    "short sessions": {"broker.session.timeout.ms": "600"},
}
each_mistake = pytest.mark.parametrize("mistake", MISTAKES.values(), ids=MISTAKES)


def drifts(*changes, kafkas=(), has_acls=True, majority=2):
    """Returns the drift of each Quorate voter. The known voters have these changes in their configurations."""
    settings = {
        id: ComparedSettings.of(id, RIGHT | change, is_kafka=id in kafkas)
        for id, change in enumerate(changes, 1)
    }
    return {
        id: find_drift(
            own, {key: settings[key] for key in settings.keys() - {id}}, majority, has_acls=has_acls
        )
        for id, own in settings.items()
        if id not in kafkas
    }


def preferred(*changes, **options):
    return {
        id: drift.preferred_voters
        for id, drift in drifts(*changes, **options).items()
        if drift.preferred_voters
    }


def refusing(*changes, **options):
    return [id for id, drift in drifts(*changes, **options).items() if drift.ignores_acls]


def super_users(*names):
    return {"super.users": ";".join(f"User:{name}" for name in names)}


@each_mistake
@pytest.mark.parametrize("kafkas", [(), (3,), (2, 3)])
def test_a_voter_with_a_mistake_prefers_the_agreeing_majority(mistake, kafkas):
    assert preferred(mistake, {}, {}, kafkas=kafkas) == {1: {2, 3}}


@each_mistake
def test_a_mistake_of_all_voters_is_no_drift(mistake):
    assert not any(drift.conflicts for drift in drifts(mistake, mistake, mistake, kafkas=(3,)).values())


@each_mistake
def test_a_majority_prefers_a_kafka_voter(mistake):
    assert preferred(mistake, mistake, {}, kafkas=(3,)) == {1: {3}, 2: {3}}


def test_a_majority_does_not_prefer_a_more_restrictive_voter():
    assert preferred(super_users("a"), super_users("a", "b"), super_users("a", "b")) == {1: {2, 3}}


def test_without_a_majority_the_more_restrictive_voters_are_preferred():
    assert preferred(super_users("a", "b"), super_users("a", "b", "c"), super_users("a")) == {
        1: {3},
        2: {1, 3},
    }
    assert preferred(MISTAKES["deletes topics"], {}, majority=3) == {1: {2}}


def test_neither_voter_is_preferred_if_each_allows_something_more():
    assert preferred(super_users("a", "b"), super_users("a", "c")) == {}


def test_a_missing_listener_is_not_more_restrictive():
    assert preferred(MISTAKES["one listener"], MISTAKES["deletes topics"]) == {}


def test_a_voter_is_not_preferred_for_accepting_its_difference():
    assert (
        preferred({}, MISTAKES["a super user more"] | {"quorate.accepted.differences": "super.users"}) == {}
    )


def test_only_a_missing_authorizer_for_enforced_acls_is_a_refusal():
    missing = MISTAKES["no authorizer"]

    assert [name for name, mistake in MISTAKES.items() if refusing(mistake, {}, {})] == ["no authorizer"]
    assert refusing(missing, missing, {}) == [1, 2]
    assert 3 not in preferred(missing, missing, {})
    assert refusing(missing, {}, {}, has_acls=False) == []
    assert refusing(missing, missing | MISTAKES["deletes topics"]) == []
    assert refusing(missing | {"quorate.accepted.differences": "authorizer.class.name"}, {}, {}) == []


def test_a_harmless_difference_is_no_conflict():
    assert preferred({"num.partitions": "7"}, {}, {}, kafkas=(3,)) == {}


@pytest.mark.parametrize("known", [2, 3])
def test_some_voter_prefers_no_other_whatever_the_configurations(known):
    for changes in itertools.combinations_with_replacement(MISTAKES.values(), known):
        assert len(preferred(*changes)) < known, changes


def test_only_a_lower_connection_limit_is_a_conflict():
    limited = {"max.connections.per.ip": "1"}

    assert preferred({}, {}, limited, kafkas=(3,)) == {}
    assert preferred(limited, {}, {}, kafkas=(3,)) == {1: {2, 3}}


def test_a_voter_that_yields_can_take_over_after_a_lockout_unless_it_would_ignore_the_acls():
    missing = MISTAKES["no authorizer"]

    assert drifts({}, {}, MISTAKES["deletes topics"])[1].drifted_voters == {3}
    assert drifts(missing, missing, missing | MISTAKES["one listener"])[1].drifted_voters == {3}
    assert drifts({}, {}, missing)[1].drifted_voters == set()


@pytest.mark.parametrize("has_none", [(True, False, False), (False, True, True)])
def test_the_published_drift_does_not_name_super_users_that_only_one_side_has(has_none):
    (conflict,) = drifts(*({"super.users": ""} if none else {} for none in has_none))[1].conflicts

    assert ("User:node" in conflict.what, "User:node" in conflict.why) == (False, True)


def test_the_published_drift_does_not_name_super_users():
    (conflict,) = drifts(super_users("eve"), {}, {})[1].conflicts

    assert conflict.what == "super.users differs between Quorate controller 1 and Quorate controllers 2, 3."
    assert conflict.why.endswith("User:eve and User:broker;User:node")
