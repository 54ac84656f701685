"""Defines the reassignment options, such as the throttle, batch size and state file, that `brokers drain`,
`partitions rebalance` and `topics alter --replication-factor` share.
"""

import pathlib
from typing import Annotated

import attrs
import typer

from quorate.cli.terminal.make_command import OptionGroup

PlanOnly = Annotated[bool, typer.Option("--dry-run", help="Show the plan, and change nothing.")]
ThrottleOption = Annotated[
    int | None,
    typer.Option(
        "--throttle",
        metavar="BYTES",
        min=1,
        max=2**63 - 1,
        help="Bytes per second that each broker may copy.",
    ),
]


@attrs.frozen(kw_only=True)
class MoveOptions(OptionGroup):
    """The options of every command that moves replicas in batches."""

    to: Annotated[
        str | None,
        typer.Option("--to", metavar="ID,ID", help="Destination brokers. Default: all eligible brokers."),
    ] = None
    throttle: ThrottleOption = None
    batch_size: Annotated[
        int, typer.Option("--batch-size", metavar="N", min=1, max=500, help="Partitions to move at a time.")
    ] = 50
    disable_rack_aware: Annotated[
        bool, typer.Option("--disable-rack-aware", help="Ignore the brokers' racks.")
    ] = False
    additional: Annotated[
        bool, typer.Option("--additional", help="Continue even if other partitions are being reassigned.")
    ] = False
    allow_rejected_configs: Annotated[
        bool,
        typer.Option(
            "--allow-rejected-configs",
            help="Move replicas even to a broker that has rejected its dynamic configs.",
        ),
    ] = False
    allow_full_disks: Annotated[
        bool,
        typer.Option("--allow-full-disks", help="Move replicas even if less than 5 % of a disk stays free."),
    ] = False
    state_file: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--state-file",
            metavar="FILE",
            help="Saves the state needed to resume or cancel. Default: a file in the working directory.",
        ),
    ] = None
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel an interrupted move, and remove its throttle.")
    ] = False
