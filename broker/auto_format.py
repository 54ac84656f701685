"""Formats a broker's empty directory with the configured `cluster.id`, or else the id that the controllers report:
`quorate.auto.format` (shell).

A directory that is already formatted is never changed, so a broker does not move to a new quorum at the old addresses.
"""

import random
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Final

import structlog
import trio

from quorate.broker.config import BrokerConfig
from quorate.metadata.errors import RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.files import RealFiles, failing_storage
from quorate.metadata.ids import cluster_id_warning, split_quorum_name
from quorate.metadata.path_checks import is_dir
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.connection import CallFailed, ClientSecurity
from quorate.network.workers import run_blocking
from quorate.raft.core.election_state import NOT_BEGUN
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.errors import HalfFormatted, NotFormatted
from quorate.raft.log.identity import read_meta
from quorate.raft.log.layout import QUORUM_STATE, TEMPORARY_SUFFIX, occupants
from quorate.server.authorizer_loading import load_custom_authorizer
from quorate.server.bootstrap_check import identify
from quorate.server.node_certificates import NodeCertificates
from quorate.server.service_manager import check_writable, notify_started
from quorate.server.startup import bound_sockets
lazy from quorate.server.metrics.serving import serve_metrics

_RETRY_S: Final = 0.25
_WAITING: Final = "waiting for the controllers to report their cluster id"

_log = structlog.get_logger("broker")


class ClusterIdUnknown(ExplainedError):
    """The controllers reported no cluster id in time, or several."""


async def format_if_empty(config: BrokerConfig, certificates: NodeCertificates, stop: trio.Event) -> bool:
    """Formats the metadata directory if it is empty. Returns False if `stop` was set before the cluster id was
    known.

    Raises:
        ClusterIdUnknown, CannotListen, StorageRefused, StorageFailed: the broker cannot start.
    """
    if not _is_empty(config.metadata_log_dir):
        return True
    check_writable(config.metadata_log_dir)
    cluster_id = config.cluster_id or await _wait_for_cluster_id(config, certificates, stop)
    if cluster_id is None:
        return False
    if config.cluster_id and (warning := cluster_id_warning(cluster_id)):
        _log.warning(warning, key="cluster.id")
    plan = FormatPlan(
        directory=config.metadata_log_dir,
        cluster_id=cluster_id,
        node_id=config.node_id,
        listener=config.controller_listener_names[0],
        is_controller=False,
        quorum=Quorum.NONE,
        ignore_formatted=True,
    )
    await run_blocking(partial(format_directory, plan, random.SystemRandom()))
    _log.info("formatted the empty directory", directory=str(plan.directory), cluster_id=cluster_id)
    return True


def _is_empty(directory: Path) -> bool:
    """Whether the directory is empty, ignoring the files of an interrupted format. Any other file suggests that the
    path is wrong.
    """
    files = RealFiles()
    try:
        read_meta(files, directory)
    except NotFormatted, HalfFormatted:
        with failing_storage("Reading the directory", directory):
            names = occupants(files.names(directory)) if is_dir(directory) else []
        return all(name == QUORUM_STATE or name.endswith(TEMPORARY_SUFFIX) for name in names)
    return False


async def _wait_for_cluster_id(
    config: BrokerConfig, certificates: NodeCertificates, stop: trio.Event
) -> str | None:
    """Waits for the cluster id, serving health checks meanwhile. Returns None if `stop` was set."""
    result: str | ClusterIdUnknown | None = None

    async def discover(scope: trio.CancelScope) -> None:
        nonlocal result
        try:
            result = await _discover_cluster_id(config, certificates.client_security())
        except ClusterIdUnknown as error:
            result = error
        scope.cancel()

    load_custom_authorizer(config)  # a wrong class must fail before the start is reported
    async with bound_sockets(config) as (_, metrics), trio.open_nursery() as nursery:
        if metrics is not None:
            await nursery.start(
                partial(
                    serve_metrics,
                    metrics,
                    image=lambda: None,
                    listeners=tuple,
                    certificates=certificates,
                    role_metrics=tuple,
                    readiness=lambda: {"format": _WAITING},
                    stop=stop,
                )
            )
        notify_started()
        _log.info(_WAITING, controllers=[str(address) for address in _servers(config)])
        nursery.start_soon(discover, nursery.cancel_scope)
        await stop.wait()
        nursery.cancel_scope.cancel()
    if isinstance(result, ClusterIdUnknown):
        raise result
    return result


def _servers(config: BrokerConfig) -> list[Address]:
    return [Address(endpoint.host, endpoint.port) for endpoint in config.bootstrap_endpoints]


async def _discover_cluster_id(config: BrokerConfig, security: ClientSecurity) -> str:
    """Waits for a quorum that has committed a record. Until then, the loss of one disk can still change its id."""
    servers = _servers(config)
    cluster_ids: dict[Address, str] = {}
    failures = dict.fromkeys(servers, "has not responded yet")

    async def ask(client: ClusterClient, address: Address) -> None:
        try:
            identity, name = await identify(client, address, config.request_timeout_ms)
        except NoResponse as error:
            failures[address] = error.reasons.get(address, error.summary)
        except (CallFailed, RequestRejected) as error:
            failures[address] = str(error)
        else:
            if name and identity.quorum_epoch != 0 and identity.log_began_ms != NOT_BEGUN:
                cluster_ids[address], _ = split_quorum_name(name)
            else:
                failures[address] = "its quorum has not elected a leader yet"

    with trio.move_on_after(config.initial_registration_timeout_ms / 1000):
        async with open_client(servers, client_id=f"broker-{config.node_id}", security=security) as client:
            while True:
                async with trio.open_nursery() as nursery:
                    for address in servers:
                        nursery.start_soon(ask, client, address)
                if cluster_ids:
                    break
                await trio.sleep(_RETRY_S)
    if not cluster_ids:
        raise ClusterIdUnknown(
            f"Broker {config.node_id} cannot format its directory: no controller reported a cluster id in time.",
            why=_by_address(failures),
            remedy="start the controllers, and check controller.quorum.bootstrap.servers",
        )
    if len(set(cluster_ids.values())) > 1:
        raise ClusterIdUnknown(
            f"Broker {config.node_id} cannot format its directory: the controllers report different cluster ids.",
            why=_by_address(cluster_ids),
            remedy="remove the other cluster from controller.quorum.bootstrap.servers, or set cluster.id",
        )
    return next(iter(cluster_ids.values()))


def _by_address(results: Mapping[Address, str]) -> str:
    return "\n".join(sorted(f"{address}: {result}" for address, result in results.items()))
