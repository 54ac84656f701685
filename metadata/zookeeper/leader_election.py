"""Leader election: candidates are ephemeral sequential znodes, the lowest leads (shell, over `interface.ZooKeeper`).

    QUEUE/<nonce>-n-0000000007     leads
    QUEUE/<nonce>-n-0000000009     watches ...07 and nothing else
    QUEUE/<nonce>-n-0000000012     watches ...09

A deleted candidate notifies only its successor, which leads only if it is the lowest now: the deleted one may have been
in the middle of the queue. (ZooKeeper's recipe for leader election.)

Leadership alone fences nothing: a paused process may still believe that it leads. `Leading.token` increases with each
leader. The protected resource must reject lower tokens, or each write must check an epoch in the same multi.
"""

import contextlib
import re
import uuid
from collections.abc import Callable
from typing import Final

import attrs
import trio

from quorate.metadata.zookeeper.interface import ZooKeeper
from quorate.metadata.zookeeper.paths import ROOT, child_of, parent_of
from quorate.metadata.zookeeper.sequence import NUMBER, oldest_first
from quorate.metadata.zookeeper.znodes import ErrorCode, SessionState, WatchEvent, ZooKeeperError

_CANDIDATE: Final = re.compile(f"-n-{NUMBER}")
_PAUSE_S: Final = 0.1
"""Backoff after a retriable error."""


@attrs.frozen
class Leading:
    """This client leads."""

    token: int
    """The czxid of its candidate: higher than that of every leader before it."""
    path: str
    session: int


class Candidacy:
    """One candidate. `run` keeps it in the queue."""

    def __init__(
        self,
        zookeeper: ZooKeeper,
        queue: str,
        on_change: Callable[[Leading | None], None],
        *,
        data: bytes | None = None,
        nonce: Callable[[], str] = lambda: uuid.uuid4().hex,
    ) -> None:
        """
        queue: the parent znode of the candidates; created if missing.
        tell: called at each change, in the event loop; None: leadership is lost or uncertain.
        data: of the candidate's znode; identifies it to operators.
        nonce: returns a unique name, to find the own znode after the response to its creation was lost.
        """
        self.leading: Leading | None = None
        self._zookeeper: Final = zookeeper
        self._queue: Final = queue
        self._on_change: Final = on_change
        self._data: Final = data
        self._nonce: Final = nonce
        self._prefix = ""
        self._session = 0
        self._wake = trio.Event()
        self._follows_state = False
        self._changes = 0
        """Counts changes of the session state: results from before a change are stale."""

    async def run(self) -> None:
        """Until cancelled; then deletes its candidate.

        Raises:
            ZooKeeperError: NO_AUTH, INVALID_ACL, AUTH_FAILED: retries would not help.
        """
        if not self._follows_state:  # it may run again after an error
            self._follows_state = True
            self._zookeeper.on_state(self._state_changed)
        try:
            while True:
                self._wake = trio.Event()
                wake = self._wake
                if self._zookeeper.state is SessionState.CONNECTED and not await self._check_position():
                    continue
                await wake.wait()
        finally:
            self._become(None)
            with trio.move_on_after(1) as leave:
                leave.shield = True
                await self._leave()

    async def _check_position(self) -> bool:
        """False: the queue changed meanwhile, retry."""
        try:
            return await self._find_position()
        except ZooKeeperError as e:
            self._become(None)
            if e.code in (ErrorCode.NO_AUTH, ErrorCode.INVALID_ACL, ErrorCode.AUTH_FAILED):
                raise
            # no state change may follow that would wake this task: retry after a pause
            await trio.sleep(_PAUSE_S)
            return False

    async def _find_position(self) -> bool:
        zookeeper, changes = self._zookeeper, self._changes
        mine = await self._find_mine() or await self._enqueue()
        names = await self._candidates()
        if mine not in names:
            return False
        position = names.index(mine)
        if position:
            self._become(None)
            before = await zookeeper.exists(child_of(self._queue, names[position - 1]), self._on_watch)
            return before is not None
        path = child_of(self._queue, mine)
        stat = await zookeeper.exists(
            path, self._on_watch
        )  # an operator may depose a leader by deleting its znode
        if stat is None or changes != self._changes:
            return False
        self._become(Leading(stat.czxid, path, zookeeper.session_id))
        return True

    async def _find_mine(self) -> str | None:
        if self._session != self._zookeeper.session_id or not self._prefix:
            # a candidate of an older session expires by itself
            self._session, self._prefix = self._zookeeper.session_id, f"{self._nonce()}-n-"
        for name in await self._candidates():
            if name.startswith(self._prefix):
                return name
        return None

    async def _enqueue(self) -> str:
        path = child_of(self._queue, self._prefix)
        created = await self._zookeeper.create(path, self._data, ephemeral=True, sequential=True)
        return created.rpartition("/")[2]

    async def _candidates(self) -> list[str]:
        """Names, the oldest first."""
        try:
            names = await self._zookeeper.children(self._queue)
        except ZooKeeperError as e:
            if e.code is not ErrorCode.NO_NODE:
                raise
            await self._create_path(self._queue)
            return []
        return await oldest_first(self._zookeeper, self._queue, names, _CANDIDATE)

    async def _create_path(self, path: str) -> None:
        if path == ROOT:
            return
        try:
            await self._zookeeper.create(path)
        except ZooKeeperError as e:
            if e.code is ErrorCode.NO_NODE:
                await self._create_path(parent_of(path))
                await self._create_path(path)
            elif e.code is not ErrorCode.NODE_EXISTS:
                raise

    async def _leave(self) -> None:
        if not self._prefix or self._session != self._zookeeper.session_id:
            return
        with contextlib.suppress(ZooKeeperError):  # otherwise it ends with the session
            for name in await self._candidates():
                if name.startswith(self._prefix):
                    await self._zookeeper.delete(child_of(self._queue, name))

    def _on_watch(self, event: WatchEvent) -> None:
        if self.leading is not None and event.path == self.leading.path:
            self._become(None)
        self._wake.set()

    def _state_changed(self, state: SessionState) -> None:
        self._changes += 1
        if state is not SessionState.CONNECTED:
            self._become(None)
        self._wake.set()

    def _become(self, leading: Leading | None) -> None:
        if leading != self.leading:
            self.leading = leading
            self._on_change(leading)
