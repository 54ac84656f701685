"""Links to other nodes, one for each destination, connected on demand (shell).

Requests wait while their link connects. A link never retries: the sender decides whether and when to do so.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final, Generic, TypeVar

import trio

from quorate.metadata.network.connection import ConnectFailed, Connection, Failure, FailureKind
from quorate.metadata.network.supervision import survive, surviving

_IDLE_S: Final = 60.0
"""An unconnected link without requests is removed after this time: nodes change addresses."""

D = TypeVar("D")
R = TypeVar("R")


class _Link(Generic[R]):
    def __init__(self) -> None:
        self.connection: Connection | None = None
        """The last one; it may be closed."""
        self.waiting: deque[R] = deque()
        self.wanted = trio.Event()


class LinkPool(Generic[D, R]):
    """Carries requests `R` to destinations `D`. `run` owns the tasks; `send` may be called once it has started."""

    def __init__(
        self,
        connect: Callable[[D], Awaitable[Connection]],
        put: Callable[[Connection, R], None],
        fail: Callable[[R, Failure], None],
    ) -> None:
        """`put` writes a request to an open connection. `fail` gets it instead if `connect` raises."""
        self._connect = connect
        self._put = put
        self._fail = fail
        self._links: dict[D, _Link[R]] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Runs until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await trio.sleep_forever()

    def send(self, destination: D, request: R) -> None:
        link = self._links.get(destination)
        if link is None:
            if self._nursery is None:
                raise RuntimeError("LinkPool.send before run")
            link = self._links[destination] = _Link()
            self._nursery.start_soon(self._serve, destination, link, self._nursery)
        if link.connection is not None and link.connection.is_open:
            self._put(link.connection, request)
        else:
            link.waiting.append(request)
            link.wanted.set()

    def last_connection(self, destination: D) -> Connection | None:
        link = self._links.get(destination)
        return None if link is None else link.connection

    async def _serve(self, destination: D, link: _Link[R], nursery: trio.Nursery) -> None:
        while True:
            with trio.move_on_after(_IDLE_S):
                await link.wanted.wait()
            if not link.waiting:
                del self._links[destination]
                return
            link.wanted = trio.Event()
            try:
                link.connection = await self._connect(destination)
            except Exception as error:  # noqa: BLE001  `_failure_of` decides
                failure = _failure_of(error, destination)
                # A sender may retry at once: that request waits for the next attempt.
                for _ in range(len(link.waiting)):
                    self._fail(link.waiting.popleft(), failure)
                continue
            nursery.start_soon(_run, link.connection, destination)
            while link.waiting:
                with surviving(f"a request to {destination}"):
                    self._put(link.connection, link.waiting.popleft())
            await link.connection.out_of_use.wait()
            if link.waiting:
                link.wanted.set()


async def _run(connection: Connection, destination: object) -> None:
    """A retired connection runs beside its successor, until its requests have ended."""
    with surviving(f"the connection to {destination}"):
        await connection.run()


def _failure_of(error: Exception, destination: object) -> Failure:
    if isinstance(error, ConnectFailed):
        return error.failure
    survive(f"connecting to {destination}", error)
    return Failure(
        kind=FailureKind.UNREACHABLE, written=False, text=f"cannot connect to {destination}: {error}"
    )
