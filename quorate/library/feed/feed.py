"""Defines `Feed`, the public blocking and async iterator over a Kafka cluster's metadata changes. It reads the
metadata log in a background thread, and can resume from a stored position (shell).

the caller's thread or task      the Feed's thread
Feed ── "update 7, please" ──▶ Subscription ◀─ Follower ◀─ RetryingLog ◀─ LiveLog ◀─ the quorum's leader
"""

import contextlib
import itertools
import math
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Final, Self

from quorate.library.errors import Closed, InvalidArgument
from quorate.library.feed.positions import parse_position
from quorate.library.feed.values import Update
from quorate.library.loop_thread import Job, LoopThread
from quorate.library.settings import Config, check_seconds
from quorate.network.addresses import Address, parse_servers
lazy from quorate.library.feed.subscription import Subscription, open_subscription

_MAX_TIMEOUT_S: Final = 3600


class Feed:
    """A read-only stream of a Kafka cluster's metadata changes.

    A feed is open for one `with` or `async with` block. Iterating with `for` or `async for` waits for each `Update`,
    and ends when the feed is closed. An open feed reconnects automatically through outages of any length. A wait that
    is cancelled or times out loses no update. After Ctrl-C, resume from the last stored position.

    The feed polls the leader ten times per second, and twice per second after 5 s without a change. If there is no
    leader, or if authentication starts failing, it logs a warning to the `quorate` logger at most once a minute.

    It buffers only the next update and one fetch response of at most 8 MB. While it loads the view of a "compacted"
    update, the previous view also stays in memory. Resuming can take minutes if the position is older than the leader's
    newest snapshot, because the feed must then replay the retained log.

    A feed stays with its original cluster (or the cluster in its `position`) as long as any known node of that cluster
    responds. Otherwise it switches to a different cluster that it finds at the `bootstrap` addresses: after 3 s if that
    cluster responds at all of them, or after 30 s if some do not respond. If the original cluster returns at a
    bootstrap address, the feed switches back.

    Args:
        bootstrap: `HOST:PORT,HOST:PORT` of controllers or brokers. A broker only names the active controller, so the
            controller listener must be reachable in either case. Later the feed also tries the last known voters.
        position: The `Update.position` after which to resume. By default, the feed starts with the current metadata.
        timeout: How many seconds to wait for the active controller on entering the block. The default is 10.
        config: TLS and authentication settings with Kafka's client keys, as a mapping or as the path of a file. See
            docs/metadata-feed.md.

    Raises:
        InvalidArgument: An argument is invalid. `config` is validated on entering the block.
        Unreachable: On entering the block, no active controller responded within `timeout`.
        Rejected: On entering the block, authentication failed, a permission is missing, or the servers have no metadata
            log. Later it is raised only if the log has records that this release cannot replay.
        Closed: The feed is used before its block, or in a forked process.
        RuntimeError: A second reader began to wait. A feed serves one reader at a time.

    Example::

        with quorate.Feed("controller1:9093") as feed:
            for update in feed:
                for name, topic in update.topics.created.items():
                    print(name, "has", len(topic.partitions), "partitions")
    """

    def __init__(
        self,
        bootstrap: str,
        *,
        position: str | None = None,
        timeout: float | None = None,
        config: Config | None = None,
    ) -> None:
        self._servers = _checked_servers(bootstrap)
        self._stored = None if position is None else parse_position(position)
        if timeout is not None:
            check_seconds("timeout", timeout, least=0.1, most=_MAX_TIMEOUT_S)
        self._timeout_ms = None if timeout is None else round(timeout * 1000)
        self._config = config
        self._subscription: Subscription | None = None
        self._was_opened = False
        self._calls = itertools.count(1)
        self._delivered_count = 0
        """The number of updates delivered. It is incremented last, because Ctrl-C could interrupt any later call."""
        self._thread = LoopThread("Feed", self._connect)

    @contextlib.asynccontextmanager
    async def _connect(self) -> AsyncIterator[Subscription]:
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
        """Blocks until the next update and returns it, or returns None after the timeout.

        Args:
            timeout: How many seconds to wait. Use 0 to drain a backlog; while there is a backlog, the call still waits
                up to a second for the next update.

        Raises:
            Closed: The feed is not open, or was closed during the call.
            Rejected: The log has records that this release cannot replay.
        """
        check_seconds("timeout", timeout, least=0, most=math.inf)
        number = self._delivered_count + 1
        update = self._request_update(number, timeout).result()
        if update is not None:
            self._delivered_count = number
        return update

    def close(self) -> None:
        """Ends the reader's loop, and makes a waiting `poll` raise `Closed`.

        The call returns immediately, and is safe in any thread or signal handler.
        """
        self._thread.close()

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Update:
        number = self._delivered_count + 1
        try:
            update = self._request_update(number, math.inf).result()
        except Closed:
            if self._is_misused():
                raise
            raise StopIteration from None
        assert update is not None
        self._delivered_count = number
        return update

    async def __anext__(self) -> Update:
        number = self._delivered_count + 1
        try:
            update = await self._request_update(number, math.inf).awaited()
        except Closed:
            if self._is_misused():
                raise
            raise StopAsyncIteration from None
        assert update is not None
        self._delivered_count = number
        return update

    def _is_misused(self) -> bool:
        """Returns whether the feed was never opened, or is used in a forked child. Its loop must then fail, not
        end.
        """
        return not self._was_opened or self._thread.is_forked

    def _request_update(self, number: int, timeout_s: float) -> Job[Update | None]:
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
        raise InvalidArgument(
            f"bootstrap must be a string such as 'host1:9093,host2:9093', not {bootstrap!r}."
        )
    try:
        servers = parse_servers(bootstrap)
    except ValueError as error:
        raise InvalidArgument(f"Invalid bootstrap: {bootstrap!r}.", why=str(error)) from None
    if not servers:
        raise InvalidArgument("bootstrap names no server.")
    return servers
