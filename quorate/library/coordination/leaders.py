"""Defines `Leaders`, the public iterator that watches who leads an application's election, or holds a lock, in
ZooKeeper, without competing (shell).
"""

from functools import partial
from typing import Self

import attrs
import trio

from quorate.library.coordination.holding import Holder, rejections
from quorate.library.coordination.session import Session
from quorate.library.errors import Closed, Unreachable
from quorate.library.loop_thread import Job, LoopThread
from quorate.zookeeper.lock_queue import KAZOO, Alarm, ignore_no_node, queue_at


@attrs.frozen
class Leader:
    """The first candidate in the queue of an election or lock, as reported by `Leaders`.

    The candidate may not know yet that it leads, or may have crashed less than a session timeout ago.
    """

    name: str
    """The name that the candidate gave, by default its `HOST:PID`."""
    token: int
    """The fencing token of the leader's `Tenure`."""


class Leaders:
    """An iterator over the leaders of an election, for `for` and `async for`. `Coordinator.leaders` creates it.

    It yields the current `Leader` immediately and then waits for each change. None means that there is no candidate. A
    slow reader skips leaders. The iteration ends when the `Coordinator` is closed.

    Raises:
        Unreachable: The ensemble did not respond in time for the first item. Later items wait through outages.
        Rejected: Authentication failed, or the client may not read the path.

    Example::

        for leader in coordinator.leaders("/jobs/leader"):
            print("no leader" if leader is None else leader.name)
    """

    def __init__(self, thread: LoopThread[Holder], path: str) -> None:
        """Use `Coordinator.leaders`."""
        thread.require_open()
        self._thread = thread
        self._path = path
        self._has_begun = False
        self._latest: Leader | None = None

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> Leader | None:
        try:
            return self._remember(self._request_next().result())
        except Closed:
            raise StopIteration from None

    async def __anext__(self) -> Leader | None:
        try:
            return self._remember(await self._request_next().awaited())
        except Closed:
            raise StopAsyncIteration from None

    def _request_next(self) -> Job[Leader | None]:
        if self._has_begun:
            return self._thread.submit(partial(_next_leader, path=self._path, former=self._latest))
        return self._thread.submit(partial(_current_leader, path=self._path))

    def _remember(self, leader: Leader | None) -> Leader | None:
        self._has_begun = True
        self._latest = leader
        return leader


async def _current_leader(holder: Holder, path: str) -> Leader | None:
    session = holder.session
    with trio.move_on_after(session.patience_s), rejections(path):
        return await session.retrying(partial(_read_leader, session, path, None))
    raise Unreachable(f"The leader of {path} is unknown.", why="the ensemble did not respond")


async def _next_leader(holder: Holder, path: str, former: Leader | None) -> Leader | None:
    session = holder.session
    with rejections(path):
        while True:
            alarm = session.alarms.new()
            leader = await session.retrying(partial(_read_leader, session, path, alarm))
            if leader != former:
                return leader
            await alarm.rung.wait()


async def _read_leader(session: Session, path: str, alarm: Alarm | None) -> Leader | None:
    """Returns the current leader, and sets a watch that rings `alarm` only when the leader changes.

    Without an alarm no watch is set, because a watch on an unused path would last as long as the connection.
    """
    zookeeper = session.zookeeper
    watcher = None if alarm is None else session.alarms.watcher
    await zookeeper.sync()  # this server may lag
    while True:
        queue = await queue_at(zookeeper, path, KAZOO)
        if alarm is not None:
            alarm.paths.add(queue[0] if queue else path)
        with ignore_no_node():
            if queue:
                first = await zookeeper.get(queue[0], watcher)
                return Leader((first.data or b"").decode(errors="replace"), first.stat.czxid)
            if await zookeeper.exists(path, watcher) is None:
                return None
            if not await zookeeper.children(path, watcher) or not await queue_at(zookeeper, path, KAZOO):
                return None
