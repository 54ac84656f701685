"""Defines `Model`, the base class of the simulated systems that the lab's web page shows, and the user's actions on
them, such as writes, crashes and network partitions.
"""

import abc
import random
from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.lab.scene import Line, Message, MessageKind, Outcome, Scene, Status, Tone
from quorate.sim.schedule import Schedule

Options = Mapping[str, int]


class LabError(Exception):
    """Raised when a saved state, a click or a scenario cannot be run. The message says why and what to do."""


@attrs.frozen
class Action:
    """A button of the page."""

    name: str
    label: str
    when: tuple[Status, ...] = ()
    """The node states in which the action applies. If empty, it applies to the whole system."""
    only: tuple[str, ...] = ()
    """The nodes that offer it. Empty: all."""
    takes_text: bool = False
    choices: tuple[str, ...] = ()
    """The values of a setting. The first is in force at the start."""
    fact: str = ""
    """For a switch, the label of the node's fact that says what is in force. The button shows its value."""


CRASH: Final = Action("crash", "Crash", when=("up", "paused"))
RESTART: Final = Action("restart", "Restart", when=("down",))
PAUSE: Final = Action("pause", "Freeze", when=("up",))
RESUME: Final = Action("resume", "Wake", when=("paused",))
WRITE: Final = Action("write", "Write", when=("up",), takes_text=True)
READ: Final = Action("read", "Read", when=("up",))
CUT: Final = Action("cut", "Cut off")
"""Partitions the network, with the nodes of the click on one side. It replaces any earlier partition."""
HEAL: Final = Action("heal", "Heal the cut")
LOSS: Final = Action("loss", "Lost messages, %", choices=("0", "10", "30", "60"))
DELAY: Final = Action("delay", "Extra delay, ms", choices=("0", "100", "300", "1000"))
FAULTS: Final = (CRASH, RESTART, PAUSE, RESUME, CUT, HEAL, LOSS, DELAY)


@attrs.frozen
class Click:
    """An action, applied after all events of its millisecond."""

    at_ms: int
    action: str
    nodes: tuple[str, ...] = ()
    value: str = ""

    @property
    def node(self) -> str:
        return self.nodes[0]

    def outcome(self, response: str, tone: Tone = "plain") -> Outcome:
        """Returns the outcome that shows `response` to the reader who made this request."""
        request = f"{self.action.replace('-', ' ')} {self.value}".strip()
        return Outcome(f"Your {request} at {self.node}: {response}.", tone)


class Model(abc.ABC):
    """A simulated system whose whole run is determined by its seed, its options and the clicks.

    It schedules its events on `schedule`, and raises `InvariantViolated` when one of its invariants is broken.
    """

    actions: tuple[Action, ...] = FAULTS
    log_title = "Logs"
    epoch_name = "epoch"
    """The name of the number in the corner of a log entry."""
    committed_name = "committed"

    def __init__(self, seed: int, schedule: Schedule | None = None) -> None:
        self.rng = random.Random(seed)
        self.schedule = Schedule(self.rng, shuffle_ties=False) if schedule is None else schedule
        self.messages: list[Message] = []
        self.lines: list[Line] = []

    @abc.abstractmethod
    def apply(self, click: Click) -> None:
        """Carries out a click, which has been checked against `actions` and the scene."""

    @abc.abstractmethod
    def scene(self) -> Scene:
        """Returns the current state for the page to draw. The call must not change the run."""

    def follow(self, click: Click) -> Callable[[], Outcome]:
        """Returns a function that reports the click's outcome at any later time. Called just before `apply`.

        By default that is the first line of narration after it. A model adds the responses to its clients' requests.
        """
        first = len(self.lines)

        def first_narration_line() -> Outcome:
            sentences = (
                f"{line.node} {line.text}".strip(" .") + "." for line in self.lines[first : first + 1]
            )
            return Outcome("".join(sentences))

        return first_narration_line

    def say(self, node: str, text: str, tone: Tone = "plain") -> None:
        """Adds a line to the narration."""
        self.lines.append(Line(self.schedule.now_ms, node, text, tone))

    def show_message(
        self, source: str, target: str, label: str, kind: MessageKind, arrives_ms: int, *, lost: bool = False
    ) -> Message:
        message = Message(source, target, label, kind, self.schedule.now_ms, arrives_ms, lost)
        self.messages.append(message)
        return message
