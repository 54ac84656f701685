"""Watches `/controller`, and finds the endpoint of the active controller (shell).

A broker that is the controller is reached on the inter-broker listener. During a migration `/controller` belongs to a
KRaft quorum, and only the quorum knows its active controller (`QuorumFollower`).
"""

from collections.abc import Callable
from typing import Final

import structlog
import trio

from quorate.metadata.ids import Endpoint, Epoch, NodeId
from quorate.metadata.network.supervision import keep_running
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.zookeeper.interface import ZooKeeper
from quorate.metadata.zookeeper.kafka_znodes import paths
from quorate.metadata.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.metadata.zookeeper.kafka_znodes.nodes import NO_KRAFT_EPOCH, decode_broker, decode_controller
from quorate.metadata.zookeeper.znodes import ErrorCode, SessionState, Znode, ZooKeeperError
from quorate.zookeeper_mode.migrating_broker import QuorumFollower

RETRY_S: Final = 0.2
LOOK_AGAIN_S: Final = 5.0
"""Interval for reading `/controller` again, should a watch be missed."""

_log = structlog.get_logger("broker")


class ControllerFinder:
    """Calls `tell` at each change of the controller; with no `leader_id` while none is known."""

    def __init__(
        self,
        zookeeper: ZooKeeper,
        listener: str,
        tell: Callable[[LeaderAndEpoch], None],
        *,
        quorum: QuorumFollower | None = None,
    ) -> None:
        """`listener`: the inter-broker one. `quorum`: None unless this broker migrates."""
        self._zookeeper = zookeeper
        self._listener = listener
        self._tell = tell
        self._quorum = quorum
        self._known: LeaderAndEpoch | None = None
        self._wake = trio.Event()

    async def run(self) -> None:
        """Until cancelled."""
        self._zookeeper.on_state(lambda _: self._wake.set())
        if self._quorum is not None:
            self._quorum.on_change(lambda _: self._wake.set())
        await keep_running("finding the controller", self._follow)

    async def _follow(self) -> None:
        while True:
            self._wake = wake = trio.Event()
            wait_s = LOOK_AGAIN_S
            if self._zookeeper.state is SessionState.CONNECTED:
                try:
                    node = await self._seat(wake)
                    found = await self._holder(node)
                    self._say(found)
                    if node is not None and found.leader_id is None:
                        wait_s = RETRY_S
                except ZooKeeperError as error:
                    _log.info("cannot look up the controller", why=str(error))
                    wait_s = RETRY_S
            with trio.move_on_after(wait_s):
                await wake.wait()

    async def _seat(self, wake: trio.Event) -> Znode | None:
        """`/controller`, watched."""
        if await self._zookeeper.exists(paths.CONTROLLER, lambda _: wake.set()) is None:
            return None
        try:
            return await self._zookeeper.get(paths.CONTROLLER)
        except ZooKeeperError as error:
            if error.code is not ErrorCode.NO_NODE:
                raise
            return None

    async def _holder(self, seat: Znode | None) -> LeaderAndEpoch:
        """The epoch is the czxid of `/controller`: it increases with each election."""
        if seat is None:
            return LeaderAndEpoch(Epoch(0))
        epoch = Epoch(seat.stat.czxid)
        try:
            found = decode_controller(seat.data)
            if found.kraft_epoch != NO_KRAFT_EPOCH:
                return self._of_quorum(seat)
            broker_id = found.broker_id
            node = await self._zookeeper.get(f"{paths.BROKER_IDS}/{broker_id}")
            broker = decode_broker(node.data)
        except ZnodeFormatError as error:
            _log.warning("cannot parse /controller", why=str(error))
            return LeaderAndEpoch(epoch)
        except ZooKeeperError as error:
            if error.code is ErrorCode.NO_NODE:
                return LeaderAndEpoch(epoch)
            raise
        for one in broker.listeners:
            if one.name == self._listener:
                return LeaderAndEpoch(epoch, NodeId(broker_id), Endpoint(one.name, one.host, one.port))
        _log.warning("the controller has no listener of that name", listener=self._listener, node=broker_id)
        return LeaderAndEpoch(epoch)

    def _of_quorum(self, seat: Znode) -> LeaderAndEpoch:
        if self._quorum is None:
            _log.warning(
                "the controller belongs to a quorum, and this broker has no quorum configured: set "
                "zookeeper.metadata.migration.enable and controller.quorum.bootstrap.servers",
                path=seat.path,
            )
            return LeaderAndEpoch(Epoch(seat.stat.czxid))
        return self._quorum.active

    def _say(self, found: LeaderAndEpoch) -> None:
        if found != self._known:
            self._known = found
            self._tell(found)
