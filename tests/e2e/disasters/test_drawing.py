"""The drawn disasters have what `python -m tests.e2e.disasters` promises. No JVM runs."""

import itertools

import pytest

from tests.e2e.disasters.drawing import RELEASES, Event, OpenTransaction, Runbook, draw
from tests.e2e.drawn_runs import DECK


@pytest.mark.parametrize("first", [0, DECK, 1_000 * DECK, 77_777 * DECK])
def test_twelve_seeds_have_every_trait(first: int) -> None:
    deck = [draw(seed) for seed in range(first, first + DECK)]
    outages = [one.outage for one in deck if one.outage]

    assert {(one.runbook, one.release) for one in deck} == set(itertools.product(Runbook, RELEASES))
    assert {event for one in (*deck, *outages) for event in one.events} == set(Event)
    assert {one.open_transaction for one in deck} == {*OpenTransaction, None}
    assert {one.log_dirs for one in deck} == {1, 2}
    assert {one.controllers for one in deck} == {1, 3}
    assert len({(one.is_killed, one.starts_first) for one in outages}) == 4
    for trait in ("has_unclean_topic", "has_min_isr_topic", "is_backup_early", "loses_broker", "outage"):
        assert {bool(getattr(one, trait)) for one in deck} == {True, False}, trait


def test_seeds_repeat_their_disaster_and_differ_from_each_other() -> None:
    texts = [draw(seed).text() for seed in range(3 * DECK)]

    assert texts == [draw(seed).text() for seed in range(3 * DECK)]
    assert len(set(texts)) == len(texts)


def test_draw_makes_only_disasters_that_can_be_played() -> None:
    for drawn in map(draw, range(20 * DECK)):
        events = [*drawn.events, *(drawn.outage.events if drawn.outage else ())]
        assert len(set(events)) == len(events)
        if Event.ADDED_BROKER in events:
            assert drawn.brokers == (1, 2)
        if Event.OTHER_LOG_DIR in events:
            assert drawn.log_dirs == 2
        if drawn.runbook is Runbook.CONTROLLER_BEHIND:
            assert drawn.controllers == 3
