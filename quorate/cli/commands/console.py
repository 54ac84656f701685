"""`quorate console`: serves a local web UI that shows a cluster's metadata and its history, from a running cluster,
metadata directories or backups.
"""

import pathlib
from collections.abc import Sequence
from typing import Annotated

import trio
import typer

from quorate.cli.terminal import options
from quorate.cli.terminal.command import command_session
from quorate.cli.terminal.connection import target_of
from quorate.cli.terminal.output import OutputFormat, Printer, warn
from quorate.cli.terminal.page_options import NoBrowserOption, PortOption
from quorate.cli.terminal.show_page import show
from quorate.console.actions import Actions
from quorate.console.connection_options import ConnectionOptions
from quorate.console.site import console_site
from quorate.console.sources import HistorySource, LiveSource, stored_sources
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.path_checks import exists

Directories = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--directory",
        "-d",
        metavar="DIRECTORY…",
        help="Open metadata directories or backups instead of a running cluster.",
    ),
]
MoreDirectories = Annotated[
    list[pathlib.Path] | None,
    typer.Argument(metavar="DIRECTORY…", help="Further directories to read, as with --directory."),
]
AllowChanges = Annotated[
    bool, typer.Option("--allow-changes", help="Let the page change topics, configs, leaders and replicas.")
]
HistoryMb = Annotated[
    int,
    typer.Option(
        metavar="MB", min=1, help="Memory for the history of each log. The oldest changes are dropped first."
    ),
]


def console(
    more: MoreDirectories = None,
    bootstrap: options.BootstrapOption = None,
    profile: options.ProfileOption = None,
    directory: Directories = None,
    allow_changes: AllowChanges = False,
    history_mb: HistoryMb = 256,
    port: PortOption = 0,
    no_browser: NoBrowserOption = False,
    timeout: options.TimeoutOption = None,
    command_config: options.CommandConfigOption = None,
    broker_command_config: options.BrokerConfigOption = None,
    controller_command_config: options.ControllerConfigOption = None,
) -> None:
    """Show a cluster and its history in the browser.

    Reads the metadata log of Quorate or Kafka controllers, running or stopped.
    """
    if more and not directory and not exists(more[0]):
        raise WrongUsage(f"{more[0]} is not a directory.", remedy="for a cluster, use --bootstrap HOST:PORT")
    paths = [*(directory or ()), *(more or ())]
    if paths and allow_changes:
        raise WrongUsage(
            "The console cannot change a directory.", remedy="omit --allow-changes, or use --bootstrap"
        )

    async def serve(sources: Sequence[HistorySource], connection: ConnectionOptions | None = None) -> None:
        actions = Actions(connection.refreshed) if connection and allow_changes else None
        site = console_site(sources, actions, connection)
        async with trio.open_nursery() as nursery:
            if connection:
                nursery.start_soon(connection.run)
            for source in sources:
                nursery.start_soon(source.run)
            await show(site, port=port, browser=not no_browser)
            nursery.cancel_scope.cancel()

    async def serve_cluster() -> None:
        common = {
            "bootstrap": bootstrap,
            "profile": profile,
            "timeout": timeout,
            "command_config": command_config,
            "broker_command_config": broker_command_config,
            "controller_command_config": controller_command_config,
        }
        common |= target_of(common)._asdict()
        async with command_session(Printer(OutputFormat.TABLE), common) as session:
            # Changes must go to the cluster on display, even if the profile is edited.
            if common["profile"] is not None:
                common["bootstrap"] = ",".join(map(str, session.servers))
            with trio.move_on_after(3):  # the console also starts before its cluster
                await session.refuse_ensemble()
            await serve([LiveSource(session, history_mb << 20)], ConnectionOptions(session, common))

    if paths:
        trio.run(serve, stored_sources(paths, history_mb << 20, warn))
    else:
        trio.run(serve_cluster)
