"""The network for Raft messages: it delays, drops, duplicates, reorders, partitions and resets.

The sender gets a `PeerFailure` where a real connection would report one. It detects a dropped message only by
timeout. Late responses are delivered, and the core must ignore them. On a narrow link the data of a response arrives
in parts, which its receiver notices as on a real connection.
"""

import random
from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId
from quorate.raft.core.effects import Peer, SendRequest
from quorate.raft.core.events import (
    Correlation,
    PeerFailure,
    RequestFailed,
    RequestReceived,
    ResponseArriving,
    ResponseReceived,
    Token,
)
from quorate.raft.core.messages import FetchResponse, FetchSnapshotResponse, Request, Response
from quorate.sim.disk import flip_a_bit
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule
from quorate.sim.trace import Message, Trace

CLUSTER_ID: Final = "a-simulated-cluster"
LISTENER: Final = "CONTROLLER"
FIRST_PORT: Final = 9090
"""A node's port is this number plus its id."""
_PART_MS: Final = 200


@attrs.define(eq=False)
class Call:
    """A request in flight. `over` means that its connection broke and no response will arrive."""

    token: Token
    source: SimNode
    source_incarnation: int
    target: SimNode
    correlation: Correlation
    request: Request
    has_response: bool = False
    over: bool = False
    peer: Peer | None = None
    """The intended recipient."""
    shown: Message | None = None
    """The recording's entry for the message in flight."""


