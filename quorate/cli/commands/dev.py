"""`quorate dev`: runs a local development cluster until it is stopped, with a controller quorum or in ZooKeeper
mode.
"""

import os
import pathlib
import random
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Annotated, Any

import trio
import typer

from quorate.admin.text.wording import plural
from quorate.cli.terminal.help_text import App
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer, announce
from quorate.cli.terminal.target import PROFILE_VARIABLE
from quorate.local import zookeeper_cluster
from quorate.local.cluster import Cluster, exit_error, report_exits, running, stop_on_signals
from quorate.local.cluster_files import (
    DEFAULT_BROKERS,
    DEFAULT_CONTROLLERS,
    ClusterFiles,
    ClusterSpec,
    NodeFiles,
    lay_out,
)
from quorate.local.ensemble import MAX_MEMBERS, Ensemble, MemberFiles, MemberProcess
from quorate.local.readiness import READY_WITHIN_S, Readiness
from quorate.local.security_files import ADMIN, APP
from quorate.metadata.command_errors import WrongUsage, option_value
from quorate.metadata.records.features import parse_supported_release
from quorate.network.background import background_tasks
from quorate.network.ports import HeldPorts
from quorate.server.process import stop_signals
lazy from quorate.local.in_process import running_in_process

app = App(rich_markup_mode=None, add_completion=False)


SecureOption = Annotated[
    bool,
    typer.Option(
        "--secure",
        help="Create the cluster with TLS, SASL and ACLs. Client files are written to DIR/security.",
    ),
]
MembersOption = Annotated[
    int | None,
    typer.Option(
        metavar="N",
        min=1,
        max=MAX_MEMBERS,
        help="With --zookeeper: size of the ZooKeeper ensemble of a new cluster. Default: 1.",
    ),
]


ReleaseOption = Annotated[
    str | None,
    typer.Option(
        metavar="VERSION",
        help="The Kafka release whose feature levels a new cluster gets, such as 3.9. Default: the newest.",
    ),
]


@app.command("dev")
@offline_command
def dev(
    printer: Printer,
    dir: Annotated[
        pathlib.Path,
        typer.Option(
            "--dir",
            metavar="DIR",
            help="The cluster's directory; created if missing, reused afterwards.",
        ),
    ],
    controllers: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=1,
            max=9,
            help=f"Number of controllers of a new cluster. Default: {DEFAULT_CONTROLLERS}.",
        ),
    ] = None,
    brokers: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=0,
            max=99,
            help=f"Number of brokers to start. Default: {DEFAULT_BROKERS} for a new cluster, otherwise all.",
        ),
    ] = None,
    in_process: Annotated[
        bool, typer.Option("--in-process", help="Run all nodes in this process instead of one process each.")
    ] = False,
    secure: SecureOption = False,
    release_version: ReleaseOption = None,
    zookeeper: Annotated[
        bool,
        typer.Option(
            "--zookeeper",
            help="Run brokers in ZooKeeper mode with a ZooKeeper server, without a quorum.",
        ),
    ] = False,
    members: MembersOption = None,
) -> None:
    """Runs a cluster on loopback until Ctrl-C or SIGTERM. The same DIR restarts the same cluster.

    With --output json, prints one line when the cluster is ready: cluster_id, bootstrap, bootstrap_controllers, and
    each node's id, address, pid and config. You can kill a node and restart it with `quorate controller start CONFIG`
    or `quorate broker start CONFIG`.
    """
    if zookeeper:
        _reject_quorum_options(controllers, release_version, in_process=in_process, secure=secure)
        _dev_on_zookeeper(printer, dir, brokers, members)
        return
    if members is not None:
        raise WrongUsage("--members needs --zookeeper.", remedy="add --zookeeper, or use --controllers")
    with option_value("--release-version"):
        level = None if release_version is None else parse_supported_release(release_version)
    spec = ClusterSpec(controllers=controllers, brokers=brokers, secure=secure, metadata_version=level)
    with HeldPorts() as ports:
        files = lay_out(dir, ports, random.SystemRandom(), spec)
        trio.run(_run, files, printer, _starter(in_process=in_process))


def _dev_on_zookeeper(
    printer: Printer, directory: pathlib.Path, brokers: int | None, members: int | None
) -> None:
    with HeldPorts() as ports:
        files = zookeeper_cluster.lay_out(
            directory, ports, random.SystemRandom(), brokers=brokers, members=members
        )
        ensemble = Ensemble(files.members)
        trio.run(_run, files.brokers, printer, partial(zookeeper_cluster.running_on, ensemble), ensemble)


def _reject_quorum_options(
    controllers: int | None, release: str | None, *, in_process: bool, secure: bool
) -> None:
    """Raises `WrongUsage` for an option that does not apply to ZooKeeper mode."""
    for is_given, option, why in (
        (controllers is not None, "--controllers", "a cluster in ZooKeeper mode has no separate controllers"),
        (release is not None, "--release-version", "a cluster in ZooKeeper mode has no feature levels"),
        (in_process, "--in-process", "each broker in ZooKeeper mode is a process"),
        (secure, "--secure", "--secure writes its users to the metadata log of a quorum"),
    ):
        if is_given:
            raise WrongUsage(
                f"--zookeeper and {option} exclude each other.", why=why, remedy=f"omit {option}"
            )


