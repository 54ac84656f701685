"""Defines the base class of the lab's Multi-Paxos and primary-backup models. It reports the outcome of each write,
and detects lost acknowledged writes and conflicting logs.
"""

import abc
import itertools
from collections.abc import Callable

import attrs

from quorate.lab.model import FAULTS, WRITE, Click, Options
from quorate.lab.models.cluster import CALM, DUPLICATE, REORDER, Cluster, Host
from quorate.lab.protocols.process import Process
from quorate.lab.scene import Outcome, Scene
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule


class _Written(str):
    """The value of one write. Nodes pass on this object, so its identity tells writes with equal values apart."""

    __slots__ = ()


class ReplicatedLog[P: Process](Cluster[P]):
    """A cluster that replicates a log, with or without consensus. The option `nodes` is its size."""

    actions = (*FAULTS, WRITE, DUPLICATE, REORDER)

    def __init__(
        self,
        seed: int,
        options: Options,
        world: WorldOptions = CALM,
        schedule: Schedule | None = None,
        prefix: str = "n",
    ) -> None:
        self.acknowledged: list[str] = []
        super().__init__(
            seed, [f"{prefix}{index + 1}" for index in range(options.get("nodes", 5))], world, schedule
        )

    @abc.abstractmethod
    def leaders(self) -> list[str]:
        """The nodes that believe that they lead."""

    @abc.abstractmethod
    def applied(self, host: Host[P]) -> list[str]:
        """The values that the node considers final, in order."""

    @abc.abstractmethod
    def stored(self, host: Host[P]) -> list[str]: ...

    def apply(self, click: Click) -> None:
        super().apply(attrs.evolve(click, value=_Written(click.value)))

    def follow(self, click: Click) -> Callable[[], Outcome]:
        if click.action != "write":
            return super().follow(click)
        led, first = click.node in self.leaders(), len(self.acknowledged)

        def response() -> Outcome:
            if not led:
                return click.outcome("rejected: not the leader", "bad")
            own = [value for value in self.acknowledged[first:] if value == click.value]
            if not own:
                leads = click.node in self.leaders()
                return (
                    click.outcome("waiting")
                    if leads
                    else click.outcome("no response: leadership lost", "bad")
                )
            if any(value is own[0] for value in self.lost):
                return click.outcome("acknowledged, and then lost", "bad")
            return click.outcome("acknowledged", "good")

        return response

    @property
    def lost(self) -> list[str]:
        """The acknowledged values that no disk has."""
        stored = {id(value) for host in self.hosts for value in self.stored(host)}
        return [value for value in self.acknowledged if id(value) not in stored]

    def conflict(self) -> str:
        """Describes the first conflict between two logs, if any. A log that is only shorter does not conflict."""
        logs = {host.name: self.applied(host) for host in self.hosts}
        for first, second in itertools.combinations(logs, 2):
            for first_value, second_value in zip(logs[first], logs[second], strict=False):
                if first_value != second_value:
                    return f"The logs differ: {first} has {first_value} where {second} has {second_value}."
        return ""

    def damage(self) -> str:
        """Describes lost writes or conflicting logs. Returns an empty string if there are none."""
        lost = self.lost
        return f"Acknowledged and then lost: {', '.join(lost)}." if lost else self.conflict()

    def scene(self) -> Scene:
        match self.leaders():
            case []:
                summary = "No node leads."
            case [leader]:
                summary = f"{leader} leads."
            case leaders:
                summary = f"{' and '.join(leaders)} each believe that they lead."
        damage = self.damage()
        verdict = damage or f"No two logs conflict. Acknowledged writes: {len(self.acknowledged)}."
        return Scene(self.views(), f"{summary} {verdict}", "bad" if damage else "plain", self.cut)
