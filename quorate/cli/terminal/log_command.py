"""Provides `@log_command`, which gives a command the batches of a data directory or of a running cluster.

    @app.command("tail")
    @log_command
    async def tail(printer: Printer, source: LogSource, lines: ... = 10) -> None:

The command gets --directory besides the options of a cluster. --directory takes precedence, because QUORATE_BOOTSTRAP
may be set in every shell.
"""

import pathlib
from collections.abc import Awaitable, Callable
from typing import Any, Concatenate

import trio

from quorate.cli.terminal.command import CLUSTER_OPTIONS, command_session
from quorate.cli.terminal.make_command import make_command
from quorate.cli.terminal.options import DirectoryOption
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.running_note import note_running
from quorate.disks.metadata_logs.backup_file import is_backup
from quorate.disks.metadata_logs.log_source import ClusterSource, DirectorySource, LogSource
from quorate.procedures.backups.log_source import BackupSource


def log_command[**P](
    function: Callable[Concatenate[Printer, LogSource, P], Awaitable[None]],
) -> Callable[..., None]:
    """Turns an async function that reads a log, from a directory or a cluster, into a command."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        directory = common.pop("directory")

        async def main() -> None:
            if directory is not None:
                await function(printer, _directory_source(printer, directory), **arguments)  # type: ignore[call-arg]
                return
            async with command_session(printer, common) as session:
                await function(printer, ClusterSource(session), **arguments)  # type: ignore[call-arg]  # as in cluster_command

        trio.run(main)

    return make_command(function, (("directory", DirectoryOption, None), *CLUSTER_OPTIONS), run, supplied=2)


def _directory_source(printer: Printer, path: pathlib.Path) -> LogSource:
    """Opens the log of a directory or a file, and prints a note if its node is running."""
    if is_backup(path):
        return BackupSource(path)
    source = DirectorySource(path, printer.warn)
    note_running(path)
    return source
