"""Runs a lightweight broker: connects its metadata log, Raft observer, lifecycle, request forwarding, listeners and
metrics, and starts and stops them in order (shell).
"""

import random
from collections.abc import Callable
from contextlib import closing
from functools import partial

import structlog
import trio

from quorate.broker.auto_format import format_if_empty
from quorate.broker.config import BrokerConfig
from quorate.broker.controller_links import ControllerLinks, opener
from quorate.broker.coordinator_lookups import CoordinatorLookups
from quorate.broker.forwarder import Forwarder
from quorate.broker.forwarding_channels import CHANNELS
from quorate.broker.health import broker_checks
from quorate.broker.lifecycle import LifecycleSettings
from quorate.broker.lifecycle_manager import LifecycleManager
from quorate.broker.metrics import broker_samples
from quorate.broker.publishers import Publishers, log_changes
from quorate.broker.server import BrokerServer
from quorate.broker.state_machine import BrokerMachine
from quorate.metadata.clock import now_ms
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import Endpoint, random_uuid
from quorate.metadata.protocol.brokers import BrokerRegistrationRequest
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.records import FeatureRange, features
from quorate.network.addresses import Address
from quorate.network.supervision import supervise
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.log.directory import OpenDirectory
from quorate.server.bootstrap_check import check_bootstrap_servers
from quorate.server.image_machine import SNAPSHOT_FORMATS
from quorate.server.node_certificates import NodeCertificates
from quorate.server.old_objects import freeze_as_image_changes
from quorate.server.queries.read_scheduler import ReadScheduler
from quorate.server.reported_quorums import SEVERAL_QUORUMS_REMEDY
from quorate.server.service_manager import check_writable
from quorate.server.startup import (
    DRAIN_MS,
    BoundListener,
    BoundMetrics,
    NodeParts,
    Running,
    assemble,
    bound_sockets,
    make_listeners,
    open_node_directory,
    registered_features,
    registered_listeners,
    restart_after_recovery,
    stop_listeners,
)
lazy from quorate.server.metrics.serving import serve_metrics

_log = structlog.get_logger("broker")


class CannotJoin(ExplainedError):
    """The broker could not register."""


def check_broker_start(config: BrokerConfig) -> NodeCertificates:
    """Loads the certificates, and checks that the metadata directory is writable, without changing any file.

    Both the broker's start and `storage info` call it.
    """
    certificates = NodeCertificates(config)
    check_writable(config.metadata_log_dir, if_exists=True)
    return certificates


