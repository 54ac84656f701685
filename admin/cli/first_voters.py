"""Options of several `quorate storage` commands: the cluster id and the initial voters."""

from collections.abc import Sequence
from typing import Annotated

import typer

from quorate.admin.cli.errors import option_value
from quorate.admin.cli.output import warn
from quorate.metadata.ids import Endpoint, uuid_from_text
from quorate.metadata.raft.log.initial_voters import InitialVoter, initial_voter_warnings
from quorate.metadata.server.config.node import NodeConfig

InitialControllersOption = Annotated[
    str | None,
    typer.Option(
        "--initial-controllers",
        "-I",
        metavar="ID@HOST:PORT:DIRECTORY_ID,…",
        help="The initial voters. Use the same list on each of them.",
    ),
]


def check_cluster_id(text: str) -> None:
    with option_value(
        "--cluster-id", remedy="generate one with `quorate storage random-uuid`, and use it for every node"
    ):
        uuid_from_text(text)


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
    """Warns on stderr about an accepted list."""
    warn(initial_voter_warnings(initial, node.node_id, controller_endpoint(node)))


def controller_endpoint(node: NodeConfig) -> Endpoint | None:
    """This controller's advertised endpoint on the first controller listener."""
    first = node.controller_listener_names[0]
    return next((one for one in node.advertised_listeners if one.name == first), None)
