"""The embedded ZooKeeper with deterministic faults between a client and the ensemble.

Time moves only by `advance`. Connected sessions stay alive. A disconnected one expires after its timeout, and its
client learns of that when it reconnects, as with a real ensemble.
"""

import enum
import random
from collections import deque
from collections.abc import Awaitable, Callable

import attrs
import trio

from quorate.zookeeper.embedded import EmbeddedServer, EmbeddedZooKeeper
from quorate.zookeeper.sessions import TICK_MS, ExpiryQueue
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.tree import Node, ZnodeTree
from quorate.zookeeper.znodes import ErrorCode, SessionState, Tree, ZooKeeperError


class Fault(enum.Enum):
    """A fault injected into a call."""

    LOSS_BEFORE = "the connection is lost before the call is executed"
    LOSS_AFTER = "the connection is lost after the call is executed"
    EXPIRY_BEFORE = "the session expires before the call is executed"
    EXPIRY_AFTER = "the session expires after the call is executed"


@attrs.frozen
class Call:
    """A client's call, as passed to `FaultyServer.fault`."""

    session: int
    name: str
    """`get`, `create`, `multi`: the method's name; `get_many` and `children_many` make one call per path."""
    paths: tuple[str, ...]

    @property
    def writes(self) -> bool:
        return self.name in ("create", "set", "delete", "multi")


class FaultyServer(EmbeddedServer):
    def __init__(
        self,
        tree: Tree | None = None,
        *,
        tick_ms: int = TICK_MS,
        shuffle: random.Random | None = None,
        pause: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
    ) -> None:
        """`shuffle`: shuffles lists of children. `pause`: awaited before and after each call."""
        super().__init__(tree, tick_ms=tick_ms)
        self.fault: Callable[[Call], Fault | None] = lambda call: None
        """Called at every client call."""
        self.shuffle = shuffle
        self.pause = pause
        self.clients: dict[int, FaultyZooKeeper] = {}
        self._expiry = ExpiryQueue()

    def connect(self, timeout_ms: int = 18_000) -> FaultyZooKeeper:
        return FaultyZooKeeper(self, timeout_ms)

    def advance(self, ms: int) -> None:
        """Moves the clock; disconnected sessions may expire."""
        self.now_ms += ms
        for session, client in self.clients.items():
            if not client.is_disconnected:
                self._touch(session)
        while (session := self._expiry.pop_due(self.now_ms)) is not None:
            if self.is_alive(session):
                self.publish(self.state.close_session(session, time_ms=self.wall_ms))

    def open_session(self, timeout_ms):
        session = super().open_session(timeout_ms)
        self._touch(session)
        return session

    def _touch(self, session):
        """As in ZooKeeper, a session ends with a tick."""
        if self.is_alive(session):
            ends_ms = self.now_ms + self.state.sessions[session].timeout_ms
            self._expiry.set(session, ends_ms - ends_ms % self.tick_ms + self.tick_ms)

    def expire(self, session: int) -> None:
        """Expires a session now; its client is notified at once, unless disconnected."""
        self.publish(self.state.close_session(session, time_ms=self.wall_ms))
        client = self.clients.get(session)
        if client is not None and not client.is_disconnected:
            client.reconnect()

    def client_of(self, session: int) -> FaultyZooKeeper:
        return self.clients[session]

    def close_session(self, session: int) -> None:
        super().close_session(session)
        self.clients.pop(session, None)

    def publish(self, committed):
        """Fires watches, and queues the transaction and its events for lagging clients."""
        for client in self.clients.values():
            if client.view is not None:
                client.missed.append(committed.transaction)
        for watch, event in committed.events:
            if watch.client.view is None:
                watch.callback(event)
            else:
                watch.client.late_events.append((committed.transaction.zxid, watch.callback, event))
        return committed


class FaultyZooKeeper(EmbeddedZooKeeper):
    def __init__(self, server: FaultyServer, timeout_ms: int) -> None:
        super().__init__(server, timeout_ms)
        self._timeout_ms = timeout_ms
        self.is_disconnected = False
        self.view: ServerState | None = None
        """The older state that this lagging client reads; None: the newest."""
        self.missed = deque()
        self.late_events = []
        server.clients[self._session] = self

    def disconnect(self) -> None:
        """Calls fail, watches are lost, and the session lives until its timeout."""
        self.is_disconnected = True
        self._drop_watches()
        self._become(SessionState.SUSPENDED)

    def reconnect(self) -> None:
        """Opens a new session if the old one has expired."""
        self.is_disconnected = False
        if not self._server.is_alive(self._session):
            self._drop_watches()
            self._become(SessionState.LOST)
            self._server.close_session(self._session)
            self._session = self._server.open_session(self._timeout_ms)
            self._server.clients[self._session] = self
        self._become(SessionState.CONNECTED)

    def lag(self) -> None:
        """Reads return the current state until `sync`, a write of this client, or `catch_up`."""
        if self.view is None:
            current = self._server.state
            self.view = ServerState(copy_of(current.tree), last_zxid=current.last_zxid)

    def catch_up(self) -> None:
        """Applies missed transactions in order; each watch event precedes the new state."""
        view, self.view = self.view, None
        if view is None:
            return
        while self.missed:
            transaction = self.missed.popleft()
            events = [(watch.callback, event) for watch, event in view.replay(transaction).events]
            events += [
                (callback, event) for zxid, callback, event in self.late_events if zxid == transaction.zxid
            ]
            for callback, event in events:
                callback(event)
        self.late_events.clear()
        for kind, table in view.watches._tables.items():
            for path, waiting in table.items():
                for watch in waiting:
                    self._server.state.watches.add(kind, path, watch)

    async def _pause(self) -> None:
        await self._server.pause()

    def _execute(self, name, paths, execute):
        call = Call(self._session, name, paths)
        fault = self._server.fault(call)
        if fault in (Fault.LOSS_BEFORE, Fault.EXPIRY_BEFORE):
            self._inject(fault, paths[0])
        try:
            result = super()._execute(name, paths, execute)
            if call.writes or name == "sync":
                self.catch_up()
        finally:
            if fault is not None:
                self._inject(fault, paths[0])
        return result

    def _inject(self, fault: Fault, path: str) -> None:
        if fault in (Fault.EXPIRY_BEFORE, Fault.EXPIRY_AFTER):
            self._server.expire(self._session)
            raise ZooKeeperError(ErrorCode.SESSION_EXPIRED, path) from None
        raise self._lose_connection(path) from None

    @property
    def _visible(self):
        return self._server.state if self.view is None else self.view

    def _children(self, path, watch=None):
        names = super()._children(path, watch)
        if self._server.shuffle is not None:
            self._server.shuffle.shuffle(names)
        return names

    def _drop_watches(self) -> None:
        """After a reconnect the client has no watches, and no lag."""
        super()._drop_watches()
        self.view = None
        self.late_events.clear()
        self.missed.clear()


def copy_of(tree: ZnodeTree) -> ZnodeTree:
    """A deep copy, except for immutable values."""
    nodes: dict[str, Node] = {}
    for path, node in tree.nodes.items():
        copy = nodes[path] = Node(node.data, node.stored_acl, node.owner, node.czxid, node.ctime)
        copy.mzxid, copy.pzxid, copy.mtime = node.mzxid, node.pzxid, node.mtime
        copy.version, copy.aversion, copy.creates = node.version, node.aversion, node.creates
    return ZnodeTree(nodes)
