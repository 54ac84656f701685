"""Implements the background thread's side of the metadata change feed (`Feed`). It connects, checks that the log
can be read, runs the task that follows the log, and hands updates or errors to the application one at a time
(shell).

Importing this module loads Kafka's protocol, which takes long. So `feed.py` imports it only in that thread.
"""

import contextlib
import math
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Final

import trio

from quorate.cluster.access import Access, ClientSettings
from quorate.cluster.live_log import LeaderUnreachable
from quorate.cluster.log_leader import LeaderMoved, find_leader
from quorate.library.errors import Error, Rejected, public_error
from quorate.library.feed.failures import (
    READ_FAILURES,
    describe_bad_record,
    feed_error,
    trace_of,
    unreadable_log,
)
from quorate.library.feed.follower import BACKLOG_WAIT_S, Follower
from quorate.library.feed.positions import Position
from quorate.library.feed.source import RetryingLog
from quorate.library.feed.values import Update
from quorate.library.settings import Config, log, log_warnings, raw_settings
from quorate.metadata.errors import CannotReplay
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.ids import LOG_START
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.reporting import CollectedWarnings
from quorate.metadata.system import elapsed_s
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.network.connection import ClientSecurity, Plaintext
lazy from quorate.cluster.client_settings import client_settings_from

_DEFAULT_TIMEOUT_MS: Final = 10_000
_RETRY_INTERVAL_S: Final = 0.1
_BACKLOG_STEP_S: Final = 0.005
_OTHER_READER: Final = "Another thread or task reads this Feed too. Give each reader its own."


class Subscription:
    """Hands over the updates one at a time.

    The reader asks for an update by its number, and the update stays until it asks for a later one. So a reader that is
    cancelled just as its update arrives gets it again. The follower is at most one update ahead.

    Only the latest call waits. To refuse it instead would lock out a reader whose earlier call was interrupted before
    it could be cancelled.
    """

    def __init__(self, source: RetryingLog) -> None:
        self._source = source
        self._follower = Follower(source, self._offer)
        self._updates: dict[int, Update] = {}
        self._offered = 0
        """The number of the last update, counted from 1."""
        self._requested = 0
        """The number for which the reader has last asked."""
        self._latest_call = 0
        self._failure: Callable[[], Error] | None = None
        """Creates the reader's exception. The original's traceback holds log bytes, which may contain secrets."""
        self._changed = trio.lowlevel.ParkingLot()

    def staleness_s(self) -> float:
        """Returns the seconds since the feed last had every committed change. Any thread may call it."""
        complete_at = self._source.complete_at
        return math.inf if complete_at is None else elapsed_s() - complete_at

    async def run(self, stored: Position | None) -> None:
        """Follows the log. After a permanent failure, the reader gets the error after the last update."""
        try:
            await self._follow(stored)
        except Exception as bug:  # noqa: BLE001  otherwise the reader's loop would end as if the feed were closed
            trace = trace_of(bug)
            log.error("The metadata feed has failed: %s", trace)
            self._failure = partial(
                Error, "The feed has failed; this is a bug in Quorate.", why=trace, kind=ErrorKind.FAULT
            )
        self._changed.unpark_all()

    async def _follow(self, stored: Position | None) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._source.watch_leader)
            nursery.start_soon(self._source.watch_original_cluster)
            try:
                await self._follower.run(stored)
            except (CannotReplay, CorruptBatch, MalformedRecord, ReplayError) as failure:
                self._failure = partial(
                    unreadable_log, describe_bad_record(self._follower.last_read, failure)
                )
                nursery.cancel_scope.cancel()

    async def _offer(self, update: Update) -> None:
        self._offered += 1
        self._updates[self._offered] = update
        self._changed.unpark_all()
        while self._requested < self._offered:
            await self._changed.park()

    async def take(self, number: int, timeout_s: float, *, call: int) -> Update | None:
        """Returns the update of this number, or None after the timeout. `call` rises with each call of the reader.

        A short timeout is extended while the follower works off a backlog, so that a timeout of 0 can drain the feed.

        Raises:
            Rejected: the log cannot be replayed.
            RuntimeError: there is a later call.
        """
        if call < self._latest_call or number < self._requested:
            raise RuntimeError(_OTHER_READER)
        self._latest_call = call
        self._requested = number
        self._updates.pop(number - 1, None)
        self._changed.unpark_all()
        began_at = trio.current_time()
        while self._offered < number and self._failure is None:
            now = trio.current_time()
            extended = min(self._follower.has_backlog_until, began_at + BACKLOG_WAIT_S, now + _BACKLOG_STEP_S)
            deadline = max(began_at + timeout_s, extended)
            if now >= deadline:
                break
            with trio.move_on_at(deadline):
                await self._changed.park()
            if call != self._latest_call:
                raise RuntimeError(_OTHER_READER)
        if self._offered < number and self._failure is not None:
            raise self._failure()
        return self._updates.get(number)


@contextlib.asynccontextmanager
async def open_subscription(
    servers: Sequence[Address], stored: Position | None, config: Config | None, timeout_ms: int | None
) -> AsyncIterator[Subscription]:
    """Checks that the log can be read, and follows it for the length of the block.

    Raises:
        InvalidArgument, Rejected, Unreachable: see `Feed`.
    """
    settings, security = (ClientSettings(), Plaintext()) if config is None else _read_config(config)
    async with open_client(servers, client_id=settings.client_id, security=security) as client:
        access = Access(
            servers=tuple(servers),
            timeout_ms=timeout_ms or settings.timeout_ms or _DEFAULT_TIMEOUT_MS,
            client_id=settings.client_id,
            security=security,
            client=client,
            reporter=CollectedWarnings(),
        )
        try:
            await _check_log(access)
        except READ_FAILURES as failure:
            raise feed_error(failure) from None
        subscription = Subscription(RetryingLog(access, stored))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(subscription.run, stored)
            yield subscription
            nursery.cancel_scope.cancel()


def _read_config(config: Config) -> tuple[ClientSettings, ClientSecurity]:
    try:
        settings = client_settings_from(raw_settings(config), log_warnings)
        return settings, settings.client_security(log_warnings, renewals=log)
    except ExplainedError as error:
        raise public_error(error) from None


async def _check_log(access: Access) -> None:
    """Fetches once, so that a wrong address or a missing permission is an error, and not an endless wait."""
    deadline = trio.current_time() + access.timeout_ms / 1000
    while True:
        try:
            leader = await find_leader(access)
            if leader.is_member:
                what = "These servers belong to a ZooKeeper ensemble."
                raise Rejected(what, why="a feed needs the brokers or controllers of a Kafka cluster")
            await leader.fetch(LOG_START, max_bytes=1)
        except LeaderMoved as moved:
            if trio.current_time() >= deadline:
                raise LeaderUnreachable(moved) from None
            await trio.sleep(_RETRY_INTERVAL_S)
        else:
            return
