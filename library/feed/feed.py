"""`Feed`: the entrance to a cluster's metadata (shell).

the caller's thread or task      the Feed's thread
Feed ── "update 7, please" ──▶ Subscription ◀─ Follower ◀─ Source ◀─ LiveLog ◀─ the quorum's leader
"""

import contextlib
import itertools
import math
from collections.abc import AsyncIterator
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self

from quorate.library.errors import Closed, InvalidArgument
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
    takes. A wait that is cancelled or times out loses no update. After Ctrl-C, resume from the stored position.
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
        self._calls = itertools.count(1)
        self._taken = 0
        """How many updates the reader has got. It is raised last: Ctrl-C strikes at any call that would follow."""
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
            Closed: the feed is not open, or is closed meanwhile.
            Rejected: this release cannot replay the log.
        """
        check_seconds("timeout", timeout, least=0, most=math.inf)
        number = self._taken + 1
        update = self._ask(number, timeout).result()
        if update is not None:
            self._taken = number
        return update

    def close(self) -> None:
        """Ends the reader's loop. It returns at once, and any thread or signal handler may call it."""
        self._thread.close()

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Update:
        number = self._taken + 1
        try:
            update = self._ask(number, math.inf).result()
        except Closed:
            if self._is_misused():
                raise
            raise StopIteration from None
        assert update is not None
        self._taken = number
        return update

    async def __anext__(self) -> Update:
        number = self._taken + 1
        try:
            update = await self._ask(number, math.inf).awaited()
        except Closed:
            if self._is_misused():
                raise
            raise StopAsyncIteration from None
        assert update is not None
        self._taken = number
        return update

    def _is_misused(self) -> bool:
        """A loop over a feed that was never opened, or in a forked child, must not end as if all were well."""
        return not self._was_opened or self._thread.is_forked

    def _ask(self, number: int, timeout_s: float) -> Job[Update | None]:
        self._thread.require_open()
        call = next(self._calls)
        return self._thread.submit(lambda subscription: subscription.take(number, timeout_s, call=call))

    def __enter__(self) -> Self:
        self._thread.open().result()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()
        if kind is not GeneratorExit:  # the garbage collector may run this in any thread
            self._thread.wait_closed()

    async def __aenter__(self) -> Self:
        await self._thread.open().awaited()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()
        if kind is not GeneratorExit:
            await self._thread.until_closed()


def _checked_servers(bootstrap: object) -> tuple[Address, ...]:
    if not isinstance(bootstrap, str):
        raise InvalidArgument(f"bootstrap must be a text such as 'host1:9093,host2:9093', not {bootstrap!r}.")
    try:
        servers = parse_servers(bootstrap)
    except ValueError as error:
        raise InvalidArgument(f"Invalid bootstrap: {bootstrap!r}.", why=str(error)) from None
    if not servers:
        raise InvalidArgument("bootstrap names no server.")
    return servers
