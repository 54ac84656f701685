"""Simulates the connections for requests outside Raft: from brokers to controllers, from clients to both, and
between the nodes of a quorum.

They behave like TCP over `network`: nothing is duplicated, lost packets are retransmitted, and repeated loss
breaks the connection. A request can therefore take effect long after its sender timed out.
"""

import enum
import random
from collections import Counter
from collections.abc import Callable
from typing import Any, Final, Protocol

import attrs

from quorate.metadata.ids import NodeId
from quorate.sim.network import Network
from quorate.sim.schedule import Schedule

RESEND_MS: Final = (200, 1000)
RESENDS: Final = 12
"""The number of retransmissions before a connection breaks."""


class NoResponse(enum.Enum):
    """The reason for a missing response."""

    NOT_WRITTEN = "connection refused"
    LOST = "the connection broke"


Respond = Callable[[Any], None]
"""Takes a response, or `NoResponse`."""
Connected = Callable[[], bool]
"""Reports whether a request's connection is still open."""


class Party(Protocol):
    """The sender of a request."""

    @property
    def id(self) -> NodeId: ...

    @property
    def incarnation(self) -> int: ...

    def act(self, action: Callable[[], None], what: str) -> None:
        """Runs the action, defers it during a pause, or drops it after a crash."""
        ...


class Server(Party, Protocol):
    """The receiver of a request."""

    @property
    def up(self) -> bool: ...

    def serve(self, request: Any, respond: Respond, connected: Connected) -> None: ...


@attrs.define(eq=False)
class Exchange:
    """A request and its response in flight."""

    number: int
    source: Party
    source_incarnation: int
    target: Server
    request: Any
    respond: Respond
    arrived: bool = False
    over: bool = False


class RpcConnections:
    """All connections outside Raft."""

    def __init__(self, network: Network, schedule: Schedule, marks: Counter[str], rng: random.Random) -> None:
        self._network, self._schedule, self._marks, self._rng = network, schedule, marks, rng
        self._exchanges: dict[int, Exchange] = {}
        self._resets: Counter[tuple[NodeId, NodeId]] = Counter()
        self._last = 0
        self.connection_of: Callable[[Exchange], Connected] = self._connection
        network.on_reset = self.reset
        network.on_node_exit = self.died

    def ask(self, source: Party, target: Server, request: Any, respond: Respond) -> None:
        """Sends a request. The source runs `respond` at most once, and not after a restart."""
        self._last += 1
        exchange = Exchange(self._last, source, source.incarnation, target, request, respond)
        self._exchanges[exchange.number] = exchange
        label = _request_name(request)
        self._transmit(exchange, (source.id, target.id), label, lambda: self._arrive(exchange))

    # ---- delivery ----------------------------------------------------------------------------------------

    def _transmit(
        self, exchange: Exchange, link: tuple[NodeId, NodeId], label: str, arrive: Callable[[], None]
    ) -> None:
        source, target = link

        def attempt(number: int) -> None:
            if exchange.over:
                return
            if self._network.lets_through(source, target):
                arrive()
            elif number == RESENDS:
                self._marks["connection given up"] += 1
                self._break(exchange)
            else:
                self._schedule.after(self._rng.randint(*RESEND_MS), lambda: attempt(number + 1))

        when = self._network.arrival(source, target)
        self._network.trace.sent(source, target, label, when)
        self._schedule.at(when, lambda: attempt(0))

    def _arrive(self, exchange: Exchange) -> None:
        target = exchange.target
        if not target.up or (exchange.source.id, target.id) in self._network.undialable:
            self._finish(exchange, NoResponse.NOT_WRITTEN)
            return
        if exchange.source.incarnation != exchange.source_incarnation:
            self._marks["request of a dead sender arrives"] += 1
        exchange.arrived = True
        name = _request_name(exchange.request).removesuffix("Request")
        target.act(
            lambda: target.serve(
                exchange.request,
                lambda response: self._send_response(exchange, response),
                self.connection_of(exchange),
            ),
            f"{name} of {exchange.source.id}",
        )

    def _connection(self, exchange: Exchange) -> Connected:
        source, link = exchange.source, (exchange.source.id, exchange.target.id)
        resets = self._resets[link]
        return lambda: source.incarnation == exchange.source_incarnation and self._resets[link] == resets

    def _send_response(self, exchange: Exchange, response: Any) -> None:
        if not exchange.over:
            link = (exchange.target.id, exchange.source.id)
            self._transmit(exchange, link, _response_name(response), lambda: self._finish(exchange, response))

    def _finish(self, exchange: Exchange, response: Any) -> None:
        if exchange.over:
            return
        exchange.over = True
        self._exchanges.pop(exchange.number, None)
        if exchange.source.incarnation == exchange.source_incarnation:
            exchange.source.act(
                lambda: exchange.respond(response), f"{_response_name(response)} from {exchange.target.id}"
            )

    # ---- failures ----------------------------------------------------------------------------------------

    def _break(self, exchange: Exchange) -> None:
        """Reports a broken connection after a delay. A delivered request is still processed."""
        delay = self._rng.randint(*self._network.delay_ms)
        self._schedule.after(delay, lambda: self._finish(exchange, NoResponse.LOST))

    def reset(self, source: NodeId, target: NodeId) -> None:
        self._resets[source, target] += 1
        for exchange in list(self._exchanges.values()):
            if exchange.source.id == source and exchange.target.id == target:
                self._break(exchange)

    def died(self, node_id: NodeId) -> None:
        for exchange in list(self._exchanges.values()):
            if exchange.source.id == node_id:
                exchange.over = exchange.arrived  # a request already sent still arrives
                if exchange.over:
                    del self._exchanges[exchange.number]
            elif exchange.target.id == node_id and exchange.arrived:
                self._break(exchange)


def _request_name(request: Any) -> str:
    return type(request).__name__


def _response_name(response: Any) -> str:
    return response.value if isinstance(response, NoResponse) else type(response).__name__
