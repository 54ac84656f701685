"""Holds the parts of a simulated cluster, and advances its time. Faults and checks act on this state.

`world.World` builds the parts from a seed, and chooses the faults and checks that run.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, Protocol

from quorate.metadata.errors import InvariantViolated
from quorate.sim.clients import Clients
from quorate.sim.images import ImageInvariants
from quorate.sim.nemesis import Nemesis
from quorate.sim.network import Network
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule
from quorate.sim.trace import Trace

if TYPE_CHECKING:  # a bare quorum does without Kafka's schemas, which load slowly
    from quorate.sim.sessions import Sessions
    from quorate.sim.wires import RpcConnections

_MAX_TIMEOUT_FACTOR: Final = 10


class Writers(Protocol):
    """The clients whose writes a run counts: those of a bare quorum, a whole cluster or an ensemble."""

    @property
    def acknowledged(self) -> Sequence[object]: ...


class Simulation:
    """A simulated cluster, as its faults and checks see it. A subclass builds the parts."""

    seed: int
    options: WorldOptions
    rng: random.Random
    marks: Counter[str]
    """Counts the notable situations that the run reaches, so that tests can check the simulator's coverage."""
    schedule: Schedule
    trace: Trace
    network: Network
    nodes: list[SimNode]
    nemesis: Nemesis
    clients: Clients
    """The clients of a bare quorum, which propose records directly to its leader."""
    writers: Writers
    sessions: Sessions | None
    """The Kafka clients of a whole cluster. Only such a cluster has `images` and `rpcs`."""
    images: ImageInvariants
    rpcs: RpcConnections

    @property
    def brokers(self) -> list[SimNode]:
        return [node for node in self.nodes if node.is_broker] if self.options.is_whole else []

    @property
    def acknowledged(self) -> Sequence[object]:
        """The writes acknowledged to clients."""
        return self.writers.acknowledged

    def run_until(self, when_ms: int) -> None:
        while (next_ms := self.schedule.next_at()) is not None and next_ms <= when_ms:
            self.schedule.run_next()
        self.schedule.now_ms = max(self.schedule.now_ms, when_ms)

    def run_while(
        self, condition: Callable[[], bool], within_ms: int, what: str, *, behind: bool = False
    ) -> int:
        """Runs while the condition holds and returns the elapsed milliseconds.

        Set `behind` if a backlog in the log must commit first. Each commit then restarts the timeout, up to a
        limit.
        """
        began = since = self.schedule.now_ms
        committed = self._committed()
        while condition():
            if (
                behind
                and self._committed() > committed
                and self.schedule.now_ms < began + _MAX_TIMEOUT_FACTOR * within_ms
            ):
                committed, since = self._committed(), self.schedule.now_ms
            if not self.schedule.run_next() or self.schedule.now_ms > since + within_ms:
                raise InvariantViolated(f"after healing: no {what} within {within_ms} ms; {self._states()}")
        return self.schedule.now_ms - began

    def _committed(self) -> int:
        return max((node.core.high_watermark or 0 for node in self.nodes if node.up), default=0)

    def leader(self) -> SimNode | None:
        """Returns the running leader of the newest epoch, if any."""
        leaders = [node for node in self.nodes if node.up and node.core.leads]
        newest = max(leaders, key=lambda node: node.core.election.epoch, default=None)
        epochs = [node.core.election.epoch for node in self.nodes if node.up]
        if newest is None or newest.core.election.epoch < max(epochs):
            return None
        return newest

    def _states(self) -> str:
        return "; ".join(
            f"{node.name} {node.core.role.name.value} epoch {node.core.election.epoch} log {node.core.log.end} "
            f"hw {node.core.high_watermark}"
            for node in self.nodes
            if node.up
        )
