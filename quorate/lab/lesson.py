"""Defines the data classes of a lesson in the lab, the interactive course on consensus. A lesson is a question and
a list of steps. Each step has an explanation, sliders for its options, and a script that drives a simulated
cluster.
"""

from collections.abc import Callable, Sequence
from typing import Any

import attrs

from quorate.lab.model import Model, Options
from quorate.lab.run import Run
from quorate.lab.scene import Table


@attrs.frozen
class Slider:
    """An option of a step. Moving it starts the step again."""

    name: str
    label: str
    values: tuple[int, ...]
    default: int
    unit: str = ""
    names: tuple[str, ...] = ()
    """A word for each value, shown instead of the number."""


@attrs.frozen(kw_only=True)
class Step:
    """One run with its explanation. Every step starts a new model at time 0."""

    title: str
    text: str
    """The explanation. An empty line separates paragraphs."""
    task: str = ""
    """What the reader is asked to click or move. An exported page first says how to start the lab."""
    model: Callable[[int, Options], Model]
    script: Callable[[Run[Any]], None]
    """Drives the run. It may read the model, but changes it only through `Run.click`, which the page replays."""
    seed: int = 1
    sliders: tuple[Slider, ...] = ()
    tables: Callable[[int, Options], Sequence[Table]] | None = None
    """Measurements that do not change while the run plays, from the seed and the options."""
    transitions: tuple[tuple[str, str, str], ...] = ()
    """Role, reason, next role. The page draws them as a diagram, with each node in its present role."""
    speed: float = 1.0
    """Simulated time for each unit of real time. The page slows down further while messages travel."""

    @property
    def defaults(self) -> dict[str, int]:
        return {slider.name: slider.default for slider in self.sliders}

    def play(self, seed: int | None = None, **options: int) -> Run[Any]:
        """Runs the script to its end."""
        run = Run(self.model(self.seed if seed is None else seed, self.defaults | options))
        self.script(run)
        return run


@attrs.frozen(kw_only=True)
class Lesson:
    """A question and the steps that answer it. Each lesson is an entry of the lab's menu."""

    name: str
    """Lower-case words with hyphens, used in state texts and file names."""
    title: str
    question: str
    steps: tuple[Step, ...]
    answer: str = ""
    challenge: str = ""
    """Something to try on the last step."""
    words: tuple[tuple[str, str], ...] = ()
    """The lesson's glossary: each term with its definition."""
    command: str = "quorate lab"
    """The command that serves this lesson."""
