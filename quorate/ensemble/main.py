"""Starts and stops a ZooKeeper server (an ensemble member): its directory, Raft node, state machine and ports (shell).

`running_member` starts them in this order:

    1. prepare and lock the directory      `storage` converts or refuses data that the member did not write
    2. open the client and HTTP ports      so that probes get an answer while the member waits
    3. wait for the peers, if need be      `bootstrap`: without a log, or while a successor has replaced the ensemble
    4. open the log                        it is formatted first, if it is new
    5. start the Raft node and the member
    6. serve the quorum port

The member then serves clients as soon as it has a leader and a current tree, and enough members have joined a new
ensemble (`first_service`). At the end a leader hands over first, then the quorum port closes, then the tasks are
cancelled, and the log is closed last.
"""

import contextlib
import random
import ssl
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import attrs
import structlog
import trio

from quorate.ensemble.agreement import Findings, Rivals, ask, describe_peers
from quorate.ensemble.bootstrap import (
    is_awaited,
    look_for_successor,
    wait_for_peers,
    wait_while_replaced,
    with_reported_host,
)
from quorate.ensemble.clients import ClientPorts, is_current
from quorate.ensemble.config.member_config import MemberConfig, standalone_config
from quorate.ensemble.config.metrics_variable import METRICS_VARIABLE
from quorate.ensemble.forward_links import ForwardLinks
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.member import REPLICA_LIMITS, Member
from quorate.ensemble.peers import PeerSecurity, PeerService
from quorate.ensemble.settings import NO_ENDPOINT
from quorate.ensemble.storage.conversion import check_directory, prepare_directory
from quorate.ensemble.storage.log_trace import LogMissing, update_trace_file
from quorate.ensemble.storage.new_ensemble import has_empty_log, remove_log
from quorate.metadata.files import Files, RealFiles, failing_storage
from quorate.metadata.protocol.ensemble import ForwardRequest
from quorate.metadata.protocol.raft import RAFT_REQUESTS
from quorate.metadata.protocol.table import prepare_codecs
from quorate.network.accepting import RateLimitedWarnings
from quorate.network.addresses import Address, is_wildcard
from quorate.network.background import background_tasks
from quorate.network.binding import listen, remedy_for, warn_if_only_loopback
from quorate.network.keepalive import tcp_keepalive
from quorate.network.listener import Listener
from quorate.network.security.tls_contexts import TlsContexts
from quorate.network.supervision import supervise
from quorate.raft.core.effects import SendRequest
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.directory import OpenDirectory, format_directory, open_directory
from quorate.raft.log.errors import (
    HalfFormatted,
    IdentityMismatch,
    NotFormatted,
    with_ensemble_remedies,
)
from quorate.raft.log.identity import ENSEMBLE_FORMAT, DirectoryLock, read_meta
from quorate.raft.log.layout import META_PROPERTIES
from quorate.raft.log.segments import LogConfig
from quorate.raft.node import RaftNode, Transport
from quorate.server.old_objects import ChangingState, freeze_as_state_changes
from quorate.server.service_manager import check_writable, notify_started
from quorate.server.startup import (
    BoundMetrics,
    CannotListen,
    NodeParts,
    assemble,
    explaining_reverted_log,
    stop_listeners,
)
from quorate.zookeeper.lineage import is_successor
from quorate.zookeeper.sessions import TICK_MS

_POLL_S: Final = 0.005
_DUPLICATE_CHECK_TIMEOUT_MS: Final = 500
"""How long a starting member waits for an answer from its own address, where another process may have its id."""
_SUCCESSOR_CHECK_TIMEOUT_MS: Final = 500
"""How long a starting member waits for a peer that may belong to a successor. A silent peer delays Raft's start by
this much. A slower successor is still found before any client is served."""
_REJOIN_ADVICE: Final = "run `quorate storage set-aside`, and start the member"
"""The advice for a member whose directory was reverted to an older copy."""

_log = structlog.get_logger("zookeeper")


