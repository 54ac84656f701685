"""Loads and test-runs a user's consensus simulation for `quorate lab --scenario`: a Python file with a function
`scenario(run)`, or with a whole `LESSON`.
"""

import contextlib
import inspect
import os
import pathlib
import re
import runpy
import shlex
import traceback
from typing import Any

import attrs

from quorate.lab.lesson import Lesson, Step
from quorate.lab.lessons.raft import GLOSSARY, ROLES
from quorate.lab.model import LabError
from quorate.lab.models.raft import Raft
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.errors import InvariantViolated


def load_scenario(path: pathlib.Path) -> Lesson:
    """Loads a scenario and runs every step once, so that a mistake is reported with its line before a page opens."""
    try:
        lesson = _lesson(path, runpy.run_path(str(path)))
        for step in lesson.steps:
            with contextlib.suppress(InvariantViolated):  # a finding, which the page shows
                step.play()
    except Exception as error:
        frames = traceback.walk_tb(error.__traceback__)
        lines = [line for frame, line in frames if frame.f_code.co_filename == str(path)]
        raise WrongUsage(
            "The scenario cannot be run.",
            where=f"{path}, line {lines[-1]}" if lines else str(path),
            why=str(error) if isinstance(error, LabError) else f"{type(error).__name__}: {error}",
            remedy="correct the file, which is Python in UTF-8; docs/lab.md has an example",
        ) from error
    return attrs.evolve(lesson, command=f"{lesson.command} --scenario {shlex.quote(os.path.relpath(path))}")


def _lesson(path: pathlib.Path, names: dict[str, Any]) -> Lesson:
    if isinstance(lesson := names.get("LESSON"), Lesson):
        if not re.fullmatch(r"[a-z0-9_-]+", lesson.name) or not lesson.steps:
            raise LabError("A lesson needs a step, and a name of lower-case letters, digits and hyphens.")
        return lesson
    if not inspect.isfunction(script := names.get("scenario")):
        raise LabError("It defines neither a function scenario(run) nor a LESSON.")
    step = Step(
        title=path.name,
        text=inspect.getdoc(script) or "",
        model=lambda seed, _: Raft(seed, names.get("OPTIONS", {})),
        script=script,
        seed=int(names.get("SEED", 1)),
        transitions=ROLES,
    )
    return Lesson(
        name="scenario",
        title=path.stem,
        question=names["__doc__"] or "Your scenario",
        steps=(step,),
        words=GLOSSARY,
    )
