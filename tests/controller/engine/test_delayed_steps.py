"""The limits in time and count of what `DelayedSteps` remembers."""

import pytest

from quorate.controller.handlers.delayed_steps import DelayedSteps
from quorate.controller.handlers.replaced_leaders import MEMORY_MS
from quorate.metadata.image.topics import TopicsImage
from tests.controller.engine.guarded_cluster import Cluster


@pytest.mark.parametrize(("duration_ms", "is_long"), [(499, False), (500, True)])
def test_a_hold_of_half_a_second_is_long(duration_ms, is_long):
    steps = DelayedSteps()
    steps.note_end_of_hold(1, 0, duration_ms)

    assert steps.is_after_long_hold(1) == is_long


def test_a_short_hold_directly_after_a_long_one_counts_as_long():
    steps = DelayedSteps()
    steps.note_end_of_hold(1, 0, 2_000)
    steps.note_end_of_hold(1, 2_000, 2_010)

    assert steps.is_after_long_hold(1)


def test_the_hold_of_a_broker_that_never_returns_is_forgotten_after_an_hour():
    steps = DelayedSteps()
    steps.note_end_of_hold(1, 0, 0)
    steps.note_contact(2, MEMORY_MS)

    assert not steps


def test_a_partition_that_is_overtaken_again_does_not_keep_older_ones_in_memory():
    steps = DelayedSteps()
    for index, now_ms in [(0, 0), (1, 0), (0, 1)]:
        steps.note_overtaken((b"t", index), 1, now_ms, offset=0)
    steps.expire_overtaken(TopicsImage.EMPTY, MEMORY_MS)

    assert [steps.overtaken_leader((b"t", index)) for index in (0, 1)] == [1, None]


def test_a_heartbeat_forgets_a_bounded_number_of_shrinks():
    steps, keys = DelayedSteps(), [(b"t", index) for index in range(600)]
    for key in keys:
        steps.note_overtaken(key, 1, 0, offset=0)

    steps.expire_overtaken(TopicsImage.EMPTY, MEMORY_MS)

    assert sum(steps.overtaken_leader(key) is not None for key in keys) == 100


def reported(*reports):
    """Returns the steps and the key of a shrink that offset 7 has overtaken, after these heartbeats of broker 2."""
    steps, key = DelayedSteps(), (b"t", 0)
    steps.note_overtaken(key, 1, 0, offset=7)
    for now_ms, offset in reports:
        steps.note_loaded_offset(2, offset, now_ms)
    return steps, key


@pytest.mark.parametrize(
    ("reports", "is_unrepeated"),
    [
        ([(0, 7), (59_999, 7)], True),
        ([(0, 7), (60_000, 7)], False),
        ([(0, 6), (60_000, 7)], True),
        ([(0, 6), (1_000, 7), (61_000, 7)], False),
        ([(0, 6), (999, 7), (61_000, 7)], True),
    ],
)
def test_a_leader_has_a_minute_from_its_report_of_the_change(reports, is_unrepeated):
    steps, key = reported(*reports)

    assert (steps.is_unrepeated(key, 2), steps.is_unrepeated(key, 3)) == (is_unrepeated, True)


def test_frequent_heartbeats_take_bounded_memory_which_is_freed_with_the_last_shrink():
    steps, _ = reported(*[(now_ms, now_ms) for now_ms in range(0, 200_000, 10)])
    assert len(steps._reports[2]) == 60

    steps.expire_overtaken(TopicsImage.EMPTY, MEMORY_MS)
    steps.note_loaded_offset(3, 0, MEMORY_MS)

    assert (steps._reports, steps._old_offsets) == ({}, {})


def test_a_shrink_whose_hour_starts_again_does_not_keep_later_ones_in_memory():
    topics = Cluster().node.controller.newest_image.topics
    steps, keys = DelayedSteps(), [(topics.by_name("t").key, 0), (b"deleted", 0)]
    for now_ms, key in enumerate(keys):
        steps.note_overtaken(key, 1, now_ms, offset=7)

    for now_ms in (MEMORY_MS, MEMORY_MS + 1):
        steps.expire_overtaken(topics, now_ms)

    assert [*map(steps.overtaken_leader, keys)] == [1, None]


@pytest.mark.parametrize("kinds", [(True, True), (True, False), (False, True)])
def test_a_replacement_does_not_hide_that_another_change_has_overtaken_a_shrink(kinds):
    steps, key = DelayedSteps(), (b"t", 0)
    for is_replacement in kinds:
        steps.note_overtaken(key, 1, 0, offset=7, is_replacement=is_replacement)

    steps.note_last_member(key, 1)

    assert steps.overtaken_leader(key) == (None if all(kinds) else 1)


def test_a_later_election_does_not_keep_other_partitions_from_expiring():
    steps, first, second = DelayedSteps(), (b"t", 0), (b"t", 1)
    for key, now_ms in ((first, 0), (second, 0), (first, 1)):
        steps.note_election(key, now_ms, offset=7, differs=True)

    steps.expire_overtaken(TopicsImage.EMPTY, MEMORY_MS)

    assert [steps.was_passed_over(key) for key in (first, second)] == [True, False]
