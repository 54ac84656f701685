"""Joins, watches and leaves the queue of a lock or a leader election, by ZooKeeper's recipe (shell).

    PATH/<nonce>__lock__0000000007     is the first
    PATH/<nonce>__lock__0000000009     watches ...07 and nothing else
    PATH/<nonce>__lock__0000000012     watches ...09

Each contender has an ephemeral sequential znode. A deleted one wakes only its successor, which looks again: the
deleted one may have been in the middle of the queue.

Being the first fences nothing, because a paused process may still believe it. `QueuePosition.token` rises with each
holder, so that a resource can reject an outdated one.
"""

import contextlib
import re
import uuid
import weakref
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, NamedTuple

import trio

from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.paths import ROOT, child_of, name_of, parent_of
from quorate.zookeeper.sequence import NUMBER, oldest_first
from quorate.zookeeper.tree_loading import ensure_path
from quorate.zookeeper.znodes import ErrorCode, SessionState, WatchEvent, ZooKeeperError


class Naming(NamedTuple):
    """How the znodes of one kind of queue are named."""

    mark: str
    """The marker between a contender's nonce and its sequence number."""
    contenders: re.Pattern[str]
    """Matches the children that are contenders. Its only group is `NUMBER`."""


_FOREIGN_MARK: Final = r"(?:^|-)(?:lock-|latch-|lease-|__READ__|__WRIT__|n_|x--?[0-9]+-)"
"""The markers of Curator's locks and latches, of Go's lock, and of the lock and election among ZooKeeper's recipes."""
_FOREIGN: Final = re.compile(_FOREIGN_MARK + NUMBER)
KAZOO: Final = Naming("__lock__", re.compile(f"(?:__r?lock__|{_FOREIGN_MARK}){NUMBER}"))
"""The names of kazoo's Lock, Election, WriteLock and ReadLock. Other libraries' contenders are in the queue too."""


class QueuePosition(NamedTuple):
    """A contender's position in the queue: its znode, fencing token and session."""

    znode: str
    token: int
    """The fencing token, which is the znode's czxid."""
    session: int
    """The session that owns the znode.

    The znode alone proves nothing, because it outlasts its session after a recovery, restore or import.
    """


class Alarm:
    """An event that is set when the session's state changes, or when one of the watched `paths` does."""

    def __init__(self) -> None:
        self.paths: set[str] = set()
        self.rung: Final = trio.Event()
        self.on_ring: Callable[[], None] | None = None
        """Called when the alarm rings, before any task can see a response that arrived after the change."""

    def ring(self) -> None:
        if self.on_ring is not None and not self.rung.is_set():
            self.on_ring()
        self.rung.set()


class Alarms:
    """Delivers one client's watch events and state changes to its alarms.

    They share one watcher and one listener, because a client cannot remove either. A program that gives up waiting
    once a second would otherwise leak one each time.
    """

    def __init__(self, zookeeper: ZooKeeper) -> None:
        self.zookeeper: Final = zookeeper
        self._alarms: Final[weakref.WeakSet[Alarm]] = weakref.WeakSet()
        self.watcher: Final = self._on_event
        """The watcher for reads of a path that an alarm has. It is always the same object."""
        zookeeper.on_state(self._on_state)

    def new(self) -> Alarm:
        """Creates an alarm. Call it before the reads whose changes it should report."""
        alarm = Alarm()
        self._alarms.add(alarm)
        return alarm

    def _on_event(self, event: WatchEvent) -> None:
        for alarm in self._alarms:
            if event.path in alarm.paths:
                alarm.ring()

    def _on_state(self, _state: SessionState) -> None:
        for alarm in self._alarms:
            alarm.ring()


