"""`quorate storage import-kraft` and `export-kraft`: convert metadata directories from and to Apache Kafka."""

import pathlib
import random
from typing import Annotated

import typer

from quorate.admin.text.parsing import is_digits
from quorate.cli.terminal.initial_voter_options import (
    InitialControllersOption,
    initial_voters,
    warn_about_voters,
)
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.node_files import load_controller
from quorate.cli.terminal.options import AcceptOption
from quorate.cli.terminal.output import Printer
from quorate.disks.metadata_logs import kraft_export, kraft_import
from quorate.disks.metadata_logs.identity import controller_endpoint
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.java_values import MAX_INT
from quorate.metadata.ids import NodeId
from quorate.procedures.mixed_quorum.import_check import check_import
from quorate.procedures.mixed_quorum.kafka_files import read_kafka_file

_DynamicOption = Annotated[
    str | None,
    typer.Option(
        "--dynamic",
        metavar="ID@HOST:PORT:DIRECTORY_ID,…",
        help="The controllers of a dynamic quorum, whose voters are in the log (kraft.version 1).",
    ),
]
_MinIsrOption = Annotated[
    int | None,
    typer.Option(
        "--min-insync-replicas",
        metavar="N",
        min=1,
        max=MAX_INT,
        help="The brokers' min.insync.replicas, if the cluster stores none. Use the same for every controller.",
    ),
]


@offline_command
def import_kraft_storage(
    printer: Printer,
    directories: Annotated[
        list[pathlib.Path],
        typer.Argument(metavar="DIRECTORY…", help="The metadata.log.dir of each stopped Kafka controller."),
    ],
    config: Annotated[
        pathlib.Path,
        typer.Option(
            "--config", metavar="CONFIG", help="The configuration of a controller of the new quorum."
        ),
    ],
    initial_controllers: InitialControllersOption = None,
    kafka_config: Annotated[
        list[pathlib.Path] | None,
        typer.Option(
            "--kafka-config",
            metavar="FILE",
            help="A Kafka controller's configuration, to compare with. Repeatable.",
        ),
    ] = None,
    accept: AcceptOption = None,
) -> None:
    """Imports an Apache Kafka metadata directory.

    Creates a controller's metadata directory from the newest of the given logs: the one with the highest last epoch,
    and among those the longest. Cluster id, offsets, epochs and topic ids are kept, so brokers keep their data. Run it
    once for each new voter, with the same directories and the same --initial-controllers; without it the new quorum
    has one voter. See docs/import-export-kraft.md.
    """
    node, initial = load_controller(config), initial_voters(initial_controllers)
    kafka_files = [read_kafka_file(path) for path in kafka_config or ()]
    with printer.progress("Reading"):
        source = kraft_import.read_source(directories)
    source.check_majority()
    findings = check_import(node, kafka_files, source.image, accept or ())
    result = kraft_import.import_kraft(
        source,
        directory=node.metadata_log_dir,
        node_id=node.node_id,
        listener=node.controller_listener_names[0],
        endpoint=controller_endpoint(node),
        initial=initial,
        rng=random.SystemRandom(),
    )
    printer.warn(map(str, findings))
    warn_about_voters(initial, node)
    printer.show(kraft_import.document(result), *kraft_import.lines(result))


@offline_command
def export_kraft_storage(
    printer: Printer,
    directory: Annotated[
        pathlib.Path,
        typer.Argument(metavar="DIRECTORY", help="The metadata.log.dir of a stopped controller."),
    ],
    into: Annotated[
        pathlib.Path,
        typer.Option("--into", metavar="DIRECTORY", help="Directory to create; must be missing or empty."),
    ],
    node_id: Annotated[
        int, typer.Option("--node-id", metavar="ID", min=0, help="node.id of the Apache Kafka controller.")
    ],
    dynamic: _DynamicOption = None,
    static: Annotated[
        str | None,
        typer.Option(
            "--static",
            metavar="ID,…",
            help="The controller ids of a static quorum, as in controller.quorum.voters (kraft.version 0).",
        ),
    ] = None,
    listener: Annotated[
        str, typer.Option("--listener", metavar="NAME", help="The controllers' listener name, for --dynamic.")
    ] = "CONTROLLER",
    min_isr: _MinIsrOption = None,
) -> None:
    """Exports a metadata directory for Apache Kafka.

    Use the controller's directory with the highest last epoch, then the highest offset (`quorate storage info`). Run it
    once for each Kafka controller, with the same DIRECTORY.
    """
    if (dynamic is None) is (static is None):
        raise WrongUsage(
            "Exactly one of --dynamic and --static is required.",
            remedy="give one of --dynamic and --static",
        )
    rng, id = random.SystemRandom(), NodeId(node_id)
    if dynamic is not None:
        result = kraft_export.export_dynamic(
            directory,
            into,
            node_id=id,
            listener=listener,
            initial=initial_voters(dynamic),
            rng=rng,
            min_isr=min_isr,
        )
    else:
        result = kraft_export.export_static(
            directory, into, node_id=id, voter_ids=_ids(static or ""), rng=rng, min_isr=min_isr
        )
    printer.show(kraft_export.document(result), *kraft_export.lines(result))


def _ids(text: str) -> list[NodeId]:
    parts = [part.strip() for part in text.split(",")]
    if not all(is_digits(part) for part in parts) or len(set(parts)) != len(parts):
        raise WrongUsage(
            "Invalid --static.",
            why=f"{text!r} is not a list of different ids",
            remedy="give the ids of all Kafka controllers, comma-separated",
        )
    return [NodeId(int(part)) for part in parts]
