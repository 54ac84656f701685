"""Runs a saved lab state (lesson, seed and clicks) from time 0 and records its frames for the page.

Nothing is kept between two replays.
"""

from collections.abc import Sequence
from typing import Any, Final

import attrs

from quorate.lab.lesson import Lesson, Step
from quorate.lab.model import Click, LabError, Model
from quorate.lab.run import MAX_RUN_MS, Run
from quorate.lab.scene import Outcome, Scene
from quorate.lab.state import VERSION, State
from quorate.metadata.errors import InvariantViolated
from quorate.sim.recording import Pool

_AHEAD_MS: Final = 8_000
"""How far a run without a script is recorded beyond the moment that the reader sees."""


class _Frames:
    """The scenes of a run. Nodes, logs, entries and tables that repeat are stored once."""

    def __init__(self, model: Model) -> None:
        self.run = Run(model, self.record)
        self._last: tuple[Scene, Outcome] | None = None
        self._frames: dict[int, dict[str, Any]] = {}
        self._nodes, self._tables = Pool(), Pool()
        self.record()

    def record(self) -> None:
        scene, outcome, now_ms = self.run.model.scene(), self.run.outcome(), self.run.now_ms
        if (scene, outcome) != self._last:
            self._last = scene, outcome
            self._frames[now_ms] = _fields(scene) | {
                "at_ms": now_ms,
                "outcome": _fields(outcome),
                "nodes": [self._nodes.index(node) for node in scene.nodes],
                "tables": [self._tables.index(table) for table in scene.tables],
            }

    def document(self) -> dict[str, Any]:
        logs, entries = Pool(), Pool()
        return {
            "frames": list(self._frames.values()),
            "nodes": [_fields(node) | {"log": logs.index(node.log)} for node in self._nodes.values],
            "logs": [log and [entries.index(entry) for entry in log] for log in logs.values],
            "entries": [_fields(entry) for entry in entries.values],
            "tables": [_fields(table) for table in self._tables.values],
        }


def _fields(value: attrs.AttrsInstance) -> dict[str, Any]:
    return attrs.asdict(value, recurse=False)


def outline(lesson: Lesson) -> dict[str, Any]:
    """A lesson's texts and sliders."""
    return attrs.asdict(lesson, filter=lambda field, value: not callable(value))


def find_step(lessons: Sequence[Lesson], state: State) -> Step:
    """Returns the step that a state refers to, after validating the state's options."""
    by_name = {lesson.name: lesson for lesson in lessons}
    if state.lesson not in by_name:
        raise LabError(f"There is no lesson {state.lesson[:40]!r}. The lessons are: {', '.join(by_name)}.")
    steps = by_name[state.lesson].steps
    if not 1 <= state.step <= len(steps):
        raise LabError(f"The lesson {state.lesson} has steps 1 to {len(steps)}, not {state.step}.")
    step = steps[state.step - 1]
    allowed = {slider.name: slider.values for slider in step.sliders}
    for name, value in state.options.items():
        if name not in allowed:
            raise LabError(f"This step has no option {name[:40]!r}.")
        if value not in allowed[name]:
            raise LabError(f"The option {name} is one of {', '.join(map(str, allowed[name]))}, not {value}.")
    return step


def version_notice(state: State) -> str:
    if state.version == VERSION:
        return ""
    return f"This state comes from Quorate {state.version[:20]}, and this is {VERSION}: the run may differ."


def replay(lessons: Sequence[Lesson], state: State) -> dict[str, Any]:
    """Runs the state and returns its frames, messages and captions as a JSON document."""
    step = find_step(lessons, state)
    seed, options = step.seed if state.seed is None else state.seed, step.defaults | state.options
    scripted = Run(step.model(seed, options))
    notices = [version_notice(state), _record_script(step, scripted)]
    # From here on the run is this release's, also for those with whom the reader shares it.
    state = attrs.evolve(state, seed=seed, options=options, version=VERSION)
    takeover_ms = state.clicks[0].at_ms if state.clicks else MAX_RUN_MS
    clicks = [*(click for click in scripted.clicks if click.at_ms <= takeover_ms), *state.clicks]
    is_scripted = not state.clicks and state.at_ms <= scripted.now_ms
    seen_ms = max([state.at_ms, *(click.at_ms for click in state.clicks)])
    end_ms = scripted.now_ms if is_scripted else min(seen_ms + _AHEAD_MS, MAX_RUN_MS)
    model = step.model(seed, options)
    frames = _Frames(model)
    violation = _perform(frames.run, clicks, end_ms)
    frames.record()
    return frames.document() | {
        "state": state.document(),
        "text": state.text(),
        "notice": " ".join(filter(None, notices)),
        "violation": violation,
        "scripted": is_scripted,
        "begin_ms": min(scripted.begin_ms, takeover_ms),
        "script_end_ms": scripted.now_ms,
        "end_ms": model.schedule.now_ms,
        "can_continue": violation is None and end_ms < MAX_RUN_MS,
        "captions": [{"at_ms": at, "text": text} for at, text in scripted.captions if at <= takeover_ms],
        "clicks": [_fields(click) for click in clicks],
        "messages": [_fields(message) for message in model.messages],
        "lines": [_fields(line) for line in model.lines],
        "actions": [_fields(offer) for offer in model.actions],
        "measured": [_fields(table) for table in step.tables(seed, options)] if step.tables else [],
        "names": {"logs": model.log_title, "epoch": model.epoch_name, "committed": model.committed_name},
    }


def _record_script(step: Step, run: Run[Model]) -> str:
    """Runs the script to learn its clicks. Returns a notice if it ends early."""
    try:
        step.script(run)
    except LabError as error:
        return f"With this seed and these options the script ends early. {error}"
    except InvariantViolated:
        pass  # the replay meets it again and reports it
    return ""


def _perform(run: Run[Model], clicks: Sequence[Click], end_ms: int) -> str | None:
    """Applies the clicks and runs until `end_ms`. Returns the violated invariant, if any."""
    try:
        for click in clicks:
            run.wait(click.at_ms - run.now_ms)
            run.click(click.action, *click.nodes, value=click.value)
        run.wait(end_ms - run.now_ms)
    except InvariantViolated as violated:
        return str(violated)
    return None
