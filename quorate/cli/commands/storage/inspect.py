"""`quorate storage inspect`: writes an inventory file that lists the replicas on a stopped Kafka broker's disks.
`storage recover` and `storage restore` read it when they rebuild a lost quorum.
"""

import contextlib
import os
import pathlib
import socket
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Annotated, Final

import typer

from quorate.admin.text.table import Table
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer, announce
from quorate.disks.kafka_disks.inspection import check_outside, check_replaceable
from quorate.disks.kafka_disks.inventory import write_inventory
from quorate.metadata.clock import wall_ms
from quorate.procedures.recovery.inventories import inspect_kraft_broker, metadata_log_of

_LINE_EVERY_MS: Final = 10_000
_StayedUpOption = Annotated[
    bool,
    typer.Option(
        "--host-stayed-up",
        help="Read only the ends of the logs. "
        "Safe only if the broker was killed on this host and its disks stayed mounted.",
    ),
]


@offline_command
def inspect_storage(
    printer: Printer,
    server_properties: Annotated[
        pathlib.Path, typer.Argument(metavar="SERVER_PROPERTIES", help="The Kafka broker's configuration.")
    ],
    out: Annotated[pathlib.Path, typer.Option("--out", metavar="FILE", help="The inventory to write.")],
    host_stayed_up: _StayedUpOption = False,
) -> None:
    """Writes the inventory of a stopped Kafka broker.

    Run it on each broker's host, and give all inventories to `storage recover` or `storage restore`. It only reads the
    log directories. The file has no passwords and no messages. After an unclean stop it checks each partition's
    unflushed segments, as Kafka will, because a power loss can leave holes in them.
    """
    check_replaceable(out)
    config = pathlib.Path(os.path.abspath(server_properties))
    booted_ms = wall_ms() - time.monotonic_ns() // 1_000_000
    inspection = inspect_kraft_broker(
        config,
        host=socket.gethostname(),
        now_ms=wall_ms(),
        progress=partial(_progress, printer),
        up_since_ms=booted_ms if host_stayed_up else None,
    )
    inventory = inspection.inventory
    check_outside(out, inventory)
    write_inventory(out, inventory)
    printer.warn(inspection.warnings)
    metadata_log = metadata_log_of(inventory)
    end = f"{inventory.metadata_end}@{inventory.metadata_epoch}" if inventory.metadata_end else None
    document = {
        "broker": inventory.broker_id,
        "cluster_id": inventory.cluster_id,
        "inventory": str(out),
        "metadata_log": metadata_log,
        "metadata_log_end": end,
        "directories": [
            {"path": directory.path, "replicas": len(directory.replicas), "strays": list(directory.strays)}
            for directory in inventory.directories
        ],
    }
    printer.show(
        document,
        f"Broker {inventory.broker_id} of cluster {inventory.cluster_id} is stopped.",
        Table(
            ("DIRECTORY", "REPLICAS", "STRAYS"),
            [
                (directory.path, len(directory.replicas), len(directory.strays))
                for directory in inventory.directories
            ],
        ),
        f"Its metadata log, {metadata_log}, "
        + (f"ends at {end}." if end else "is missing, empty or damaged."),
        f"Wrote {out}. Keep the broker stopped until the new quorum runs.",
    )


@contextlib.contextmanager
def _progress(printer: Printer, title: str, total: int) -> Iterator[Callable[[int], None]]:
    """Shows a progress bar, or periodic lines if stderr is not a terminal, as behind ssh or kubectl.

    The cluster is down meanwhile, so the operator needs to see progress.
    """
    began_ms = printed_ms = wall_ms()

    def print_line(completed: int) -> None:
        nonlocal printed_ms
        if (time_ms := wall_ms()) >= printed_ms + _LINE_EVERY_MS:
            printed_ms = time_ms
            announce(f"{title}: {completed:,} of {total:,} replicas after {(time_ms - began_ms) // 1000:,} s")

    with printer.progress(title, total) as advance_bar:
        yield advance_bar if sys.stderr.isatty() else print_line
