"""An HTTP server, and the endpoint that serves /metrics, /livez and /readyz with it (shell).

h11 implements the protocol; this moves its bytes over trio's streams. There is no authentication, so no request changes
anything, and a client cannot harm the node: headers, connections and time are limited, a body is rejected
before it is read, and the page is created at most twice a second, however often it is requested. An error in creating
the page returns 500 and is logged; the node continues.
"""

import abc
import email.utils
import http
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import attrs
import h11
import structlog
import trio

from quorate.metadata.errors import RemoteProtocolError
from quorate.network.accepting import RateLimitedWarnings, accept
from quorate.network.listener import host_of
from quorate.server.metrics import health

_TARGET: Final = re.compile(r"/(?:metrics|(?P<probe>livez|readyz)(?:/(?P<only>[^?]*))?)(?:\?(?P<query>.*))?")
_EXPORTER_PATHS: Final = {"/": "/metrics", "/metrics/": "/metrics", "/-/healthy": "/livez"}
"""The further paths of a JMX exporter, for the scrape jobs and probes of a controller that has taken its port."""
_READ_BYTES: Final = 4096
_PAGE_CACHE_S: Final = 0.5
"""A page is reused for this long."""
_LINGER_S: Final = 0.25
_TEXT: Final = "text/plain; charset=utf-8"

_log = structlog.get_logger("metrics")


@attrs.frozen(kw_only=True)
class HttpLimits:
    """The limits of the endpoint."""

    header_bytes: int = 8 * 1024
    """The size of a request line with its headers."""
    connections: int = 16
    """Beyond this limit the oldest connection is closed, so that idle clients cannot fail a liveness probe."""
    request_s: float = 10.0
    """The time from a new connection, or from a request's first byte, to the request's last byte."""
    idle_s: float = 120.0
    """The time between requests; Prometheus scrapes at least once a minute."""
    response_s: float = 10.0
    """The time in which the client must read the response."""


@attrs.frozen(kw_only=True)
class HttpResponse:
    """The response to one request."""

    status: http.HTTPStatus
    body: bytes
    content_type: str = _TEXT
    headers: tuple[tuple[str, str], ...] = ()


def _route(request: h11.Request, aliases: Mapping[str, str]) -> re.Match[str] | HttpResponse:
    """The parts of the request's target, or an error response."""
    path, mark, query = request.target.decode("latin-1").partition("?")
    target = _TARGET.fullmatch(aliases.get(path, path) + mark + query)
    if target is None:
        return error_response(http.HTTPStatus.NOT_FOUND, "The paths are /metrics, /livez and /readyz.")
    return refuse_method(request) or target


def refuse_method(request: h11.Request) -> HttpResponse | None:
    """Returns the error response for any method but GET and HEAD."""
    if request.method in (b"GET", b"HEAD"):
        return None
    why = "This path supports only GET and HEAD."
    return error_response(http.HTTPStatus.METHOD_NOT_ALLOWED, why, ("Allow", "GET, HEAD"))


def error_response(status: int, why: str, *headers: tuple[str, str]) -> HttpResponse:
    return HttpResponse(status=http.HTTPStatus(status), body=f"{why}\n".encode(), headers=headers)


class _Rejected(Exception):
    """Raised to send the client an error response and close its connection."""

    def __init__(self, response: HttpResponse) -> None:
        super().__init__(response.body.decode().strip())
        self.response = response


