"""A client of an ensemble, and what all its locks share (shell)."""

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import trio

from quorate.library.coordination.lock_check import LockCheck
from quorate.metadata import system
from quorate.metadata.zookeeper.client import KazooZooKeeper
from quorate.metadata.zookeeper.lock_queue import Alarms
from quorate.metadata.zookeeper.znodes import ErrorCode, SessionState, ZooKeeperError

T = TypeVar("T")

SILENCE_SHARE: Final = 1 / 8
"""A server that is silent for this share of the session timeout is left for another."""
_RETRY_S: Final = 0.02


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
        self.lock_check: Final = LockCheck(zookeeper)
        self._has_chroot = False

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
            with trio.move_on_after(self.timeout_s):  # a failed login need not change the state
                await alarm.rung.wait()

    async def ensure_chroot(self) -> None:
        """Creates the chroot if it is missing. Raises: ZooKeeperError."""
        if not self._has_chroot:
            await self.zookeeper.ensure_chroot()
            self._has_chroot = True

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
