"""Gives the ZooKeeper migration driver an interface to its controller: to read the committed image, write records, wait
for changes and resign (shell).

The driver's writes use the same queue, uncommitted state and purgatory as requests. They are therefore in order with
these, and complete only when they are committed.
"""

import math
from collections.abc import Iterable
from typing import Any, Final, Protocol

import attrs
import trio

from quorate.controller.engine.requests import OwnOperation, PendingRequest
from quorate.controller.handlers.context import NEWEST_API_VERSION
from quorate.controller.migration.operations import Operation
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.clock import now_ms
from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.image.image import MetadataImage

_DEADLINE_MS: Final = 300_000
"""Kafka's timeout for a batch of the copy."""


class ControllerAccess(Protocol):
    """What a driver needs of its controller."""

    @property
    def node_id(self) -> int: ...

    @property
    def epoch(self) -> Epoch | None:
        """The epoch in which this node is the active controller; None on a follower."""
        ...

    @property
    def image(self) -> MetadataImage:
        """The committed image."""
        ...

    @property
    def voters(self) -> Iterable[int]: ...

    async def write(
        self, epoch: Epoch, name: str, operation: Operation, *, changes_partitions: bool = False
    ) -> None:
        """Writes the operation's records; returns when they are committed.

        Raises:
            RequestRejected: NOT_CONTROLLER if the leadership of that epoch was lost. After REQUEST_TIMED_OUT, the
                records may still be committed.
        """
        ...

    async def changed(self) -> None:
        """Returns after the next change of the committed image or of the active controller."""
        ...

    def notify(self) -> None:
        """Wakes all callers of `changed`."""
        ...

    def resign(self, epoch: Epoch, why: str) -> None: ...


@attrs.define(eq=False)
class _Waiter:
    """Waits for the response to an `OwnOperation`, and serves as its token."""

    done: trio.Event = attrs.field(factory=trio.Event)
    rejection: RequestRejected | None = None

    def respond(self, response: Any) -> None:
        self.rejection = response
        self.done.set()


class MachineAccess:
    """The `ControllerAccess` of a `ControllerMachine`, which calls `notify` after changes."""

    def __init__(self, machine: ControllerMachine, node_id: NodeId) -> None:
        self.node_id: Final = node_id
        self._machine = machine
        self._change_event = trio.Event()

    @property
    def epoch(self) -> Epoch | None:
        return self._machine.active.active_epoch

    @property
    def image(self) -> MetadataImage:
        return self._machine.image

    @property
    def voters(self) -> Iterable[int]:
        return self._machine.node.voters.last.ids

    def notify(self) -> None:
        event, self._change_event = self._change_event, trio.Event()
        event.set()

    async def write(
        self, epoch: Epoch, name: str, operation: Operation, *, changes_partitions: bool = False
    ) -> None:
        waiter = _Waiter()
        self._machine.submit(
            PendingRequest(
                request=OwnOperation(
                    name=name, epoch=epoch, run=operation, changes_partitions=changes_partitions
                ),
                token=waiter,
                deadline_ms=now_ms() + _DEADLINE_MS,
                api_version=NEWEST_API_VERSION,
            )
        )
        await waiter.done.wait()
        if waiter.rejection is not None:
            raise waiter.rejection

    async def changed(self) -> None:
        await self._change_event.wait()

    def resign(self, epoch: Epoch, why: str) -> None:
        self._machine.node.resign(epoch, why)


async def wait_for_change(controller: ControllerAccess, at_most_s: float = math.inf) -> None:
    """Returns after a change, or after `at_most_s`."""
    with trio.move_on_after(at_most_s):
        await controller.changed()
