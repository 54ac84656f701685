"""Which ensemble replaces which, by their cluster ids."""

import itertools
import random

import pytest

from quorate.zookeeper.lineage import is_successor, replaces, successor_id

FIRST, UNRELATED = "ESTMZIqiy3EHCA8-Rz6otg", "q1Sh-9_ISia_zwGINzRvyQ"
NOW_MS = 1_800_000_000_000


@pytest.mark.parametrize("step_ms", [1000, 0, -(10**9)])
def test_successor_replaces_all_its_ancestors_whatever_the_clock_says(step_ms: int) -> None:
    chain, rng = [FIRST], random.Random(1)
    for step in range(3):
        chain.append(successor_id(chain[-1], NOW_MS + step * step_ms, rng))

    for one, other in itertools.product(range(4), repeat=2):
        assert replaces(chain[one], chain[other]) is (one > other)
    assert [is_successor(one) for one in chain] == [False, True, True, True]


def test_later_restore_of_one_backup_replaces_the_earlier_one_and_simultaneous_ones_differ() -> None:
    rng = random.Random(1)
    early, simultaneous, late = (successor_id(FIRST, NOW_MS + delay_ms, rng) for delay_ms in (0, 0, 1000))

    assert (replaces(late, early), replaces(early, late)) == (True, False)
    assert (early == simultaneous, replaces(early, simultaneous), replaces(simultaneous, early)) == (
        False,
        False,
        False,
    )


@pytest.mark.parametrize("source", [UNRELATED, "", "not an id"])
def test_successor_of_another_or_an_unknown_ensemble_replaces_nothing(source: str) -> None:
    rng = random.Random(1)
    others = [FIRST, successor_id(FIRST, NOW_MS, rng), successor_id("", NOW_MS, rng), "", "ü" * 22]
    stranger = successor_id(source, NOW_MS + 1000, rng)

    assert is_successor(stranger)
    assert not any(replaces(stranger, one) or replaces(one, stranger) for one in others)


def test_id_of_a_successor_keeps_its_stored_form() -> None:
    assert successor_id(FIRST, NOW_MS, random.Random(1)) == "ESTMZIoEMOI0ALFlIjHMCg"
