"""Waits until an empty controller can create a quorum or join one, and then prepares its directory (shell)."""

import contextlib
import random
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Any, Final, cast

import attrs
import structlog
import trio

from quorate.controller.advertised_hosts import with_advertised_hosts, with_listed_address
from quorate.controller.audit.file import check_audit_path
from quorate.controller.bootstrap.queries import PeerQueries
from quorate.controller.bootstrap.release import (
    FORMAT_WITH_RELEASE,
    InitialVoterCheck,
    formatted_level,
    initial_voter_check,
    release_conflict,
)
from quorate.controller.bootstrap.service import NOT_BOOTSTRAPPED, WaitingService
from quorate.controller.bootstrap.static_quorum import as_static_voter, join_static_quorum
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.scram_restriction import check_voter_authentication
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.features import default_features, format_records, release_name
from quorate.network.addresses import is_wildcard
from quorate.network.background import background_tasks
from quorate.raft.bootstrap.machine import ASK_AGAIN, Answers, Bootstrap, Format, Query, Wait
from quorate.raft.bootstrap.remedies import new_cluster_advice
from quorate.raft.bootstrap.reports import CLUSTER_ID_KEY, VOTERS_KEY, Report, State
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.log.errors import FormatRefused
from quorate.raft.log.identity import DirectoryLock, MetaProperties
from quorate.raft.log.initial_voters import own_entry
from quorate.server.node_certificates import NodeCertificates
from quorate.server.service_manager import check_writable, notify_started
from quorate.server.startup import BoundListener, BoundMetrics, make_listeners, stop_listeners
lazy from quorate.server.metrics.serving import serve_metrics

_FIRST_PAUSE_S: Final = 0.05
_PAUSE_GROWTH: Final = 1.2
_LONGEST_PAUSE_S: Final = 1.0
_WARN_EVERY_S: Final = 30.0

_log = structlog.get_logger("controller")


async def bootstrap_directory(
    config: ControllerConfig,
    certificates: NodeCertificates,
    bound: list[BoundListener],
    metrics: BoundMetrics | None,
    stop: trio.Event,
) -> ControllerConfig | None:
    """Bootstraps the directory if needed, and waits while a new quorum could get the wrong release.

    Returns the configuration to run with, or None if `stop` was set first.

    Raises:
        StorageRefused, StorageFailed, InvalidSettings: the controller cannot start.
    """
    effective = (
        await _bootstrap(config, certificates, bound, metrics, stop) if config.listed_voters else config
    )
    if effective is not None and (check := initial_voter_check(effective)):
        await _compare_releases(effective, check, certificates, bound, metrics, stop)
        return None if stop.is_set() else effective
    return effective


async def _bootstrap(
    config: ControllerConfig,
    certificates: NodeCertificates,
    bound: list[BoundListener],
    metrics: BoundMetrics | None,
    stop: trio.Event,
) -> ControllerConfig | None:
    rng, directory = random.SystemRandom(), _directory(config)
    if directory.has_static_list:
        config = attrs.evolve(config, bootstrap_voters=())
    own_report, meta = directory.prepare(rng), directory.read_meta()
    if own_report is None or (directory.has_static_list and _has_nobody_to_join(config, own_report, meta)):
        if config.bootstrap_voters and meta is not None and directory.is_unused(meta):
            _explain_unused_directory(meta)
        return _running_config(config, meta)
    level = (formatted_level(config) if meta else 0) or config.first_metadata_version
    own_report = attrs.evolve(own_report, metadata_version=level)
    if own_report.state is State.EMPTY and (conflict := release_conflict(config, level)):
        reason = f"{conflict}: {new_cluster_advice(FORMAT_WITH_RELEASE)}"
        own_report = attrs.evolve(own_report, state=State.VETO, reason=reason)
    check_writable(directory.path)
    check_audit_path(config.audit_log_file)
    certificates.set_advertised(
        (await with_advertised_hosts(with_listed_address(config))).advertised_listeners
    )
    if veto := _configuration_veto(config, own_report, bound):
        own_report = attrs.evolve(own_report, state=State.VETO, reason=veto)
    bootstrap = Bootstrap(
        own_report,
        rng,
        config.bootstrap_servers,
        has_static_list=directory.has_static_list,
        default_id=config.default_cluster_id,
        is_formatted=meta is not None,
    )
    service = WaitingService(config, bootstrap.on_query)
    peers = PeerQueries(config, certificates.client_security())
    with DirectoryLock.held(directory.files, directory.path):
        async with _serving(config, certificates, service, bound, metrics, stop), background_tasks() as tasks:
            notify_started()
            tasks.start_soon(_cancel_on, stop, tasks.cancel_scope)
            decision = await _decide(config, bootstrap, service, peers, own_report, meta=meta)
    if stop.is_set():
        return None
    directory.format(own_report, decision, format_records(level, default_features(level)), rng)
    _log_decision(config, own_report, decision)
    return _running_config(config, directory.read_meta())


