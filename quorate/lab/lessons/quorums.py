"""Defines the lab lesson on read and write quorums. A value has N replicas, a write waits for W and a read for R of
them. The steps show how these numbers affect stale reads and availability.
"""

import math
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.lab.lesson import Lesson, Slider, Step
from quorate.lab.model import Options
from quorate.lab.models.cluster import CALM
from quorate.lab.models.register import Register
from quorate.lab.protocols.register import Result
from quorate.lab.run import Run
from quorate.lab.scene import Table

UNEVEN: Final = attrs.evolve(CALM, slow_links=0.5, slow_link_ms=(50, 600))
SEEDS_TO_SEARCH: Final = 200


def _write_or_read(run: Run[Register], value: str = "") -> Result:
    """Writes the value, or reads if there is none."""
    result_count = len(run.model.results)
    run.click(*(("write", "writer") if value else ("read", "reader")), value=value)
    run.until(lambda: len(run.model.results) > result_count)
    return run.model.results[-1]


def _prepare(run: Run[Register]) -> None:
    _write_or_read(run, "old")
    run.wait(800)
    run.begin()


def write_then_read(run: Run[Register]) -> None:
    model = run.model
    _prepare(run)
    run.caption('All replicas hold "old". The writer sends "new" to all of them, but some links are slow.')
    write = _write_or_read(run, "new")
    run.caption(
        f"The write is acknowledged: {model.responders(write)} responded. Only now does the reader ask."
    )
    read = _write_or_read(run)
    shared = ", ".join(f"n{replica}" for replica in read.replicas if replica in write.replicas)
    if model.old_reads:
        outcome = 'The write had not arrived there, so the read returns "old".'
    elif shared:
        outcome = (
            f'{shared} responded to the writer too. The highest version wins, so the read returns "new".'
        )
    else:
        outcome = 'The read returns "new" by luck: no replica is in both quorums.'
    run.caption(f"The reader has heard {model.responders(read)}. {outcome}")
    run.wait(700)


def _model_with_slow_links(seed: int, options: Options) -> Register:
    return Register(seed, options, UNEVEN)


def seeds_with_old_read(first: int, options: Options, count: int = SEEDS_TO_SEARCH) -> Iterator[int]:
    for seed in range(first, first + count):
        run = Run(_model_with_slow_links(seed, options))
        run.model.narrates = False
        write_then_read(run)
        if run.model.old_reads:
            yield seed


def _model_with_old_read(seed: int, options: Options) -> Register:
    return _model_with_slow_links(next(seeds_with_old_read(seed, options), seed), options)


def _search(seed: int, options: Options) -> list[Table]:
    seeds = list(seeds_with_old_read(seed, options))
    row = (str(SEEDS_TO_SEARCH), str(len(seeds)), f"seed {seeds[0] if seeds else seed}")
    columns = ("Runs tried", "Runs with an old read", "Shown here")
    return [Table("The search", columns, (row,), "Each seed makes other links slow.")]