class HttpServer(abc.ABC):
    """Serves HTTP within `HttpLimits`. It has the same connection counters as the other listeners."""

    def __init__(self, name: str, limits: HttpLimits | None = None) -> None:
        self.name = name
        self.closed_at_limit = 0
        """Connections closed because there were too many."""
        self.closed_for_errors = 0
        """Connections closed because of what their client sent, or did not send in time."""
        self._open: list[trio.CancelScope] = []
        """The cancel scope of each open connection, the oldest first."""
        self._limits = HttpLimits() if limits is None else limits
        self._warnings = RateLimitedWarnings(self.name)

    @property
    def connections(self) -> int:
        return len(self._open)

    async def serve(
        self,
        sources: Sequence[trio.abc.Listener[Any]],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Serves the connections that the sources accept until cancelled, then closes the sources."""
        async with trio.open_nursery() as nursery:
            for source in sources:
                nursery.start_soon(self._accept, source, nursery)
            task_status.started()

    async def _accept(self, source: trio.abc.Listener[Any], nursery: trio.Nursery) -> None:
        async with source:
            while True:
                stream = await accept(source, self._warnings)
                self._evict_if_full()
                self._open.append(trio.CancelScope())
                nursery.start_soon(self._serve_connection, stream, self._open[-1])

    def _evict_if_full(self) -> None:
        limit = self._limits.connections
        if self.connections >= limit:
            self._warnings.warn("too many connections; the oldest are closed", limit=limit)
            self.closed_at_limit += 1
            self._open.pop(0).cancel()

    async def _serve_connection(self, stream: trio.abc.Stream, scope: trio.CancelScope) -> None:
        client = host_of(stream)
        try:
            with scope:
                await _HttpConnection(stream, self._respond, self._refusal, self._limits).run()
        except RemoteProtocolError as error:
            self.closed_for_errors += 1
            self._warnings.connection_closed(client, str(error))
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass  # the client disconnected
        except Exception as error:  # noqa: BLE001  a bug here must not end the node
            _log.error("unexpected error", operation=f"serving {client}", exc_info=error)
        finally:
            if not scope.cancel_called:
                self._open.remove(scope)
            await trio.aclose_forcefully(stream)

    @abc.abstractmethod
    def _refusal(self, request: h11.Request) -> HttpResponse | None:
        """Returns the error response for a path or a method that is not served."""

    @abc.abstractmethod
    async def _respond(self, request: h11.Request) -> HttpResponse:
        """Returns the response to any request without a body."""


class MetricsServer(HttpServer):
    """The server of the metrics and the probes."""

    def __init__(
        self,
        render: Callable[[], bytes],
        *,
        readiness: Callable[[], health.Checks],
        content_type: str,
        limits: HttpLimits | None = None,
        render_more: Callable[[], Awaitable[bytes]] | None = None,
    ) -> None:
        """`render_more` returns the series of a JMX exporter's rule file, which are made outside the event loop."""
        super().__init__("METRICS", limits)
        self._render_more = render_more
        self._aliases = {} if render_more is None else _EXPORTER_PATHS
        self._rendering = trio.Lock()
        self._render = render
        self._readiness = readiness
        self._content_type = content_type
        self._page: HttpResponse | None = None
        self._page_at = 0.0

    def _refusal(self, request: h11.Request) -> HttpResponse | None:
        target = _route(request, self._aliases)
        return target if isinstance(target, HttpResponse) else None

    async def _respond(self, request: h11.Request) -> HttpResponse:
        target = _route(request, self._aliases)
        if isinstance(target, HttpResponse):
            return target
        if target["probe"] is None:
            async with self._rendering:
                return await self._current_page()
        checks = health.ALIVE if target["probe"] == "livez" else self._readiness()
        status, text = health.report(target["probe"], checks, target["only"] or "", target["query"] or "")
        return HttpResponse(status=status, body=text.encode())

    async def _current_page(self) -> HttpResponse:
        now = trio.current_time()
        if self._page is None or now - self._page_at >= _PAGE_CACHE_S:
            self._page = await self._new_page()
            self._page_at = trio.current_time()
        return self._page

    async def _new_page(self) -> HttpResponse:
        try:
            body = self._render()
            if self._render_more is not None:
                body += await self._render_more()
        except Exception as error:  # noqa: BLE001  a bug in one metric must not end the node
            _log.error("unexpected error", operation="collecting metrics", exc_info=error)
            return error_response(
                http.HTTPStatus.INTERNAL_SERVER_ERROR,
                "The metrics could not be collected; see this node's log.",
            )
        return HttpResponse(status=http.HTTPStatus.OK, body=body, content_type=self._content_type)


class _HttpConnection:
    """Serves the requests of one connection in order."""

    def __init__(
        self,
        stream: trio.abc.Stream,
        respond: Callable[[h11.Request], Awaitable[HttpResponse]],
        refusal: Callable[[h11.Request], HttpResponse | None],
        limits: HttpLimits,
    ) -> None:
        self._stream = stream
        self._respond = respond
        self._refusal = refusal
        self._limits = limits
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=limits.header_bytes)
        self._method = b""
        """The method of the last request that could be parsed."""

    async def run(self) -> None:
        """Runs until either side closes the connection.

        Raises:
            RemoteProtocolError: the client violated the protocol; it has the error response.
        """
        try:
            await self._serve()
        except _Rejected as rejected:
            with suppress(trio.BrokenResourceError, trio.ClosedResourceError):  # the client may be gone
                await self._send(rejected.response, closes=True)
                await self._close_gracefully()
            raise RemoteProtocolError(str(rejected)) from None

    async def _serve(self) -> None:
        timeout_s = self._limits.request_s
        while (request := await self._next_request(timeout_s)) is not None:
            await self._send(await self._respond(request))
            if self._http.our_state is not h11.DONE:
                await self._close_gracefully()
                return
            self._http.start_next_cycle()
            self._method = b""
            begun = bool(self._http.trailing_data[0])
            timeout_s = self._limits.request_s if begun else self._limits.idle_s

    async def _next_request(self, timeout_s: float) -> h11.Request | None:
        """The next whole request; None if there is none."""
        request: h11.Request | None = None
        begun = bool(self._http.trailing_data[0])
        with trio.move_on_after(timeout_s) as timeout:
            while True:
                try:
                    event = self._http.next_event()
                except h11.RemoteProtocolError as error:
                    error.__traceback__ = None  # h11's frames refer to the error, which is a reference cycle
                    reason = str(error).partition(":")[0]  # what follows is whatever the client sent
                    rejection = error_response(error.error_status_hint, f"This is not HTTP/1.1: {reason}")
                    raise _Rejected(rejection) from error
                if isinstance(event, h11.Request):
                    request = event
                    self._method = request.method
                    _check_has_no_body(request, self._refusal)
                elif isinstance(event, h11.EndOfMessage):
                    return request
                elif isinstance(event, h11.ConnectionClosed):
                    return None
                else:
                    data = await self._stream.receive_some(_READ_BYTES)
                    if not begun and data:
                        begun = True
                        timeout.deadline = trio.current_time() + self._limits.request_s
                    self._http.receive_data(bytes(data))
        if begun:
            raise _Rejected(
                error_response(http.HTTPStatus.REQUEST_TIMEOUT, "The request did not arrive in time.")
            )
        return None

    async def _send(self, response: HttpResponse, *, closes: bool = False) -> None:
        headers = [
            ("Content-Type", response.content_type),
            ("Content-Length", str(len(response.body))),
            ("Date", email.utils.formatdate(usegmt=True)),
            *response.headers,
        ]
        if closes:
            headers.append(("Connection", "close"))
        head = h11.Response(status_code=response.status, reason=response.status.phrase, headers=headers)
        data = self._http.send(head) or b""
        if self._method != b"HEAD":
            data += self._http.send(h11.Data(data=response.body)) or b""
        data += self._http.send(h11.EndOfMessage()) or b""
        try:
            with trio.fail_after(self._limits.response_s):
                await self._stream.send_all(data)
        except trio.TooSlowError:
            raise RemoteProtocolError("the client did not read the response in time") from None

    async def _close_gracefully(self) -> None:
        """Discards the remaining input: closing a socket with unread input would discard the response too."""
        if not isinstance(self._stream, trio.abc.HalfCloseableStream):
            return
        with trio.move_on_after(_LINGER_S):
            await self._stream.send_eof()
            while await self._stream.receive_some(_READ_BYTES):
                pass


def _check_has_no_body(request: h11.Request, refusal: Callable[[h11.Request], HttpResponse | None]) -> None:
    for name, value in request.headers:
        if name == b"transfer-encoding" or (name == b"content-length" and value.strip(b"0")):
            too_large = error_response(
                http.HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "A request to this endpoint must not have a body."
            )
            raise _Rejected(refusal(request) or too_large)