@attrs.frozen(kw_only=True)
class Running:
    """A member that has opened its log and listens. It may not serve clients yet."""

    member: Member
    node: RaftNode
    ports: ClientPorts
    findings: Findings
    address: Address
    """The address of the plain client port, or of the secure one if there is no plain one."""
    replayed: int
    """The number of records in the log after the snapshot that the member started from."""
    notes: tuple[str, ...]
    """Lines for the operator about what the start has repaired or converted."""
    stopping: trio.Event = attrs.Factory(trio.Event)
    """The event that is set when the shutdown begins."""

    async def wait_until_serving(self) -> None:
        """Waits until the member accepts clients, knows its leader, and has a current tree."""
        while not self._is_serving():  # noqa: ASYNC110
            await trio.sleep(_POLL_S)

    def _is_serving(self) -> bool:
        has_leader = self.node.active_controller.leader_id is not None
        return self.member.is_serving and has_leader and is_current(self.node)


async def run_member(config: MemberConfig, on_ready: Callable[[Running], None], stop: trio.Event) -> None:
    """Runs a member until `stop` is set, and calls `on_ready` once it serves. It raises the errors of `running_member`.

    A member that is still starting is cancelled, because it may wait for its peers forever. One that runs shuts down
    gracefully, so that a leader can hand over.
    """

    async def cancel_at_stop() -> None:
        await stop.wait()
        if not is_running:
            starting.cancel()

    async def announce(running: Running) -> None:
        await running.wait_until_serving()
        on_ready(running)

    check_writable(config.directory, if_exists=True)
    is_running = False
    async with background_tasks() as tasks:
        with trio.CancelScope() as starting:
            tasks.start_soon(cancel_at_stop)
            async with running_member(config) as running, background_tasks() as announcing:
                is_running = True
                notify_started()
                announcing.start_soon(announce, running)
                supervise(
                    announcing,
                    "collecting garbage",
                    freeze_as_state_changes,
                    partial(_changing_state, running),
                )
                await stop.wait()


def _changing_state(running: Running) -> ChangingState:
    """Describes the member's state to the task that decides when to collect garbage."""
    state = running.member.state
    return ChangingState(
        identity=id(state),
        items=len(state.tree) + len(state.sessions),
        offset=running.node.applied,
        leads=running.node.leads,
    )


@contextlib.asynccontextmanager
async def running_member(config: MemberConfig, *, files: Files | None = None) -> AsyncIterator[Running]:
    """Runs a member for the duration of the block. At its first start it waits for its peers before the block.

    A leader hands over at the block's regular end.

    Raises:
        StorageRefused, StorageFailed: see `open_directory`; the second one also from inside the block.
        CannotListen: a port is in use, or another process is this member.
    """
    files = files or RealFiles()
    security = PeerSecurity(config)
    warnings = RateLimitedWarnings("ZOOKEEPER")
    ports = ClientPorts(config, warnings, reserved=0 if config.is_standalone else security.connections)
    async with contextlib.AsyncExitStack() as outer:
        # This stack has the sockets and the log. It is entered first, so it closes after the tasks that use them.
        stack = await outer.enter_async_context(contextlib.AsyncExitStack())
        outer.enter_context(tcp_keepalive(enabled=config.tcp_keepalive))
        # These two reword the failures of the tasks, which speak of controllers.
        outer.enter_context(with_ensemble_remedies())
        outer.enter_context(explaining_reverted_log(config.directory, _REJOIN_ADVICE))
        nursery = await outer.enter_async_context(background_tasks())
        with with_ensemble_remedies():
            notes = await _prepare(config, files, security)
            plan = None
            rng = random.Random()
            with _locked(config, files):
                cluster_id = _read_cluster_id(config, files)
                await _refuse_duplicate(config, security)
                address = await _serve_clients(stack, nursery, config, ports)
                metrics_sources = await _bind_for_metrics(stack, config)
                await _serve_admin_commands(stack, nursery, config, ports)
                if cluster_id:
                    await _yield_to_successor(stack, config, cluster_id, security, ports, metrics_sources)
                else:
                    async with _probes_while_waiting(config, metrics_sources):
                        peer_sources = await _bind_for_peers(stack, config)
                        notify_started()
                        config, plan = await wait_for_peers(config, "", peer_sources, security, rng)
                    remove_log(files, config.directory)  # an earlier start may have left an empty one
            if plan is not None:
                format_directory(plan, rng, files)
            directory = stack.enter_context(contextlib.closing(_open(config, files)))
            notes += update_trace_file(config, files)
        if config.has_wildcard_host:
            async with _probes_while_waiting(config, metrics_sources):
                config = await _with_own_name(stack, config, directory, security)
        peer_sources = await _bind_for_peers(stack, config)
        running = await _start(nursery, config, directory, security, warnings, ports, address)
        listeners = await _serve_peers(nursery, config, running, security, peer_sources)
        if metrics_sources:
            await _serve_metrics(nursery, config, running, listeners, metrics_sources)
        yield attrs.evolve(running, notes=(*notes, *running.notes))
        await _stop(running, listeners)