def _cut(run: Run[Register]) -> None:
    model = run.model
    _prepare(run)
    side = [f"n{index + 1}" for index in range(model.n // 2 + 1, model.n)]
    run.click("cut", "reader", *side)
    run.caption(f"A cut leaves the reader with {len(side)} of the replicas, and the writer with the others.")
    write = _write_or_read(run, "new")
    run.caption(f"The writer needs {model.w}: the write {'is acknowledged' if write.content else 'fails'}.")
    read = _write_or_read(run)
    if read.content is None:
        run.caption(f"The reader cannot reach {model.r} replicas. It fails, and so it returns nothing wrong.")
    elif write.content is None:
        run.caption(
            f'The reader needs only {model.r}, and gets "{read.content.value}". That is not an old read: the write '
            "has failed, so this is still the last acknowledged value."
        )
    else:
        run.caption(
            f'The reader needs only {model.r}. It gets "{read.content.value}" for as long as the cut lasts.'
        )
    run.wait(500)


def _crashes(run: Run[Register]) -> None:
    model = run.model
    _prepare(run)
    run.caption("After each crash, the writer and the reader try once. They give up after two seconds.")
    for down in range(1, model.n + 1):
        run.click("crash", f"n{down}")
        write, read = _write_or_read(run, "ABCDE"[down - 1]), _write_or_read(run)
        run.caption(
            f"With {model.n - down} of {model.n} replicas up, the write {'works' if write.content else 'fails'} "
            f"and the read {'works' if read.content else 'fails'}."
        )
        run.wait(300)
        if write.content is None and read.content is None:
            return


def _availability(seed: int, options: Options) -> list[Table]:
    n, chance = options["n"], options["down"] / 100
    rows: list[tuple[str, ...]] = []
    available = [0.0, 0.0]
    for down in range(n + 1):
        run = Run(Register(seed, options))
        for index in range(down):
            run.click("crash", f"n{index + 1}")
        works = [_write_or_read(run, value).content is not None for value in ("x", "")]
        share = math.comb(n, down) * chance**down * (1 - chance) ** (n - down)
        available = [total + share * succeeded for total, succeeded in zip(available, works, strict=True)]
        rows.append((str(down), _percent(share), *("work" if succeeded else "fail" for succeeded in works)))
    rows.append(("Available", "", *map(_percent, available)))
    note = "Each row is a run. The shares assume that replicas fail independently."
    return [Table("Availability", ("Replicas down", "Share of time", "Writes", "Reads"), tuple(rows), note)]


def _percent(share: float) -> str:
    text = f"{share:.3%}"
    return {"0.000%": "< 0.001%", "100.000%": "> 99.999%"}.get(text, text)


def _sliders(quorum: int) -> tuple[Slider, ...]:
    return (
        Slider("n", "N, replicas", (3, 4, 5), 5),
        Slider("w", "W, responses for a write", (1, 2, 3, 4, 5), quorum),
        Slider("r", "R, responses for a read", (1, 2, 3, 4, 5), quorum),
    )


LESSON: Final = Lesson(
    name="quorums",
    title="Quorums",
    question="A value lives on five replicas. How many must respond so that a read finds the last write?",
    steps=(
        Step(
            title="Quorums that overlap",
            text="There is no leader here. The writer sends a value and its version to all N replicas, and "
            "waits for W responses. The reader asks all, waits for R responses, and takes the highest "
            "version.\n\n"
            "Two groups of three among five must share a replica. That holds whenever R + W > N.",
            model=_model_with_slow_links,
            script=write_then_read,
            sliders=_sliders(3),
        ),
        Step(
            title="Search for an old read",
            text="With W = R = 1 a client waits only for the fastest replica. That often goes well, so the "
            "lab tries many networks and replays the first in which a read misses an acknowledged "
            "write.",
            task="Raise W and R one at a time. Old reads become rare, and they stop when R + W > N.",
            model=_model_with_old_read,
            script=write_then_read,
            sliders=_sliders(1),
            tables=_search,
        ),
        Step(
            title="An old value or an error",
            text="A cut separates the reader from every replica that has the new value. No protocol can "
            "return that value now. Small quorums return the old value. With overlapping quorums, "
            "the write or the read fails with an error.",
            task="Watch it with W = R = 1, and then set both to 3.",
            model=Register,
            script=_cut,
            sliders=_sliders(1),
        ),
        Step(
            title="The price is availability",
            text="The replicas crash one after another. Writes work while W replicas are up, and reads "
            "while R are up. So W = R = 3 survives two crashes, and W = R = 1 survives four.",
            task="W = 5 with R = 1 overlaps too. See in the table what it costs the writer.",
            model=Register,
            script=_crashes,
            sliders=(*_sliders(3), Slider("down", "Each replica's downtime", (1, 5, 10, 20, 50), 10, "%")),
            tables=_availability,
        ),
    ),
    answer="Any W and R with R + W > N. Then a read returns the last acknowledged write or a newer "
    "one. Majorities for both survive the most crashes. This is still less than consensus: a "
    "failed write may be read later, or never.",
    challenge="With N = 5 and W = R = 3 the last write failed, but two replicas stored it. "
    "Restart n1 and read. Then restart n2 "
    "and n3, crash n4 and n5, and read again. Why does the value go back?",
    words=(
        ("replica", "A node that stores a copy of the value."),
        ("quorum", "The replicas whose responses a client waits for."),
        ("old read", "A read that misses a write that was acknowledged before the read began."),
    ),
)
