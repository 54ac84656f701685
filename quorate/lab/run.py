"""Defines `Run`, which drives one of the lab's simulated systems: it advances simulated time, validates and applies
user actions (clicks), and records captions. Lesson scripts, tests and the web page's replay use it.
"""

from collections.abc import Callable
from typing import Final

from quorate.lab.model import CUT, Action, Click, LabError, Model
from quorate.lab.scene import Outcome

MAX_RUN_MS: Final = 120_000
MAX_VALUE_LENGTH: Final = 24


class Run[M: Model]:
    """A model, with the clicks and captions that it has had so far."""

    def __init__(self, model: M, after_change: Callable[[], None] = lambda: None) -> None:
        self.model = model
        self.clicks: list[Click] = []
        self.captions: list[tuple[int, str]] = []
        self.begin_ms = self.now_ms
        self.outcome: Callable[[], Outcome] = lambda: Outcome("")
        """Reports the outcome of the latest click."""
        self._after_change = after_change

    @property
    def now_ms(self) -> int:
        return self.model.schedule.now_ms

    def wait(self, duration_ms: int) -> None:
        """Lets simulated time pass."""
        if type(duration_ms) is not int:
            raise LabError(
                f"Cannot wait {duration_ms!r}: give whole milliseconds, such as 500 for half a second."
            )
        schedule, end_ms = self.model.schedule, self.now_ms + duration_ms
        if not self.now_ms <= end_ms <= MAX_RUN_MS:
            raise LabError(f"Cannot wait {duration_ms} ms: a run goes forward and ends at {MAX_RUN_MS} ms.")
        while (due_ms := schedule.next_at()) is not None and due_ms <= end_ms:
            schedule.run_next()
            if schedule.next_at() != due_ms:
                self._after_change()
        schedule.now_ms = end_ms

    def until(self, condition: Callable[[], object], within_ms: int = 20_000) -> None:
        """Waits until the condition holds at the end of a millisecond."""
        began_ms = self.now_ms
        while not condition():
            due_ms = self.model.schedule.next_at()
            if due_ms is None or due_ms > began_ms + within_ms:
                raise LabError(
                    f"The script waited from {began_ms} ms, and its condition did not hold within {within_ms} ms."
                )
            self.wait(due_ms - self.now_ms)

    def click(self, action: str, *nodes: str, value: str = "") -> None:
        """Applies one of the model's actions now."""
        self.wait(0)
        click = Click(self.now_ms, action, nodes, value)
        offered = {offer.name: offer for offer in self.model.actions}
        if action not in offered:
            raise LabError(f"There is no action {action!r}. The actions are: {', '.join(offered)}.")
        self._check_nodes(offered[action], nodes)
        _check_value(offered[action], value)
        self.clicks.append(click)
        self.outcome = self.model.follow(click)
        self.model.apply(click)
        self._after_change()
        self.wait(0)

    def caption(self, text: str) -> None:
        """Explains this moment. The page holds the picture while the reader reads."""
        self.captions.append((self.now_ms, text))

    def begin(self) -> None:
        """Marks the moment at which the page starts playing. What came before is preparation."""
        self.begin_ms = self.now_ms

    def _check_nodes(self, action: Action, nodes: tuple[str, ...]) -> None:
        statuses = {node.name: node.status for node in self.model.scene().nodes}
        for name in nodes:
            if name not in statuses:
                raise LabError(f"There is no node {name!r}. The nodes are: {', '.join(statuses)}.")
        if action.name == CUT.name and not 0 < len(set(nodes)) < len(statuses):
            raise LabError("A cut needs at least one node on each side.")
        if not action.when:
            return
        if len(nodes) != 1 or (action.only and nodes[0] not in action.only):
            raise LabError(f"The action {action.name!r} takes one of: {', '.join(action.only or statuses)}.")
        if statuses[nodes[0]] not in action.when:
            raise LabError(f"The action {action.name!r} does not apply: {nodes[0]} is {statuses[nodes[0]]}.")


def _check_value(action: Action, value: str) -> None:
    if action.choices and value not in action.choices:
        raise LabError(f"The action {action.name!r} takes one of {action.choices}, not {value!r}.")
    if action.takes_text and not (
        isinstance(value, str) and 0 < len(value) <= MAX_VALUE_LENGTH and value.isprintable()  # type: ignore[redundant-expr]
    ):
        raise LabError(f"A value is a text of 1 to {MAX_VALUE_LENGTH} printable characters.")
