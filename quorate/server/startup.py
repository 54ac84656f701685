"""Provides the steps that start a node: opening its directory, binding its sockets, and building its Raft node and
listeners. Also restarts a node whose log a quorum recovery has replaced (shell).

Controllers and brokers differ only in their state machines, and in whether their logs must be durable.
"""

import contextlib
import gc
import random
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import attrs
import structlog
import trio

from quorate.metadata.clock import now_ms, wall_ms
from quorate.metadata.errors import LogReverted
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import Endpoint, ReplicaKey, quorum_name, random_uuid, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.packed import WRAPPED_FORMAT
from quorate.metadata.protocol import brokers
from quorate.metadata.records import FeatureRange, NoOpRecord
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import SUPPORTED
from quorate.network.accepting import connection_budget
from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.background import first_error
from quorate.network.binding import listen, remedy_for, warn_if_only_loopback
from quorate.network.call import Service
from quorate.network.connection_limits import ConnectionLimiter, Limits
from quorate.network.listener import Listener
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.credentials import CredentialStore
from quorate.network.security.listener_security import ListenerSecurity
from quorate.network.security.settings import ListenerSettings
from quorate.network.workers import run_blocking
from quorate.raft.core.core import RaftCore
from quorate.raft.core.safeguards.remedies import FOR_KRAFT_NODES, FOR_MEMBERS
from quorate.raft.core.state import QuorumConfig
from quorate.raft.core.voters import VoterSet
from quorate.raft.disk.disk_speed import DiskSpeed
from quorate.raft.fetched_snapshot import ChooseConverter
from quorate.raft.limits import ReplicaLimits
from quorate.raft.log.directory import OpenDirectory, discard_copy, open_directory
from quorate.raft.log.discarded import DiscardedRecords
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import ENSEMBLE_FORMAT, MetaProperties
from quorate.raft.log.segments import LogConfig
from quorate.raft.node import RaftNode, Transport
from quorate.raft.peers import Dialect, PeerLinks
from quorate.raft.replica import Superseded
from quorate.raft.retention import RetentionLimits
from quorate.raft.snapshot_writer import SnapshotSchedule
from quorate.raft.state_machine import StateMachine
from quorate.server.config.node import NodeConfig
from quorate.server.config.quorum import QuorumSettings
from quorate.server.config.timeouts import fetch_max_wait_ms
from quorate.server.node_certificates import NodeCertificates
from quorate.server.service_manager import check_writable, notify_started

DRAIN_MS: Final = 1_000
"""How long a stopping node still sends responses to its clients."""

_REJOIN: Final = (
    "run `quorate storage set-aside` and `quorate storage format --no-initial-controllers`,\n"
    "and start the node; if it was a voter, run `quorate quorum replace-controller`"
)

_FEW_CONNECTIONS: Final = 2_000
"""A node warns if its limit of open files lowers the default limit of connections below this."""

_log = structlog.get_logger("node")


class CannotListen(ExplainedError):
    """A listener's address cannot be bound."""


@attrs.frozen(kw_only=True)
class BoundListener:
    """A listener whose sockets are bound. Connections wait in the backlog until it is served."""

    name: str
    advertised: Endpoint
    sources: Sequence[trio.abc.Listener[Any]]

    def advertising(self, endpoints: Iterable[Endpoint]) -> BoundListener:
        """Returns this listener with the host that `endpoints` has for it."""
        host = next(endpoint.host for endpoint in endpoints if endpoint.name == self.name)
        return attrs.evolve(self, advertised=attrs.evolve(self.advertised, host=host))


@attrs.frozen(kw_only=True)
class BoundMetrics:
    """The bound sockets of the metrics endpoint."""

    address: Address
    sources: Sequence[trio.abc.Listener[Any]]


@attrs.frozen(kw_only=True)
class NodeParts:
    """A Raft node that has loaded its directory and is not running yet, with its connections."""

    directory: OpenDirectory
    node: RaftNode
    links: PeerLinks
    client_security: ClientAuthenticator
    """How the node authenticates to the controllers."""

    @property
    def cluster_id(self) -> str:
        return self.directory.meta.cluster_id


@attrs.frozen(kw_only=True)
class Running:
    """The cluster id and the addresses of a node whose listeners are bound."""

    cluster_id: str
    endpoints: Mapping[str, Endpoint]
    """The advertised endpoint of each listener."""
    metrics: Address | None = None
    """The address of the metrics endpoint."""

    @classmethod
    def of(cls, cluster_id: str, bound: Iterable[BoundListener], metrics: BoundMetrics | None) -> Running:
        endpoints = {listener.name: listener.advertised for listener in bound}
        return cls(cluster_id=cluster_id, endpoints=endpoints, metrics=metrics.address if metrics else None)


