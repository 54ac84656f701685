"""Relays the brokers' replication traffic, so that a fault can delay it without affecting clients or controllers."""

import contextlib
import re
from collections.abc import Callable
from typing import Final

import trio

from quorate.admin.ports import LOOPBACK

_FETCHER: Final = re.compile(rb"broker-(\d+)-fetcher")
"""The client id in a follower's requests."""


class Replication:
    """One relay in front of each broker's inter-broker listener."""

    def __init__(self) -> None:
        self.delay_s: Callable[[int, int], float] = lambda _leader, _follower: 0
        """The delay of each fetch. A change also applies to the fetches that are waiting."""

    def repair(self) -> None:
        self.delay_s = lambda _leader, _follower: 0

    async def serve(self, leader: int, port: int, task_status: trio.TaskStatus[int]) -> None:
        """Relays connections to a broker's port. It reports its own port when it has started."""

        async def relay(follower_side: trio.SocketStream) -> None:
            with contextlib.suppress(OSError):
                async with (
                    follower_side,
                    await trio.open_tcp_stream(LOOPBACK, port) as leader_side,
                    trio.open_nursery() as nursery,
                ):
                    nursery.start_soon(self._copy, leader, follower_side, leader_side, nursery)
                    nursery.start_soon(self._copy, leader, leader_side, follower_side, nursery)

        listeners = await trio.open_tcp_listeners(0, host=LOOPBACK)
        task_status.started(listeners[0].socket.getsockname()[1])
        await trio.serve_listeners(relay, listeners)

    async def _copy(
        self, leader: int, source: trio.SocketStream, target: trio.SocketStream, nursery: trio.Nursery
    ) -> None:
        with contextlib.suppress(trio.BrokenResourceError):
            async for data in source:
                arrived = trio.current_time()
                fetcher = _FETCHER.search(data)
                while fetcher and trio.current_time() < arrived + self.delay_s(leader, int(fetcher[1])):  # noqa: ASYNC110
                    await trio.sleep(0.05)
                await target.send_all(data)
        nursery.cancel_scope.cancel()
