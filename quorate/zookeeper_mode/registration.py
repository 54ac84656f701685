"""Registration of a broker in ZooKeeper: required znodes, cluster id, its own ephemeral znode (shell).

A broker is registered while `/brokers/ids/<id>` exists; its czxid is the broker epoch. As in Kafka, one multi creates
the znode without data and then sets the data, so that its version is 1 and its stat is known. The znode ends with the
session, and is created again in the next one.
"""

import random
from collections.abc import Callable, Mapping
from typing import Final

import structlog
import trio

from quorate.metadata.errors import FatalError
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.network.supervision import keep_running
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import (
    BrokerListener,
    BrokerZnode,
    decode_cluster_id,
    encode_broker,
    encode_cluster_id,
)
from quorate.zookeeper.tree_loading import ensure_path
from quorate.zookeeper.znodes import (
    Create,
    ErrorCode,
    MultiFailed,
    SessionState,
    SetData,
    Stat,
    ZooKeeperError,
)

RETRY_S: Final = 0.2
_EMPTY: Final = frozenset({paths.BROKER_SEQUENCE})
"""Created with empty data, not null, as in Kafka."""

_log = structlog.get_logger("broker")


class CannotRegister(FatalError):
    """The broker cannot join its cluster in ZooKeeper."""


async def ensure_paths(zookeeper: ZooKeeper) -> None:
    """Creates the znodes that every broker ensures at startup, as in Kafka.

    Raises:
        ZooKeeperError
    """
    for path in paths.PERSISTENT_PATHS:
        await ensure_path(zookeeper, path, b"" if path in _EMPTY else None)


async def find_cluster_id(zookeeper: ZooKeeper, rng: random.Random, configured: str | None = None) -> str:
    """Returns the cluster id, which the first broker creates. `configured` is this broker's `cluster.id`, if set.

    Raises:
        CannotRegister: the znode has no cluster id, or another one.
        ZooKeeperError
    """
    if await zookeeper.exists(paths.CLUSTER_ID) is None:
        await ensure_path(zookeeper, paths.parent(paths.CLUSTER_ID))
        try:
            await zookeeper.create(
                paths.CLUSTER_ID, encode_cluster_id(configured or uuid_to_text(random_uuid(rng)))
            )
        except ZooKeeperError as error:
            if error.code is not ErrorCode.NODE_EXISTS:
                raise
    node = await zookeeper.get(paths.CLUSTER_ID)
    try:
        cluster_id = decode_cluster_id(node.data)
    except ZnodeFormatError as error:
        raise CannotRegister(
            f"{paths.CLUSTER_ID} holds no cluster id: {error}",
            remedy="check that zookeeper.connect names the right path (chroot) after its hosts",
        ) from None
    if configured not in (None, cluster_id):
        raise CannotRegister(
            f"This ZooKeeper holds cluster {cluster_id}, but the broker is configured with cluster.id={configured}",
            remedy="correct either zookeeper.connect or cluster.id",
        )
    return cluster_id


class Registration:
    """Maintains this broker's ephemeral znode. `registered` is set when it first exists."""

    def __init__(
        self,
        zookeeper: ZooKeeper,
        broker_id: int,
        *,
        listeners: tuple[BrokerListener, ...],
        rack: str | None,
        features: Mapping[str, tuple[int, int]],
        wall_ms: Callable[[], int],
        patience_s: float,
        settings: Mapping[str, str | None] | None = None,
    ) -> None:
        """`patience_s`: how long to wait for a former process's session to expire."""
        self.registered = trio.Event()
        self.epoch = -1
        """The czxid of the znode; -1: not registered."""
        self._zookeeper = zookeeper
        self._broker_id = broker_id
        self._path = f"{paths.BROKER_IDS}/{broker_id}"
        self._listeners = listeners
        self._rack = rack
        self._features = features
        self._settings = settings
        self._wall_ms = wall_ms
        self._patience_s = patience_s
        self._sessions: set[int] = set()
        """All sessions of this process."""
        self._wake = trio.Event()
        self._is_leaving = False

    def add_own_session(self, session_id: int) -> None:
        """Adds a session of this process: its znode may be replaced."""
        self._sessions.add(session_id)

    async def run(self) -> None:
        """Keeps the broker registered, until cancelled or `leave`.

        Raises:
            CannotRegister: another broker has this id.
        """
        self._zookeeper.on_state(self._session_changed)
        await keep_running("registering in ZooKeeper", self._stay_registered)

    async def _stay_registered(self) -> None:
        while not self._is_leaving:
            self._wake = trio.Event()
            if self._zookeeper.state is SessionState.CONNECTED:
                try:
                    await self._ensure_registered()
                except ZooKeeperError as error:
                    _log.warning("this broker is not registered", node=self._broker_id, why=str(error))
                    await trio.sleep(RETRY_S)
                    continue
            await self._wake.wait()

    async def leave(self) -> None:
        """Deletes the znode, so that the controller is notified at once."""
        self._is_leaving = True
        try:
            node = await self._zookeeper.get(self._path)
            if node.stat.ephemeral_owner == self._zookeeper.session_id:
                await self._zookeeper.delete(self._path, node.stat.version)
        except ZooKeeperError as error:
            _log.info(
                "could not delete this broker's znode; it expires with the session",
                node=self._broker_id,
                why=str(error),
            )

    def _session_changed(self, state: SessionState) -> None:
        if state is SessionState.LOST:
            self.epoch = -1
        self._wake.set()

    async def _ensure_registered(self) -> None:
        session = self._zookeeper.session_id
        self.add_own_session(session)
        wake = self._wake
        stat = await self._zookeeper.exists(self._path, lambda _: wake.set())
        if stat is None:
            await self._register()
        elif stat.ephemeral_owner != session:
            await self._replace(stat)
        else:
            self.epoch = stat.czxid
            self.registered.set()

    async def _register(self) -> None:
        """Creates the znode. The watch on it then wakes `run`, which reads the broker epoch."""
        znode = BrokerZnode(
            listeners=self._listeners,
            rack=self._rack,
            features=self._features,
            settings=self._settings,
            timestamp_ms=self._wall_ms(),
        )
        try:
            await self._zookeeper.multi(
                [Create(self._path, None, ephemeral=True), SetData(self._path, encode_broker(znode), 0)]
            )
        except MultiFailed as error:
            if error.code is not ErrorCode.NODE_EXISTS:
                raise
            self._wake.set()
        else:
            _log.info("registered in ZooKeeper", node=self._broker_id)

    async def _replace(self, stat: Stat) -> None:
        """Handles a znode that belongs to another session: deletes it if that session was this process's, or else
        waits for it to expire.
        """
        if stat.ephemeral_owner in self._sessions:
            await self._zookeeper.delete(self._path, stat.version)
            return
        gone = trio.Event()
        if await self._zookeeper.exists(self._path, lambda _: gone.set()) is None:
            return
        _log.info("another session holds this broker's id; waiting for it to expire", node=self._broker_id)
        with trio.move_on_after(self._patience_s):
            await gone.wait()
            return
        raise CannotRegister(
            f"Broker {self._broker_id} is registered already, by the ZooKeeper session 0x{stat.ephemeral_owner:x}.",
            where=self._path,
            why="another process runs with this id, or the session of an earlier one has not expired yet",
            remedy="stop the other process, or give this broker another broker.id",
        )
