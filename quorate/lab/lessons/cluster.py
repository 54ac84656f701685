"""Defines the lab's free-play lesson: a simulated Raft cluster in which the user writes values and injects faults
by hand.
"""

from typing import Final

from quorate.lab.lesson import Lesson, Slider, Step
from quorate.lab.lessons.raft import GLOSSARY, ROLES
from quorate.lab.models.raft import Raft

LESSON: Final = Lesson(
    name="cluster",
    title="An empty cluster",
    question="Can you make it lose an acknowledged write?",
    steps=(
        Step(
            title="Your turn",
            text="The lab checks Raft's invariants after every event and stops if one is broken.",
            task="Click a node to write a value, or to crash, freeze or restart it. Drag a line through the picture "
            "to cut the network.",
            model=lambda seed, options: Raft(seed, {**options, "calm_elections": 1}),
            script=lambda run: run.wait(8000),
            sliders=(
                Slider("voters", "Voters", tuple(range(1, 8)), 5),
                Slider("observers", "Observers", (0, 1, 2), 0),
            ),
            transitions=ROLES,
        ),
    ),
    words=GLOSSARY,
)
