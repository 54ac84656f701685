"""Assembles, starts and stops a broker in ZooKeeper mode: its ZooKeeper session and registration, embedded
controller, request forwarding, listeners, metrics and health checks, and during a migration its registration with
the KRaft quorum (shell).
"""

import random
import uuid
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Final

import structlog
import trio

from quorate.broker.controller_links import ControllerLinks, opener
from quorate.broker.forwarder import Forwarder
from quorate.broker.forwarding_channels import CHANNELS
from quorate.controller.mixed.compared_settings import published_texts
from quorate.metadata.clock import wall_ms
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.network.background import background_tasks, first_error
from quorate.network.supervision import keep_running
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.server.metrics.health import Checks
from quorate.server.metrics.serving import serve_metrics
from quorate.server.node_certificates import NodeCertificates
from quorate.server.service_manager import notify_started
from quorate.server.startup import (
    BoundListener,
    BoundMetrics,
    Running,
    bound_sockets,
    make_listeners,
    stop_listeners,
)
from quorate.zookeeper.client.tls_settings import tls_settings
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes.nodes import BrokerListener
from quorate.zookeeper.znodes import SessionState, ZooKeeperError
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from quorate.zookeeper_mode.broker_server import (
    ForwardingContext,
    LocalControllerFirst,
    ZooKeeperBrokerServer,
)
from quorate.zookeeper_mode.controller import ControllerFactory
from quorate.zookeeper_mode.controller_finder import ControllerFinder
from quorate.zookeeper_mode.directory import check_directory, claim_directory
from quorate.zookeeper_mode.migrating_broker import HybridMembership, QuorumFollower
from quorate.zookeeper_mode.registration import CannotRegister, Registration, ensure_paths, find_cluster_id
from quorate.zookeeper_mode.users import UserFollower, needs_users

_SESSION_GRACE: Final = 2.0
"""A former process's session expires within this many session timeouts: servers count in ticks."""

Connect = Callable[[], AbstractAsyncContextManager[ZooKeeper]]
"""Opens a session that lasts for the block."""

_log = structlog.get_logger("broker")


def load_certificates(config: ZooKeeperBrokerConfig) -> NodeCertificates:
    """Loads the certificates for the listeners, and for connections to other brokers, controllers and ZooKeeper.

    Raises:
        TlsConfigError: a store cannot be loaded.
    """
    connects = {config.inter_broker_listener: config.between_brokers}
    return NodeCertificates(config, connects=connects, zookeeper=tls_settings(config.zookeeper))


