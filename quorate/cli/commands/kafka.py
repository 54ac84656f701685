"""`quorate kafka`: runs Apache Kafka brokers on loopback against a running quorum, for development."""

import pathlib
import random
import signal
import time
from collections.abc import Sequence
from typing import Annotated, Any, Final

import attrs
import trio
import typer

from quorate.admin.client.brokers import ALL_BROKERS
from quorate.admin.client.results import check_response
from quorate.admin.text.shell import quote
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.options import command_group
from quorate.cli.terminal.output import announce
from quorate.cluster.node_client import ACCEPTED_CONNECTION, API_VERSIONS, RequestOptions, call_node
from quorate.controller.config import RELEASE_KEY
from quorate.disks.kafka_disks.kafka_broker_files import (
    KafkaBrokerFiles,
    KafkaBrokerPlan,
    find_broker,
    lay_out_broker,
)
from quorate.local import kafka_distribution
from quorate.local.cluster import report_exits, stop_on_signals
from quorate.local.kafka_process import KafkaProcess
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.path_checks import exists
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.metadata.records.features import (
    GROUP_VERSION,
    METADATA_VERSION,
    SHARE_VERSION,
    STREAMS_VERSION,
    SUPPORTED,
    describe_level,
    release_name,
)
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.cluster_client import NoResponse
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.server.process import stop_signals
from quorate.server.reported_quorums import DESCRIBE_QUORUM

app = command_group("Run Apache Kafka brokers on this quorum.")

FIRST_KAFKA_BROKER_ID: Final = 201
"""Distinguishes Kafka brokers from those of `quorate dev`, which are numbered from 101."""
_READY_WITHIN_S: Final = 120.0
_LISTENS_WITHIN_S: Final = 20.0
"""How long to wait for the client port, which a Kafka broker opens only after it is unfenced."""
_POLL_INTERVAL_S: Final = 0.2
_MAX_REPLICAS: Final = 3
_GROUPS: Final = {
    GROUP_VERSION: "the new consumer protocol",
    SHARE_VERSION: "share groups",
    STREAMS_VERSION: "streams groups",
}


@app.callback()
def kafka() -> None:
    """Run Apache Kafka brokers on this quorum."""


@app.command("up")
@cluster_command
async def up(
    session: CommandSession,
    dir: Annotated[
        pathlib.Path,
        typer.Option(
            "--dir",
            metavar="DIR",
            help="The brokers' directory; created if missing, reused afterwards.",
        ),
    ],
    brokers: Annotated[int, typer.Option(metavar="N", min=1, max=20, help="Number of brokers to start.")] = 1,
    version: Annotated[
        str,
        typer.Option(metavar="VERSION", help="Apache Kafka release, downloaded with Maven."),
    ] = kafka_distribution.DEFAULT_VERSION,
    kafka_home: Annotated[
        pathlib.Path | None,
        typer.Option(metavar="DIR", help="Use this unpacked Apache Kafka distribution instead of Maven."),
    ] = None,
    first_id: Annotated[
        int, typer.Option(metavar="ID", min=0, help="Id of the first broker; the others count up from it.")
    ] = FIRST_KAFKA_BROKER_ID,
    log_dirs: Annotated[
        int, typer.Option(metavar="N", min=1, max=20, help="Number of log directories of a new broker.")
    ] = 1,
) -> None:
    """Runs Apache Kafka brokers on loopback until Ctrl-C or SIGTERM.

    The same DIR restarts the same brokers. They need Java 17 or newer. With --output json, prints one line when they
    are ready: cluster_id, bootstrap, and each broker's id, address, pid and config. Their heap is 512 MiB unless
    KAFKA_HEAP_OPTS is set.
    """
    java = kafka_distribution.java()
    class_path = await trio.to_thread.run_sync(_class_path, version, kafka_home)
    quorum = await _describe_quorum(session)
    check_release(await session.read(API_VERSIONS), kafka_distribution.newest_metadata_version(class_path))
    rng = random.SystemRandom()
    with HeldPorts() as ports:
        broker_files = [
            _broker_files(
                dir / f"kafka-{first_id + number}", first_id + number, quorum, ports, rng, brokers, log_dirs
            )
            for number in range(brokers)
        ]
    processes = [KafkaProcess(files, java=java, class_path=class_path) for files in broker_files]
    await _run(session, quorum, processes)