async def restart_after_recovery(
    config: NodeConfig,
    run_once: Callable[[Callable[[Running], None]], Awaitable[None]],
    task_status: trio.TaskStatus[Running],
) -> None:
    """Runs a node. If a quorum recovery replaces its log, deletes the local copy and restarts it.

    Each run starts without the images, epochs and sessions of the previous one. `run_once` reports every start; only
    the first is passed to `task_status`.
    """
    started = False

    def report_started(running: Running) -> None:
        nonlocal started
        if not started:
            started = True
            notify_started()
            task_status.started(running)

    while True:
        superseded: BaseException | None = None
        try:
            with explaining_reverted_log(config.metadata_log_dir, _REJOIN):
                await run_once(report_started)
        except* Superseded as group:
            superseded = first_error(group)
        if not isinstance(superseded, Superseded):
            return
        recovery_id, superseded = superseded.recovery_id, None  # its traceback holds the whole node
        _log.warning(
            "the quorum was recovered from another log: this node discards its copy and restarts",
            node=config.node_id,
            directory=str(config.metadata_log_dir),
            recovery=uuid_to_text(recovery_id),
        )
        await run_blocking(partial(discard_copy, config.metadata_log_dir, recovery_id))
        gc.unfreeze()  # the former node is cyclic garbage with its image, and the node has frozen it
        gc.collect()


@contextlib.contextmanager
def explaining_reverted_log(directory: Path, rejoin: str) -> Iterator[None]:
    """Turns the core's `LogReverted` into an error for operators. `rejoin`: how this node gets the quorum's log.

    Raises:
        StorageRefused: the node in the block has found that its log contradicts the quorum's.
    """
    try:
        yield
    except (LogReverted, ExceptionGroup) as error:
        reverted = error.subgroup(LogReverted) if isinstance(error, ExceptionGroup) else error
        if reverted is None:
            raise
        raise StorageRefused(
            "This node stops: its log has records that the quorum does not have",
            where=directory,
            why=f"{first_error(reverted)}.\nThis happens when voters were reverted to older copies of their disks, "
            "such as volume snapshots,\nor when a voter's directory was created again with its old directory id",
            remedy="keep this directory: it may have the last copy of acknowledged changes. To go on with the\n"
            f"quorum's log, {rejoin}.\n"
            'To keep those changes instead, see "Disks that were set back" in docs/recovery-reference.md',
        ) from error


def open_node_directory(config: NodeConfig, *, is_controller: bool) -> OpenDirectory:
    """Opens the node's metadata directory, and logs what log recovery found.

    Raises:
        StorageRefused, StorageFailed: see `log.directory.open_directory`.
    """
    log_config = LogConfig(segment_bytes=config.log_segment_bytes, segment_ms=config.log_segment_ms)
    check_writable(config.metadata_log_dir, if_exists=True)
    opened = open_directory(
        config.metadata_log_dir,
        node_id=config.node_id,
        cluster_id=config.cluster_id,
        is_controller=is_controller,
        log_config=log_config,
    )
    for line in opened.report.lines():
        _log.info(line, directory=str(config.metadata_log_dir))
    return opened


def assemble(
    config: QuorumSettings,
    directory: OpenDirectory,
    machine: StateMachine,
    *,
    is_controller: bool,
    rng: random.Random,
    endpoints: tuple[Endpoint, ...] = (),
    auto_join: bool = False,
    client_security: ClientAuthenticator,
    limits: ReplicaLimits | None = None,
    transport: Transport | None = None,
    kafka: Dialect | None = None,
    convert_snapshot: ChooseConverter | None = None,
    static_voters: VoterSet | None = None,
) -> NodeParts:
    """Builds the Raft node and its peer links on an open directory. `endpoints`: where other voters reach it."""
    meta = directory.meta
    quorum = _quorum_config(
        config, meta, rng, is_controller=is_controller, endpoints=endpoints, auto_join=auto_join
    )
    quorum = attrs.evolve(quorum, static_voters=static_voters)
    links = PeerLinks(
        node_id=config.node_id,
        cluster_id=quorum_name(meta.cluster_id, meta.recovery_id),
        listener=quorum.listener,
        request_timeout_ms=config.request_timeout_ms,
        security=client_security,
        kafka=kafka,
        remedies=quorum.remedies,
    )
    schedule = SnapshotSchedule.of(config.node_id, config.snapshot_after_bytes, config.snapshot_interval_ms)
    node = RaftNode(
        core=RaftCore(quorum, directory.election, directory.log.summary(), rng),
        log=directory.log,
        elections=directory.elections,
        transport=transport or links,
        machine=machine,
        schedule=schedule,
        free_space_floor_bytes=config.free_space_floor_bytes,
        disk_speed=DiskSpeed(config.slow_flush_ms),
        retention_limits=RetentionLimits.of(config.retention_bytes, config.retention_ms),
        limits=limits,
        check_files=directory.check_files,
        convert_snapshot=convert_snapshot,
        discarded=DiscardedRecords(directory.path, directory.log, (NoOpRecord,)) if quorum.durable else None,
    )
    return NodeParts(directory=directory, node=node, links=links, client_security=client_security)


