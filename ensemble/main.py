"""A member's process: composes directory, Raft node, member and ports, and stops them in order (shell)."""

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

from quorate.ensemble.agreement import Findings, Rivals, ask, ask_peers
from quorate.ensemble.clients import ClientPorts, is_current
from quorate.ensemble.config import NO_ENDPOINT, MemberConfig, standalone_config
from quorate.ensemble.founding import (
    is_awaited,
    look_for_successor,
    wait_for_peers,
    wait_while_replaced,
    with_reported_host,
)
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.member import REPLICA_LIMITS, Member
from quorate.ensemble.peers import ForwardLinks, PeerSecurity, PeerService
from quorate.ensemble.storage.conversion import prepare_directory
from quorate.ensemble.storage.log_trace import LogMissing, leave_trace
from quorate.ensemble.storage.new_ensemble import has_empty_log, remove_log
from quorate.metadata.network.accepting import RateLimitedWarnings
from quorate.metadata.network.addresses import Address, is_wildcard
from quorate.metadata.network.background import background_tasks
from quorate.metadata.network.binding import listen, remedy_for, warn_if_only_loopback
from quorate.metadata.network.listener import Listener
from quorate.metadata.network.security.tls_contexts import TlsContexts
from quorate.metadata.network.supervision import supervise
from quorate.metadata.protocol.ensemble import ForwardRequest
from quorate.metadata.protocol.raft import RAFT_REQUESTS
from quorate.metadata.protocol.table import prepare_codecs
from quorate.metadata.raft.core.effects import SendRequest
from quorate.metadata.raft.core.voters import VoterHistory, VoterSet
from quorate.metadata.raft.log.directory import OpenDirectory, format_directory, open_directory
from quorate.metadata.raft.log.errors import (
    HalfFormatted,
    IdentityMismatch,
    NotFormatted,
    in_members_words,
)
from quorate.metadata.raft.log.files import Files, RealFiles, failing_storage
from quorate.metadata.raft.log.identity import ENSEMBLE_FORMAT, DirectoryLock, read_meta
from quorate.metadata.raft.log.layout import META_PROPERTIES
from quorate.metadata.raft.log.segments import LogConfig
from quorate.metadata.raft.node import RaftNode, Transport
from quorate.metadata.server.old_objects import ChangingState, freeze_as_state_changes
from quorate.metadata.server.startup import (
    BoundMetrics,
    CannotListen,
    NodeParts,
    assemble,
    explaining_set_back,
    stop_listeners,
)
from quorate.metadata.zookeeper.sessions import TICK_MS

_POLL_S: Final = 0.005
_DUPLICATE_MS: Final = 500
_SUCCESSOR_MS: Final = 500
"""A silent peer delays Raft's start by this much. A slower successor is still found before any client is served."""
_REJOIN: Final = "move the member's files away, except myid, and start it"

_log = structlog.get_logger("zookeeper")


@attrs.frozen(kw_only=True)
class Running:
    """A member that has its log and listens. It may not serve yet."""

    member: Member
    node: RaftNode
    ports: ClientPorts
    findings: Findings
    address: Address
    """Of the plain client port, or else of the secure one."""
    replayed: int
    """The records after the snapshot that it started from."""
    notes: tuple[str, ...]
    """What the start has repaired."""
    stopping: trio.Event = attrs.Factory(trio.Event)

    async def wait_until_serving(self) -> None:
        member, node = self.member, self.node
        while not (member.is_serving and node.active_controller.leader_id is not None and is_current(node)):  # noqa: ASYNC110
            await trio.sleep(_POLL_S)


async def run_member(config: MemberConfig, on_ready: Callable[[Running], None], stop: trio.Event) -> None:
    """Runs a member until `stop`, which also ends the wait for its peers. Raises as `running_member`."""

    async def cancel_at_stop() -> None:
        await stop.wait()
        if not is_running:
            starting.cancel()

    async def announce(running: Running) -> None:
        await running.wait_until_serving()
        on_ready(running)

    is_running = False
    async with background_tasks() as tasks:
        with trio.CancelScope() as starting:
            tasks.start_soon(cancel_at_stop)
            async with running_member(config) as running, background_tasks() as announcing:
                is_running = True
                announcing.start_soon(announce, running)
                supervise(announcing, "collecting garbage", freeze_as_state_changes, partial(_heap, running))
                await stop.wait()


