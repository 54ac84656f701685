"""`Feed`: the entrance to a cluster's metadata (shell).

the caller's thread or task      the Feed's thread
Feed ── "update 7, please" ──▶ Subscription ◀─ Follower ◀─ Source ◀─ LiveLog ◀─ the quorum's leader
"""

import contextlib
import math
import threading
from collections.abc import AsyncIterator, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self

from quorate.library.errors import Closed, InvalidArgument, explained
from quorate.library.feed.positions import parse_position
from quorate.library.feed.values import Update
from quorate.library.loop_thread import Job, LoopThread
from quorate.library.settings import Config, check_seconds
from quorate.metadata.network.addresses import Address, parse_servers

if TYPE_CHECKING:
    from quorate.library.feed.subscription import Subscription

_LONGEST_S: Final = 3600


class Feed:
    """The updates of a cluster's metadata, for one `with` or `async with` block, and one reader at a time.

    Entering it raises `InvalidArgument` for an unusable `config`, `Unreachable` if no leader responds in time, and
    `Rejected` if the login fails or may not read the log. From then on it reconnects by itself, for as long as it
    takes. A wait that is cancelled or interrupted loses no update.
    """

    def __init__(
        self,
        bootstrap: str,
        *,
        position: str | None = None,
        timeout: float | None = None,
        config: Config | None = None,
    ) -> None:
        """
        bootstrap: `HOST:PORT,HOST:PORT` of controllers or brokers.
        position: that of an update of an earlier feed, after which this one continues. Default: the present.
        timeout: how many seconds to wait for the first connection. Default: 10.
        config: TLS and logins, by the keys of Kafka's clients: a mapping, or the path of a file.

        Raises:
            InvalidArgument: an argument cannot be used.
        """
        self._servers = _checked_servers(bootstrap)
        self._stored = None if position is None else parse_position(position)
        if timeout is not None:
            check_seconds("timeout", timeout, least=0.1, most=_LONGEST_S)
        self._timeout_ms = None if timeout is None else round(timeout * 1000)
        self._config = config
        self._subscription: Subscription | None = None
        self._was_opened = False
        self._reading = threading.Lock()
        self._taken = 0
        """How many updates the reader has got."""
        self._thread = LoopThread("Feed", self._connect)

    @contextlib.asynccontextmanager
    async def _connect(self) -> AsyncIterator["Subscription"]:
        from quorate.library.feed.subscription import open_subscription  # slow, so not in the caller's thread

        async with open_subscription(self._servers, self._stored, self._config, self._timeout_ms) as opened:
            self._subscription = opened
            self._was_opened = True
            try:
                yield opened
            finally:
                self._subscription = None

    @property
    def staleness(self) -> float:
        """How many seconds ago the feed last had every committed change. Any thread may read it.

        It grows during an outage, and while the reader lags. It is infinite until the feed has first caught up.
        """
        subscription = self._subscription
        return math.inf if subscription is None else subscription.staleness_s()

    def poll(self, timeout: float) -> Update | None:
        """Returns the next update, or None if there is none within `timeout` seconds. It blocks.

        Raises:
            Closed: the feed is not open.
            Rejected: this release cannot replay the log.
        """
        check_seconds("timeout", timeout, least=0, most=math.inf)
        with self._as_only_reader():
            return self._counted(self._ask(timeout).result())

    def close(self) -> None:
        """Ends the reader's loop. It returns at once, and any thread or signal handler may call it."""
        self._thread.close()

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Update:
        update = None
        with self._unless_closed():
            update = self.poll(math.inf)
        if update is None:
            raise StopIteration
        return update

    async def __anext__(self) -> Update:
        update = None
        with self._unless_closed(), self._as_only_reader():
            update = self._counted(await self._ask(math.inf).awaited())
        if update is None:
            raise StopAsyncIteration
        return update

    @contextlib.contextmanager
    def _unless_closed(self) -> Iterator[None]:
        """A loop over a feed that was never opened, or in a forked child, must not end as if all were well."""
        try:
            yield
        except Closed:
            if not self._was_opened or self._thread.is_forked:
                raise

    @contextlib.contextmanager
    def _as_only_reader(self) -> Iterator[None]:
        """Two readers would both get the next update, and the one after it would be lost."""
        if not self._reading.acquire(blocking=False):
            raise RuntimeError("Another thread or task is waiting for this Feed. Give each reader its own.")
        try:
            yield
        finally:
            self._reading.release()

    def _ask(self, timeout_s: float) -> Job[Update | None]:
        self._thread.require_open()
        number = self._taken + 1
        return self._thread.submit(lambda subscription: subscription.take(number, timeout_s))

    def _counted(self, update: Update | None) -> Update | None:
        if update is not None:
            self._taken += 1
        return update

    def __enter__(self) -> Self:
        self._thread.open().result()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._thread.close().result()

    async def __aenter__(self) -> Self:
        await self._thread.open().awaited()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._thread.close().awaited()


def _checked_servers(bootstrap: object) -> tuple[Address, ...]:
    if not isinstance(bootstrap, str):
        raise InvalidArgument(f"bootstrap must be a text such as 'host1:9093,host2:9093', not {bootstrap!r}.")
    try:
        servers = parse_servers(bootstrap)
    except ValueError as error:
        raise InvalidArgument(explained(f"Invalid bootstrap: {bootstrap!r}.", why=str(error))) from None
    if not servers:
        raise InvalidArgument("bootstrap names no server.")
    return servers