async def run_broker(
    config: BrokerConfig,
    *,
    stop: trio.Event,
    task_status: trio.TaskStatus[Running] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Runs a broker until `stop` is set, then shuts it down: a controlled shutdown, if enabled, comes first.

    It counts as started when its listeners are bound. Clients that connect before it is unfenced wait in the backlog,
    as with Kafka brokers.

    If the quorum was recovered from another log, the broker restarts itself with an empty log.

    Raises:
        CannotListen, TlsConfigError, StorageRefused, InvalidSettings, ClusterIdUnknown: it cannot start.
        CannotJoin: it was not registered in time, or the bootstrap servers belong to several quorums.
        StorageFailed, InvariantViolated: the process must exit: its disk or its state can no longer be trusted.
    """
    certificates = check_broker_start(config)
    if config.auto_format and not await format_if_empty(config, certificates, stop):
        return
    conflict = await check_bootstrap_servers(config, certificates.client_security())
    if conflict is not None:
        raise CannotJoin(
            f"Broker {config.node_id} does not start: controller.quorum.bootstrap.servers names several quorums.",
            why=conflict,
            remedy=SEVERAL_QUORUMS_REMEDY,
        )
    await restart_after_recovery(config, partial(_run_once, config, certificates, stop), task_status)


async def _run_once(
    config: BrokerConfig,
    certificates: NodeCertificates,
    stop: trio.Event,
    report_started: Callable[[Running], None],
) -> None:
    """One run, from opening the directory to closing it."""
    async with bound_sockets(config) as (bound, metrics):
        with closing(open_node_directory(config, is_controller=False)) as directory:
            broker = _Broker(config, certificates, directory, bound, metrics)
            async with trio.open_nursery() as nursery:
                await broker.start(stop, nursery)
                report_started(Running.of(directory.meta.cluster_id, bound, metrics))
                await broker.run(stop, nursery)
                nursery.cancel_scope.cancel()
    _log.info("stopped", node=config.node_id)
    broker.raise_if_stopped_unexpectedly()


class _Broker:
    """The parts of one broker, and how they are connected."""

    def __init__(
        self,
        config: BrokerConfig,
        certificates: NodeCertificates,
        directory: OpenDirectory,
        bound: list[BoundListener],
        metrics: BoundMetrics | None,
    ) -> None:
        rng = random.Random()
        self._config = config
        self._certificates = certificates
        self._bound = bound
        self._metrics = metrics
        client_id = f"broker-{config.node_id}"
        security = certificates.client_security()
        self._heartbeats = ControllerLinks(opener(f"{client_id}-heartbeat", security))
        self._forwarding = [
            ControllerLinks(opener(f"{client_id}-forwarding", security)) for _ in range(CHANNELS)
        ]
        self._forwarder = Forwarder(
            self._forwarding,
            await_commit=lambda: self._parts.node.await_commit(),
            max_frame_bytes=config.max_frame_bytes,
        )
        self._scheduler = ReadScheduler()
        self._lookups = CoordinatorLookups(config.listener_security, f"{client_id}-lookup")
        self._lifecycle = LifecycleManager(
            _registration(config, directory, bound, rng), lifecycle_settings(config), self._heartbeats, rng
        )
        self._asked_to_stop = False
        self._leader_endpoint: Endpoint | None = None
        self._controller_versions: ApiVersionsResponse | None = None
        self._machine = BrokerMachine(publish=self._publishers().publish, leader_changed=self._leader_changed)
        self._parts: NodeParts = assemble(
            config.quorum,
            directory,
            self._machine,
            is_controller=False,
            rng=rng,
            client_security=security,
        )
        self._server = BrokerServer(
            config=config,
            cluster_id=directory.meta.cluster_id,
            image=lambda: self._machine.image,
            published=lambda: self._machine.loader.published,
            forwarder=self._forwarder,
            scheduler=self._scheduler,
            kraft_version=lambda: self._parts.node.voters.kraft_version,
            quorum=lambda: self._parts.node.quorum_status(),
            controller_versions=self._versions_of_controller,
            repeat_lookup=self._lookups.repeat,
        )
        self._listeners = make_listeners(config, certificates, self._server, lambda: self._machine.image)

    def _publishers(self) -> Publishers:
        return Publishers(
            {
                "log": log_changes,
                "lifecycle": self._lifecycle.published,
                "forwarder": self._forwarder.published,
            }
        )

    async def start(self, stop: trio.Event, nursery: trio.Nursery) -> None:
        """Starts everything but the listeners. Metrics are served already: they help when the broker cannot join."""
        await self._certificates.start(nursery, lambda: self._machine.image)
        await nursery.start(self._heartbeats.run)
        for links in self._forwarding:
            await nursery.start(links.run)
        await nursery.start(self._parts.links.run, self._parts.node.submit)
        await nursery.start(self._parts.node.run)
        nursery.start_soon(self._forwarder.run)
        nursery.start_soon(self._scheduler.run)
        nursery.start_soon(self._lookups.run)
        nursery.start_soon(self._lifecycle.run)
        supervise(nursery, "collecting garbage", freeze_as_image_changes, self._machine.complete_image)
        if self._metrics is not None:
            await nursery.start(
                partial(
                    serve_metrics,
                    self._metrics,
                    node=self._parts.node,
                    image=lambda: self._machine.image,
                    listeners=lambda: self._listeners,
                    certificates=self._certificates,
                    role_metrics=lambda: broker_samples(self._lifecycle.lifecycle, now_ms()),
                    readiness=lambda: broker_checks(
                        self._lifecycle.lifecycle.state,
                        self._machine.image.cluster.broker(self._config.node_id),
                        self._parts.node.flush_overdue_ms,
                    ),
                    stop=stop,
                )
            )
        _log.info(
            "bound", node=self._config.node_id, to=[str(listener.advertised) for listener in self._bound]
        )

    async def run(self, stop: trio.Event, nursery: trio.Nursery) -> None:
        """Runs until the lifecycle shuts the broker down, then stops the listeners and the Raft node."""
        nursery.start_soon(self._serve_when_running)
        nursery.start_soon(self._shut_down_on_request, stop)
        await self._lifecycle.ended.wait()
        with trio.move_on_after(DRAIN_MS * 2 / 1000):
            await stop_listeners(self._listeners)
        self._parts.node.stop()

    def raise_if_stopped_unexpectedly(self) -> None:
        """Raises CannotJoin if the broker shut down without being asked to."""
        ending = self._lifecycle.ending
        if ending is not None and not self._asked_to_stop:
            raise CannotJoin(
                f"Broker {self._config.node_id} is exiting: {ending.reason}",
                why=self._last_controller_results(),
                remedy="check that a majority of the controllers is running and that "
                "controller.quorum.bootstrap.servers names some of them;\n"
                "if they reject this broker, their log and the text above say why",
            )

    def _last_controller_results(self) -> str:
        bootstrap = (Address(endpoint.host, endpoint.port) for endpoint in self._config.bootstrap_endpoints)
        results = dict.fromkeys(bootstrap, "has not responded yet") | self._parts.links.last_outcomes()
        lines = [f"{address}: {result}" for address, result in results.items()]
        return "\n".join(["the last result from each controller:", *lines])

    async def _serve_when_running(self) -> None:
        await self._lifecycle.running.wait()
        async with trio.open_nursery() as nursery:
            for listener, bound in zip(self._listeners, self._bound, strict=True):
                await nursery.start(listener.serve, bound.sources)
            _log.info(
                "serving",
                node=self._config.node_id,
                on=[str(listener.advertised) for listener in self._bound],
            )

    async def _shut_down_on_request(self, stop: trio.Event) -> None:
        await stop.wait()
        self._asked_to_stop = True
        _log.info("stopping", node=self._config.node_id)
        self._lifecycle.shut_down()
        await trio.sleep(self._config.shutdown_timeout_ms / 1000)
        _log.warning("controlled shutdown timed out", node=self._config.node_id)
        self._lifecycle.shut_down(at_once=True)

    def _leader_changed(self, leader: LeaderAndEpoch) -> None:
        self._leader_endpoint = leader.endpoint
        self._forwarder.leader_changed(leader)
        self._lifecycle.leader_changed(leader)

    def _versions_of_controller(self) -> ApiVersionsResponse | None:
        """Returns the active controller's API versions, or the previous controller's until this broker has
        connected to the new one.
        """
        if self._leader_endpoint is not None:
            versions = self._heartbeats.versions(self._leader_endpoint)
            self._controller_versions = versions or self._controller_versions
        return self._controller_versions


def lifecycle_settings(config: BrokerConfig) -> LifecycleSettings:
    return LifecycleSettings(
        heartbeat_interval_ms=config.heartbeat_interval_ms,
        session_timeout_ms=config.session_timeout_ms,
        initial_registration_timeout_ms=config.initial_registration_timeout_ms,
        controlled_shutdown_enable=config.controlled_shutdown_enable,
        controlled_shutdown_grace_ms=config.controlled_shutdown_grace_ms,
    )


def _registration(
    config: BrokerConfig, directory: OpenDirectory, bound: list[BoundListener], rng: random.Random
) -> BrokerRegistrationRequest:
    supported = features.supported_ranges()
    lightweight = FeatureRange(name=features.LIGHTWEIGHT, min_supported_version=1, max_supported_version=1)
    return BrokerRegistrationRequest(
        broker_id=config.node_id,
        cluster_id=directory.meta.cluster_id,
        incarnation_id=random_uuid(rng),
        listeners=registered_listeners(config, bound),
        features=registered_features((*supported, lightweight, SNAPSHOT_FORMATS)),
        rack=config.rack,
        log_dirs=(directory.meta.directory_id,),
    )