async def run_zookeeper_broker(
    config: ZooKeeperBrokerConfig,
    connect: Connect,
    make_controller: ControllerFactory,
    *,
    stop: trio.Event,
    certificates: NodeCertificates | None = None,
    task_status: trio.TaskStatus[Running] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Runs a broker in ZooKeeper mode until `stop` is set, then shuts it down.

    It counts as started once it is registered and serves clients. `certificates`: those that `connect` uses too.

    Raises:
        CannotListen, CannotRegister, StorageRefused, CannotConnect: it cannot start or continue.
    """
    check_directory(config)
    certificates = certificates or load_certificates(config)
    async with bound_sockets(config) as (bound, metrics), background_tasks() as nursery:
        monitoring = _Monitoring(metrics, certificates)
        await monitoring.start(nursery, stop)
        notify_started()
        async with connect() as zookeeper:
            await _serve(
                config, certificates, zookeeper, make_controller, bound, monitoring, stop, task_status
            )
    _log.info("stopped", node=config.node_id)


class _Monitoring:
    """Serves metrics and health checks. It starts before the broker is built, because /livez must not wait for
    ZooKeeper.
    """

    def __init__(self, bound: BoundMetrics | None, certificates: NodeCertificates) -> None:
        self.broker: _ZooKeeperBroker | None = None
        self.bound = bound
        self._certificates = certificates

    async def start(self, nursery: trio.Nursery, stop: trio.Event) -> None:
        await self._certificates.start(nursery, self._image, reports_for_all_brokers=True)
        if self.bound is not None:
            await nursery.start(
                partial(
                    serve_metrics,
                    self.bound,
                    image=self._image,
                    certificates=self._certificates,
                    listeners=lambda: self.broker.listeners if self.broker else (),
                    role_metrics=lambda: self.broker.controller.samples() if self.broker else (),
                    readiness=self._checks,
                    stop=stop,
                )
            )

    def _image(self) -> MetadataImage | None:
        return self.broker.controller.image() if self.broker else None

    def _checks(self) -> Checks:
        broker = self.broker
        return {
            "state": None if broker and broker.serving else "the broker is starting",
            "registration": None
            if broker and broker.registered
            else "the broker has no session or no znode in ZooKeeper",
        }


async def _serve(
    config: ZooKeeperBrokerConfig,
    certificates: NodeCertificates,
    zookeeper: ZooKeeper,
    make_controller: ControllerFactory,
    bound: list[BoundListener],
    monitoring: _Monitoring,
    stop: trio.Event,
    task_status: trio.TaskStatus[Running],
) -> None:
    rng = random.Random()
    cluster_id = await _join_cluster(config, zookeeper, rng)
    directory_id = claim_directory(config, cluster_id, rng)
    broker = _ZooKeeperBroker(
        config, certificates, zookeeper, make_controller, cluster_id, directory_id, bound, rng
    )
    monitoring.broker = broker
    failure: BaseException | None = None
    try:
        async with trio.open_nursery() as nursery:
            await broker.start(nursery)
            task_status.started(Running.of(cluster_id, bound, monitoring.bound))
            await stop.wait()
            await broker.stop()
            nursery.cancel_scope.cancel()
    except* CannotRegister as group:
        failure = first_error(group)  # raised without the exception group
    if failure is not None:
        raise failure


async def _join_cluster(config: ZooKeeperBrokerConfig, zookeeper: ZooKeeper, rng: random.Random) -> str:
    """Creates the required znodes and returns the cluster id.

    Raises:
        CannotRegister
    """
    try:
        await ensure_paths(zookeeper)
        return await find_cluster_id(zookeeper, rng, config.cluster_id)
    except ZooKeeperError as error:
        raise CannotRegister(
            f"Broker {config.node_id} cannot find its cluster in ZooKeeper: {error}",
            where=config.zookeeper_connect,
            remedy="check that the servers run and that this client may write, then start the broker again",
        ) from error


class _ZooKeeperBroker:
    """Builds and connects the parts of one broker."""

    def __init__(
        self,
        config: ZooKeeperBrokerConfig,
        certificates: NodeCertificates,
        zookeeper: ZooKeeper,
        make_controller: ControllerFactory,
        cluster_id: str,
        directory_id: uuid.UUID | None,
        bound: list[BoundListener],
        rng: random.Random,
    ) -> None:
        self.serving = False
        self._config = config
        self._zookeeper = zookeeper
        self._bound = bound
        self.controller = make_controller(zookeeper, cluster_id)
        by_name = {listener.name: listener.advertised for listener in bound}
        own_endpoint = by_name[config.inter_broker_listener]
        client_id = f"broker-{config.node_id}"
        broker_security = certificates.client_security(config.inter_broker_listener)
        controller_security = certificates.client_security()
        self._links = [
            ControllerLinks(opener(f"{client_id}-forwarding", broker_security)) for _ in range(CHANNELS)
        ]
        self._quorum_links = [
            ControllerLinks(opener(f"{client_id}-forwarding", controller_security)) for _ in range(CHANNELS)
        ]
        senders = [
            LocalControllerFirst(to_brokers, to_quorum, self.controller, own_endpoint)
            for to_brokers, to_quorum in zip(self._links, self._quorum_links, strict=True)
        ]
        self._forwarder = Forwarder(
            senders, ForwardingContext(config), max_frame_bytes=config.max_frame_bytes
        )
        self._forwarder.stop_waiting_for_images()
        self._quorum: QuorumFollower | None = None
        self._membership: HybridMembership | None = None
        if config.migrates and directory_id is not None:
            self._quorum = QuorumFollower(
                config.bootstrap_servers, config.controller_listener_names[0], client_id, controller_security
            )
            self._membership = HybridMembership(
                config,
                cluster_id=cluster_id,
                directory_id=directory_id,
                bound=bound,
                quorum=self._quorum,
                security=controller_security,
                rng=rng,
            )
        self._finder = ControllerFinder(
            zookeeper, config.inter_broker_listener, self._controller_changed, quorum=self._quorum
        )
        self._registration = _registration(config, zookeeper, bound)
        server = ZooKeeperBrokerServer(
            config=config, cluster_id=cluster_id, forwarder=self._forwarder, controller=self.controller
        )
        self._users = UserFollower(zookeeper) if needs_users(config) else None
        self.listeners = make_listeners(config, certificates, server, self._known_users)

    def _known_users(self) -> MetadataImage:
        return MetadataImage.EMPTY if self._users is None else self._users.image

    @property
    def registered(self) -> bool:
        return self._zookeeper.state is SessionState.CONNECTED and self._registration.epoch >= 0

    async def start(self, nursery: trio.Nursery) -> None:
        """Starts the broker. It registers before it runs for controller, because other brokers find the
        controller's endpoint in its registration.
        """
        for links in (*self._links, *self._quorum_links):
            await nursery.start(links.run)
        nursery.start_soon(self._forwarder.run)
        nursery.start_soon(self._registration.run)
        await self._registration.registered.wait()
        nursery.start_soon(self._finder.run)
        if self._membership is not None and self._quorum is not None:
            nursery.start_soon(self._membership.run)
            nursery.start_soon(keep_running, "finding the active controller", self._quorum.run)
        await nursery.start(self.controller.run)
        if self._users is not None:
            await nursery.start(self._users.run)
        for listener, bound in zip(self.listeners, self._bound, strict=True):
            await nursery.start(listener.serve, bound.sources)
        self.serving = True
        _log.info(
            "serving", node=self._config.node_id, on=[str(listener.advertised) for listener in self._bound]
        )

    async def stop(self) -> None:
        """Stops the broker. It resigns as the controller first, and keeps forwarding requests while another one is
        elected.
        """
        with trio.move_on_after(self._config.shutdown_timeout_ms / 1000):
            _log.info("stopping", node=self._config.node_id)
            await self.controller.leave()
            if self._membership is not None:
                await self._membership.leave()
            await self._registration.leave()
            await stop_listeners(self.listeners)

    def _controller_changed(self, leader: LeaderAndEpoch) -> None:
        _log.info("the controller has changed", node=leader.leader_id, at=str(leader.endpoint))
        self._forwarder.leader_changed(leader)


def _registration(
    config: ZooKeeperBrokerConfig, zookeeper: ZooKeeper, bound: list[BoundListener]
) -> Registration:
    """Builds the `Registration` that maintains the broker's znode."""
    return Registration(
        zookeeper,
        config.node_id,
        listeners=tuple(
            BrokerListener(
                name=listener.name,
                host=listener.advertised.host,
                port=listener.advertised.port,
                security_protocol=config.security_protocols[listener.name].name,
            )
            for listener in bound
        ),
        rack=config.rack,
        settings=published_texts(config),
        features={LIGHTWEIGHT: (1, 1)},
        wall_ms=wall_ms,
        patience_s=config.zookeeper.session_timeout_ms / 1000 * _SESSION_GRACE,
    )
