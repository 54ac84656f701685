"""An in-process ZooKeeper: the server's tree behind `interface.ZooKeeper`, without sockets, threads or disk (shell,
since its calls are async).

A migration is rehearsed on it. Time stands still, so no session expires.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import attrs
import trio

from quorate.zookeeper.interface import READS_PER_REQUEST, Watcher
from quorate.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS, TICK_MS
from quorate.zookeeper.state import Committed, ServerState
from quorate.zookeeper.tree import Applied, all_znodes, newest_zxid, tree_of
from quorate.zookeeper.znodes import (
    ANY_VERSION,
    JUTE_MAXBUFFER,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    Op,
    Result,
    SessionState,
    SetData,
    Stat,
    Tree,
    Znode,
    ZooKeeperError,
    op_bytes,
)

_FIRST_SESSION: Final = 0x1000
_START_MS: Final = 1_700_000_000_000


@attrs.frozen(eq=False)
class Watch:
    client: EmbeddedZooKeeper
    callback: Watcher


class EmbeddedServer:
    """The server side of the in-process ZooKeeper: one tree, with its sessions and watches."""

    def __init__(self, tree: Tree | None = None, *, tick_ms: int = TICK_MS) -> None:
        """Starts with the znodes of `tree`. Stats and ephemeral znodes are kept, but their sessions do not exist."""
        inner = None if tree is None else tree_of(tree)
        self.state: Final[ServerState[Watch]] = ServerState(
            inner, last_zxid=0 if inner is None else newest_zxid(inner)
        )
        self.tick_ms: Final = tick_ms
        self.now_ms = 0
        self._next_session = _FIRST_SESSION

    @property
    def wall_ms(self) -> int:
        """The time in the stats of znodes."""
        return _START_MS + self.now_ms

    def connect(self, timeout_ms: int = 18_000) -> EmbeddedZooKeeper:
        """Returns a new client with its own session."""
        return EmbeddedZooKeeper(self, timeout_ms)

    def znodes(self) -> Tree:
        """All znodes, except below /zookeeper."""
        return {znode.path: znode for znode in all_znodes(self.state.tree)}

    # -- for the clients

    def open_session(self, timeout_ms: int) -> int:
        session = self._next_session
        self._next_session += 1
        granted = min(max(timeout_ms, MIN_TIMEOUT_TICKS * self.tick_ms), MAX_TIMEOUT_TICKS * self.tick_ms)
        self.publish(self.state.open_session(session, granted, b"", time_ms=self.wall_ms))
        return session

    def close_session(self, session: int) -> None:
        if self.is_alive(session):
            self.publish(self.state.close_session(session, time_ms=self.wall_ms))

    def is_alive(self, session: int) -> bool:
        return session in self.state.sessions

    def write(self, session: int, op: Op) -> Committed[Watch]:
        return self.publish(self.state.write(session, op, time_ms=self.wall_ms))

    def multi(self, session: int, ops: Sequence[Op]) -> Committed[Watch]:
        return self.publish(self.state.multi(session, ops, time_ms=self.wall_ms))

    def publish(self, committed: Committed[Watch]) -> Committed[Watch]:
        """Fires the watches of a write."""
        for watch, event in committed.events:
            watch.callback(event)
        return committed


class EmbeddedZooKeeper:
    """A client session on an `EmbeddedServer`. Implements `interface.ZooKeeper`."""

    def __init__(self, server: EmbeddedServer, timeout_ms: int) -> None:
        self._server: Final = server
        self._state = SessionState.CONNECTED
        self._listeners: Final[list[Callable[[SessionState], None]]] = []
        self._session = server.open_session(timeout_ms)

    def close(self) -> None:
        """Closes the session, which deletes its ephemerals."""
        self._drop_watches()
        self._server.close_session(self._session)
        self._become(SessionState.LOST)

    # -- the interface

    @property
    def session_id(self) -> int:
        return self._session

    @property
    def state(self) -> SessionState:
        return self._state

    def on_state(self, listener: Callable[[SessionState], None]) -> None:
        self._listeners.append(listener)

    async def get(self, path: str, watch: Watcher | None = None) -> Znode:
        return await self._call("get", (path,), lambda: self._get(path, self._watch(watch)))

    async def exists(self, path: str, watch: Watcher | None = None) -> Stat | None:
        return await self._call("exists", (path,), lambda: self._visible.exists(path, self._watch(watch)))

    async def children(self, path: str, watch: Watcher | None = None) -> list[str]:
        return await self._call("children", (path,), lambda: self._children(path, self._watch(watch)))

    async def get_many(self, paths: Sequence[str]) -> list[Znode | None]:
        return await self._each("get", paths, self._get)

    async def children_many(self, paths: Sequence[str]) -> list[list[str] | None]:
        return await self._each("children", paths, self._children)

    async def create(
        self, path: str, data: bytes | None = None, *, ephemeral: bool = False, sequential: bool = False
    ) -> str:
        result = await self._write("create", Create(path, data, ephemeral, sequential))
        return _checked(result, str)

    async def join_queue(self, prefix: str, data: bytes | None) -> Znode | None:
        path = await self.create(prefix, data, ephemeral=True, sequential=True)
        stat = await self.exists(path)
        return None if stat is None else Znode(path, data, stat)

    async def set(self, path: str, data: bytes | None, version: int = ANY_VERSION) -> Stat:
        return _checked(await self._write("set", SetData(path, data, version)), Stat)

    async def delete(self, path: str, version: int = ANY_VERSION) -> None:
        await self._write("delete", Delete(path, version))

    async def multi(self, ops: Sequence[Op]) -> list[Result]:
        if not ops:
            await self._pause()
            return []

        def execute() -> list[Result]:
            return [_result(applied) for applied in self._server.multi(self._session, ops).results]

        return await self._call("multi", tuple(op.path for op in ops), execute, sum(map(op_bytes, ops)))

    async def sync(self, path: str = "/") -> None:
        await self._call("sync", (path,), lambda: None)

    # -- calls

    async def _pause(self) -> None:
        await trio.lowlevel.checkpoint()

    async def _call[T](self, name: str, paths: tuple[str, ...], execute: Callable[[], T], size: int = 0) -> T:
        await self._pause()
        result = self._attempt(name, paths, execute, size)
        await self._pause()
        return result

    async def _each[T](self, name: str, paths: Sequence[str], read: Callable[[str], T]) -> list[T | None]:
        """One call per path; None: no such znode. Yields to other tasks every `READS_PER_REQUEST` calls."""
        contents: list[T | None] = []
        for first in range(0, len(paths), READS_PER_REQUEST):
            await self._pause()
            contents += [
                self._attempt(name, (path,), partial(_or_none, read, path))
                for path in paths[first : first + READS_PER_REQUEST]
            ]
        await self._pause()
        return contents

    async def _write(self, name: str, op: Op) -> Result:
        def execute() -> Result:
            return _result(self._server.write(self._session, op).results[0])

        return await self._call(name, (op.path,), execute, op_bytes(op))

    def _attempt[T](self, name: str, paths: tuple[str, ...], execute: Callable[[], T], size: int = 0) -> T:
        if self._state is not SessionState.CONNECTED:
            raise ZooKeeperError(ErrorCode.CONNECTION_LOSS, paths[0])
        if size > JUTE_MAXBUFFER:  # a server closes the connection of such a request
            raise self._lose_connection(paths[0])
        return self._execute(name, paths, execute)

    def _execute[T](self, name: str, paths: tuple[str, ...], execute: Callable[[], T]) -> T:
        """Executes a call of the method `name`. Errors report the requested path, without a sequence number."""
        try:
            return execute()
        except MultiFailed as e:
            raise MultiFailed(e.code, paths[e.index], e.index) from None
        except ZooKeeperError as e:
            raise ZooKeeperError(e.code, paths[0]) from None

    def _lose_connection(self, path: str) -> ZooKeeperError:
        """Reconnects at once, without the watches; returns the error of the call."""
        self._drop_watches()
        self._become(SessionState.SUSPENDED)
        self._become(SessionState.CONNECTED)
        return ZooKeeperError(ErrorCode.CONNECTION_LOSS, path)

    @property
    def _visible(self) -> ServerState[Watch]:
        """The state that this client reads."""
        return self._server.state

    def _get(self, path: str, watch: Watch | None = None) -> Znode:
        return self._visible.get(path, watch)

    def _children(self, path: str, watch: Watch | None = None) -> list[str]:
        return self._visible.children(path, watch)[0]

    def _watch(self, callback: Watcher | None) -> Watch | None:
        return None if callback is None else Watch(self, callback)

    def _drop_watches(self) -> None:
        self._server.state.watches.forget_if(lambda watch: watch.client is self)

    def _become(self, state: SessionState) -> None:
        if state is not self._state:
            self._state = state
            for listener in list(self._listeners):
                listener(state)


def _result(applied: Applied) -> Result:
    return applied[0] if isinstance(applied, tuple) else applied


def _or_none[T](read: Callable[[str], T], path: str) -> T | None:
    try:
        return read(path)
    except ZooKeeperError as e:
        if e.code is ErrorCode.NO_NODE:
            return None
        raise


def _checked[T](result: Result, kind: type[T]) -> T:
    if not isinstance(result, kind):
        raise TypeError(result)
    return result