async def _stop(running: Running, listeners: Sequence[Listener]) -> None:
    """Lets a leader hand over, and only then closes the quorum port, on which its peers may still ask for its vote."""
    running.stopping.set()
    if len(running.node.voters.last) > 1:
        await running.node.hand_over()
    await stop_listeners(listeners)


# ---- the directory -----------------------------------------------------------------------------------


async def _prepare(config: MemberConfig, files: Files, security: PeerSecurity) -> tuple[str, ...]:
    """Prepares the directory, and returns lines for the operator.

    A member whose log is missing is refused, unless a recovered or restored ensemble expects it to join empty.
    """
    try:
        return prepare_directory(config, files)
    except LogMissing:
        if not await is_awaited(config, security):
            raise
    return prepare_directory(config, files, may_be_empty=True)


async def _yield_to_successor(
    stack: contextlib.AsyncExitStack,
    config: MemberConfig,
    cluster_id: str,
    security: PeerSecurity,
    ports: ClientPorts,
    metrics_sources: Sequence[trio.SocketListener],
) -> None:
    """Keeps the log closed while a successor has replaced this member's ensemble. All probes give the reason."""
    rivals = Rivals(config, cluster_id)
    await look_for_successor(config, rivals, security, _SUCCESSOR_CHECK_TIMEOUT_MS)
    if rivals.why_replaced is None:
        return
    ports.why_waiting = rivals.why_replaced
    async with _probes_while_waiting(config, metrics_sources, rivals.why_replaced):
        sources = await _bind_for_peers(stack, config)
        notify_started()
        await wait_while_replaced(config, cluster_id, rivals, sources, security)
    ports.why_waiting = None


@contextlib.contextmanager
def _locked(config: MemberConfig, files: Files) -> Iterator[None]:
    """Creates the directory, and keeps other processes out of it during the block."""
    with failing_storage("Creating the directory", config.directory):
        files.make_directory(config.directory)
    lock = DirectoryLock.take(files, config.directory)
    try:
        yield
    finally:
        lock.release()


def _read_cluster_id(config: MemberConfig, files: Files) -> str:
    """Returns the cluster id of the member's log, or an empty text if it has no log that ties it to an ensemble.

    Raises:
        IdentityMismatch: the log belongs to a member with another id.
    """
    try:
        meta = read_meta(files, config.directory, ENSEMBLE_FORMAT)
    except NotFormatted, HalfFormatted:
        return ""
    if meta.node_id != config.member_id:
        raise IdentityMismatch(
            f"This directory belongs to member {meta.node_id}, but it is started as member {config.member_id}",
            where=config.directory / META_PROPERTIES,
            why="a log keeps the id of its first start; without a file myid that is 1",
            remedy=f"start it from a zoo.cfg, with {meta.node_id} in myid; or give this member another dataDir",
        )
    if config.peers and has_empty_log(files, config.directory):
        return ""  # it has fetched nothing, so it may still join whichever ensemble its peers have now
    return meta.cluster_id


def _open(config: MemberConfig, files: Files) -> OpenDirectory:
    directory = open_directory(
        config.directory,
        node_id=config.member_id,
        is_controller=True,
        log_config=LogConfig(segment_bytes=config.segment_bytes),
        files=files,
        form=ENSEMBLE_FORMAT,
    )
    for line in directory.report.lines():
        _log.info(line, directory=str(config.directory))
    try:
        _check_has_peers(config, _voters(directory))
    except IdentityMismatch:
        directory.close()
        raise
    return directory