def _quorum_config(
    config: QuorumSettings,
    meta: MetaProperties,
    rng: random.Random,
    *,
    is_controller: bool,
    endpoints: tuple[Endpoint, ...],
    auto_join: bool,
) -> QuorumConfig:
    return QuorumConfig(
        replica=ReplicaKey(config.node_id, meta.directory_id),
        cluster_id=meta.cluster_id,
        recovery_id=meta.recovery_id,
        remedies=FOR_MEMBERS if meta.format == ENSEMBLE_FORMAT else FOR_KRAFT_NODES,
        incarnation_id=random_uuid(rng),
        listener=config.listener_name,
        endpoints=endpoints,
        kraft_versions=(SUPPORTED[KRAFT_VERSION].lowest, SUPPORTED[KRAFT_VERSION].highest),
        bootstrap=config.bootstrap_endpoints,
        auto_join=auto_join,
        suspects_in_order=True,
        durable=is_controller,
        wall_offset_ms=wall_ms() - now_ms(),
        election_timeout_ms=config.election_timeout_ms,
        fetch_timeout_ms=config.fetch_timeout_ms,
        election_backoff_max_ms=config.election_backoff_max_ms,
        request_timeout_ms=config.request_timeout_ms,
        retry_backoff_ms=config.retry_backoff_ms,
        fetch_max_wait_ms=fetch_max_wait_ms(config.fetch_timeout_ms, config.request_timeout_ms),
        fetch_max_bytes=config.fetch_max_bytes,
        snapshot_max_bytes=config.fetch_snapshot_max_bytes,
        snapshot_format=WRAPPED_FORMAT,
    )


def make_listeners(
    config: NodeConfig,
    certificates: NodeCertificates,
    service: Service,
    image: Callable[[], MetadataImage],
    make: Callable[..., Listener] = Listener,
    is_loaded: Callable[[], bool] = lambda: True,
) -> list[Listener]:
    """The configured listeners, with shared limits. `image` has the credentials of SCRAM users and tokens."""

    def security(settings: ListenerSettings | None) -> ListenerSecurity | None:
        if settings is None or settings.protocol is SecurityProtocol.PLAINTEXT:
            return None
        users = CredentialStore(
            plain_users={} if settings.sasl is None else settings.sasl.plain_users,
            image=image,
            is_loaded=is_loaded,
            wall_ms=wall_ms,
            token_secret=config.delegation_token_secret_key,
        )
        return ListenerSecurity(
            settings,
            users,
            wall_ms=wall_ms,
            tls=certificates.by_listener.get(settings.name),
            extra_mechanisms=certificates.kerberos.get(settings.name),
        )

    limiter = connection_limiter(config)
    return [
        make(
            listener.name,
            service,
            security=security(config.listener_security.get(listener.name)),
            limiter=limiter,
        )
        for listener in config.listeners
    ]


async def stop_listeners(listeners: Iterable[Listener]) -> None:
    async with trio.open_nursery() as nursery:
        for listener in listeners:
            nursery.start_soon(listener.stop, DRAIN_MS)


def _address_limits(config: NodeConfig) -> dict[str, int]:
    """Looks up the hosts of max.connections.per.ip.overrides. As in Kafka, that is done only at the start."""
    limits: dict[str, int] = {}
    for host, limit in config.max_connections_per_ip_overrides:
        try:
            address_infos = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            _log.warning(
                f"the host {host!a} of max.connections.per.ip.overrides is unknown, so it has the general limit",
                why=str(error),
                what_to_do="correct the name, or write its IP address, and restart this node",
            )
            continue
        limits |= {str(address[0]): limit for *_, address in address_infos}
    return limits


