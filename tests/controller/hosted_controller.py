"""A stepped controller inside its real state machine, which logs and counts what is committed."""

from types import SimpleNamespace
from typing import Any, cast

import attrs

from quorate.controller.engine.events import NOTHING, Committed, ControllerEffects, ControllerEvent, Submitted
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.ids import Offset
from tests.controller.stepped_controller import SteppedController, registration


@attrs.define
class _Reply:
    responses: dict[Any, Any]
    token: int

    def respond(self, response: Any) -> None:
        self.responses[self.token] = response


@attrs.define
class HostedController(SteppedController):
    """`warnings`: those of the machine's log."""

    warnings: list[str] = attrs.Factory(list)
    machine: ControllerMachine = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        log = SimpleNamespace(info=lambda _: None, warning=self.warnings.append)
        self.machine = ControllerMachine(self.controller, wall_ms=lambda: 0, log=cast(Any, log))
        node = SimpleNamespace(now_ms=lambda: self.now_ms, confirm_read=lambda tell: tell(True))
        self.machine.node = cast(Any, node)

    def step(self, event: ControllerEvent) -> ControllerEffects:
        if isinstance(event, Committed):
            self.machine.on_committed(event.batches, Offset(self.log[self.committed - 1].end_offset))
            return NOTHING
        if isinstance(event, Submitted):
            event = Submitted(attrs.evolve(event.pending, token=_Reply(self.responses, event.pending.token)))
        effects = self.machine._step(event, self.now_ms)
        self.log += effects.append
        return effects

    def start_brokers(self, *ids: int) -> None:
        """Each has an address of its own."""
        for broker_id in ids:
            self.call(registration(broker_id, host=f"host-{broker_id}"))
            self.call(self.heartbeat(broker_id))

    def follow(self, leader: SteppedController) -> None:
        """Takes what that node has committed."""
        self.log = leader.log[: leader.committed]
        self.commit()