def _check_has_peers(config: MemberConfig, voters: VoterSet) -> None:
    """Refuses a member without configured peers unless it is the only voter. It could never win an election."""
    if not config.peers and voters.ids != (config.member_id,):
        raise IdentityMismatch(
            "This directory belongs to a member of an ensemble, but no other member is configured",
            where=config.directory,
            why=f"its log has the voters {', '.join(map(str, voters.ids)) or '(none yet)'}, so it cannot serve alone",
            remedy="start it from a zoo.cfg with the ensemble's server lines",
        )


def check_member_directory(config: MemberConfig, voters: VoterSet | None) -> None:
    """Checks a member's directory as its start does, but without locking or changing it.

    `voters` are the voters in the directory's log, or None if it has no log.
    """
    files = RealFiles()
    with with_ensemble_remedies(), failing_storage("Reading the directory", config.directory):
        check_writable(config.directory)
        check_directory(config, files)
        _read_cluster_id(config, files)
    if voters is not None:
        _check_has_peers(config, voters)


def _voters(directory: OpenDirectory) -> VoterSet:
    return VoterHistory.of(directory.log.summary().control).last


# ---- addresses ---------------------------------------------------------------------------------------


async def _bind(
    stack: contextlib.AsyncExitStack,
    address: Address | None,
    setting: str,
    *,
    to_listen_everywhere: str = "listen on 0.0.0.0",
) -> list[trio.SocketListener]:
    """Listens on an address, if there is one. `stack` closes the sockets.

    Args:
        setting: the key of zoo.cfg that an error tells the operator to change.
        to_listen_everywhere: the advice if the address turns out to be reachable only from this machine.
    """
    if address is None:
        return []
    try:
        sources = await listen(address)
    except OSError as error:
        remedy = remedy_for(error, setting)
        raise CannotListen(
            f"Cannot listen on {address}", why=error.strerror or str(error), remedy=remedy
        ) from error
    for source in sources:
        stack.callback(source.socket.close)
    warn_if_only_loopback(address, sources, to_listen_everywhere)
    return sources


async def _bind_for_peers(
    stack: contextlib.AsyncExitStack, config: MemberConfig
) -> list[trio.SocketListener]:
    if config.is_standalone:
        return []
    address = config.quorum_listen_address or config.address(config.member_id)
    setting = f"server.{config.member_id} (or myid, which says {config.member_id})"
    return await _bind(stack, address, setting, to_listen_everywhere="set quorumListenOnAllIPs=true")


async def _bind_for_metrics(
    stack: contextlib.AsyncExitStack, config: MemberConfig
) -> list[trio.SocketListener]:
    """Opens the metrics ports.

    Nodes on one host may inherit the same variable, so a failure at its address only warns.
    """
    sources = await _bind(stack, config.metrics_address, "metricsProvider.httpPort")
    try:
        return sources + await _bind(stack, config.further_metrics_address, METRICS_VARIABLE)
    except CannotListen as error:
        _log.warning(f"{METRICS_VARIABLE} is ignored", why=" ".join(str(error).split()))
        return sources


async def _refuse_duplicate(config: MemberConfig, security: PeerSecurity) -> None:
    """Raises CannotListen if another process runs with this member's id.

    This process does not listen yet, so whoever answers at its address is another one.
    """
    if config.is_standalone or config.has_wildcard_host:
        return
    own_id = config.member_id
    address = config.address(own_id)
    answer = await ask(config, own_id, security.client_security, _DUPLICATE_CHECK_TIMEOUT_MS)
    if not isinstance(answer, str) and answer.member_id == own_id:
        raise CannotListen(
            f"Another process is member {own_id} already",
            why=f"myid says {own_id}, and a member with that id answers at {address} (server.{own_id})",
            remedy="give each member its own id in myid",
        )


