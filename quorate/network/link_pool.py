"""Keeps one link to each destination node: a connection that is opened on demand, and its request queue (shell).

Requests wait while their link connects. A link never retries: the sender decides whether and when to do so.

An attempt to connect has a short timeout, so that requests fail on time and a link recovers soon after an outage. On an
overloaded machine, TLS and SASL may never finish in that time. After a timeout, a link therefore also keeps one long
attempt running beside the short ones, and uses the first connection that opens.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from quorate.network.connection import ConnectFailed, Connection, Failure, FailureKind
from quorate.network.supervision import survive, surviving

_IDLE_S: Final = 60.0
"""An unconnected link without requests is removed after this time: nodes change addresses."""
_LONG_ATTEMPT_MS: Final = 30_000
"""Kafka's default `socket.connection.setup.timeout.max.ms`."""
_REJECTIONS: Final = (FailureKind.AUTHENTICATION_FAILED, FailureKind.WRONG_REPLICA)
"""The failures of a long attempt that are reported to senders. Others may be stale, such as a reset after an
outage.
"""


class _Link[R]:
    def __init__(self) -> None:
        self.connection: Connection | None = None
        """The most recent connection, which may be closed."""
        self.waiting: deque[R] = deque()
        self.request_queued = trio.Event()
        self.has_long_attempt = False

    async def wait_for_request(self) -> bool:
        """Waits until a request is queued. Returns False if there is none for `_IDLE_S`."""
        await trio.lowlevel.checkpoint()
        if not self.waiting:
            self.request_queued = trio.Event()
            with trio.move_on_after(_IDLE_S):
                await self.request_queued.wait()
        return bool(self.waiting)


class LinkPool[D, R]:
    """Carries requests `R` to destinations `D`. `run` owns the tasks; `send` may be called once it has started."""

    def __init__(
        self,
        connect: Callable[[D, int], Awaitable[Connection]],
        put: Callable[[Connection, R], None],
        fail: Callable[[R, Failure], None],
        *,
        timeout_ms: int,
    ) -> None:
        """Creates the pool.

        `connect` receives the timeout of its attempt, which is `timeout_ms` for a short one. `put` writes a request
        to an open connection. `fail` receives the request if `connect` raises.
        """
        self._timeout_ms = timeout_ms
        self._connect = connect
        self._put = put
        self._fail = fail
        self._links: dict[D, _Link[R]] = {}
        self._nursery: trio.Nursery | None = None
        self._has_stopped = False

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Hosts the tasks of all links, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery, self._has_stopped = nursery, False
            task_status.started()
            try:
                await trio.sleep_forever()
            finally:
                self._has_stopped = True

    def send(self, destination: D, request: R) -> None:
        """Sends a request at once if its link is connected, and otherwise queues it and starts to connect."""
        link = self._links.get(destination)
        if link is None:
            if self._has_stopped:  # the node is stopping, and the sender has not yet seen the cancellation
                return
            if self._nursery is None:
                raise RuntimeError("LinkPool.send before run")
            link = self._links[destination] = _Link()
            self._nursery.start_soon(self._serve, destination, link, self._nursery)
        if link.connection is not None and link.connection.is_open:
            self._put(link.connection, request)
        else:
            link.waiting.append(request)
            link.request_queued.set()

    def last_connection(self, destination: D) -> Connection | None:
        link = self._links.get(destination)
        return None if link is None else link.connection

    async def _serve(self, destination: D, link: _Link[R], nursery: trio.Nursery) -> None:
        while True:
            async with trio.open_nursery() as attempts:
                await self._connect_on_demand(destination, link, nursery, attempts)
            if link.connection is not None and link.connection.is_open:
                await link.connection.out_of_use.wait()
            elif not link.waiting:
                del self._links[destination]
                return

    async def _connect_on_demand(
        self, destination: D, link: _Link[R], nursery: trio.Nursery, attempts: trio.Nursery
    ) -> None:
        """Makes attempts while requests wait. Returns if the link is idle, and cancels `attempts` once it connects."""

        async def attempt(timeout_ms: int) -> Failure | None:
            try:
                connection = await self._connect(destination, timeout_ms)
            except Exception as error:  # noqa: BLE001  `_failure_of` decides
                return _failure_of(error, destination)
            if attempts.cancel_scope.cancel_called:  # the other attempt has just connected
                await connection.discard()
                return None
            attempts.cancel_scope.cancel()
            link.connection = connection
            nursery.start_soon(_run, connection, destination)
            while link.waiting:
                with surviving(f"a request to {destination}"):
                    self._put(connection, link.waiting.popleft())
            return None

        async def long_attempt() -> None:
            failure = await attempt(_LONG_ATTEMPT_MS)
            link.has_long_attempt = False
            if failure is not None and failure.kind in _REJECTIONS:
                self._fail_waiting(link, failure)

        link.has_long_attempt = False
        while await link.wait_for_request() and (failure := await attempt(self._timeout_ms)) is not None:
            if failure.kind is FailureKind.TIMED_OUT and not link.has_long_attempt:
                link.has_long_attempt = True
                attempts.start_soon(long_attempt)
            self._fail_waiting(link, failure)
        attempts.cancel_scope.cancel()

    def _fail_waiting(self, link: _Link[R], failure: Failure) -> None:
        # A sender may retry at once: that request waits for the next attempt.
        for _ in range(len(link.waiting)):
            self._fail(link.waiting.popleft(), failure)


async def _run(connection: Connection, destination: object) -> None:
    """Runs a connection until it closes. A retired one runs beside its successor until its requests have ended."""
    with surviving(f"the connection to {destination}"):
        await connection.run()


def _failure_of(error: Exception, destination: object) -> Failure:
    if isinstance(error, ConnectFailed):
        return error.failure
    survive(f"connecting to {destination}", error)
    return Failure(
        kind=FailureKind.UNREACHABLE, written=False, text=f"cannot connect to {destination}: {error}"
    )
