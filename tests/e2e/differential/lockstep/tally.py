"""Counts what histories have done and found. The tallies of several histories and runs add up."""

import json
import pathlib
from collections import Counter
from collections.abc import Sequence

import attrs

from tests.e2e.differential.comparison import Difference, Event
from tests.e2e.differential.documented import rows_of
from tests.e2e.differential.effects import effects_of
from tests.e2e.differential.lockstep.decision import State


@attrs.define
class Tally:
    seeds: list[int] = attrs.Factory(list)
    counts: Counter[str] = attrs.field(factory=Counter, converter=Counter)
    levels: Counter[str] = attrs.field(factory=Counter, converter=Counter)
    """The histories by their first metadata.version."""
    rows: Counter[str] = attrs.field(factory=Counter, converter=Counter)
    """The explained differences, by the rows of the manual and the effect."""
    unexplained: Counter[str] = attrs.field(factory=Counter, converter=Counter)
    """The others, by event and effect."""
    examples: list[str] = attrs.Factory(list)
    """The first unexplained difference of each kind in each history."""

    def begin_history(self, seed: int, level: int, *, is_mixed: bool) -> None:
        self.seeds.append(seed)
        self.levels[str(level)] += 1
        self.counts["histories in a mixed quorum"] += is_mixed

    def note_step(self, event: Event, before: State, after: State, differences: Sequence[Difference]) -> None:
        self.counts["steps"] += 1
        if after is not before:
            old = before.partitions
            self.counts["steps with records"] += 1
            self.counts["partition changes"] += sum(
                old.get(key) != new for key, new in after.partitions.items()
            )
        for difference in differences:
            effects = ", ".join(sorted(effect.value for effect in effects_of(difference)))
            if rows := rows_of(difference):
                self.rows[f"{'; '.join(rows)}: {effects}"] += 1
            else:
                self.note_unexplained(f"{event.name}: {effects}", str(difference))

    def note_unexplained(self, kind: str, text: str) -> None:
        self.unexplained[kind] += 1
        if self.unexplained[kind] == 1:
            self.examples.append(f"seed {self.seeds[-1]}, {kind}\n    {text}")

    def add(self, other: Tally) -> None:
        self.seeds += other.seeds
        self.examples += other.examples
        for name in ("counts", "levels", "rows", "unexplained"):
            getattr(self, name).update(getattr(other, name))

    def as_line(self) -> str:
        return json.dumps(attrs.asdict(self, recurse=False)) + "\n"

    def __str__(self) -> str:
        lines = [*self.examples]
        for title, counts in (
            ("explained", self.rows),
            ("unexplained", self.unexplained),
            ("done", self.counts),
        ):
            lines += [f"{count:9,} {title}: {name}" for name, count in sorted(counts.items())]
        summary = (
            f"{len(self.seeds):,} histories at {len(self.levels)} levels: {self.counts['steps']:,} steps, "
            f"{self.rows.total():,} explained and {self.unexplained.total():,} unexplained differences"
        )
        return "\n".join([*lines, summary])


def add_up(results: pathlib.Path) -> Tally:
    """Reads a file with a line for each history. A seed that was repeated counts once, with its last result."""
    histories = [Tally(**json.loads(line)) for line in results.read_text().splitlines()]
    total = Tally()
    for history in {history.seeds[0]: history for history in histories}.values():
        total.add(history)
    return total
