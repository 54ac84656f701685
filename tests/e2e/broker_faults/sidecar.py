"""The proxy in front of one broker, as in a service mesh."""

import random
from collections.abc import Mapping
from typing import Final

import trio

from quorate.local.proxy import Network, Party
from tests.rigs.firewall import redirect
from tests.rigs.nodes import Place

_ANYBODY: Final = Party("anybody")


class Sidecar:
    """Serves the broker's advertised port, and intercepts its connections to the controllers."""

    def __init__(self, place: Place, outbound_ports: Mapping[int, int]) -> None:
        """`outbound_ports` has the proxy's own port for each controller's port."""
        self.place, self.outbound_ports = place, outbound_ports
        self._serving = trio.CancelScope()
        self._restart_at = 0.0

    @property
    def ports(self) -> list[int]:
        return [self.place.advertised_port, *self.outbound_ports.values()]

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Accepts connections from now on, whether the broker runs or not."""
        redirect(self.place.id, self.outbound_ports)
        task_status.started()
        network = Network(random.Random(), Party)
        while True:
            async with trio.open_nursery() as nursery:
                self._serving = nursery.cancel_scope
                for port, target in zip(self.ports, [self.place.port, *self.outbound_ports], strict=True):
                    nursery.start_soon(network.serve, _ANYBODY, port, target)
            await trio.sleep_until(self._restart_at)

    def stop_until(self, deadline: float) -> None:
        self._restart_at = deadline
        self._serving.cancel()
