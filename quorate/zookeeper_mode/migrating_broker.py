"""Polls the KRaft quorum for its active controller during a migration, and registers a broker in ZooKeeper mode
with that controller (shell; KIP-866).

It registers as a migrating ZK broker, and supports only the metadata.version that equals its
inter.broker.protocol.version: so the quorum rejects brokers that could not read what it writes to ZooKeeper. It sends
heartbeats like any broker, but replicates no metadata log: the controller serves its clients.
"""

import random
import uuid
from collections.abc import Callable, Sequence
from typing import Final

import attrs
import structlog
import trio

from quorate.broker.controller_links import ControllerLinks, opener
from quorate.broker.lifecycle_manager import LifecycleManager
from quorate.broker.main import lifecycle_settings
from quorate.metadata.ids import Endpoint, Epoch, NodeId, random_uuid
from quorate.metadata.protocol import brokers
from quorate.metadata.protocol.brokers import BrokerRegistrationRequest
from quorate.metadata.records import features
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.connection import CallFailed, ClientSecurity
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.server.startup import BoundListener, registered_listeners
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig

POLL_S: Final = 1.0
_POLL_TIMEOUT_MS: Final = 3_000
_LEAVE_S: Final = 5.0
_NO_TIMEOUT_MS: Final = 2**53
"""The quorum may start long after the brokers, and rejects them until the migration begins."""

_log = structlog.get_logger("broker")


class QuorumFollower:
    """Polls the quorum for its active controller, and notifies listeners of changes."""

    def __init__(
        self, servers: Sequence[Address], listener: str, client_id: str, security: ClientSecurity | None
    ) -> None:
        self._servers = tuple(servers)
        self._listener = listener
        self._client_id = client_id
        self._security = security
        self._listeners: list[Callable[[LeaderAndEpoch], None]] = []
        self._changes = 0
        self.active = LeaderAndEpoch(Epoch(0))
        """The active controller. Responses have no epoch, so its epoch counts the changes seen here."""

    def on_change(self, callback: Callable[[LeaderAndEpoch], None]) -> None:
        self._listeners.append(callback)

    async def run(self) -> None:
        """Polls the quorum until cancelled.

        Each poll uses a new client with the bootstrap servers. Once the quorum is gone, a client that had
        discovered brokers would report the ZooKeeper controller as the quorum's.
        """
        while True:
            async with open_client(
                self._servers, client_id=self._client_id, security=self._security
            ) as client:
                await self._poll(client)
            await trio.sleep(POLL_S)

    async def _poll(self, client: ClusterClient) -> None:
        try:
            controller = (await client.describe(_POLL_TIMEOUT_MS)).controller
        except (NoResponse, CallFailed) as error:
            _log.debug("no controller of the quorum responds", why=str(error))
            return
        if controller is None:
            return
        endpoint = Endpoint(self._listener, controller.address.host, controller.address.port)
        if (self.active.leader_id, self.active.endpoint) == (controller.id, endpoint):
            return
        self._changes += 1
        self.set_active(LeaderAndEpoch(Epoch(self._changes), NodeId(controller.id), endpoint))

    def set_active(self, active: LeaderAndEpoch) -> None:
        """Sets the active controller."""
        self.active = active
        for callback in self._listeners:
            callback(self.active)


class HybridMembership:
    """The broker's registration and heartbeats with the quorum."""

    def __init__(
        self,
        config: ZooKeeperBrokerConfig,
        *,
        cluster_id: str,
        directory_id: uuid.UUID,
        bound: Sequence[BoundListener],
        quorum: QuorumFollower,
        security: ClientSecurity,
        rng: random.Random,
    ) -> None:
        self._links = ControllerLinks(opener(f"broker-{config.node_id}-heartbeat", security))
        identity = _identity(config, cluster_id, directory_id, bound, rng)
        self.lifecycle = LifecycleManager(
            identity,
            attrs.evolve(lifecycle_settings(config), initial_registration_timeout_ms=_NO_TIMEOUT_MS),
            self._links,
            rng,
            follows_log=False,
        )
        quorum.on_change(self.lifecycle.leader_changed)

    async def run(self) -> None:
        """Registers and sends heartbeats until cancelled."""
        async with trio.open_nursery() as nursery:
            await nursery.start(self._links.run)
            nursery.start_soon(self.lifecycle.run)

    async def leave(self) -> None:
        """Requests a controlled shutdown, and waits a limited time for the quorum to complete it."""
        self.lifecycle.shut_down()
        with trio.move_on_after(_LEAVE_S):
            await self.lifecycle.ended.wait()


def _identity(
    config: ZooKeeperBrokerConfig,
    cluster_id: str,
    directory_id: uuid.UUID,
    bound: Sequence[BoundListener],
    rng: random.Random,
) -> BrokerRegistrationRequest:
    level = config.metadata_version
    return BrokerRegistrationRequest(
        broker_id=config.node_id,
        cluster_id=cluster_id,
        incarnation_id=random_uuid(rng),
        listeners=registered_listeners(config, bound),
        features=(
            brokers.Feature(
                name=features.METADATA_VERSION, min_supported_version=level, max_supported_version=level
            ),
            brokers.Feature(name=features.LIGHTWEIGHT, min_supported_version=1, max_supported_version=1),
        ),
        rack=config.rack,
        log_dirs=(directory_id,),
        is_migrating_zk_broker=True,
    )
