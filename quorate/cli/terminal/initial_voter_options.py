"""Defines the `--cluster-id` and `--initial-controllers` options of `quorate storage`, and parses and checks the
list of initial voters.
"""

from collections.abc import Sequence
from typing import Annotated

import typer

from quorate.cli.terminal.output import warn
from quorate.disks.metadata_logs.identity import controller_endpoint
from quorate.metadata.command_errors import option_value
from quorate.raft.log.initial_voters import InitialVoter, initial_voter_warnings
from quorate.server.config.node import NodeConfig

LostClusterIdOption = Annotated[
    str | None,
    typer.Option("--cluster-id", metavar="ID", help="The cluster's id, if meta.properties is lost."),
]
InitialControllersOption = Annotated[
    str | None,
    typer.Option(
        "--initial-controllers",
        "-I",
        metavar="ID@HOST:PORT:DIRECTORY_ID,…",
        help="The initial voters. Use the same list on each of them.",
    ),
]


def initial_voters(text: str | None) -> Sequence[InitialVoter]:
    if text is None:
        return []
    with option_value(
        "--initial-controllers",
        remedy="give ID@HOST:PORT:DIRECTORY_ID of each voter, comma-separated; generate the directory ids with\n"
        "`quorate storage random-uuid`",
    ):
        return [InitialVoter.parse(part) for part in text.removesuffix(",").split(",")]


def warn_about_voters(initial: Sequence[InitialVoter], node: NodeConfig) -> None:
    """Prints warnings about a valid list of initial voters to stderr."""
    warn(initial_voter_warnings(initial, node.node_id, controller_endpoint(node)))
