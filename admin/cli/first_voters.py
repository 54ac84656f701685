"""Options of several `quorate storage` commands: the cluster id and the initial voters."""

import re
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from quorate.admin.cli.output import warn
from quorate.admin.errors import WrongUsage, option_value
from quorate.metadata.ids import Endpoint, is_uuid_text, parse_cluster_id
from quorate.metadata.raft.log.initial_voters import InitialVoter, initial_voter_warnings
from quorate.metadata.server.config.node import NodeConfig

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


_OPTION: Final = re.compile(r"-[A-Za-z]|--[a-z][a-z-]+(=.*)?")


def check_cluster_id(text: str) -> None:
    """Accepts any text that is no mistake of the command line."""
    if is_uuid_text(text):
        return
    if _OPTION.fullmatch(text) or text.startswith("="):
        raise WrongUsage(
            "Invalid --cluster-id.",
            why=f"{text!r} is a part of an option, not a cluster id",
            remedy="write --cluster-id ID; if the id comes from a variable, check that it is set",
        )
    with option_value(
        "--cluster-id", remedy="generate one with `quorate storage random-uuid`, and use it for every node"
    ):
        parse_cluster_id(text)
    warn([f"the cluster id {text!r} does not have the form of a UUID; every node needs exactly this text"])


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
