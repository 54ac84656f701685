"""`quorate migrate offline inspect`: scans a Kafka broker's log directories, and writes their replicas and stray
directories to an inventory file, which `convert`, `verify` or `revert` reads.
"""

import os
import pathlib
import shlex
import socket
from typing import Annotated

import typer

from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.disks.kafka_disks.inspection import check_outside, check_replaceable
from quorate.disks.kafka_disks.inventory import Inventory, write_inventory
from quorate.metadata.clock import wall_ms
from quorate.procedures.offline_migration.inspection import inspect_broker


@offline_command
def inspect(
    printer: Printer,
    server_properties: Annotated[
        pathlib.Path, typer.Argument(metavar="SERVER_PROPERTIES", help="The broker's configuration.")
    ],
    out: Annotated[pathlib.Path, typer.Option("--out", metavar="FILE", help="The inventory to write.")],
) -> None:
    """Writes the inventory of a broker's disks.

    Run it on each broker's host. It only reads the log directories. After the first start in KRaft mode the broker
    may be running, and the inventory lists its stray directories for `verify`. Before that, and for a rollback, the
    broker must be stopped.
    """
    check_replaceable(out)
    config = pathlib.Path(os.path.abspath(server_properties))
    inspection = inspect_broker(
        config, host=socket.gethostname(), now_ms=wall_ms(), progress=printer.progress
    )
    inventory = inspection.inventory
    check_outside(out, inventory)
    write_inventory(out, inventory)
    printer.warn(inspection.warnings)
    is_stopped = all(directory.fingerprint for directory in inventory.directories)
    step = ("revert" if is_stopped else "verify") if inventory.after_start else "convert"
    next_step = (
        f"inspect the other brokers, copy all inventories to one host, and give them to "
        f"`quorate migrate offline {step}`; this one is {shlex.quote(str(out))}"
    )
    directories = [
        {
            "path": directory.path,
            "replicas": None if inventory.after_start else len(directory.replicas),
            "clean_shutdown": None if inventory.after_start else directory.clean_shutdown,
            "strays": list(directory.strays),
        }
        for directory in inventory.directories
    ]
    document = {
        "broker": inventory.broker_id,
        "cluster_id": inventory.cluster_id,
        "inventory": str(out),
        "after_start": inventory.after_start,
        "directories": directories,
        "warnings": list(inspection.warnings),
        "next": next_step,
    }
    printer.show(document, *_report(inventory), f"Wrote {out}.", f"Next: {next_step}.")


def _report(inventory: Inventory) -> tuple[str | Table, ...]:
    directories = inventory.directories
    if inventory.after_start:
        strays = [f"  {directory.path}/{name}" for directory in directories for name in directory.strays]
        count = plural(len(strays), "stray directory", "stray directories")
        return (f"Broker {inventory.broker_id} has run in KRaft mode, and has {count}.", *strays)
    rows = [
        (directory.path, len(directory.replicas), "clean" if directory.clean_shutdown else "unclean")
        for directory in directories
    ]
    replicas = plural(sum(len(directory.replicas) for directory in directories), "replica")
    return f"Broker {inventory.broker_id} is stopped, and has {replicas}.", Table(
        ("DIRECTORY", "REPLICAS", "STOP"), rows
    )