async def _with_own_name(
    stack: contextlib.AsyncExitStack, config: MemberConfig, directory: OpenDirectory, security: PeerSecurity
) -> MemberConfig:
    """Replaces the wildcard in the member's own line with the name under which its peers reach it.

    A voter asks its peers only once, and falls back on its last name in the log. Any other member waits for a name.
    """
    logged_endpoint = _voters(directory).endpoint(config.member_id)
    if logged_endpoint is None or logged_endpoint == NO_ENDPOINT or is_wildcard(logged_endpoint.host):
        sources = await _bind_for_peers(stack, config)
        notify_started()
        config, _plan = await wait_for_peers(
            config, directory.meta.cluster_id, sources, security, random.Random()
        )
        return config
    answers = await describe_peers(config, security.client_security)
    config = with_reported_host(config, answers)
    if config.has_wildcard_host:
        return config.with_own_host(logged_endpoint.host)
    return config


# ---- the running parts -------------------------------------------------------------------------------


async def _serve_clients(
    stack: contextlib.AsyncExitStack, nursery: trio.Nursery, config: MemberConfig, ports: ClientPorts
) -> Address:
    """Opens the client ports, and returns `Running.address`."""
    with tcp_keepalive(enabled=config.client_tcp_keepalive):
        plain = await _bind(stack, config.client_address, "clientPort")
        secure = await _bind(stack, config.secure_client_address, "secureClientPort")
    await nursery.start(ports.serve, plain)
    await nursery.start(ports.serve, secure, config.client_tls)
    configured = config.client_address or config.secure_client_address
    host = "" if configured is None else configured.host
    return Address(host, _bound_address(plain or secure).port)  # the configured port may be 0


async def _serve_admin_commands(
    stack: contextlib.AsyncExitStack, nursery: trio.Nursery, config: MemberConfig, ports: ClientPorts
) -> None:
    """Opens the AdminServer, if it is configured. Members on one host often share its port, so a failure only warns."""
    if config.admin is None:
        return
    from quorate.ensemble.inspection.admin_server import AdminServer

    try:
        sources = await _bind(stack, config.admin.address, "admin.serverPort")
    except CannotListen as error:
        _log.warning("the AdminServer stays closed", why=" ".join(str(error).split()))
        return
    await nursery.start(AdminServer(config.admin.command_url, ports.run_admin_command).serve, sources)
    _log.info("the AdminServer listens", address=str(_bound_address(sources)))


def _bound_address(sources: Sequence[trio.SocketListener]) -> Address:
    """Returns the address on which the first of these sockets listens."""
    host, port, *_ = sources[0].socket.getsockname()
    return Address(host, port)


async def _start(
    nursery: trio.Nursery,
    config: MemberConfig,
    directory: OpenDirectory,
    security: PeerSecurity,
    warnings: RateLimitedWarnings,
    ports: ClientPorts,
    address: Address,
) -> Running:
    """Builds the member and its Raft node, starts their tasks, and connects the client ports to them."""
    # The parts need each other, so two of them get a function that finds `parts` later.
    links = ForwardLinks(config, directory.meta.cluster_id, security.client_security, lambda: parts.node)
    member = Member(
        config.settings,
        send=links.send,
        warn=warnings.warn,
        rng=random.SystemRandom(),
        is_successor=is_successor(directory.meta.cluster_id),
    )
    parts: NodeParts = assemble(
        config.quorum,
        directory,
        member,
        is_controller=True,
        rng=random.Random(),
        endpoints=() if config.is_standalone else (config.endpoint(config.member_id),),
        auto_join=not config.is_observer,
        client_security=security.client_security,
        limits=REPLICA_LIMITS,
        transport=_PeerTransport(config, lambda: parts.links),
    )
    member.run_on(parts.node)
    findings = Findings(config, directory.meta.cluster_id)
    member.allow_clients(findings.rivals.why_not_serving is None)
    await nursery.start(parts.links.run, parts.node.submit)
    await nursery.start(links.pool.run)
    await nursery.start(parts.node.run)
    if not config.is_standalone:
        supervise(nursery, "keeping the connections to the leader open", links.keep_open, member)
    ports.attach(member, parts.node, findings.rivals)
    report = directory.report
    snapshot_offset = max((snapshot.offset for snapshot in report.snapshots), default=0)
    _summary, *repairs = report.lines()
    return Running(
        member=member,
        node=parts.node,
        ports=ports,
        findings=findings,
        address=address,
        replayed=report.end.offset - snapshot_offset,
        notes=tuple(repairs),
    )


