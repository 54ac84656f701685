"""Runs Quorate's production ZooKeeper server (`Member`) on a simulated node. It forwards requests to the leader
over the simulated network, reports applied transactions to the invariant checks, and charges simulated CPU time if
`work_ms` is set.
"""

import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from quorate.ensemble import invariants
from quorate.ensemble.forward import Forward, NotAccepted, OnResult, read_forward, write_forward
from quorate.ensemble.member import Member
from quorate.ensemble.records import Entry
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import Steps
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.replica import Replica
from quorate.sim.ensemble.safety_checks import EnsembleInvariants
from quorate.sim.network import FIRST_PORT
from quorate.sim.node import SimNode
from quorate.sim.wires import NoResponse, RpcConnections

_STEP_WORK: Final = 4
"""A step of a client's request costs as much as this many changes."""
_FAILURES: Final = {NoResponse.NOT_WRITTEN: NotAccepted.REFUSED, NoResponse.LOST: NotAccepted.UNKNOWN}


class _Party:
    """Adapts a node to `RpcConnections`. Unlike `SimNode.act` it requests no turn: the member must do that itself."""

    def __init__(self, node: SimNode) -> None:
        self._node, self.id = node, node.id

    @property
    def incarnation(self) -> int:
        return self._node.incarnation

    @property
    def up(self) -> bool:
        return self._node.up

    def act(self, action: Callable[[], None], what: str) -> None:
        self._node.trace.act(self._node.name, what)
        self._node.when_running(action)

    def serve(self, request: Any, respond: Callable[[Any], None], connected: Callable[[], bool]) -> None:
        self._node.serve(request, respond, connected)


class SimMember(Member):
    """An ensemble member that implements `SimMachine`, and reports its entries and state to the invariants."""

    def __init__(
        self,
        node: SimNode,
        settings: MemberSettings,
        ensemble_invariants: EnsembleInvariants,
        rpcs: RpcConnections,
        rng: random.Random,
    ) -> None:
        super().__init__(
            settings, send=self._forward_to_leader, warn=lambda event, **_: node.note(event), rng=rng
        )
        self._node, self._invariants, self._rpcs = node, ensemble_invariants, rpcs
        self._paid_steps = 0

    @property
    def applied(self) -> Offset:
        return self.end.offset

    def attach(self, replica: Replica) -> None:
        self.run_on(replica)

    def stop(self) -> None:
        """Needs no shutdown work."""

    def serve(self, request: Any, respond: Callable[[Any], None], connected: Callable[[], bool]) -> None:
        self.serve_forward(read_forward(request.epoch, write_forward(request)), respond)

    def _forward_to_leader(self, leader: LeaderAndEpoch, forward: Forward, on_result: OnResult) -> None:
        node, is_over = self._node, False

        def finish(result: Any) -> None:
            nonlocal is_over
            if not is_over:
                is_over = True
                on_result(_FAILURES[result] if isinstance(result, NoResponse) else result)

        target = node.network.nodes[FIRST_PORT + (leader.leader_id or 0)]
        self._rpcs.ask(_Party(node), _Party(target), forward, finish)
        node.replica.after(node.config.request_timeout_ms, lambda: finish(NotAccepted.UNKNOWN))

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        if self.leader is not None and self._node.replica.disk_low:
            self._invariants.full_epochs.add(self.leader.epoch)
        before = 0 if self.leader is None else self.leader.overlay.changes
        batches = super().take_turn(log_end, now_ms)
        if self.leader is not None:
            self._spend(self.leader.overlay.changes - before)
        invariants.check_state(self.connections)
        return batches

    def _serve(self) -> None:
        super()._serve()
        self._spend(0)

    def _spend(self, changes: int) -> None:
        """Charges simulated time for `changes`, and for the client request steps since the last call."""
        steps = self.connections.serving.share.steps
        work, self._paid_steps = changes + _STEP_WORK * max(0, steps - self._paid_steps), steps
        self._node.spend(work * self._node.options.work_ms)

    def _apply_at_once(self, entry: Entry) -> None:
        self._invariants.on_entry(self._node.name, entry)
        super()._apply_at_once(entry)
        self._spend(len(entry.transaction.changes))

    def _apply(self, entry: Entry) -> Steps[None]:
        self._invariants.on_entry(self._node.name, entry)
        for _ in super()._apply(entry):
            self._spend(0)
            yield
        self._spend(max(1, len(entry.transaction.changes)))

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        super().on_committed(batches, high_watermark)
        self._invariants.on_state(self._node.name, self.state)

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        yield from super().load_snapshot(snapshot_id, batches)
        self._invariants.on_state(self._node.name, self.state)
