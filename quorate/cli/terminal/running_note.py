"""Tells the user when a command reads the data directory of a running node."""

import pathlib

from quorate.cli.terminal.output import announce
from quorate.disks.metadata_logs.offline_log import running_on


def note_running(*paths: pathlib.Path) -> None:
    """Prints a note to stderr for each path whose node is running."""
    for path in paths:
        process = running_on(path)
        if process:
            announce(
                f"note: process {process} is using {path}; its log is read up to the last complete batch"
            )