@attrs.frozen
class _PeerTransport:
    """The `Transport` of a member. It drops the requests that have no real address to go to.

    A starting voter sends a request to its own address in the log. For a standalone server that is `NO_ENDPOINT`.
    """

    _config: MemberConfig
    _links: Callable[[], Transport]

    def send(self, request: SendRequest) -> None:
        """Sends or drops a request. Raft treats a dropped one as any other that times out."""
        if not self._config.is_standalone and request.peer.endpoint != NO_ENDPOINT:
            self._links().send(request)


async def _serve_peers(
    nursery: trio.Nursery,
    config: MemberConfig,
    running: Running,
    security: PeerSecurity,
    sources: Sequence[trio.SocketListener],
) -> list[Listener]:
    """Serves the quorum port, and starts to compare configurations with the peers. A standalone server has none."""
    if not sources:
        return []
    prepare_codecs(*[kind.api_key for kind in (*RAFT_REQUESTS, ForwardRequest)])
    node = running.node
    findings = running.findings
    listener = security.listener(PeerService(config, node, running.member, findings), config)
    await nursery.start(listener.serve, sources)
    poll = partial(
        findings.poll_peers, security.client_security, lambda: node.voters.last, running.member.allow_clients
    )
    supervise(nursery, "comparing the members' configurations", poll)
    return [listener]


@contextlib.asynccontextmanager
async def _probes_while_waiting(
    config: MemberConfig, sources: Sequence[trio.SocketListener], why: str | None = None
) -> AsyncIterator[None]:
    """Answers probes during the block: a member that waits for its peers is alive, but not ready.

    It serves on duplicates of the sockets. The originals stay open, so no probe is refused after the block.
    """
    async with background_tasks() as nursery:
        if sources:
            from quorate.server.metrics.endpoint import MetricsServer

            checks = {"quorum": why or f"member {config.member_id} waits for its peers"}
            copies = [trio.SocketListener(source.socket.dup()) for source in sources]
            endpoint = MetricsServer(
                lambda: b"", readiness=lambda: checks, content_type="text/plain"
            )  # no metrics yet
            await nursery.start(endpoint.serve, copies)
        yield


async def _serve_metrics(
    nursery: trio.Nursery,
    config: MemberConfig,
    running: Running,
    listeners: Sequence[Listener],
    sources: Sequence[trio.SocketListener],
) -> None:
    """Serves /metrics and the probes. Prometheus' library is imported only here, because most members do without it."""
    from quorate.ensemble.metrics import member_samples, readiness
    from quorate.server.metrics.serving import serve_metrics

    await nursery.start(
        partial(
            serve_metrics,
            BoundMetrics(address=_bound_address(sources), sources=sources),
            node=running.node,
            image=lambda: None,
            listeners=lambda: listeners,
            certificates=_Certificates(config.certificates),
            role_metrics=partial(member_samples, running.member, running.ports),
            readiness=partial(
                readiness,
                running.node,
                running.member,
                running.findings.rivals,
                is_observer=config.is_observer,
            ),
            stop=running.stopping,
        )
    )


class _Certificates(NamedTuple):
    """The member's certificates, in the form in which the metrics read those of a controller."""

    by_listener: Mapping[str, TlsContexts]


@contextlib.asynccontextmanager
async def running_server(
    directory: Path,
    *,
    host: str = "127.0.0.1",
    port: int = 0,
    tick_ms: int = TICK_MS,
    tls: ssl.SSLContext | None = None,
    files: Files | None = None,
    limits: ServerLimits | None = None,
) -> AsyncIterator[Running]:
    """Runs a standalone server, which serves when the block begins. With port 0 it takes any free port.

    It raises the errors of `running_member`.
    """
    config = standalone_config(directory, Address(host, port), tick_ms, limits)
    if tls is not None:
        config = attrs.evolve(
            config, client_address=None, secure_client_address=config.client_address, client_tls=lambda: tls
        )
    async with running_member(config, files=files) as running:
        await running.wait_until_serving()
        yield running
