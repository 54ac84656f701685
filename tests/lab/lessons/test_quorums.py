"""The statements of the lesson on quorums."""

import itertools
import random

import pytest

from quorate.lab.lessons.quorums import LESSON, seeds_with_old_read
from quorate.lab.model import LabError
from quorate.lab.models.register import Register
from quorate.lab.protocols.process import Received
from quorate.lab.protocols.register import Client, Read, Replica, Versioned, Write
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import NodeId
from quorate.sim.options import generate_plain
from tests.lab.models.faults import Faults
from tests.lab.models.mutation import mutated

OVERLAP, SEARCH, CUT, CRASHES = LESSON.steps
CHOICES = [
    {"n": n, "w": w, "r": r} for n in (3, 4, 5) for w, r in itertools.product(range(1, n + 1), repeat=2)
]


def under_faults(seed: int, excess: int) -> Register:
    """With R + W = N + excess."""
    options = random.Random(seed).choice([one for one in CHOICES if one["r"] + one["w"] == one["n"] + excess])
    model = Register(seed, options, generate_plain(seed))
    faults = Faults(model)
    faults.every(100, lambda: faults.request("write", "writer"))
    faults.every(100, lambda: faults.request("read", "reader"))
    faults.run(events=100)
    return model


def test_the_search_finds_an_old_read_for_every_choice_without_overlap() -> None:
    for options in CHOICES:
        if options["r"] + options["w"] <= options["n"]:
            model = SEARCH.play(**options).model
            assert (model.results[-1].content.value, model.scene().tone) == ("old", "bad"), options


@pytest.mark.slow
def test_majorities_read_no_old_value_in_1000_runs_of_the_lesson() -> None:
    assert list(seeds_with_old_read(0, {"n": 5, "w": 3, "r": 3}, 1000)) == []
    assert OVERLAP.play().model.results[-1].content.value == "new"


@pytest.mark.slow
def test_overlapping_quorums_read_no_old_value_in_1000_runs_with_faults() -> None:
    reads = 0
    for seed in range(1000):
        model = under_faults(seed, excess=1)
        assert model.old_reads == []
        reads += sum(isinstance(one.request, Read) and one.content is not None for one in model.results)
    assert reads > 2000
    assert any(under_faults(seed, excess=0).old_reads for seed in range(1000))


def test_behind_a_cut_a_read_is_old_or_fails() -> None:
    assert CUT.play().model.results[-1].content.value == "old"
    assert CUT.play(w=3, r=3).model.results[-1].content is None


def test_behind_a_cut_overlapping_quorums_fail_and_the_last_caption_says_which() -> None:
    for options in CHOICES:
        run = CUT.play(**options)
        write, read = (result.content is not None for result in run.model.results[-2:])
        assert not (write and read and run.model.overlaps), options
        assert ("the write has failed" in run.captions[-1][1]) == (read and not write), options


@pytest.mark.parametrize(
    ("w", "r", "shares"), [(3, 3, ("99.144%", "99.144%")), (5, 1, ("59.049%", "99.999%"))]
)
def test_the_availability_table_matches_the_quorum_sizes(w: int, r: int, shares: tuple[str, str]) -> None:
    (table,) = CRASHES.tables(1, CRASHES.defaults | {"w": w, "r": r})

    assert [row[2] for row in table.rows[:-1]] == ["work"] * (6 - w) + ["fail"] * w
    assert table.rows[-1][2:] == shares


def test_the_challenge_reads_a_failed_write_and_then_the_value_before() -> None:
    run = CRASHES.play()
    for clicks in (["restart n1"], ["restart n2", "restart n3", "crash n4", "crash n5"]):
        for click in (*clicks, "read reader"):
            run.click(*click.split())
        run.wait(500)

    assert [one.content.value for one in run.model.results[-2:]] == ["C", "B"]


def test_a_quorum_above_n_is_explained() -> None:
    with pytest.raises(LabError, match="cannot wait for 5 of 3 replicas"):
        OVERLAP.play(n=3, w=5)


def test_a_reader_that_takes_the_lowest_version_breaks_the_lesson() -> None:
    with mutated(Client.step, "max(", "min("), pytest.raises(InvariantViolated, match="returns old"):
        OVERLAP.play()


def test_a_late_write_does_not_replace_a_newer_one() -> None:
    replica = Replica([Versioned(2, "new")])
    effects = replica.step(Received(NodeId(6), Write(1, Versioned(1, "old"))), 0)

    assert (replica.content.value, effects.store) == ("new", [])


def test_a_replica_that_skips_its_disk_is_caught() -> None:
    with mutated(Replica.step, "effects.store.append(content)", "pass"), pytest.raises(InvariantViolated):
        all(under_faults(seed, excess=1) for seed in range(1000))
