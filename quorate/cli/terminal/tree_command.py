"""Provides `@tree_command`, which loads Kafka's znodes for a command, from --dump FILE or from --zookeeper
HOST:PORT,…/CHROOT.

    @tree_command
    def plan(printer: Printer, tree: LoadedTree, ...) -> None:

--zookeeper-config FILE has the credentials and secrets.
"""

import pathlib
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Concatenate, Final

import trio
import typer

from quorate.admin.client.zookeeper_settings import check_hosts, load_zookeeper_settings
from quorate.admin.client.zookeeper_trees import (
    LoadedTree,
    encoder_secrets,
    load_dumped_tree,
    load_live_tree,
)
from quorate.cli.terminal.make_command import make_command
from quorate.cli.terminal.options import OutputOption, TimeoutOption
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.metadata.command_errors import WrongUsage

DumpOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--dump",
        metavar="FILE",
        help="A file written by `quorate zookeeper dump`, plain or compressed (.gz).",
    ),
]
ZooKeeperConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--zookeeper-config",
        metavar="FILE",
        help="File with Kafka's zookeeper.* keys and password.encoder.secret, such as a broker's configuration.",
    ),
]
TREE_OPTIONS: Final[tuple[tuple[str, Any, Any], ...]] = (
    ("dump", DumpOption, None),
    ("zookeeper", ZooKeeperOption, None),
    ("zookeeper_config", ZooKeeperConfigOption, None),
)
_OFFLINE_OPTIONS: Final[tuple[tuple[str, Any, Any], ...]] = (
    *TREE_OPTIONS,
    ("output", OutputOption, OutputFormat.TABLE),
    ("timeout", TimeoutOption, None),
)


def tree_command[**P](function: Callable[Concatenate[Printer, LoadedTree, P], None]) -> Callable[..., None]:
    """Turns a function that only reads a znode tree into a command."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        tree = trio.run(load_tree_from_options, printer, common)
        function(printer, tree, **arguments)  # type: ignore[call-arg]  # as in cluster_command

    return make_command(function, _OFFLINE_OPTIONS, run, supplied=2)


async def load_tree_from_options(printer: Printer, common: Mapping[str, Any]) -> LoadedTree:
    """Loads the znode tree that the options name. --dump wins, since QUORATE_ZOOKEEPER may be set in every shell.

    Raises:
        WrongUsage: no tree was given.
        Refused: the tree has no Kafka metadata.
        InvalidSettings: the settings file is invalid.
    """
    secrets = encoder_secrets(common["zookeeper_config"], printer.warn)
    if common["dump"] is not None:
        return load_dumped_tree(common["dump"], secrets)
    hosts = common["zookeeper"]
    if not hosts:
        raise WrongUsage(
            "No ZooKeeper tree given.",
            remedy="add --zookeeper HOST:PORT, or --dump FILE of an earlier `quorate zookeeper dump`",
        )
    check_hosts(hosts)
    settings = load_zookeeper_settings(
        hosts, common["zookeeper_config"], common["timeout"], warn=printer.warn
    )
    return await load_live_tree(settings, secrets, printer)
