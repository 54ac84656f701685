"""Connections from a broker to controllers: each request gets exactly one response or failure (shell).

There is one link per address. It connects when a request is sent and none is open. A link never retries: the lifecycle
and the forwarder decide about retries, because they need to know whether a request may have been received.

Heartbeats and forwarded requests use separate links: a node responds to the requests of a connection in order, and a
heartbeat must not wait for a client's slow write.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

import attrs
import trio

from quorate.metadata.ids import Endpoint
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.table import reports_not_controller
from quorate.network.addresses import Address
from quorate.network.connection import (
    ClientSecurity,
    Connection,
    Failure,
    FailureKind,
    OnResponse,
    connect,
)
from quorate.network.link_pool import LinkPool

CONNECT_MS: Final = 2_000
"""How long a request waits for a connection to a controller, ApiVersions included."""

Open = Callable[[Address, int], Awaitable[Connection]]
"""Makes a connection within a timeout in ms, or raises ConnectFailed."""


class Sender(Protocol):
    """Sends requests to a controller."""

    def send(self, endpoint: Endpoint, request: Any, on_response: OnResponse, *, timeout_ms: int) -> None:
        """Sends; `on_response` gets the response or a `connection.Failure`, exactly once."""
        ...


def opener(client_id: str, security: ClientSecurity | None = None) -> Open:
    """Returns a function that opens a TCP connection to a controller."""

    async def open_connection(address: Address, timeout_ms: int) -> Connection:
        return await connect(address, timeout_ms=timeout_ms, client_id=client_id, security=security)

    return open_connection


@attrs.frozen
class _PendingRequest:
    request: Any
    on_response: OnResponse
    deadline: float


class ControllerLinks:
    """A pool of controller connections for one purpose, such as heartbeats. Start `run`, which owns their tasks,
    before calling `send`.
    """

    def __init__(self, open_connection: Open) -> None:
        self._pool = LinkPool(
            open_connection,
            self._send_on_connection,
            lambda unsent, failure: unsent.on_response(failure),
            timeout_ms=CONNECT_MS,
        )
        self.run = self._pool.run

    def send(self, endpoint: Endpoint, request: Any, on_response: OnResponse, *, timeout_ms: int) -> None:
        """See `Sender`."""
        unsent = _PendingRequest(request, on_response, trio.current_time() + timeout_ms / 1000)
        self._pool.send(Address(endpoint.host, endpoint.port), unsent)

    def versions(self, endpoint: Endpoint) -> ApiVersionsResponse | None:
        """The controller's ApiVersions response from the last connection."""
        connection = self._pool.last_connection(Address(endpoint.host, endpoint.port))
        return None if connection is None else connection.peer

    def _send_on_connection(self, connection: Connection, unsent: _PendingRequest) -> None:
        remaining_ms = int((unsent.deadline - trio.current_time()) * 1000)
        if remaining_ms <= 0:
            text = f"connecting to {connection.address} took too long"
            unsent.on_response(Failure(kind=FailureKind.TIMED_OUT, written=False, text=text))
            return

        def on_response(reply: Any) -> None:
            unsent.on_response(reply)
            if not isinstance(reply, Failure) and _is_not_controller(connection, unsent, reply):
                connection.pass_over()

        connection.send(unsent.request, on_response, timeout_ms=remaining_ms)


def _is_not_controller(connection: Connection, unsent: _PendingRequest, reply: Any) -> bool:
    """Whether the response is NOT_CONTROLLER and the host name has other addresses to try."""
    return connection.route.count > 1 and reports_not_controller(unsent.request.api_key, reply)