async def queue_at(zookeeper: ZooKeeper, path: str, naming: Naming) -> list[str]:
    """Returns the paths of the contenders' znodes, the oldest first."""
    names: list[str] = []
    with ignore_no_node():
        names = await zookeeper.children(path)
    queue = [child_of(path, name) for name in await oldest_first(zookeeper, path, names, naming.contenders)]
    return [znode for znode in queue if not _is_foreign(znode) or await _may_be_ephemeral(zookeeper, znode)]


def _is_foreign(znode: str) -> bool:
    return _FOREIGN.search(name_of(znode)) is not None


async def _may_be_ephemeral(zookeeper: ZooKeeper, znode: str) -> bool:
    """Tells whether a znode is ephemeral, or may be so because its ACL hides it.

    A persistent znode, such as the path of a nested lock, is no contender, and would never leave the queue.
    """
    try:
        stat = await zookeeper.exists(znode)
    except ZooKeeperError as error:
        if error.code is not ErrorCode.NO_AUTH:
            raise
        return True
    return stat is not None and stat.ephemeral_owner != 0


class Contender:
    """A participant in the queue of a lock or an election, for use by one task.

    Its methods raise `ZooKeeperError` and retry nothing. After any error or cancellation, calling `look` or `leave`
    is safe, and removes what the failed call has left behind.
    """

    def __init__(
        self,
        alarms: Alarms,
        path: str,
        data: bytes | None,
        naming: Naming = KAZOO,
        nonce: str | None = None,
        *,
        ensure_root: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        create_container: Callable[[str], Awaitable[None]] | None = None,
    ) -> None:
        """Creates a contender that has not joined the queue yet.

        `nonce` must be unique: it identifies the contender's znode if the response to its creation is lost. If
        `path` is missing, `ensure_root` creates the client's chroot, and then `create_container` creates `path` and
        its ancestors. Without `create_container` they are persistent.
        """
        self._create_container: Final = create_container
        self._unused_containers: Final[set[str]] = set()
        """The containers that it may have created since it last joined. A server keeps one that never had a child."""
        self._ensure_root: Final = ensure_root
        self._alarms: Final = alarms
        self._zookeeper: Final = alarms.zookeeper
        self._path: Final = path
        self._data: Final = data
        self._naming: Final = naming
        self._prefix: Final = child_of(path, (nonce or uuid.uuid4().hex) + naming.mark)
        self._may_have_stray = False
        """Whether the contender may own a znode other than its current one."""
        self.place: QueuePosition | None = None
        self.alarm = Alarm()
        """Rings when the result of the latest `look` may be outdated."""
        self.behind: str | None = None
        """The first znode of the queue, if the latest `look` has found another contender there."""

    async def look(self) -> QueuePosition | None:
        """Joins the queue if necessary. Returns its position if it is first. After None, wait for `alarm`."""
        self.behind = None
        # The znodes that this contender has already queued again for. One of them that still sorts behind its newer
        # znode has no real sequence number, and is ignored.
        let_pass: set[str] = set()
        while True:
            self.alarm = self._alarms.new()
            position = await self._position_in_this_session()
            queue = await queue_at(self._zookeeper, self._path, self._naming)
            own_znodes = [znode for znode in queue if znode.startswith(self._prefix)]
            if own_znodes != [
                position.znode
            ]:  # its znode was deleted, or a create that it gave up has arrived late
                self._forget_position()
            elif queue[0] == position.znode:
                if all(znode in let_pass for znode in queue if _is_foreign(znode)):
                    return position
                let_pass = set(queue)
                self._forget_position()  # another library does not wait for this znode, so queue behind it
            elif await self._watch_predecessor(queue[queue.index(position.znode) - 1]):
                self.behind = queue[0]
                return None

    async def watch_own_znode(self) -> bool:
        """Makes `alarm` also fire when the contender's own znode is deleted. Returns False if that is gone already."""
        return self.place is not None and await self._watch(self.place.znode)

    async def leave(self) -> None:
        """Leaves the queue, deleting the contender's znodes and any containers that it created but never used."""
        if self.place is not None:
            with ignore_no_node():
                await self._zookeeper.delete(self.place.znode)
            self.place = None
        await self._delete_strays()
        await self._delete_unused_containers()

    async def _watch_predecessor(self, znode: str) -> bool:
        """Watches the preceding znode, or the whole queue if an ACL hides it. Returns False if that znode is gone."""
        try:
            return await self._watch(znode)
        except ZooKeeperError as error:
            if error.code is not ErrorCode.NO_AUTH:
                raise
        self.alarm.paths.add(self._path)
        names: list[str] = []
        with ignore_no_node():
            names = await self._zookeeper.children(self._path, self._alarms.watcher)
        return name_of(znode) in names

    async def _watch(self, znode: str) -> bool:
        """Watches a znode, or returns False if it is missing. `exists` would then leave a watch that never fires."""
        self.alarm.paths.add(znode)
        content = None
        with ignore_no_node():
            content = await self._zookeeper.get(znode, self._alarms.watcher)
        return content is not None

    async def _position_in_this_session(self) -> QueuePosition:
        while self.place is None or self.place.session != current_session(self._zookeeper):
            self._forget_position()
            await self._delete_strays()
            self.place = await self._join()
        return self.place

    def _forget_position(self) -> None:
        if self.place is not None:
            self.place = None
            self._may_have_stray = True

    async def _join(self) -> QueuePosition | None:
        """Creates the contender's znode. Returns None if the caller should try again."""
        current_session(self._zookeeper)  # without a connection nothing is sent, so no stray can result
        self._may_have_stray = True
        try:
            znode = await self._zookeeper.join_queue(self._prefix, self._data)
        except ZooKeeperError as error:
            self._may_have_stray = error.outcome_unknown
            if error.code is not ErrorCode.NO_NODE:
                raise
            with ignore_no_node():  # a container is deleted when it is empty
                await self._ensure_root()
                await self._ensure_path(self._path)
            return None
        self._unused_containers.clear()
        self._may_have_stray = False
        return (
            None if znode is None else QueuePosition(znode.path, znode.stat.czxid, znode.stat.ephemeral_owner)
        )

    async def _ensure_path(self, path: str) -> None:
        if self._create_container is None:
            await ensure_path(self._zookeeper, path)
            return
        missing: list[str] = []
        while path != ROOT and await self._zookeeper.exists(path) is None:
            missing.append(path)
            path = parent_of(path)
        for container in reversed(missing):
            self._unused_containers.add(container)
            try:
                await self._create_container(container)
            except ZooKeeperError as error:
                if not error.outcome_unknown:
                    self._unused_containers.discard(container)
                if error.code is not ErrorCode.NODE_EXISTS:
                    raise

    async def _delete_unused_containers(self) -> None:
        for container in sorted(self._unused_containers, reverse=True):
            try:
                await self._zookeeper.delete(container)
            except ZooKeeperError as error:  # usually another contender uses it by now
                if error.outcome_unknown:
                    raise
            self._unused_containers.discard(container)

    async def _delete_strays(self) -> None:
        if not self._may_have_stray:
            return
        await self._zookeeper.sync()  # a create whose response was lost must show
        for znode in await queue_at(self._zookeeper, self._path, self._naming):
            if znode.startswith(self._prefix):
                with ignore_no_node():
                    await self._zookeeper.delete(znode)
        self._may_have_stray = False


def current_session(zookeeper: ZooKeeper) -> int:
    """Returns the session id. Raises ZooKeeperError (CONNECTION_LOSS) while the client is not connected."""
    session = zookeeper.session_id
    if not session or zookeeper.state is not SessionState.CONNECTED:
        raise ZooKeeperError(ErrorCode.CONNECTION_LOSS)
    return session


@contextlib.contextmanager
def ignore_no_node() -> Iterator[None]:
    """Suppresses a NO_NODE error in the block."""
    try:
        yield
    except ZooKeeperError as error:
        if error.code is not ErrorCode.NO_NODE:
            raise
