"""`quorate migrate offline undelete`: restores segments that retention removed after the first KRaft start."""

import os
import pathlib
from typing import Annotated

import typer

from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.offline_options import DryRunOption, ManifestOption
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.metadata.command_errors import Unhealthy
from quorate.procedures.offline_migration.formats import read_manifest
from quorate.procedures.offline_migration.repairs.undeletion import undelete_broker


@offline_command
def undelete(
    printer: Printer,
    server_properties: Annotated[
        pathlib.Path,
        typer.Argument(metavar="SERVER_PROPERTIES", help="The broker's configuration, old or new."),
    ],
    manifest: ManifestOption,
    dry_run: DryRunOption = False,
) -> None:
    """Restores segments deleted by retention after the migration.

    Run it on each broker's host if `verify` says so, within the hour for which `prepare` delays deletion. The broker
    must be stopped, and must not have been started again. Each log gets back its start offset from before
    the migration. Exit code 10 if a log cannot be fully restored.
    """
    config = pathlib.Path(os.path.abspath(server_properties))
    result = undelete_broker(config, read_manifest(manifest), dry_run=dry_run, progress=printer.progress)
    replicas = [
        {
            "path": replica.path,
            "segments": len(replica.bases),
            "start_offset": replica.start_offset,
            "missing": replica.missing,
        }
        for replica in result.replicas
    ]
    next_step = (
        "run this command without --dry-run"
        if dry_run
        else "do the same on the other brokers, and correct the retention. Then start the brokers, and verify"
    )
    count = plural(sum(len(replica.bases) for replica in result.replicas), "segment")
    table = Table(
        ("REPLICA", "SEGMENTS", "START OFFSET", "MISSING"), [tuple(replica.values()) for replica in replicas]
    )
    printer.show(
        {"broker": result.broker_id, "dry_run": dry_run, "replicas": replicas, "next": next_step},
        f"Broker {result.broker_id} {'would get' if dry_run else 'got'} {count} back.",
        *([table] if replicas else []),
        f"Next: {next_step}.",
    )
    if incomplete := [replica for replica in result.replicas if replica.missing]:
        raise Unhealthy(
            f"Messages stay missing in {plural(len(incomplete), 'replica')}.",
            where=incomplete[0].path,
            why="Kafka has deleted the files, or this replica was behind and has skipped them",
            remedy="if another broker has the partition whole, move this directory out of log.dirs, put a copy of that "
            "broker's replica in its place, and run this command again. "
            "Otherwise restore the messages from a snapshot of the disks",
        )
