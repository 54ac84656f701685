"""Keeps a broker in ZooKeeper mode in the queue of controller candidates, which are ephemeral sequential znodes,
and reports when it is first and may try to create `/controller` (shell).

The first one leads for as long as it is connected. It needs no deadline, unlike the holder of a lock: each of its
writes checks `/controller_epoch` in the same multi.
"""

import contextlib
import re
from collections.abc import Callable
from typing import Final

import trio

from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.lock_queue import Alarms, Contender, Naming, QueuePosition
from quorate.zookeeper.sequence import NUMBER
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError

CANDIDATES: Final = "/quorate/candidates"
"""The parent znode of the election queue. Kafka brokers have no queue, and race for `/controller`."""
_NAMING: Final = Naming("-n-", re.compile(f"-n-{NUMBER}"))
"""Brokers of earlier releases share the queue, and know only these names."""
_PERMANENT_ERRORS: Final = (ErrorCode.NO_AUTH, ErrorCode.INVALID_ACL, ErrorCode.AUTH_FAILED)
_PAUSE_S: Final = 0.1
_LEAVE_S: Final = 1.0


class Candidacy:
    """Keeps a broker in the controller election queue while `run` is running, and reports when it is first."""

    def __init__(
        self,
        zookeeper: ZooKeeper,
        on_change: Callable[[QueuePosition | None], None],
        name: str,
        nonce: str | None = None,
    ) -> None:
        """`on_change` gets the queue entry when this broker becomes first, and None when that is lost or uncertain."""
        self.leading: QueuePosition | None = None
        self._on_change: Final = on_change
        self._contender: Final = Contender(Alarms(zookeeper), CANDIDATES, name.encode(), _NAMING, nonce)

    async def run(self) -> None:
        """Runs until it is cancelled, and then leaves the queue.

        Raises:
            ZooKeeperError: NO_AUTH, INVALID_ACL, AUTH_FAILED: retries would not help.
        """
        try:
            while True:
                try:
                    await self._lead_if_first()
                except ZooKeeperError as error:
                    if error.code in _PERMANENT_ERRORS:
                        raise
                    with trio.move_on_after(_PAUSE_S):  # no change of the session's state need follow
                        await self._contender.alarm.rung.wait()
        finally:
            self._set_leading(None)
            with trio.move_on_after(_LEAVE_S, shield=True), contextlib.suppress(ZooKeeperError):
                await self._contender.leave()  # otherwise its znode ends with the session

    async def _lead_if_first(self) -> None:
        """Reports the leadership if this broker is first in the queue, and returns when that may have changed."""
        position = await self._contender.look()
        if position is not None:
            if (
                not await self._contender.watch_own_znode()
            ):  # an operator may depose a leader by deleting its znode
                return
            if not self._contender.alarm.rung.is_set():
                self._contender.alarm.on_ring = lambda: self._set_leading(None)
                self._set_leading(position)
        await self._contender.alarm.rung.wait()

    def _set_leading(self, leading: QueuePosition | None) -> None:
        if leading != self.leading:
            self.leading = leading
            self._on_change(leading)