async def _compare_releases(
    config: ControllerConfig,
    check: InitialVoterCheck,
    certificates: NodeCertificates,
    bound: list[BoundListener],
    metrics: BoundMetrics | None,
    stop: trio.Event,
) -> None:
    """Returns when this initial voter may take part in the first election, or when `stop` is set."""
    if not check.peers and not check.conflict:
        return
    service = WaitingService(config, check.on_query)
    peers, pacing = PeerQueries(config, certificates.client_security()), _Pacing(config, service)

    async def ask() -> Answers:
        answers = await peers.ask_all(check.addresses, Query(node_id=config.node_id))
        check.on_answers(answers)
        return answers

    wait = None
    with DirectoryLock.held(RealFiles(), config.metadata_log_dir):
        # Nearly every start passes at once, so this step leaves the metrics and the service manager alone.
        async with _serving(config, certificates, service, bound, None, stop), background_tasks() as tasks:
            tasks.start_soon(_cancel_on, stop, tasks.cancel_scope)
            if any(isinstance(answer, Report) and answer.node_id < 0 for answer in (await ask()).values()):
                with trio.move_on_after(config.request_timeout_ms / 1000):
                    await ask()  # a peer closes its connections when it has passed this check
            wait = check.decide()
        if wait is None:
            return
        async with _serving(config, certificates, service, bound, metrics, stop), background_tasks() as tasks:
            notify_started()
            tasks.start_soon(_cancel_on, stop, tasks.cancel_scope)
            while wait is not None:
                await pacing.pause(wait)
                await ask()
                wait = check.decide()


def _directory(config: ControllerConfig) -> BootstrapDirectory:
    """Returns the directory with the list that applies to it. With both lists, its format has chosen one."""
    directory = BootstrapDirectory(
        files=RealFiles(),
        path=config.metadata_log_dir,
        node_id=config.node_id,
        listener=config.controller_listener_names[0],
        voters=config.bootstrap_voters,
        new_cluster_id=config.bootstrap_cluster_id,
        existing_cluster_id=config.cluster_id,
    )
    if not config.static_voters:
        return directory
    if config.bootstrap_voters and ((meta := directory.read_meta()) is None or not meta.static_voters):
        return directory
    return attrs.evolve(directory, voters=config.static_voters, new_cluster_id=None, has_static_list=True)


def _has_nobody_to_join(config: ControllerConfig, own: Report, meta: MetaProperties | None) -> bool:
    """Tells whether a controller that was formatted only to join knows no other address. Its start explains that."""
    if meta is not None and meta.may_create_quorum:
        return False  # it waits, and reports its veto
    addresses = {*config.bootstrap_servers, *(voter.address for voter in own.listed_voters)}
    return own.state is State.VETO and len(addresses) == 1


def _running_config(config: ControllerConfig, meta: MetaProperties | None) -> ControllerConfig:
    if meta is None or not meta.static_voters:
        return with_listed_address(config)
    return as_static_voter(config) if config.bootstrap_voters else config


def _configuration_veto(config: ControllerConfig, own: Report, bound: list[BoundListener]) -> str | None:
    """Returns why a listed controller could not work as an initial voter. It may still join an existing quorum."""
    listed = next((voter for voter in config.listed_voters if voter.id == config.node_id), None)
    if listed is None:
        return None
    check_voter_authentication(config)
    if not config.bootstrap_voters:
        return None  # the format has named the cluster, and Kafka's static voters may advertise any address
    if config.migration_enabled and config.bootstrap_cluster_id is None:
        return (
            "is set up to migrate a cluster from ZooKeeper. If the quorum has run before, start its voters or "
            f"see docs/recovery.md. To create the quorum, it needs that cluster's id in {CLUSTER_ID_KEY}"
        )
    for listener in bound:
        if listener.name == config.controller_listener_names[0] and not is_wildcard(listener.advertised.host):
            try:
                own_entry([listed.with_directory(own.directory_id)], config.node_id, listener.advertised)
            except FormatRefused as error:
                return f"has a wrong entry in {VOTERS_KEY}: {error.why}"
    return None