def _class_path(version: str, home: pathlib.Path | None) -> str:
    return (
        kafka_distribution.from_maven(version, announce)
        if home is None
        else kafka_distribution.from_home(home)
    )


def check_release(versions: ApiVersionsResponse, newest: int) -> None:
    """Refuses brokers whose newest metadata.version is below the cluster's. They could not read its log."""
    levels = {feature.name: feature.max_version_level for feature in versions.finalized_features}
    if levels.get(METADATA_VERSION, 0) > newest:
        release = release_name(newest)
        raise Refused(
            f"Kafka {release} is too old for this cluster.",
            why=f"the cluster has metadata.version {describe_level(levels[METADATA_VERSION])}",
            remedy=f"give a newer --version, or create a cluster for this one:\n"
            f"`quorate dev --release-version {release}`, or controllers with {RELEASE_KEY}={release}",
        )


@attrs.frozen
class _Quorum:
    """The quorum's part of a broker's configuration."""

    cluster_id: str
    listener: str
    controllers: str
    voters: frozenset[int]
    settings: dict[str, str]


async def _describe_quorum(session: CommandSession) -> _Quorum:
    cluster = await session.read(ALL_BROKERS)
    check_response("Could not describe the cluster.", cluster.error_code, cluster.error_message)
    response = await session.write(DESCRIBE_QUORUM)
    check_response("Could not describe the quorum.", response.error_code, response.error_message)
    listeners = [node.listeners[0] for node in response.nodes if node.listeners]
    if not listeners:
        raise Refused(
            "The controllers' addresses are unknown.",
            why="DescribeQuorum names no voter with an address",
            remedy="name a controller that has joined (`quorate quorum describe`)",
        )
    return _Quorum(
        cluster_id=cluster.cluster_id,
        listener=listeners[0].name,
        controllers=",".join(f"{listener.host}:{listener.port}" for listener in listeners),
        voters=frozenset(node.node_id for node in response.nodes),
        settings=_static_settings(response),
    )


def _static_settings(response: DescribeQuorumResponse) -> dict[str, str]:
    """Returns controller.quorum.voters for a static quorum, whose log does not tell brokers where to register."""
    voters = [voter for topic in response.topics for voter in topic.partitions[0].current_voters]
    if all(voter.replica_directory_id != ZERO_UUID for voter in voters):
        return {}
    entries = (f"{node.node_id}@{at.host}:{at.port}" for node in response.nodes for at in node.listeners[:1])
    return {"controller.quorum.voters": ",".join(entries)}


def _broker_files(
    directory: pathlib.Path,
    id: int,
    quorum: _Quorum,
    ports: HeldPorts,
    rng: random.Random,
    brokers: int,
    log_dirs: int,
) -> KafkaBrokerFiles:
    directory = directory.absolute()
    if exists(directory):
        existing = find_broker(directory, quorum.cluster_id)
        ports.hold(existing.port, existing.name)
        return existing
    plan = KafkaBrokerPlan(
        id=id,
        port=ports.reserve(rng),
        directory=directory,
        cluster_id=quorum.cluster_id,
        controllers=quorum.controllers,
        controller_listener=quorum.listener,
        voters=quorum.voters,
        settings=quorum.settings,
        log_dirs=log_dirs,
        replication=min(brokers, _MAX_REPLICAS),
    )
    return lay_out_broker(plan, rng)


async def _run(session: CommandSession, quorum: _Quorum, processes: Sequence[KafkaProcess]) -> None:
    """Runs the brokers until the first stop signal. A second signal kills them."""
    began = time.monotonic()
    with trio.open_signal_receiver(*stop_signals()) as signals:
        async with background_tasks() as nursery:
            try:
                with trio.CancelScope() as stopping:
                    nursery.start_soon(stop_on_signals, signals, stopping, processes)
                    for process in processes:
                        await process.start()
                    await _ready(session, processes)
                    warnings = await _feature_warnings(session, processes[0].files)
                    took_s = time.monotonic() - began
                    session.printer.line(_document(quorum, processes), _text(quorum, processes, took_s))
                    session.printer.warn(warnings)
                    await report_exits(processes, _exit_error, announce)
            finally:
                with trio.CancelScope(shield=True):
                    await _stop(processes)


