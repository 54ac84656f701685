"""A client of an ensemble, and what all its locks share (shell)."""

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import trio

from quorate.metadata import system
from quorate.metadata.zookeeper.client.session import KazooZooKeeper
from quorate.metadata.zookeeper.lock_queue import Alarms
from quorate.metadata.zookeeper.znodes import ErrorCode, SessionState, ZooKeeperError

T = TypeVar("T")

SILENCE_SHARE: Final = 1 / 8
"""A server that is silent for this share of the session timeout is left for another."""
_RETRY_S: Final = 0.02
_STEPS_AT_ONCE: Final = 16
"""A connection's requests are answered in order. So a burst of contenders must not queue ahead of a holder's check."""


class Session:
    """It outlives ZooKeeper's sessions: the client opens a new one after each expiry."""

    def __init__(
        self, zookeeper: KazooZooKeeper, patience_s: float, clock: Callable[[], float] = system.elapsed_s
    ) -> None:
        self.zookeeper: Final = zookeeper
        self.patience_s: Final = patience_s
        """How long a caller waits for the ensemble before it is told that nobody responds."""
        self.clock: Final = clock
        self.alarms: Final = Alarms(zookeeper)
        self._steps: Final = trio.CapacityLimiter(_STEPS_AT_ONCE)

    @property
    def timeout_s(self) -> float:
        """The session timeout that the server has granted."""
        return self.zookeeper.granted_timeout_ms / 1000

    async def retrying(self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeats `step` until the ensemble responds. The time for one try doubles, since all servers may be slow.

        Raises:
            ZooKeeperError: the ensemble refused.
        """
        silence_s = min(SILENCE_SHARE * self.timeout_s, self.patience_s / 3)
        while True:
            try:
                async with self._steps:
                    with self.zookeeper.leaving_silent_server(silence_s):
                        return await step()
            except ZooKeeperError as error:
                if not error.outcome_unknown:
                    raise
                if error.code is ErrorCode.OPERATION_TIMEOUT:
                    silence_s *= 2
            await self.until_worth_retrying()

    async def until_worth_retrying(self) -> None:
        """Pauses, and then waits for a connection.

        Raises:
            ZooKeeperError: AUTH_FAILED: a server has refused the login, and the client has given up.
        """
        await trio.sleep(_RETRY_S)
        while self.zookeeper.state is not SessionState.CONNECTED:
            if self.zookeeper.has_failed_login:
                raise ZooKeeperError(ErrorCode.AUTH_FAILED)
            alarm = self.alarms.new()
            with trio.move_on_after(self.timeout_s) as waiting:  # a failed login need not change the state
                await alarm.rung.wait()
            if waiting.cancelled_caught:
                self.zookeeper.forget_zxid()  # an ensemble that has begun afresh would refuse this client for ever

    async def prepare_closing(self) -> None:
        """Moves to a server that responds. Only there does closing the session release its locks at once."""
        with trio.move_on_after(self.timeout_s / 2):
            while self.zookeeper.state is not SessionState.LOST:
                try:
                    with self.zookeeper.leaving_silent_server(SILENCE_SHARE * self.timeout_s):
                        await self.zookeeper.exists("/")
                except ZooKeeperError as error:
                    if error.outcome_unknown:
                        await trio.sleep(_RETRY_S)
                        continue
                return
