"""Wraps the ZooKeeper connection that the locks of one `Coordinator` share. It retries transient errors, switches
away from unresponsive servers, limits concurrent requests, and rate-limits warnings (shell).
"""

import math
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from quorate.library.settings import log
from quorate.metadata import system
from quorate.zookeeper.client.queue_client import QueueClient
from quorate.zookeeper.lock_queue import Alarms
from quorate.zookeeper.znodes import ErrorCode, SessionState, ZooKeeperError

SILENCE_SHARE: Final = 1 / 8
"""The client switches servers after waiting for a response for this fraction of the session timeout."""
_RETRY_S: Final = 0.02
_STEPS_AT_ONCE: Final = 16
"""Limits concurrent requests. Responses arrive in order, so a burst would delay a holder's check."""
_WARN_EVERY_S: Final = 60
_TRANSIENT_ERRORS: Final = frozenset({ErrorCode.THROTTLED, ErrorCode.SESSION_MOVED})


def is_transient(error: ZooKeeperError) -> bool:
    """Tells whether the same request may succeed in a moment."""
    return error.outcome_unknown or error.code in _TRANSIENT_ERRORS


class TokensWentBack(ZooKeeperError):
    """The client has given up, because only servers with lower zxids are left."""

    def __init__(self, why: str) -> None:
        super().__init__(ErrorCode.RUNTIME_INCONSISTENCY)
        self.what, self.why = "Fencing tokens would go back.", why
        self.remedy = (
            "check the servers; if they have started with empty data, reset the fencing tokens that your "
            "application has stored, and restart the application"
        )


class Session:
    """The connection, retries and warnings that all locks share. It outlives expired ZooKeeper sessions."""

    def __init__(
        self, zookeeper: QueueClient, patience_s: float, clock: Callable[[], float] = system.elapsed_s
    ) -> None:
        self.zookeeper: Final = zookeeper
        self.patience_s: Final = patience_s
        """How long a caller waits for the ensemble before it is told that nobody responds."""
        self.clock: Final = clock
        self.alarms: Final = Alarms(zookeeper)
        self._steps: Final = trio.CapacityLimiter(_STEPS_AT_ONCE)
        self._warned_at: Final[dict[str, float]] = {}

    @property
    def timeout_s(self) -> float:
        """The session timeout that the server has granted."""
        return self.zookeeper.granted_timeout_ms / 1000

    async def retrying[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeats `step` until the ensemble responds. The time for one try doubles, since all servers may be slow.

        Raises:
            ZooKeeperError: the ensemble refused.
        """
        silence_s = min(SILENCE_SHARE * self.timeout_s, self.patience_s / 3)
        while True:
            try:
                async with self._steps:
                    with self.zookeeper.failover_if_unresponsive(silence_s):
                        return await step()
            except ZooKeeperError as error:
                if not is_transient(error):
                    raise
                if error.code is ErrorCode.OPERATION_TIMEOUT:
                    silence_s *= 2
            await self.until_worth_retrying()

    async def until_worth_retrying(self) -> None:
        """Pauses, and then waits for a connection.

        Raises:
            ZooKeeperError: the client has given up: AUTH_FAILED, or `TokensWentBack`.
        """
        await trio.sleep(_RETRY_S)
        while self.zookeeper.state is not SessionState.CONNECTED:
            if self.zookeeper.has_failed_auth:
                raise ZooKeeperError(ErrorCode.AUTH_FAILED)
            if self.zookeeper.revert_evidence is not None:
                raise TokensWentBack(self.zookeeper.revert_evidence)
            alarm = self.alarms.new()
            with trio.move_on_after(self.timeout_s):  # an auth failure need not change the state
                await alarm.rung.wait()

    def warn(self, message: str, *arguments: object) -> None:
        """Logs each kind of message at most once a minute, however many locks have that trouble."""
        if self.clock() >= self._warned_at.get(message, -math.inf) + _WARN_EVERY_S:
            self._warned_at[message] = self.clock()
            log.warning(message, *arguments)

    async def prepare_closing(self) -> None:
        """Moves to a server that responds. Only there does closing the session release its locks at once."""
        with trio.move_on_after(self.timeout_s / 2):
            while self.zookeeper.state is not SessionState.LOST:
                try:
                    with self.zookeeper.failover_if_unresponsive(SILENCE_SHARE * self.timeout_s):
                        await self.zookeeper.exists("/")
                except ZooKeeperError as error:
                    if error.outcome_unknown:
                        await trio.sleep(_RETRY_S)
                        continue
                return
