"""`quorate zookeeper import`: converts an Apache ZooKeeper server's snapshot and transaction logs into the data
directory of a Quorate ZooKeeper server.
"""

import pathlib
from functools import partial
from typing import Annotated

import typer

from quorate.admin.text.wording import plural
from quorate.cli.commands.zookeeper.start import OverridesOption, overrides
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.storage.apache_directory import VERSION_2, has_apache_data, read_apache_directory
from quorate.ensemble.storage.conversion import import_tree
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.files import RealFiles


@offline_command
def import_(
    printer: Printer,
    zoo_cfg: Annotated[
        pathlib.Path | None, typer.Argument(metavar="[ZOO_CFG]", help="The zoo.cfg of the member to start.")
    ] = None,
    properties: OverridesOption = None,
    directory: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--directory",
            "-d",
            metavar="DIRECTORY",
            help="Without ZOO_CFG: the standalone server's data directory to import into.",
        ),
    ] = None,
    source: Annotated[
        pathlib.Path | None,
        typer.Option("--from", metavar="DIRECTORY", help="The source dataDir, if not the member's."),
    ] = None,
    logs: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--logs-from",
            metavar="DIRECTORY",
            help="The source dataLogDir, if not the member's.",
        ),
    ] = None,
    without_logs: Annotated[
        bool, typer.Option("--without-logs", help="Read only the snapshot. Later writes are lost.")
    ] = False,
) -> None:
    """Imports an Apache ZooKeeper data directory.

    Stop all Apache ZooKeeper servers, and run this on the one with the highest zxid. The other members start empty.
    It reads releases 3.4 to 3.9, keeps data, stats and ACLs, and does not change the original files.
    """
    if without_logs and logs is not None:
        raise WrongUsage("--logs-from cannot be combined with --without-logs.")
    config = _config(zoo_cfg, properties or [], directory)
    snapshots = _version_2(source or config.data_dir or config.directory)
    logs = None if without_logs else _version_2(logs or source or config.directory)
    imported = import_tree(config, partial(read_apache_directory, RealFiles(), snapshots, logs))
    state = imported.state
    document = {
        "directory": str(config.directory),
        "snapshot": imported.snapshot,
        "replayed": imported.replayed,
        "zxid": f"{state.last_zxid:#x}",
        "znodes": len(state.tree),
        "sessions": len(state.sessions),
        "notes": list(imported.notes),
    }
    lines = (
        f"Imported {plural(len(state.tree), 'znode')} at zxid {state.last_zxid:#x} into {config.directory}.",
        f"Read {imported.snapshot or 'no snapshot'} and {plural(imported.replayed, 'transaction')}.",
        *(f"Note: {note}" for note in imported.notes),
        "Sessions cannot be resumed. They expire after the start, with their ephemeral znodes.",
    )
    printer.show(document, *lines)


def _config(
    zoo_cfg: pathlib.Path | None, properties: list[str], directory: pathlib.Path | None
) -> MemberConfig:
    if zoo_cfg is not None and directory is None:
        return read_zoo_cfg(zoo_cfg, overrides(properties))[0]
    if directory is not None and zoo_cfg is None and not properties:
        return MemberConfig(directory=directory)
    raise WrongUsage(
        "Give either ZOO_CFG, with any -D, or --directory.",
        remedy="Name the destination with the zoo.cfg or --directory that `quorate zookeeper start` will use.",
    )


def _version_2(directory: pathlib.Path) -> pathlib.Path:
    """Returns the folder with Apache ZooKeeper's files: this one, which may be a renamed copy, or its version-2/."""
    return directory if has_apache_data(RealFiles(), directory) else directory / VERSION_2
