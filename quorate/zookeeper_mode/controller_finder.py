"""Watches `/controller`, and finds the endpoint of the active controller (shell).

A broker that is the controller is reached on the inter-broker listener. During a migration `/controller` belongs to a
KRaft quorum, and only the quorum knows its active controller (`QuorumFollower`).
"""

from collections.abc import Callable
from typing import Final

import structlog
import trio

from quorate.metadata.ids import Endpoint, Epoch, NodeId
from quorate.network.supervision import keep_running
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import NO_KRAFT_EPOCH, decode_broker, decode_controller
from quorate.zookeeper.znodes import ErrorCode, SessionState, Znode, ZooKeeperError
from quorate.zookeeper_mode.migrating_broker import QuorumFollower

RETRY_S: Final = 0.2
POLL_S: Final = 5.0
"""Interval for reading `/controller` again, should a watch be missed."""

_log = structlog.get_logger("broker")


class ControllerFinder:
    """Calls `on_controller` whenever the controller changes. `leader_id` is None while no controller is known."""

    def __init__(
        self,
        zookeeper: ZooKeeper,
        listener: str,
        on_controller: Callable[[LeaderAndEpoch], None],
        *,
        quorum: QuorumFollower | None = None,
    ) -> None:
        """`listener` names the inter-broker listener. `quorum` is None unless this broker is migrating."""
        self._zookeeper = zookeeper
        self._listener = listener
        self._on_controller = on_controller
        self._quorum = quorum
        self._last_reported: LeaderAndEpoch | None = None
        self._wake = trio.Event()

    async def run(self) -> None:
        """Watches `/controller` until cancelled."""
        self._zookeeper.on_state(lambda _: self._wake.set())
        if self._quorum is not None:
            self._quorum.on_change(lambda _: self._wake.set())
        await keep_running("finding the controller", self._follow)

    async def _follow(self) -> None:
        while True:
            self._wake = wake = trio.Event()
            wait_s = POLL_S
            if self._zookeeper.state is SessionState.CONNECTED:
                try:
                    node = await self._controller_znode(wake)
                    leader = await self._controller_in(node)
                    self._report(leader)
                    if node is not None and leader.leader_id is None:
                        wait_s = RETRY_S
                except ZooKeeperError as error:
                    _log.info("cannot look up the controller", why=str(error))
                    wait_s = RETRY_S
            with trio.move_on_after(wait_s):
                await wake.wait()

    async def _controller_znode(self, wake: trio.Event) -> Znode | None:
        """Reads `/controller` and sets a watch on it. Returns None if it does not exist."""
        if await self._zookeeper.exists(paths.CONTROLLER, lambda _: wake.set()) is None:
            return None
        try:
            return await self._zookeeper.get(paths.CONTROLLER)
        except ZooKeeperError as error:
            if error.code is not ErrorCode.NO_NODE:
                raise
            return None

    async def _controller_in(self, znode: Znode | None) -> LeaderAndEpoch:
        """Returns the controller that the znode names. For a broker, the epoch is the znode's czxid, which
        increases with each election.
        """
        if znode is None:
            return LeaderAndEpoch(Epoch(0))
        epoch = Epoch(znode.stat.czxid)
        try:
            controller = decode_controller(znode.data)
            if controller.kraft_epoch != NO_KRAFT_EPOCH:
                return self._quorum_controller(znode)
            broker_id = controller.broker_id
            node = await self._zookeeper.get(f"{paths.BROKER_IDS}/{broker_id}")
            broker = decode_broker(node.data)
        except ZnodeFormatError as error:
            _log.warning("cannot parse /controller", why=str(error))
            return LeaderAndEpoch(epoch)
        except ZooKeeperError as error:
            if error.code is ErrorCode.NO_NODE:
                return LeaderAndEpoch(epoch)
            raise
        for listener in broker.listeners:
            if listener.name == self._listener:
                return LeaderAndEpoch(
                    epoch, NodeId(broker_id), Endpoint(listener.name, listener.host, listener.port)
                )
        _log.warning(
            "the controller does not have the inter-broker listener", listener=self._listener, node=broker_id
        )
        return LeaderAndEpoch(epoch)

    def _quorum_controller(self, znode: Znode) -> LeaderAndEpoch:
        if self._quorum is None:
            _log.warning(
                "the controller belongs to a quorum, and this broker has no quorum configured: set "
                "zookeeper.metadata.migration.enable and controller.quorum.bootstrap.servers",
                path=znode.path,
            )
            return LeaderAndEpoch(Epoch(znode.stat.czxid))
        return self._quorum.active

    def _report(self, leader: LeaderAndEpoch) -> None:
        if leader != self._last_reported:
            self._last_reported = leader
            self._on_controller(leader)