def connection_limiter(config: NodeConfig) -> ConnectionLimiter:
    """The limits that the node's listeners share: as configured, and within the limit of open files."""
    budget = connection_budget()
    reserved = min(budget.spare, config.max_connections)
    connections = max(1, min(config.max_connections, budget.connections - reserved))
    is_configured = "quorate.max.connections" in config.static
    if connections < (config.max_connections if is_configured else _FEW_CONNECTIONS):
        _log.warning(
            "the limit of open files allows fewer connections than quorate.max.connections",
            open_files=budget.open_files,
            connections=connections,
            what_to_do="raise the hard limit (ulimit -Hn, LimitNOFILE), or lower quorate.max.connections",
        )
    return ConnectionLimiter(
        Limits(
            frame_bytes=config.max_frame_bytes,
            connections=connections,
            spare_connections=budget.spare,
            reserved_for_clients=reserved,
            connections_per_address=config.max_connections_per_ip,
            per_address_overrides=_address_limits(config),
            connections_per_second=config.max_connection_creation_rate,
            pipelined=config.max_in_flight_requests,
            total_unread_bytes=config.max_unread_bytes,
            idle_ms=config.connections_max_idle_ms if config.connections_max_idle_ms > 0 else 2**31,
        )
    )


@contextlib.asynccontextmanager
async def bound_sockets(config: NodeConfig) -> AsyncIterator[tuple[list[BoundListener], BoundMetrics | None]]:
    """Binds the listeners and the metrics endpoint, so that an occupied port is known before anything else happens.

    Raises:
        CannotListen: one of them cannot be bound; none stays bound.
    """
    bound: list[BoundListener] = []
    metrics = None
    advertised = {endpoint.name: endpoint for endpoint in config.advertised_listeners}
    try:
        for listener in config.listeners:
            bind_address = Address(listener.host, listener.port)
            sources = await _bind(config, bind_address, f"listener {listener.name}", "listeners")
            port = sources[0].socket.getsockname()[1]
            configured = advertised.get(listener.name, listener)
            reachable = Endpoint(listener.name, configured.host, configured.port or port)
            bound.append(BoundListener(name=listener.name, advertised=reachable, sources=sources))
        if config.metrics_listener is not None:
            sources = await _bind(config, config.metrics_listener, "metrics", "quorate.metrics.listener")
            address = Address(config.metrics_listener.host, sources[0].socket.getsockname()[1])
            metrics = BoundMetrics(address=address, sources=sources)
        yield bound, metrics
    finally:
        with trio.CancelScope(shield=True):  # a cancelled task would close the first one only
            for binding in (*bound, *(() if metrics is None else (metrics,))):
                for source in binding.sources:
                    await trio.aclose_forcefully(source)


async def _bind(
    config: NodeConfig, address: Address, purpose: str, setting: str
) -> list[trio.SocketListener]:
    ports = [
        endpoint.port for endpoint in (*config.listeners, config.metrics_listener) if endpoint is not None
    ]
    is_shared = address.port != 0 and ports.count(address.port) > 1
    try:
        sources = await listen(address, backlog=config.listen_backlog, one_family=is_shared)
    except OSError as problem:
        remedy = remedy_for(problem, f"`{setting}` in this node's configuration")
        raise CannotListen(
            f"Cannot listen on {address} ({purpose} of node {config.node_id})",
            why=problem.strerror or str(problem),
            remedy=remedy,
        ) from problem
    warn_if_only_loopback(address, sources, f"use 0.0.0.0 in `{setting}`")
    return sources


def registered_listeners(config: NodeConfig, bound: Iterable[BoundListener]) -> tuple[brokers.Listener, ...]:
    """The listeners for a node's registration request."""
    return tuple(
        brokers.Listener(
            name=listener.name,
            host=listener.advertised.host,
            port=listener.advertised.port,
            security_protocol=config.security_protocols[listener.name],
        )
        for listener in bound
    )


def registered_features(ranges: Iterable[FeatureRange]) -> tuple[brokers.Feature, ...]:
    """The supported feature levels for a node's registration request."""
    return tuple(
        brokers.Feature(
            name=feature.name,
            min_supported_version=feature.min_supported_version,
            max_supported_version=feature.max_supported_version,
        )
        for feature in ranges
    )