class Network:
    """Connects all nodes, except for the directed links in `cut`."""

    def __init__(self, options: WorldOptions, schedule: Schedule, trace: Trace, rng: random.Random) -> None:
        self.trace = trace
        self.nodes: dict[int, SimNode] = {}
        """The nodes by port."""
        self.cut: set[tuple[NodeId, NodeId]] = set()
        self.broken: dict[tuple[NodeId, NodeId], PeerFailure] = {}
        """Links on which requests fail immediately, as with a rejecting firewall."""
        self.undialable: set[tuple[NodeId, NodeId]] = set()
        """Links that drop requests but carry responses, as with a firewall that drops new connections."""
        self.connect: Callable[[SimNode, SimNode, Callable[[], None]], None] | None = None
        """An optional hook that makes a request wait for a connection (`slow_lookups`)."""
        self.calls: dict[Token, Call] = {}
        self.loss, self.duplicate, self.damage = options.loss, options.duplicate, options.damage
        self.on_corruption: Callable[[], None] = lambda: None
        self.delay_ms = options.delay_ms
        self.slow: dict[tuple[NodeId, NodeId], int] = {}
        """The extra delay of directed links, in milliseconds."""
        self.narrow: dict[tuple[NodeId, NodeId], int] = {}
        """The bytes of log and snapshots that directed links carry in a second."""
        self.clients: list[NodeId] = []
        """The ids of the clients, which partitions also affect."""
        self.on_arrival: Callable[[Call], None] = lambda call: None
        self.on_reset: Callable[[NodeId, NodeId], None] = lambda source, target: None
        self.on_node_exit: Callable[[NodeId], None] = lambda node_id: None
        self.ordered = options.ordered
        self._schedule = schedule
        self._rng = rng
        self._last_token = 0
        self._last_arrival: dict[tuple[NodeId, NodeId], int] = {}
        self._local_callbacks: dict[Token, Callable[[Response], None]] = {}

    # ---- sending -----------------------------------------------------------------------------------------

    def request(self, source: SimNode, message: SendRequest) -> None:
        target = self.nodes.get(message.peer.endpoint.port)
        if target is None:
            self._send_to_unused_port(source, message)
        elif self.connect is None:
            self._send(source, target, message)
        else:
            self.connect(source, target, partial(self._send, source, target, message))

    def _send(self, source: SimNode, target: SimNode, message: SendRequest) -> None:
        copies = 2 if self.duplicate and self._rng.random() < self.duplicate else 1
        for _ in range(copies):
            self._last_token += 1
            call = Call(
                Token(self._last_token),
                source,
                source.incarnation,
                target,
                message.correlation,
                message.request,
                peer=message.peer,
            )
            if (source.id, target.id) in self.undialable or self._lost(source.id, target.id):
                self.trace.sent(source.id, target.id, message.request, None)
                continue
            self.calls[call.token] = call
            arrival_ms = self.arrival(source.id, target.id)
            call.shown = self.trace.sent(source.id, target.id, message.request, arrival_ms)
            self._schedule.at(arrival_ms, partial(self._arrive, call))

    def _send_to_unused_port(self, source: SimNode, message: SendRequest) -> None:
        """Models an unused address: even ports refuse the connection, odd ports drop the request."""
        if message.peer.endpoint.port % 2:
            return
        incarnation = source.incarnation
        refused = RequestFailed(message.correlation, PeerFailure.REFUSED)
        arrival_ms = self._schedule.now_ms + 2 * self._rng.randint(*self.delay_ms)
        self._schedule.at(
            arrival_ms, lambda: source.deliver(refused) if source.incarnation == incarnation else None
        )

    def ask(self, target: SimNode, request: Request, callback: Callable[[Response], None]) -> None:
        """Delivers a local request. There is no response if the node crashes first."""
        self._last_token += 1
        token = Token(self._last_token)
        self._local_callbacks[token] = callback
        target.deliver(RequestReceived(token, request, CLUSTER_ID))

    def respond(self, token: Token, response: Response | None) -> None:
        """Sends a response. None is a top-level error, which the sender sees as a reset."""
        call = self.calls.get(token)
        if call is None:
            callback = self._local_callbacks.pop(token, None)
            if callback is not None and response is not None:
                callback(response)
            return  # the connection broke meanwhile
        check(not call.has_response, f"{call.target.name} responds to request {token} a second time")
        call.has_response = True
        source, target = call.target.id, call.source.id
        label = "refused" if response is None else response
        if self._lost(source, target):
            self.trace.sent(source, target, label, None)
            del self.calls[token]
            return
        arrival_ms = self.arrival(source, target)
        call.shown = self.trace.sent(source, target, label, arrival_ms)
        size = _data_bytes(response) if self.narrow else 0
        self._schedule.at(arrival_ms, partial(self._transfer, call, response, size))

    def _transfer(self, call: Call, response: Response | None, remaining_bytes: int) -> None:
        """Carries the next part of a response, of which `remaining_bytes` have not arrived."""
        link = call.target.id, call.source.id
        rate = self.narrow.get(link)
        if call.over or rate is None or remaining_bytes * 1000 <= rate * _PART_MS:
            self._deliver_response(call, response)
        elif link in self.cut or call.correlation not in call.source.core.outstanding:
            self.trace.failed(call.shown, "given up")
            del self.calls[call.token]
        else:
            remaining_bytes -= max(1, rate * _PART_MS // 1000)
            self._schedule.after(_PART_MS, partial(self._transfer, call, response, remaining_bytes))
            call.source.deliver(ResponseArriving(call.correlation, rate))

    def _arrive(self, call: Call) -> None:
        if call.over:
            return
        if (call.source.id, call.target.id) in self.cut:
            self.trace.failed(call.shown, "cut off")
            del self.calls[call.token]
            return
        broken = self.broken.get((call.source.id, call.target.id))
        if not call.target.up or broken is not None:
            self._fail(call, broken or PeerFailure.REFUSED)
            return
        refusal = self._delivery_failure(call)
        if refusal is not None:
            self._fail(call, refusal)
            return
        self.on_arrival(call)
        call.target.deliver(RequestReceived(call.token, call.request, CLUSTER_ID))

    def _delivery_failure(self, call: Call) -> PeerFailure | None:
        """Returns why a request that has reached a running process does not reach its core, or None."""
        if call.peer is not None and not call.peer.accepts(call.target.key):
            return PeerFailure.WRONG_REPLICA
        return None

    def _deliver_response(self, call: Call, response: Response | None) -> None:
        if call.over:
            return
        del self.calls[call.token]
        if response is None:
            call.source.deliver(RequestFailed(call.correlation, PeerFailure.RESET))
        else:
            response = self._damaged(response)
            call.source.deliver(ResponseReceived(call.correlation, response))

    def _lost(self, source: NodeId, target: NodeId) -> bool:
        return (source, target) in self.cut or (self.loss > 0 and self._rng.random() < self.loss)

    def lets_through(self, source: NodeId, target: NodeId) -> bool:
        """Decides whether one packet is delivered."""
        return not self._lost(source, target)

    def arrival(self, source: NodeId, target: NodeId) -> int:
        """Returns the time at which a message that is sent now arrives."""
        arrival_ms = self._schedule.now_ms + self._rng.randint(*self.delay_ms)
        if self.slow:
            arrival_ms += self.slow.get((source, target), 0)
        if self.ordered:
            arrival_ms = max(arrival_ms, self._last_arrival.get((source, target), 0))
            self._last_arrival[source, target] = arrival_ms
        return arrival_ms

    def _damaged(self, response: Response) -> Response:
        """Sometimes flips a bit in a snapshot chunk, which the receiver must detect."""
        if not self.damage or not isinstance(response, FetchSnapshotResponse) or not response.data:
            return response
        if self._rng.random() >= self.damage:
            return response
        self.on_corruption()
        return attrs.evolve(response, data=flip_a_bit(response.data, self._rng))

    # ---- failures ----------------------------------------------------------------------------------------

    def _fail(self, call: Call, failure: PeerFailure) -> None:
        """Reports a failure to the sender after one network delay, if the sender is reachable."""
        self.calls.pop(call.token, None)
        call.over = True
        self.trace.failed(call.shown, failure.value)
        if (call.target.id, call.source.id) in self.cut:
            return
        arrival_ms = self._schedule.now_ms + self._rng.randint(*self.delay_ms)
        self._schedule.at(arrival_ms, lambda: self._notify(call, failure))

    @staticmethod
    def _notify(call: Call, failure: PeerFailure) -> None:
        if call.source.incarnation == call.source_incarnation:
            call.source.deliver(RequestFailed(call.correlation, failure))

    def reset(self, source: NodeId, target: NodeId) -> None:
        """Fails the requests in flight on a connection. They may have been delivered already."""
        for call in list(self.calls.values()):
            if call.source.id == source and call.target.id == target:
                self._fail(call, PeerFailure.RESET)
        self.on_reset(source, target)

    def died(self, node: SimNode) -> None:
        """Resets the connections to a crashed node and discards its own requests."""
        for call in list(self.calls.values()):
            if call.source is node:
                call.over = True
                del self.calls[call.token]
            elif call.target is node:
                self._fail(call, PeerFailure.RESET)
        self.on_node_exit(node.id)

    def reject_connections(self, node_id: NodeId, failure: PeerFailure) -> None:
        """Makes all requests to and from this node fail with `failure`."""
        for other in self.nodes.values():
            for pair in ((node_id, other.id), (other.id, node_id)):
                self.broken[pair] = failure
                self.reset(*pair)

    def split(self, side: frozenset[NodeId], *, inward: bool, outward: bool) -> set[tuple[NodeId, NodeId]]:
        """Partitions these nodes from the rest, in one or both directions. Returns the cut links."""
        ids = [*(node.id for node in self.nodes.values()), *self.clients]
        inside = [node_id for node_id in ids if node_id in side]
        outside = [node_id for node_id in ids if node_id not in side]
        cut: set[tuple[NodeId, NodeId]] = set()
        for node_id in inside:
            for other in outside:
                if outward:
                    cut.add((node_id, other))
                if inward:
                    cut.add((other, node_id))
        self.cut |= cut
        return cut

    def reconnect(self, cut: set[tuple[NodeId, NodeId]]) -> None:
        self.cut -= cut

    def heal(self) -> None:
        self.cut.clear()
        self.broken.clear()
        self.undialable.clear()
        self.connect = None
        self.slow.clear()
        self.narrow.clear()
        self.loss = self.duplicate = self.damage = 0.0
        self.delay_ms = (1, 5)


def _data_bytes(response: Response | None) -> int:
    if isinstance(response, FetchResponse):
        return sum(len(batch.data) for batch in response.batches)
    return len(response.data) if isinstance(response, FetchSnapshotResponse) else 0
