"""`quorate migrate offline prepare`."""

import os
import pathlib
import shlex
from collections.abc import Iterator
from typing import Annotated, Final

import attrs
import trio
import typer

from quorate.admin.cli.errors import WrongUsage
from quorate.admin.cli.make_command import offline_command
from quorate.admin.cli.output import Document, Printer, Table
from quorate.admin.cli.parsing import one_pair_each
from quorate.admin.cli.zookeeper_option import ZooKeeperOption, check_hosts
from quorate.admin.commands.migrate.offline_options import ControllerSecurityOption
from quorate.admin.offline.formats import BACKUP_FILE, Manifest, read_manifest
from quorate.admin.offline.preparation import Preparation, prepare_broker
from quorate.admin.offline.server_properties import FIXED_KEYS, Choices
from quorate.admin.offline.way_back import read_claim, require_claim
from quorate.metadata.zookeeper.client import CannotConnect, connected
from quorate.metadata.zookeeper.interface import ConnectSettings
from quorate.metadata.zookeeper.znodes import ZooKeeperError

_CONNECT_MS: Final = 5000
_BackupOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--backup",
        metavar="FILE",
        help=f"The backup that `convert` wrote, if the broker has dynamic passwords. Default: {BACKUP_FILE} "
        "beside the manifest.",
    ),
]


@offline_command
def prepare(
    printer: Printer,
    server_properties: Annotated[
        pathlib.Path,
        typer.Argument(metavar="SERVER_PROPERTIES", help="The broker's configuration in ZooKeeper mode."),
    ],
    manifest: Annotated[
        pathlib.Path, typer.Option("--manifest", metavar="FILE", help="The manifest that `convert` wrote.")
    ],
    controller_security: ControllerSecurityOption = None,
    settings: Annotated[
        list[str] | None,
        typer.Option(
            "--set", metavar="KEY=VALUE", help="A setting of the new configuration. Can be repeated."
        ),
    ] = None,
    backup: _BackupOption = None,
    zookeeper: ZooKeeperOption = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Check and show everything; write nothing.")
    ] = False,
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
    config, decided = pathlib.Path(os.path.abspath(server_properties)), read_manifest(manifest)
    if zookeeper:
        check_hosts(zookeeper)
        trio.run(_check_claim, printer, zookeeper, decided)
    if backup is None and (beside := manifest.with_name(BACKUP_FILE)).exists():
        backup = beside
    done = prepare_broker(config, decided, choices, backup=backup, dry_run=dry_run, progress=printer.progress)
    following = (
        "run this command without --dry-run"
        if dry_run
        else f"prepare the other brokers and start the controllers. Then start Kafka {decided.target} here with "
        f"`kafka-server-start.sh {shlex.quote(str(done.config_path))}`, and run `quorate migrate offline verify`"
    )
    printer.show(_document(done, dry_run, following), *_report(done, dry_run), f"Next: {following}.")


async def _check_claim(printer: Printer, hosts: str, manifest: Manifest) -> None:
    """Everybody may read the claim. ZooKeeper is not needed after `convert`, so it may be stopped."""
    try:
        async with connected(ConnectSettings(hosts=hosts, connect_timeout_ms=_CONNECT_MS)) as session:
            tree = await read_claim(session)
    except (CannotConnect, ZooKeeperError) as error:
        printer.warn([f"ZooKeeper cannot tell whether the manifest is of the last attempt: {error}"])
    else:
        require_claim(tree, manifest)


def _document(done: Preparation, dry_run: bool, following: str) -> Document:
    return {
        "broker": done.broker_id,
        "dry_run": dry_run,
        "directories": [
            {
                "path": work.directory.path,
                "directory_id": work.plan.directory_id,
                "replicas": len(work.directory.replicas) - len(work.plan.strays),
                "topic_ids_written": len(work.contents),
                "strays": list(work.plan.strays),
            }
            for work in done.directories
        ],
        "config": str(done.config_path),
        "config_was_edited": done.keeps_edited_config,
        "changes": [attrs.asdict(change) for change in done.config.changes],
        "notices": list(done.config.notices),
        "next": following,
    }


def _report(done: Preparation, dry_run: bool) -> Iterator[str | Table]:
    yield f"Broker {done.broker_id} " + (
        "can be prepared; nothing was written." if dry_run else "is prepared."
    )
    rows = [
        (work.directory.path, len(work.directory.replicas), len(work.contents), len(work.plan.strays))
        for work in done.directories
    ]
    yield Table(("DIRECTORY", "REPLICAS", "NEW TOPIC IDS", "FUTURE STRAYS"), rows)
    if done.keeps_edited_config:
        yield f"\n{done.config_path} was edited, and stays as it is. Remove it to have it written again."
    else:
        yield f"\n{'Would write' if dry_run else 'Wrote'} {done.config_path}:"
        changes = done.config.changes
        rows_of_keys = [
            (one.action, f"{one.key} to {one.new_key}" if one.new_key else one.key, one.why)
            for one in changes
        ]
        yield Table(("CHANGE", "KEY", "WHY"), rows_of_keys)
    yield "\nWhat clients and operators will notice:"
    yield from (f"  {notice}" for notice in done.config.notices)
    yield ""
