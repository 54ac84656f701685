"""`quorate migrate offline prepare`: prepares a broker's log directories and configuration for KRaft."""

import functools
import os
import pathlib
import shlex
from collections.abc import Iterator
from typing import Annotated

import attrs
import typer

from quorate.admin.client.zookeeper_trees import encoder_secrets
from quorate.admin.text.parsing import one_pair_each
from quorate.admin.text.table import Table
from quorate.cli.commands.migrate.offline_options import (
    ControllerSecurityOption,
    DryRunOption,
    ManifestOption,
)
from quorate.cli.terminal.connection import name_cluster
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Document, Printer
from quorate.cli.terminal.tree_command import ZooKeeperConfigOption
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.effective import Configs
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.path_checks import exists
from quorate.procedures.offline_migration.brokers_zookeeper import BrokersZooKeeper, secrets_of
from quorate.procedures.offline_migration.formats import BACKUP_FILE, Manifest, read_manifest
from quorate.procedures.offline_migration.preparation import (
    Preparation,
    passwords_in_backup,
    passwords_in_zookeeper,
    prepare_broker,
)
from quorate.procedures.offline_migration.server_properties import FIXED_KEYS, Choices
from quorate.procedures.offline_migration.zookeeper_revert import read_claim, require_claim, withdraw_report

_BackupOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--backup",
        metavar="FILE",
        help=f"The backup that `convert` wrote, if the broker has dynamic passwords. Default: {BACKUP_FILE} "
        "beside the manifest; without it they are read from ZooKeeper.",
    ),
]


@offline_command
def prepare(
    printer: Printer,
    server_properties: Annotated[
        pathlib.Path,
        typer.Argument(metavar="SERVER_PROPERTIES", help="The broker's configuration in ZooKeeper mode."),
    ],
    manifest: ManifestOption,
    controller_security: ControllerSecurityOption = None,
    settings: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="KEY=VALUE", help="A setting for the new configuration. Repeatable."),
    ] = None,
    backup: _BackupOption = None,
    zookeeper: ZooKeeperOption = None,
    zookeeper_config: ZooKeeperConfigOption = None,
    dry_run: DryRunOption = False,
) -> None:
    """Prepares a broker's disks and configuration for KRaft.

    Run it on each broker's host, as the broker's user or as root. It gives every replica its topic id, and writes
    NAME.kraft.properties beside the old file, with the dynamic configs that the broker ran with. It never writes to a
    segment. It can be repeated, and `revert` undoes it. With --zookeeper it refuses the manifest of an earlier attempt.
    """
    choices = Choices(
        controller_security=controller_security, settings=one_pair_each("--set", settings or ())
    )
    if fixed := [key for key in FIXED_KEYS if key in choices.settings]:
        raise WrongUsage(f"--set cannot change {fixed[0]}.", why="the prepared directories depend on it")
    config, loaded_manifest = pathlib.Path(os.path.abspath(server_properties)), read_manifest(manifest)
    name_cluster(loaded_manifest.cluster_id)
    ensemble = BrokersZooKeeper(printer.warn, config, zookeeper, zookeeper_config)
    failure_message = "ZooKeeper cannot tell whether the manifest is of the last attempt"
    tree = ensemble.ask(failure_message, read_claim)
    if tree is not None and zookeeper:  # the copy of a file may name the original's ZooKeeper
        require_claim(tree, loaded_manifest)
    if backup is None and exists(beside := manifest.with_name(BACKUP_FILE)):
        backup = beside
    passwords = functools.partial(_passwords, config, ensemble, loaded_manifest, backup)
    preparation = prepare_broker(
        config, loaded_manifest, choices, passwords=passwords, dry_run=dry_run, progress=printer.progress
    )
    if tree is not None and not dry_run:
        ensemble.ask(
            "The claim still counts this broker as reverted",
            lambda session: withdraw_report(session, content_digest(loaded_manifest), preparation.broker_id),
        )
    next_step = (
        "run this command without --dry-run"
        if dry_run
        else f"prepare the other brokers and start the controllers. Then start Kafka {loaded_manifest.target} here "
        f"with `kafka-server-start.sh {shlex.quote(str(preparation.config_path))}`, "
        "and run `quorate migrate offline verify`"
    )
    printer.show(
        _document(preparation, dry_run, next_step), *_report(preparation, dry_run), f"Next: {next_step}."
    )


def _passwords(
    config: pathlib.Path,
    ensemble: BrokersZooKeeper,
    manifest: Manifest,
    backup: pathlib.Path | None,
    broker_id: int,
) -> Configs | None:
    if backup is not None:
        return passwords_in_backup(backup, manifest, broker_id)
    secrets = (
        *secrets_of(config, ensemble.warn),
        *encoder_secrets(ensemble.connection_config, ensemble.warn),
    )
    return ensemble.ask(
        "The dynamic passwords cannot be read from ZooKeeper",
        lambda session: passwords_in_zookeeper(session, manifest, broker_id, secrets),
    )


def _document(preparation: Preparation, dry_run: bool, next_step: str) -> Document:
    return {
        "broker": preparation.broker_id,
        "dry_run": dry_run,
        "directories": [
            {
                "path": work.directory.path,
                "directory_id": work.plan.directory_id,
                "replicas": len(work.directory.replicas) - len(work.plan.strays),
                "topic_ids_written": len(work.contents),
                "strays": list(work.plan.strays),
            }
            for work in preparation.directories
        ],
        "config": str(preparation.config_path),
        "config_was_edited": preparation.keeps_edited_config,
        "changes": [attrs.asdict(change) for change in preparation.config.changes],
        "notices": list(preparation.config.notices),
        "next": next_step,
    }


def _report(preparation: Preparation, dry_run: bool) -> Iterator[str | Table]:
    yield f"Broker {preparation.broker_id} " + (
        "can be prepared; nothing was written." if dry_run else "is prepared."
    )
    rows = [
        (work.directory.path, len(work.directory.replicas), len(work.contents), len(work.plan.strays))
        for work in preparation.directories
    ]
    yield Table(("DIRECTORY", "REPLICAS", "NEW TOPIC IDS", "FUTURE STRAYS"), rows)
    if preparation.keeps_edited_config:
        yield f"\n{preparation.config_path} was edited, and stays as it is. Remove it to have it written again."
    else:
        yield f"\n{'Would write' if dry_run else 'Wrote'} {preparation.config_path}:"
        changes = preparation.config.changes
        rows_of_keys = [
            (change.action, f"{change.key} to {change.new_key}" if change.new_key else change.key, change.why)
            for change in changes
        ]
        yield Table(("CHANGE", "KEY", "WHY"), rows_of_keys)
    yield "\nWhat clients and operators will notice:"
    yield from (f"  {notice}" for notice in preparation.config.notices)
    yield ""