def _heap(running: Running) -> ChangingState:
    state = running.member.state
    return ChangingState(
        id(state), len(state.tree) + len(state.sessions), running.node.applied, running.node.leads
    )


@contextlib.asynccontextmanager
async def running_member(config: MemberConfig, *, files: Files | None = None) -> AsyncIterator[Running]:
    """Runs a member for the duration of the block. At its first start it waits for its peers before the block.

    A leader hands over at the block's regular end.

    Raises:
        StorageRefused, StorageFailed: see `open_directory`; the second one also from inside the block.
        CannotListen: a port is in use, or another process is this member.
    """
    security, warnings = PeerSecurity(config), RateLimitedWarnings("ZOOKEEPER")
    ports = ClientPorts(config, warnings, reserved=0 if config.is_standalone else security.connections)
    async with contextlib.AsyncExitStack() as outer:
        stack = await outer.enter_async_context(contextlib.AsyncExitStack())  # closed after the tasks
        outer.enter_context(in_members_words())  # for the failures of its tasks
        outer.enter_context(explaining_set_back(config.directory, _REJOIN))
        nursery = await outer.enter_async_context(background_tasks())
        with in_members_words():
            converted = await _prepare(config, files, security)
            with _locked(config, files or RealFiles()) as cluster_id:
                await _refuse_duplicate(config, security)
                address = await _serve_clients(stack, nursery, config, ports)
                metrics = await _bind(stack, config.metrics_address, "metricsProvider.httpPort")
                plan, rng = None, random.Random()
                if cluster_id:
                    await _yield_to_successor(stack, config, cluster_id, security, ports, metrics)
                else:
                    async with _probes_while_waiting(config, metrics):
                        sources = await _bind_for_peers(stack, config)
                        config, plan = await wait_for_peers(config, "", sources, security, rng)
                    remove_log(files or RealFiles(), config.directory)  # it is empty
            if plan is not None:
                format_directory(plan, rng, files)
            directory = stack.enter_context(contextlib.closing(_open(config, files)))
            converted += leave_trace(config, files or RealFiles())
        if is_wildcard(config.address(config.member_id).host):
            async with _probes_while_waiting(config, metrics):
                config = await _with_own_name(stack, config, directory, security)
        peers = await _bind_for_peers(stack, config)
        running = await _start(nursery, config, directory, security, warnings, ports, address)
        listeners = await _serve_peers(nursery, config, running, security, peers)
        if metrics:
            await _serve_metrics(nursery, config, running, listeners, metrics)
        yield attrs.evolve(running, notes=(*converted, *running.notes))
        running.stopping.set()
        if len(running.node.voters.last) > 1:
            await running.node.hand_over()
        await stop_listeners(listeners)


# ---- the directory -----------------------------------------------------------------------------------


async def _prepare(config: MemberConfig, files: Files | None, security: PeerSecurity) -> tuple[str, ...]:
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
    metrics: Sequence[trio.SocketListener],
) -> None:
    """Keeps the log closed while a successor has replaced this member's ensemble. All probes give the reason."""
    rivals = Rivals(config, cluster_id)
    await look_for_successor(config, rivals, security, _SUCCESSOR_MS)
    if rivals.why_replaced is None:
        return
    ports.why_waiting = rivals.why_replaced
    async with _probes_while_waiting(config, metrics, rivals.why_replaced):
        sources = await _bind_for_peers(stack, config)
        await wait_while_replaced(config, cluster_id, rivals, sources, security)
    ports.why_waiting = None


