"""`quorate storage inspect`: the inventory of one of Kafka's brokers, for `recover` and `restore`."""

import os
import pathlib
import socket
from typing import Annotated

import typer

from quorate.admin.cli.make_command import offline_command
from quorate.admin.cli.output import Printer
from quorate.admin.kafka_disks.inspection import check_outside, check_replaceable
from quorate.admin.kafka_disks.inventory import write_inventory
from quorate.admin.recovery.inventories import inspect_kraft_broker, metadata_log_of
from quorate.admin.text.table import Table
from quorate.metadata.clock import wall_ms


@offline_command
def inspect_storage(
    printer: Printer,
    server_properties: Annotated[
        pathlib.Path, typer.Argument(metavar="SERVER_PROPERTIES", help="The configuration of Kafka's broker.")
    ],
    out: Annotated[pathlib.Path, typer.Option("--out", metavar="FILE", help="The inventory to write.")],
) -> None:
    """Writes the inventory of a stopped Kafka broker.

    Run it on each broker's host, and give all inventories to `storage recover` or `storage restore`. It only reads the
    log directories. The file has no passwords and no messages.
    """
    check_replaceable(out)
    config = pathlib.Path(os.path.abspath(server_properties))
    found = inspect_kraft_broker(
        config, host=socket.gethostname(), now_ms=wall_ms(), progress=printer.progress
    )
    inventory = found.inventory
    check_outside(out, inventory)
    write_inventory(out, inventory)
    printer.warn(found.warnings)
    metadata_log = metadata_log_of(inventory)
    end = f"{inventory.metadata_end}@{inventory.metadata_epoch}" if inventory.metadata_end else None
    document = {
        "broker": inventory.broker_id,
        "cluster_id": inventory.cluster_id,
        "inventory": str(out),
        "metadata_log": metadata_log,
        "metadata_log_end": end,
        "directories": [
            {"path": one.path, "replicas": len(one.replicas), "strays": list(one.strays)}
            for one in inventory.directories
        ],
    }
    printer.show(
        document,
        f"Broker {inventory.broker_id} of cluster {inventory.cluster_id} is stopped.",
        Table(
            ("DIRECTORY", "REPLICAS", "STRAYS"),
            [(one.path, len(one.replicas), len(one.strays)) for one in inventory.directories],
        ),
        f"Its metadata log, {metadata_log}, "
        + (f"ends at {end}." if end else "is missing, empty or damaged."),
        f"Wrote {out}. Keep the broker stopped until the new quorum runs.",
    )