async def _ready(session: CommandSession, processes: Sequence[KafkaProcess]) -> None:
    """Waits until all brokers are unfenced.

    Raises:
        Refused: a broker has exited. TimedOut: timeout.
    """
    missing = {process.files.id for process in processes}
    with trio.move_on_after(_READY_WITHIN_S):
        while True:
            for process in processes:
                if process.exited_unexpectedly:
                    raise _exit_error(process, await process.wait())
                process.check_login()
            missing -= await _unfenced(session)
            if not missing:
                return
            await trio.sleep(_POLL_INTERVAL_S)
    late = next(process for process in processes if process.files.id in missing)
    raise TimedOut(
        f"Broker {late.files.id} is not ready after {_READY_WITHIN_S:g} s.",
        where=str(late.files.log),
        why=f"its last output:\n{late.last_output()}",
    )


async def _unfenced(session: CommandSession) -> set[int]:
    try:
        response = await session.read(ALL_BROKERS)
    except NoResponse, RequestRejected:  # no leader at the moment; retried
        return set()
    if response.error_code is not ErrorCode.none:
        return set()
    return {broker.broker_id for broker in response.brokers if not broker.is_fenced}


async def _feature_warnings(session: CommandSession, broker: KafkaBrokerFiles) -> list[str]:
    """Returns warnings about features that clients will miss, or none if the broker requires authentication."""
    address, request_options = Address(LOOPBACK, broker.port), RequestOptions(timeout_ms=session.timeout_ms)
    with trio.move_on_after(_LISTENS_WITHIN_S):
        while True:
            response = await call_node(address, API_VERSIONS, request_options)
            if isinstance(response, ApiVersionsResponse):
                return missing_groups(response, broker.address)
            if response.kind in ACCEPTED_CONNECTION:
                return []
            await trio.sleep(_POLL_INTERVAL_S)
    return []


def missing_groups(versions: ApiVersionsResponse, bootstrap: str) -> list[str]:
    """Returns a warning about the group types that the broker supports, but whose features are not finalized."""
    finalized = {feature.name: feature.max_version_level for feature in versions.finalized_features}
    supported = {feature.name: feature.max_version for feature in versions.supported_features}
    levels = {
        name: min(supported.get(name, 0), SUPPORTED[name].highest)
        for name in _GROUPS
        if not finalized.get(name)
    }
    missing = {name: level for name, level in levels.items() if level}
    if not missing:
        return []
    kinds = ", ".join(f"{_GROUPS[name]} ({name} is 0)" for name in missing)
    options = " ".join(f"--feature {name}={level}" for name, level in missing.items())
    return [
        (
            f"clients cannot use {kinds}; to enable, run "
            f"`quorate features upgrade --bootstrap {quote(bootstrap)} {options}`"
        )
    ]


async def _stop(processes: Sequence[KafkaProcess]) -> None:
    async with trio.open_nursery() as nursery:
        for process in processes:
            nursery.start_soon(process.stop)


def _exit_error(process: KafkaProcess, code: int) -> Refused:
    if code in (0, 128 + signal.SIGINT, 128 + signal.SIGTERM):  # how a JVM exits after its shutdown hooks
        return Refused(f"Broker {process.files.id} has shut down cleanly.")
    how = f"exit code {code}" if code >= 0 else f"killed by {signal.Signals(-code).name}"
    return Refused(
        f"Broker {process.files.id} has exited ({how}).",
        where=str(process.files.log),
        why=f"its last output:\n{process.last_output()}",
    )


def _document(quorum: _Quorum, processes: Sequence[KafkaProcess]) -> dict[str, Any]:
    return {
        "cluster_id": quorum.cluster_id,
        "bootstrap": ",".join(process.files.address for process in processes),
        "brokers": [
            {
                "id": process.files.id,
                "address": process.files.address,
                "pid": process.pid,
                "config": str(process.files.config),
            }
            for process in processes
        ],
    }


def _text(quorum: _Quorum, processes: Sequence[KafkaProcess], took_s: float) -> str:
    count = plural(len(processes), "broker")
    bootstrap = ",".join(process.files.address for process in processes)
    return "\n".join(
        [
            f"Apache Kafka is up after {took_s:.1f} s: {count} on cluster {quorum.cluster_id}.",
            f"  clients      {bootstrap}",
            f"  controllers  {quorum.controllers}",
            f"  files        {processes[0].files.directory.parent} (logs: */broker.log)",
            "Ctrl-C stops them. To restart them, use the same --dir.",
        ]
    )