@contextlib.contextmanager
def _locked(config: MemberConfig, files: Files) -> Iterator[str]:
    """Holds the directory, and gives the cluster id of its log; empty if it has none."""
    with failing_storage("Creating the directory", config.directory):
        files.make_directory(config.directory)
    lock = DirectoryLock.take(files, config.directory)
    try:
        try:
            meta = read_meta(files, config.directory, ENSEMBLE_FORMAT)
        except (NotFormatted, HalfFormatted):
            meta = None
        if meta is not None and meta.node_id != config.member_id:
            raise IdentityMismatch(
                f"This directory belongs to member {meta.node_id}, but it is started as member {config.member_id}",
                where=config.directory / META_PROPERTIES,
                why="a log keeps the id of its first start; without a file myid that is 1",
                remedy=f"start it from a zoo.cfg, with {meta.node_id} in myid; or give this member another dataDir",
            )
        yield (
            ""
            if meta is None or (config.peers and has_empty_log(files, config.directory))
            else meta.cluster_id
        )
    finally:
        lock.release()


def _open(config: MemberConfig, files: Files | None) -> OpenDirectory:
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
    if not config.peers and list(voters := _voters(directory).ids) != [config.member_id]:
        directory.close()
        raise IdentityMismatch(
            "This directory belongs to a member of an ensemble, but no other member is configured",
            where=config.directory,
            why=f"its log has the voters {', '.join(map(str, voters)) or '(none yet)'}, so it cannot serve alone",
            remedy="start it from a zoo.cfg with the ensemble's server lines",
        )
    return directory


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
    if address is None:
        return []
    try:
        sources = await listen(address)
    except OSError as error:
        remedy = remedy_for(error, setting)
        raise CannotListen(
            f"Cannot listen on {address}\n  why: {error.strerror or error}\n  what to do: {remedy}"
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


async def _refuse_duplicate(config: MemberConfig, security: PeerSecurity) -> None:
    """This process does not listen yet, so whoever answers at its address is another one."""
    own_id, address = config.member_id, config.address(config.member_id)
    if config.is_standalone or is_wildcard(address.host):
        return
    found = await ask(config, own_id, security.login, _DUPLICATE_MS)
    if not isinstance(found, str) and found.member_id == own_id:
        raise CannotListen(
            f"Another process is member {own_id} already\n"
            f"  why: myid says {own_id}, and a member with that id answers at {address} (server.{own_id})\n"
            "  what to do: give each member its own id in myid"
        )


async def _with_own_name(
    stack: contextlib.AsyncExitStack, config: MemberConfig, directory: OpenDirectory, security: PeerSecurity
) -> MemberConfig:
    """For a wildcard in its own line. A voter does not wait for its peers: the log has its last name."""
    known = _voters(directory).endpoint(config.member_id)
    if known is not None and known != NO_ENDPOINT and not is_wildcard(known.host):
        config = with_reported_host(config, await ask_peers(config, security.login))
        return (
            config.with_own_host(known.host) if is_wildcard(config.address(config.member_id).host) else config
        )
    sources = await _bind_for_peers(stack, config)
    return (await wait_for_peers(config, directory.meta.cluster_id, sources, security, random.Random()))[0]


# ---- the running parts -------------------------------------------------------------------------------


async def _serve_clients(
    stack: contextlib.AsyncExitStack, nursery: trio.Nursery, config: MemberConfig, ports: ClientPorts
) -> Address:
    """Gives `Running.address`."""
    plain = await _bind(stack, config.client_address, "clientPort")
    secure = await _bind(stack, config.secure_client_address, "secureClientPort")
    await nursery.start(ports.serve, plain)
    await nursery.start(ports.serve, secure, config.client_tls)
    bound = config.client_address or config.secure_client_address
    return Address(bound.host if bound else "", (plain or secure)[0].socket.getsockname()[1])


async def _start(
    nursery: trio.Nursery,
    config: MemberConfig,
    directory: OpenDirectory,
    security: PeerSecurity,
    warnings: RateLimitedWarnings,
    ports: ClientPorts,
    address: Address,
) -> Running:
    links = ForwardLinks(config, directory.meta.cluster_id, security.login, lambda: parts.node)
    member = Member(config.settings, send=links.send, warn=warnings.warn, rng=random.SystemRandom())
    parts: NodeParts = assemble(
        config.quorum,
        directory,
        member,
        is_controller=True,
        rng=random.Random(),
        endpoints=() if config.is_standalone else (config.endpoint(config.member_id),),
        auto_join=not config.is_observer,
        login=security.login,
        limits=REPLICA_LIMITS,
        transport=_ToPeers(config, lambda: parts.links),
    )
    member.run_on(parts.node)
    findings = Findings(config, directory.meta.cluster_id)
    member.allow_clients(findings.rivals.why_not_serving is None)
    await nursery.start(parts.links.run, parts.node.submit)
    await nursery.start(links.pool.run)
    await nursery.start(parts.node.run)
    ports.attach(member, parts.node, findings.rivals)
    report = directory.report
    return Running(
        member=member,
        node=parts.node,
        ports=ports,
        findings=findings,
        address=address,
        replayed=report.end.offset - max((one.offset for one in report.snapshots), default=0),
        notes=report.lines()[1:],
    )


@attrs.frozen
class _ToPeers:
    """A `Transport`. A starting voter asks its own address in the log, which a standalone server does not have."""

    _config: MemberConfig
    _links: Callable[[], Transport]

    def send(self, request: SendRequest) -> None:
        """A request that is dropped times out."""
        if not self._config.is_standalone and request.peer.endpoint != NO_ENDPOINT:
            self._links().send(request)


async def _serve_peers(
    nursery: trio.Nursery,
    config: MemberConfig,
    running: Running,
    security: PeerSecurity,
    sources: Sequence[trio.SocketListener],
) -> list[Listener]:
    if not sources:
        return []
    prepare_codecs(*[kind.api_key for kind in (*RAFT_REQUESTS, ForwardRequest)])
    node, findings = running.node, running.findings
    listener = security.listener(PeerService(config, node, running.member, findings))
    await nursery.start(listener.serve, sources)
    asking = partial(
        findings.keep_asking,
        security.login,
        lambda: node.voters.last,
        running.member.allow_clients,
        running.member.formats,
    )
    supervise(nursery, "comparing the members' configurations", asking)
    return [listener]


@contextlib.asynccontextmanager
async def _probes_while_waiting(
    config: MemberConfig, sources: Sequence[trio.SocketListener], why: str | None = None
) -> AsyncIterator[None]:
    """A member that waits for its peers is alive. The sources stay open, so no probe is refused afterwards."""
    async with background_tasks() as nursery:
        if sources:
            from quorate.metadata.server.metrics.endpoint import Endpoint

            checks = {"quorum": why or f"member {config.member_id} waits for its peers"}
            copies = [trio.SocketListener(one.socket.dup()) for one in sources]
            await nursery.start(
                Endpoint(bytes, readiness=lambda: checks, content_type="text/plain").serve, copies
            )
        yield


async def _serve_metrics(
    nursery: trio.Nursery,
    config: MemberConfig,
    running: Running,
    listeners: Sequence[Listener],
    sources: Sequence[trio.SocketListener],
) -> None:
    """Most members do without Prometheus' library, so it is imported here."""
    from quorate.ensemble.metrics import member_samples, readiness
    from quorate.metadata.server.metrics.serving import serve_metrics

    await nursery.start(
        partial(
            serve_metrics,
            BoundMetrics(address=Address(*sources[0].socket.getsockname()[:2]), sources=sources),
            node=running.node,
            image=lambda: None,
            listeners=lambda: listeners,
            certificates=_Certificates(config.certificates),
            of_the_role=partial(member_samples, running.member, running.ports),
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
    """A standalone server, which serves when the block begins. Port 0: any free one. Raises as `running_member`."""
    config = standalone_config(directory, Address(host, port), tick_ms, limits)
    if tls is not None:
        config = attrs.evolve(
            config, client_address=None, secure_client_address=config.client_address, client_tls=lambda: tls
        )
    async with running_member(config, files=files) as running:
        await running.wait_until_serving()
        yield running
