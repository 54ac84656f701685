"""Which voters are unfit by their settings."""

import itertools

import attrs
import pytest

from quorate.controller.fitness.verdict import KnownVoters
from quorate.controller.mixed.compared_settings import ComparedSettings, Standing
from quorate.metadata.server.access.authorizer import STANDARD_AUTHORIZER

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


def unfit(*changes, kafkas=(), unchanged=(), say_unfit=(), has_acls=True):
    """Returns the unfit ones among the first of three voters, which have these changes in their files."""
    settings = {
        id: attrs.evolve(ComparedSettings.of(id, RIGHT | change), is_kafka=id in kafkas)
        for id, change in enumerate(changes, 1)
    }
    standings = dict.fromkeys(unchanged, Standing.UNCHANGED) | dict.fromkeys(say_unfit, Standing.UNFIT)
    known = KnownVoters(settings, 2, standings, has_acls)
    ours = [id for id in settings if id not in kafkas]
    return [id for id in ours if known.verdict_on(id).is_unfit]


@each_mistake
@pytest.mark.parametrize("kafkas", [(), (3,), (2, 3)])
def test_a_mistake_costs_only_its_voter(mistake, kafkas):
    assert unfit(mistake, {}, {}, kafkas=kafkas) == [1]


@each_mistake
def test_a_fault_of_all_voters_makes_none_unfit(mistake):
    assert unfit(mistake, mistake, mistake, kafkas=(3,)) == unfit(mistake, mistake, mistake) == []


@each_mistake
def test_a_majority_does_not_outvote_kafka_or_depose_an_unchanged_voter(mistake):
    assert unfit(mistake, mistake, {}, kafkas=(3,)) == [1, 2]
    assert 3 not in unfit(mistake, mistake, {}, unchanged=(3,))


def test_a_majority_cannot_give_up_the_acls():
    assert unfit(MISTAKES["no authorizer"], MISTAKES["no authorizer"], {}) == [1, 2]


@pytest.mark.parametrize("name", ["no authorizer", "one listener", "deletes topics"])
def test_an_unchanged_voter_is_unfit_once_the_majority_has_gained_what_it_lacks(name):
    old = MISTAKES[name]

    assert unfit({}, old, old, unchanged=(2, 3)) == []
    assert unfit({}, {}, old, unchanged=(3,)) == [3]


def test_a_difference_without_harm_makes_nobody_unfit():
    assert unfit({"num.partitions": "7"}, {}, {}, kafkas=(3,)) == []


@pytest.mark.parametrize("known", [2, 3])
def test_some_voter_is_fit_whatever_the_files(known):
    for changes in itertools.combinations_with_replacement(MISTAKES.values(), known):
        assert len(unfit(*changes)) < known, changes


@each_mistake
def test_the_silence_of_the_third_voter_neither_makes_nor_clears_a_verdict(mistake):
    assert unfit(mistake, {}, unchanged=(2,)) == [1]
    assert 2 not in unfit(mistake, {})
    assert 2 not in unfit({}, mistake, say_unfit=(1,))


@pytest.mark.parametrize("usual", [{"allow.everyone.if.no.acl.found": "true"}, MISTAKES["no authorizer"]])
def test_one_voter_that_denies_more_does_not_depose_the_majority(usual):
    assert unfit({}, usual, usual, has_acls="authorizer.class.name" not in usual) == [1]


def test_only_a_tighter_limit_of_connections_makes_a_voter_unfit():
    limited = {"max.connections.per.ip": "1"}

    assert unfit({}, {}, limited, kafkas=(3,)) == []
    assert unfit(limited, {}, {}, kafkas=(3,)) == [1]
