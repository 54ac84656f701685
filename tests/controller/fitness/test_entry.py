"""An untested address never replaces a working one in a voter's entry."""

import pytest

from quorate.controller.fitness.entry import FAILURES_OF_DEAD_ADDRESS, OwnEntry
from quorate.metadata.ids import Endpoint

FIRST, SECOND = LOGGED = Endpoint("CONTROLLER", "old", 1), Endpoint("BROKERS", "old", 2)
NEW_FIRST, NEW_SECOND = Endpoint("CONTROLLER", "new", 1), Endpoint("BROKERS", "new", 2)
LOOPBACK = Endpoint("CONTROLLER", "127.0.0.1", 1)


def approved(*advertised, works, is_mixed, rounds=FAILURES_OF_DEAD_ADDRESS, in_use=True):
    entry = OwnEntry(advertised)
    for _ in range(rounds):
        for endpoint in entry.endpoints_to_probe(LOGGED, is_mixed=is_mixed):
            entry.on_endpoint_probed(endpoint, is_reached=endpoint in works)
    return entry.approved(LOGGED, lambda name: in_use, is_mixed=is_mixed)


@pytest.mark.parametrize(
    ("new", "works", "expected"),
    [
        (NEW_FIRST, {FIRST}, FIRST),
        (NEW_FIRST, {FIRST, NEW_FIRST}, FIRST),
        (NEW_FIRST, set(), FIRST),
        (LOOPBACK, {LOOPBACK}, FIRST),
        (NEW_FIRST, {NEW_FIRST}, NEW_FIRST),
    ],
)
def test_beside_kafka_only_a_voter_that_has_moved_changes_its_address(new, works, expected):
    assert approved(new, SECOND, works=works, is_mixed=True) == (expected, SECOND)


def test_one_failure_does_not_make_an_address_dead():
    assert approved(NEW_FIRST, SECOND, works={NEW_FIRST}, is_mixed=True, rounds=1) == LOGGED


def test_a_further_listener_gets_only_a_host_that_quorates_leader_tests():
    works = {*LOGGED, NEW_SECOND}

    assert approved(NEW_FIRST, NEW_SECOND, works=works, is_mixed=False) == (NEW_FIRST, NEW_SECOND)
    assert approved(NEW_FIRST, NEW_SECOND, works=LOGGED, is_mixed=False) == (NEW_FIRST, SECOND)
    assert approved(FIRST, NEW_SECOND, works=works, is_mixed=False) == LOGGED


def test_a_listener_stays_in_the_entry_until_no_other_voter_has_it():
    assert approved(FIRST, works=(), is_mixed=False) == LOGGED
    assert approved(FIRST, works=(), is_mixed=False, in_use=False) == (FIRST,)
