"""A place in the queue of a lock, by the recipe and with the names of kazoo's `Lock` (shell).

Each contender has an ephemeral sequential znode. The oldest holds the lock; each other watches the one before it.
"""

import contextlib
import re
import uuid
from collections.abc import Iterator
from typing import Final, NamedTuple

import trio

from quorate.metadata.zookeeper.client import KazooZooKeeper
from quorate.metadata.zookeeper.paths import child_of
from quorate.metadata.zookeeper.sequence import NUMBER, oldest_first
from quorate.metadata.zookeeper.tree_loading import ensure_path
from quorate.metadata.zookeeper.znodes import ErrorCode, SessionState, ZooKeeperError

_CONTENDER: Final = re.compile(f"__r?lock__{NUMBER}")
"""Of kazoo's Lock, Election, WriteLock and ReadLock."""
_RETRY_S: Final = 0.05


class Held(NamedTuple):
    znode: str
    token: int
    """The znode's czxid."""
    session_lost: trio.Event
    """After a recovery, a restore or an import, the znode outlasts its session, so it alone proves nothing."""


class Contender:
    """Closing the session leaves the queue."""

    def __init__(self, zookeeper: KazooZooKeeper, path: str, identifier: str) -> None:
        self._zookeeper, self._path, self._data = zookeeper, path, identifier.encode(errors="replace")
        self._prefix = _new_prefix()
        self._session_lost = trio.Event()
        self._changed = trio.Event()
        self.behind: str | None = None
        """The first znode of the queue, while it waits. None: its latest look at the queue got no response."""
        zookeeper.on_state(self._on_state)

    async def acquire(self, *, deadline: float, patience_s: float, silence_s: float) -> Held | None:
        """None: the deadline has passed. A last look at the queue then gets `patience_s` more.

        A server that is silent for `silence_s` is left for another. That time doubles, since all may be slow.

        Raises:
            ZooKeeperError: the ensemble refused.
        """
        with trio.move_on_at(deadline + patience_s):
            while True:
                changed = self._changed = trio.Event()
                self.behind, is_last = None, trio.current_time() >= deadline
                try:
                    with self._zookeeper.leaving_silent_server(silence_s):
                        held = await self._look()
                except ZooKeeperError as error:
                    if not error.outcome_unknown:
                        raise
                    if error.code is ErrorCode.OPERATION_TIMEOUT:
                        silence_s *= 2
                    await trio.sleep(_RETRY_S)
                    continue
                if held is not None or (is_last and self.behind is not None):
                    return held
                with trio.move_on_at(deadline):
                    await changed.wait()
        return None

    async def _look(self) -> Held | None:
        """Joins the queue if it is not in it. Unless it is the first, `_changed` is set when it should look again."""
        zookeeper, prefix = self._zookeeper, self._prefix
        await zookeeper.sync()  # a create whose response was lost must show
        queue = await self._queue()
        place = next((at for at, name in enumerate(queue) if name.startswith(prefix)), None)
        if place is None:
            await self._join(prefix)
        elif place == 0:
            znode = child_of(self._path, queue[0])
            stat = await zookeeper.exists(znode)
            if stat is not None and prefix == self._prefix:
                return Held(znode, stat.czxid, self._session_lost)
        else:
            with _unless_missing():
                await zookeeper.get(child_of(self._path, queue[place - 1]), self._on_event)
                self.behind = child_of(self._path, queue[0])
                return None
        self._changed.set()
        return None

    async def _queue(self) -> list[str]:
        names: list[str] = []
        with _unless_missing():
            names = await self._zookeeper.children(self._path)
        return await oldest_first(self._zookeeper, self._path, names, _CONTENDER)

    async def _join(self, prefix: str) -> None:
        await self._zookeeper.ensure_chroot()
        with _unless_missing():  # a container is deleted when it is empty
            await ensure_path(self._zookeeper, self._path)
            await self._zookeeper.create(
                child_of(self._path, prefix), self._data, ephemeral=True, sequential=True
            )

    def _on_event(self, _event: object) -> None:
        self._changed.set()

    def _on_state(self, state: SessionState) -> None:
        if state is SessionState.LOST:  # a znode of the former session is not ours
            self._session_lost.set()
            self._session_lost = trio.Event()
            self._prefix = _new_prefix()
        self._changed.set()


def _new_prefix() -> str:
    return f"{uuid.uuid4().hex}__lock__"


@contextlib.contextmanager
def _unless_missing() -> Iterator[None]:
    try:
        yield
    except ZooKeeperError as error:
        if error.code is not ErrorCode.NO_NODE:
            raise
