"""`quorate migrate offline revert`: rolls an offline migration back to ZooKeeper. This module parses the options,
and dispatches to the rollback of one broker's disks or of the metadata in ZooKeeper.
"""

import os
import pathlib
from typing import Annotated

import typer

from quorate.cli.commands.migrate.offline.revert_disks import (
    ReleaseOption,
    ServerPropertiesArgument,
    revert_disks,
)
from quorate.cli.commands.migrate.offline.revert_zookeeper import revert_zookeeper
from quorate.cli.commands.migrate.offline_options import (
    DryRunOption,
    LostBrokerOption,
    old_release,
)
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.options import TimeoutOption
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.tree_command import ZooKeeperConfigOption
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.metadata.command_errors import WrongUsage
from quorate.procedures.offline_migration.brokers_zookeeper import BrokersZooKeeper

_InventoriesOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--inventory",
        metavar="FILE",
        help="With --zookeeper: a new inventory of a stopped broker whose host cannot reach ZooKeeper. Repeatable.",
    ),
]
_FilesOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--server-properties",
        metavar="FILE",
        help="With --backup: the old configuration of a broker that has its own password.encoder.secret. Repeatable.",
    ),
]
_BackupOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--backup",
        metavar="FILE",
        help="With --zookeeper, after the first start: a backup from `quorate snapshot save`, "
        "taken with all brokers stopped.",
    ),
]
_ControllerConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--controller-config",
        metavar="FILE",
        help="With --backup: client settings for the controllers' listener, to compare the backup with them.",
    ),
]


@offline_command
def revert(
    printer: Printer,
    server_properties: ServerPropertiesArgument = None,
    zookeeper: ZooKeeperOption = None,
    manifest: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--manifest", metavar="FILE", help="With --zookeeper: the manifest that `convert` wrote."
        ),
    ] = None,
    backup: _BackupOption = None,
    inventories: _InventoriesOption = None,
    configs: _FilesOption = None,
    lost: LostBrokerOption = None,
    zookeeper_config: ZooKeeperConfigOption = None,
    controller_config: _ControllerConfigOption = None,
    release: ReleaseOption = None,
    dry_run: DryRunOption = False,
    timeout: TimeoutOption = None,
) -> None:
    """Rolls a broker's disks, or the metadata, back to ZooKeeper.

    Run it once with --zookeeper and --manifest, and on each broker host with SERVER_PROPERTIES. Once a broker has
    started in KRaft mode, ZooKeeper is outdated: add --backup. Compares every broker's disks with the metadata, and
    refuses if messages, group offsets or metadata would be lost. The claim on /controller blocks the old cluster
    until the brokers on all hosts are compared. Repeat the command to resume an interrupted run.
    """
    parsed = old_release("--release", release)
    if server_properties is not None and not any(
        (manifest, backup, inventories, configs, lost, controller_config)
    ):
        config = pathlib.Path(os.path.abspath(server_properties))
        ensemble = BrokersZooKeeper(printer.warn, config, zookeeper, zookeeper_config, timeout)
        revert_disks(printer, config, ensemble, parsed, dry_run=dry_run)
        return
    if server_properties is not None or manifest is None or not zookeeper:
        raise WrongUsage(
            "Give either SERVER_PROPERTIES, or --zookeeper and --manifest.",
            why="the brokers' disks and ZooKeeper are reverted by separate commands",
        )
    revert_zookeeper(
        printer,
        zookeeper,
        manifest,
        inventories=inventories or (),
        configs=configs or (),
        lost=lost or (),
        backup=backup,
        zookeeper_config=zookeeper_config,
        controller_config=controller_config,
        release=parsed,
        dry_run=dry_run,
        timeout=timeout,
    )