def _starter(*, in_process: bool) -> Callable[[ClusterFiles], AbstractAsyncContextManager[Cluster[Any]]]:
    if not in_process:
        return running
    return running_in_process


async def _run(
    files: ClusterFiles,
    printer: Printer,
    start: Callable[[ClusterFiles], AbstractAsyncContextManager[Cluster[Any]]],
    ensemble: Ensemble | None = None,
) -> None:
    """Runs the cluster until the first stop signal. A second signal kills the nodes."""
    began = time.monotonic()
    zookeeper = None if ensemble is None else ensemble.hosts + zookeeper_cluster.CHROOT
    members = [] if ensemble is None else list(ensemble.members.values())
    with trio.open_signal_receiver(*stop_signals()) as signals:
        async with background_tasks() as nursery:
            with trio.CancelScope() as stopping:
                async with start(files) as cluster:
                    nursery.start_soon(stop_on_signals, signals, stopping, cluster.nodes.values())
                    readiness = await cluster.ready(within_s=READY_WITHIN_S)
                    printer.line(
                        ready_document(files, cluster, zookeeper, members),
                        _ready_text(files, readiness, time.monotonic() - began, zookeeper),
                    )
                    await report_exits([*cluster.nodes.values(), *members], exit_error, announce)


def ready_document(
    files: ClusterFiles,
    cluster: Cluster[Any],
    zookeeper: str | None = None,
    members: Sequence[MemberProcess] = (),
) -> dict[str, Any]:
    """Returns the JSON document that is printed when the cluster is ready. Tests and scripts rely on its shape.

    In ZooKeeper mode, it has ZooKeeper's connect string instead of the cluster id.
    """

    def process(server: NodeFiles | MemberFiles, pid: int | None) -> dict[str, Any]:
        return {"id": server.id, "address": server.address, "pid": pid, "config": str(server.config)}

    def node(server: NodeFiles) -> dict[str, Any]:
        return process(server, cluster.node(server.id).pid)

    return {
        **({"cluster_id": files.cluster_id} if zookeeper is None else {"zookeeper": zookeeper}),
        "bootstrap": files.bootstrap,
        "bootstrap_controllers": files.bootstrap_controllers,
        "controllers": [node(controller) for controller in files.controllers],
        "brokers": [node(broker) for broker in files.brokers],
        **({"members": [process(member.files, member.pid) for member in members]} if members else {}),
        **({} if files.client_config is None else {"client_config": str(files.client_config)}),
    }


def _invitation() -> Iterator[str]:
    yield "Try, in another terminal:"
    if os.environ.get(PROFILE_VARIABLE):
        yield f"  unset {PROFILE_VARIABLE}"


def _first_steps(files: ClusterFiles) -> Iterator[str]:
    security, auth_option = files.security, ""
    if security is not None:
        yield f"  users        {ADMIN} (super user), {APP} (needs ACLs); client files in {security.directory}"
    yield from _invitation()
    yield f"  export QUORATE_BOOTSTRAP={files.bootstrap.partition(',')[0]}"
    if files.client_config is not None:
        yield f"  ADMIN={shlex.quote(str(files.client_config))}"
        auth_option = ' --command-config "$ADMIN"'
    yield f"  quorate topics create --topic orders --partitions 6{auth_option}"
    yield f"  quorate quorum status{auth_option}"
    if security is not None:
        yield f"  quorate acls add --allow-principal User:{APP} --operation Describe --topic orders{auth_option}"
        yield f"  kcat -L -F {shlex.quote(str(security.librdkafka_config(APP)))}"


def _ready_text(files: ClusterFiles, readiness: Readiness, took_s: float, zookeeper: str | None) -> str:
    first = files.bootstrap.partition(",")[0]
    if zookeeper is not None:
        return "\n".join(
            [
                f"A cluster in ZooKeeper mode is up after {took_s:.1f} s: {plural(len(files.brokers), 'broker')}.",
                f"  clients      {files.bootstrap}",
                f"  ZooKeeper    {zookeeper}",
                f"  files        {files.directory} (logs: *.log)",
                *_invitation(),
                f"  export QUORATE_BOOTSTRAP={first} QUORATE_ZOOKEEPER={zookeeper}",
                "  quorate topics create --topic orders --partitions 6",
                "  quorate zookeeper get /controller",
                "Ctrl-C stops it. To restart it, use the same --dir with --zookeeper.",
            ]
        )
    counts = f"{plural(len(files.controllers), 'controller')}, {plural(len(files.brokers), 'broker')}"
    return "\n".join(
        [
            f"Cluster {files.cluster_id} is up after {took_s:.1f} s: {counts}; controller {readiness.active} leads.",
            f"  clients      {files.bootstrap}",
            f"  controllers  {files.bootstrap_controllers}",
            f"  files        {files.directory} (logs: *.log)",
            *_first_steps(files),
            "Ctrl-C stops it. To restart it, use the same --dir.",
        ]
    )
