"""Watches ZooKeeper while this broker is the controller: for brokers that join or leave, for the loss of
`/controller`, and for metadata that other clients write. It also deletes old change notifications (shell).

Changes of live brokers are applied one by one. Others are rare, since brokers of Quorate forward changes to the
controller: foreign topics, deletion markers, and config or ACL notifications cause a full reload. A tool's write
without a notification is only seen at the next reload.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import structlog
import trio

from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import RegisterBrokerRecord
from quorate.zookeeper.controller_fence import Fence
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import decode_broker
from quorate.zookeeper.kafka_znodes.reading import BrokerNode
from quorate.zookeeper.znodes import ErrorCode, Result, ZooKeeperError
from quorate.zookeeper_mode.child_watch import event_setter, watch_children
from quorate.zookeeper_mode.loading import NOTIFICATIONS, registrations

CHECK_INTERVAL_S: Final = 1.0
"""Minimum interval between reads of one list: it may be long, and most changes are the controller's own."""
KEEP_NOTIFICATIONS_S: Final = 15 * 60.0
"""Retention of notifications, as in Kafka."""

_log = structlog.get_logger("controller")


class TreeWatcher:
    """Detects changes that other clients make in ZooKeeper. One instance lasts from one load of the metadata to the
    next.
    """

    def __init__(
        self,
        zookeeper: ZooKeeper,
        *,
        image: Callable[[], MetadataImage],
        children: Mapping[str, frozenset[str]],
        level: int,
        set_live_brokers: Callable[[Mapping[NodeId, RegisterBrokerRecord]], None],
        reload: Callable[[str], None],
        lost: Callable[[str], None],
    ) -> None:
        self._zookeeper = zookeeper
        self._image = image
        self._level = level
        self._set_live_brokers = set_live_brokers
        self._reload = reload
        self._lost = lost
        self._changed: set[str] = {paths.TOPICS, paths.DELETE_TOPICS, *NOTIFICATIONS}
        self._not_before_s: dict[str, float] = {}
        self._notified = trio.Event()
        self._skipped_topics = children[paths.TOPICS] - {topic.name for topic in image().topics}
        now_s = trio.current_time()
        self._notifications = {f"{path}/{name}": now_s for path in NOTIFICATIONS for name in children[path]}

    async def run(self, claim: Fence) -> None:
        """Watches the brokers and `/controller`, and deletes old notifications, until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._follow_brokers)
                nursery.start_soon(self._follow_controller, claim)
                nursery.start_soon(self._clean_up, claim)
        except* ZooKeeperError as group:
            self._lost(f"cannot read from ZooKeeper: {group.exceptions[0]}")

    def record_own_writes(self, results: Iterable[Result]) -> None:
        """Records the controller's own notifications, from the results of a multi."""
        now_s = trio.current_time()
        for result in results:
            if isinstance(result, str) and paths.parent(result) in NOTIFICATIONS:
                self._notifications[result] = now_s

    async def check(self) -> None:
        """Checks for foreign writes. Call it between turns, when image and znodes are equal otherwise.

        Raises:
            ZooKeeperError: the read failed.
        """
        self._notified = trio.Event()
        now_s = trio.current_time()
        due = sorted(path for path in self._changed if self._not_before_s.get(path, now_s) <= now_s)
        self._changed.difference_update(due)
        for path in due:
            self._not_before_s[path] = now_s + CHECK_INTERVAL_S
            await self._check_path(path)

    def due_in_s(self) -> float:
        """Seconds until the next delayed check."""
        now_s = trio.current_time()
        waits = (self._not_before_s.get(path, now_s) - now_s for path in self._changed)
        return max(0.0, min(waits, default=float("inf")))

    async def wait_for_event_or(self, turn_due: trio.Event) -> None:
        """Waits for a watch event or `turn_due`."""
        async with trio.open_nursery() as nursery:

            async def notified() -> None:
                await self._notified.wait()
                nursery.cancel_scope.cancel()

            nursery.start_soon(notified)
            await turn_due.wait()
            nursery.cancel_scope.cancel()

    async def _check_path(self, path: str) -> None:
        names = await watch_children(self._zookeeper, path, self._watcher(path))
        if path == paths.TOPICS:
            self._check_topics(names)
        elif path != paths.DELETE_TOPICS:
            self._check_notifications(path, names)
        elif names:
            self._reload(f"another client marked topics for deletion: {', '.join(sorted(names)[:5])}")

    def _watcher(self, path: str) -> Callable[[object], None]:
        def notify(_: object) -> None:
            self._changed.add(path)
            self._notified.set()

        return notify

    def _check_topics(self, names: Sequence[str]) -> None:
        topics = self._image().topics
        image_topics = {topic.name for topic in topics}
        differing = image_topics.symmetric_difference(names) - self._skipped_topics
        if differing:
            self._reload(f"another client created or deleted topics: {', '.join(sorted(differing)[:5])}")

    def _check_notifications(self, path: str, names: Sequence[str]) -> None:
        if any(f"{path}/{name}" not in self._notifications for name in names):
            self._reload(f"another client changed metadata, as notified in {path}")

    async def _follow_brokers(self) -> None:
        while True:
            changed = trio.Event()
            names = await watch_children(self._zookeeper, paths.BROKER_IDS, event_setter(changed))
            ids = sorted(int(name) for name in names if name.isdecimal())
            nodes = await self._zookeeper.get_many([f"{paths.BROKER_IDS}/{broker_id}" for broker_id in ids])
            brokers: dict[int, BrokerNode] = {}
            for broker_id, node in zip(ids, nodes, strict=True):
                if node is None:
                    continue
                try:
                    znode = decode_broker(node.data)
                except ZnodeFormatError as error:
                    _log.warning("cannot parse a broker's znode", path=node.path, why=str(error))
                    continue
                brokers[broker_id] = BrokerNode(id=broker_id, epoch=node.stat.czxid, znode=znode)
            self._set_live_brokers(registrations(brokers, self._level))
            await changed.wait()

    async def _follow_controller(self, claim: Fence) -> None:
        """Resigns when another controller, of ZooKeeper mode or of a quorum, replaces `/controller`."""
        changed = trio.Event()
        stat = await self._zookeeper.exists(paths.CONTROLLER, lambda _: changed.set())
        if stat is not None and stat.ephemeral_owner == self._zookeeper.session_id:
            await changed.wait()
        self._lost(f"{paths.CONTROLLER} was changed")

    async def _clean_up(self, claim: Fence) -> None:
        """Deletes old notifications."""
        while True:
            await trio.sleep(KEEP_NOTIFICATIONS_S / 15)
            due_s = trio.current_time() - KEEP_NOTIFICATIONS_S
            for path in [path for path, since_s in self._notifications.items() if since_s <= due_s]:
                try:
                    await self._zookeeper.delete(path)
                except ZooKeeperError as error:
                    if error.code is not ErrorCode.NO_NODE:
                        raise
                self._notifications.pop(path, None)