@contextlib.asynccontextmanager
async def _serving(
    config: ControllerConfig,
    certificates: NodeCertificates,
    service: WaitingService,
    bound: list[BoundListener],
    metrics: BoundMetrics | None,
    stop: trio.Event,
) -> AsyncIterator[None]:
    """Serves on duplicates of the sockets, so the ports stay bound until the running controller takes them over."""
    listeners = make_listeners(
        config, certificates, service, lambda: MetadataImage.EMPTY, is_loaded=lambda: False
    )
    with contextlib.ExitStack() as sockets:

        def duplicate(sources: Sequence[trio.abc.Listener[Any]]) -> list[trio.SocketListener]:
            originals = cast(Sequence[trio.SocketListener], sources)
            return [trio.SocketListener(sockets.enter_context(source.socket.dup())) for source in originals]

        async with background_tasks() as nursery:
            await certificates.start(nursery, lambda: None)
            for listener, ports in zip(listeners, bound, strict=True):
                await nursery.start(listener.serve, duplicate(ports.sources))
            if metrics is not None:
                serve = partial(
                    serve_metrics,
                    image=lambda: None,
                    listeners=lambda: listeners,
                    certificates=certificates,
                    role_metrics=tuple,
                    readiness=lambda: {"bootstrap": NOT_BOOTSTRAPPED},
                    stop=stop,
                )
                await nursery.start(serve, attrs.evolve(metrics, sources=duplicate(metrics.sources)))
            yield
            await stop_listeners(listeners)


async def _cancel_on(stop: trio.Event, scope: trio.CancelScope) -> None:
    await stop.wait()
    scope.cancel()


async def _decide(
    config: ControllerConfig,
    bootstrap: Bootstrap,
    service: WaitingService,
    peers: PeerQueries,
    own: Report,
    *,
    meta: MetaProperties | None,
) -> Format:
    """Runs rounds until there is a decision. `meta` is the identity of a directory that was formatted by hand."""
    pacing = _Pacing(config, service)
    while True:
        reports = await peers.ask_all(bootstrap.addresses, bootstrap.begin_round())
        decision = bootstrap.end_round(reports)
        if isinstance(decision, Format):
            return decision
        if meta is not None and not meta.static_voters and Report(state=State.KAFKA) in reports.values():
            return Format(quorum_name=meta.cluster_id)  # the operator has formatted it as a standby
        if decision == ASK_AGAIN:
            continue
        if meta is None:
            decision = await join_static_quorum(config, peers.security, own, reports) or decision
            if isinstance(decision, Format):
                return decision
        await pacing.pause(decision)


class _Pacing:
    """Pauses between two rounds, and tells the log and `quorum status` why the controller waits."""

    def __init__(self, config: ControllerConfig, service: WaitingService) -> None:
        self._node_id, self._service = config.node_id, service
        self._pause_s, self._warn_at = _FIRST_PAUSE_S, trio.current_time() + _WARN_EVERY_S

    async def pause(self, wait: Wait) -> None:
        why = str(wait)
        message = f"has no log yet, and is waiting: {why}"
        if trio.current_time() >= self._warn_at:
            self._warn_at = trio.current_time() + _WARN_EVERY_S
            _log.warning(message, node=self._node_id)
        elif why != self._service.why:
            _log.info(message, node=self._node_id)
        self._service.why = why
        await trio.sleep(self._pause_s)
        self._pause_s = min(_PAUSE_GROWTH * self._pause_s, _LONGEST_PAUSE_S)


def _explain_unused_directory(meta: MetaProperties) -> None:
    _log.info(
        f"its directory is formatted without voters, so it only joins cluster {meta.cluster_id}",
        node=meta.node_id,
        what_to_do=new_cluster_advice(
            f"set {CLUSTER_ID_KEY}={meta.cluster_id} on all listed voters, and restart them"
        ),
    )


def _log_decision(config: ControllerConfig, own: Report, decision: Format) -> None:
    log = _log.bind(
        node=config.node_id, cluster=decision.quorum_name, directory_id=uuid_to_text(own.directory_id)
    )
    if decision.creates_quorum:
        if config.bootstrap_voters:  # otherwise `storage format` has chosen the levels, and said this
            log = log.bind(brokers=f"Kafka {release_name(own.metadata_version)} or newer")
        log.info("bootstrapped a new quorum, because all listed voters are empty")
    elif decision.initial_voters:
        log.info("joins the new quorum as an initial voter")
    elif decision.static_voters:
        log.info("rejoins the static quorum with an empty log, and will vote once it has caught up")
    elif config.auto_join or not config.bootstrap_voters:
        log.info("joins the existing quorum as an observer, and will ask to become a voter")
    else:
        log.info(
            "joins the existing quorum as an observer",
            what_to_do="to make it a voter, run `quorate quorum replace-controller` if it has lost its disk, "
            "or `add-controller` if it is new",
        )
