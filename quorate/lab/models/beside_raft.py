"""Defines the lab model that runs a Raft cluster beside a Multi-Paxos or primary-backup cluster for comparison.
Both share one simulated clock and the same network fault settings.
"""

import itertools
from collections.abc import Callable
from typing import Any, Final

import attrs

from quorate.lab.model import Click, Model, Options
from quorate.lab.models.raft import Raft
from quorate.lab.models.replicated_log import ReplicatedLog
from quorate.lab.run import Run
from quorate.lab.scene import Outcome, Scene

_POSITIONS: Final = ((0.18, 0.14), (0.01, 0.92), (0.35, 0.92), (0.82, 0.14), (0.65, 0.92), (0.99, 0.92))


class BesideRaft(Model):
    """A model with three nodes of `other` on the left and three Raft nodes on the right."""

    actions = ReplicatedLog.actions

    def __init__(
        self, seed: int, options: Options, other: type[ReplicatedLog[Any]], title: str, prefix: str
    ) -> None:
        self.raft = Raft(seed, {"voters": 3})
        super().__init__(seed, self.raft.schedule)
        self.other = other(seed, {**options, "nodes": 3}, self.raft.world.options, self.schedule, prefix)
        self.messages = self.other.messages = self.raft.messages
        self.lines = self.other.lines = self.raft.lines
        self._title = title
        sides = ([host.name for host in self.other.hosts], self.raft.voters)
        self._links = tuple(pair for names in sides for pair in itertools.combinations(names, 2))
        self._cut: tuple[str, ...] = ()

    def apply(self, click: Click) -> None:
        if click.action in ("cut", "heal"):
            self._cut = click.nodes if click.action == "cut" else ()
            for side, names in (
                (self.raft, self.raft.voters),
                (self.other, [host.name for host in self.other.hosts]),
            ):
                nodes = tuple(name for name in self._cut if name in names)
                if nodes or side.scene().cut:
                    side.apply(Click(click.at_ms, "cut" if nodes else "heal", nodes))
        elif any(action.name == click.action and action.when for action in self.actions):
            (self.raft if click.node in self.raft.nodes else self.other).apply(click)
        else:
            self.other.apply(click)
            left, right = self.other.network, self.raft.world.network
            right.loss, right.duplicate = left.loss, left.duplicate
            right.delay_ms, right.ordered = left.delay_ms, left.ordered

    def follow(self, click: Click) -> Callable[[], Outcome]:
        if click.action == "cut":  # each side reports only its own nodes
            return lambda: Outcome(f"A cut separates {', '.join(click.nodes)} from the rest.")
        if click.action == "heal":
            return lambda: Outcome("The cut heals.")
        return (self.raft if click.nodes and click.node in self.raft.nodes else self.other).follow(click)

    def leaders(self) -> list[str]:
        """The running nodes that believe that they lead, on both sides."""
        running = {node.name for node in self.scene().nodes if node.status == "up"}
        return [name for name in (*self.other.leaders(), *self.raft.leaders()) if name in running]

    def scene(self) -> Scene:
        views = (*self.other.views(), *self.raft.scene().nodes)
        nodes = tuple(attrs.evolve(view, at=at) for view, at in zip(views, _POSITIONS, strict=True))
        damage = self.other.damage()
        # The simulator's invariants end the run if Raft loses a write or its logs conflict.
        left = damage or _no_conflict("left", self.other.acknowledged)
        right = _no_conflict("right", self.raft.acknowledged)
        return Scene(
            nodes,
            f"{left} {right}",
            "bad" if damage else "plain",
            self._cut,
            links=self._links,
            headings=(self._title, "Raft"),
        )


def _no_conflict(side: str, acknowledged: list[str]) -> str:
    return f"No conflict on the {side} ({len(acknowledged)} acknowledged)."


def await_leaders(run: Run[BesideRaft]) -> None:
    """Waits until each side has one leader that its followers know."""
    for _ in range(2):
        run.wait(300)
        run.until(lambda: len(run.model.other.leaders()) == 1 and run.model.raft.settled())


def write_to_both(run: Run[BesideRaft], value: str) -> None:
    for name in run.model.leaders():
        run.click("write", name, value=value)
