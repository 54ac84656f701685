"""Assembles the servers, clients and invariant checks of a simulated ZooKeeper ensemble. After the faults end, it
checks that each client can write, and that dead clients' sessions and empty containers are removed.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId
from quorate.sim.ensemble.clients import Client
from quorate.sim.ensemble.members import SimMember
from quorate.sim.ensemble.safety_checks import EnsembleInvariants
from quorate.sim.ensemble.timeliness import Timeliness
from quorate.sim.ensemble.workloads import generate_workloads
from quorate.sim.network import Network
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule
from quorate.sim.wires import RpcConnections

FIRST_CLIENT: Final = 300
MAX_DRIFT: Final = 0.02
"""Leases hold while the rates of clocks differ by no more than this."""
_WITHIN_MS: Final = 60_000
_SMALL_LIMITS: Final = ServerLimits(
    forward_requests=2, turn_requests=1, client_requests=3, uncommitted_bytes=1000, uncommitted_changes=3
)
_LOADED_LIMITS: Final = ServerLimits(
    forward_requests=32, turn_requests=16, client_requests=100, uncommitted_changes=48
)
"""The limits of an overloaded member, scaled down because a simulated change takes about 100 times as long."""


class Ensemble:
    def __init__(
        self,
        options: WorldOptions,
        network: Network,
        schedule: Schedule,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self.safety_checks: Final = EnsembleInvariants(marks)
        self.clients: list[Client] = []
        self._options, self._marks, self._rng = options, marks, rng
        self._rpcs = RpcConnections(network, schedule, marks, random.Random(rng.getrandbits(64)))
        self.timeliness: Final = Timeliness(
            self.safety_checks, schedule, marks, applies=options.is_undisturbed
        )
        limits = _LOADED_LIMITS if options.work_ms else ServerLimits()
        self._settings = MemberSettings(
            min_timeout_ms=1,
            lifetime_check_ms=rng.choice([20, 300]),
            limits=_SMALL_LIMITS if options.small_batches else limits,
        )
        self._client_ids = network.clients = [
            NodeId(FIRST_CLIENT + n) for n in range(options.zookeeper_clients)
        ]
        network.on_node_exit = self._on_node_exit
        self.safety_checks.on_expiry = self._check_expiry

    def member(self, node: SimNode) -> SimMember:
        return SimMember(node, self._settings, self.safety_checks, self._rpcs, self._fork_rng())

    def begin(self, nodes: Sequence[SimNode]) -> None:
        workloads = generate_workloads(self._options, self._rng)
        self.clients = [
            Client(client_id, workload, nodes, self.safety_checks, self.timeliness, self._fork_rng())
            for client_id, workload in zip(self._client_ids, workloads, strict=True)
        ]

    @property
    def acknowledged(self) -> list[int]:
        return [zxid for client in self.clients for zxid in client.acknowledged]

    def _fork_rng(self) -> random.Random:
        return random.Random(self._rng.getrandbits(64))

    def _on_node_exit(self, node_id: NodeId) -> None:
        self._rpcs.died(node_id)
        for client in self.clients:
            if client.pipe is not None and client.pipe.node.id == node_id:
                client.pipe.reset()

    def _check_expiry(self, session: int) -> None:
        for client in self.clients if self._options.drift <= MAX_DRIFT else ():
            if client.session == session and not client.is_stopped:
                considers_valid = client.is_connected and client.disconnects_before_expiry
                check(
                    not considers_valid,
                    f"the session of c{client.id} expires while that client considers it valid",
                )
                self.timeliness.on_expiry(f"c{client.id}")

    def check_liveness(self, run_while: Callable[[Callable[[], bool], int, str], object]) -> None:
        """Checks that every client can write again.

        Then kills them all, and checks that their sessions are cleaned up.
        """
        before = {client: len(client.acknowledged) for client in self.clients}
        for client in self.clients:
            client.use_ordinary_workload()
        run_while(
            lambda: any(len(client.acknowledged) == count for client, count in before.items()),
            _WITHIN_MS,
            "write of every client",
        )
        for client in self.clients:
            client.stop()
        run_while(self._has_pending_cleanup, _WITHIN_MS, "end of all sessions and empty containers")

    def _has_pending_cleanup(self) -> bool:
        tree = self.safety_checks.reference.tree
        nodes = map(tree.nodes.__getitem__, tree.with_lifetime)
        return bool(self.safety_checks.reference.sessions) or any(
            not node.children and (node.creates or node.lifetime > 0) for node in nodes
        )
