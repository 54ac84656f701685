"""Defines the interface of the lab's teaching protocols, such as Paxos. A process is a state machine whose `step`
takes a message, timer or client request, and returns disk writes, messages and results as effects (pure).

`models.cluster` carries the effects out.
"""

from collections.abc import Iterable
from typing import Protocol

import attrs

from quorate.metadata.ids import NodeId
from quorate.metadata.values import value_class


@value_class
class Received:
    sender: NodeId
    message: object


@value_class
class DeadlineReached:
    pass


@value_class
class WriteRequested:
    value: str


@value_class
class ReadRequested:
    pass


Event = Received | DeadlineReached | WriteRequested | ReadRequested


@attrs.define
class Effects:
    """The effects of one step, executed in the order of the fields.

    No message or result leaves before all earlier records are on disk.
    """

    store: list[object] = attrs.Factory(list)
    """Records for the disk. A restarted process receives them in this order."""
    send: list[tuple[NodeId, object]] = attrs.Factory(list)
    results: list[object] = attrs.Factory(list)
    """Results that the user of the process sees."""
    notes: list[str] = attrs.Factory(list)
    """Decisions and their reasons. The process is the subject of each."""

    def broadcast(self, targets: Iterable[NodeId], message: object) -> None:
        self.send += [(target, message) for target in targets]


class Process(Protocol):
    @property
    def deadline_ms(self) -> int | None:
        """When the process needs `DeadlineReached`."""
        ...

    def step(self, event: Event, now_ms: int) -> Effects: ...
