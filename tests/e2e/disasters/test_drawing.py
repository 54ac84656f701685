"""The drawn disasters have what `python -m tests.e2e.disasters` promises. No JVM runs."""

import itertools

import pytest

from tests.e2e.disasters.drawing import RELEASES, SERIES, Event, OpenTransaction, Runbook, draw
from tests.e2e.disasters.mishaps import STEPS_WITH_STOP, Manner, Mishap, Step


@pytest.mark.parametrize("first", [0, SERIES, 1_000 * SERIES, 77_777 * SERIES])
def test_series_of_seeds_has_every_trait(first: int) -> None:
    deck = [draw(seed) for seed in range(first, first + SERIES)]
    outages = [one.outage for one in deck if one.outage]

    assert [one.stops for one in deck] == [True, False] * 12 + [False] * 6
    assert {one.runbook for one in deck} == set(Runbook)
    # One seed of a series stops its brokers and takes no inventories.
    on_both_releases = set(Runbook) - {Runbook.BROKERS_LOGS}
    assert {(one.runbook, one.release) for one in deck} >= set(itertools.product(on_both_releases, RELEASES))
    assert {one.mishap for one in deck} == {*Mishap, None}
    assert len({(one.stops, slip.manner) for one in deck for slip in one.slips}) == 2 * len(Manner)
    assert {event for one in (*deck, *outages) for event in one.events} == set(Event)
    assert {one.open_transaction for one in deck} == {*OpenTransaction, None}
    assert {one.log_dirs for one in deck} == {1, 2}
    assert {one.controllers for one in deck} == {1, 3}
    assert len({(one.is_killed, one.starts_first) for one in outages}) == 4
    for trait in (
        "has_unclean_topic",
        "has_min_isr_topic",
        "is_backup_early",
        "loses_broker",
        "outage",
        "is_one_host",
        "has_silent_hosts",
    ):
        assert {bool(getattr(one, trait)) for one in deck} == {True, False}, trait


def test_old_controllers_return_before_any_step_and_late_brokers_after_any_that_missed_them() -> None:
    drawn = [draw(seed) for seed in range(40 * SERIES)]

    def moments(mishap: Mishap) -> set[Step | None]:
        return {one.mishap_before for one in drawn if one.mishap is mishap}

    assert moments(Mishap.OLD_CONTROLLERS) == set(STEPS_WITH_STOP)
    assert moments(Mishap.LATE_BROKER) == set(STEPS_WITH_STOP) - {Step.STOP, Step.COLLECT}


def test_seeds_repeat_their_disaster_and_differ_from_each_other() -> None:
    texts = [draw(seed).text() for seed in range(3 * SERIES)]

    assert texts == [draw(seed).text() for seed in range(3 * SERIES)]
    assert len(set(texts)) == len(texts)


def test_draw_makes_only_disasters_that_can_be_played() -> None:
    for drawn in map(draw, range(20 * SERIES)):
        events = [*drawn.events, *(drawn.outage.events if drawn.outage else ())]
        assert len(set(events)) == len(events)
        assert {drawn.mishap_before, *(slip.before for slip in drawn.slips)} <= {*drawn.steps, None}
        if Event.ADDED_BROKER in events:
            assert drawn.brokers == (1, 2)
        if Event.OTHER_LOG_DIR in events:
            assert drawn.log_dirs == 2
        if drawn.runbook is Runbook.CONTROLLER_BEHIND or drawn.has_silent_hosts:
            assert drawn.controllers == 3
