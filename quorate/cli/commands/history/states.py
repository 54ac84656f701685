"""Defines the options of the `quorate history` commands that name an earlier state."""

import pathlib
from typing import Annotated

import attrs
import typer

from quorate.cli.terminal.make_command import OptionGroup
from quorate.history.moments import Moment, parse_moment
from quorate.history.reader import LoadedState, LogReader, backup_state
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.reporting import Reporter


@attrs.frozen(kw_only=True)
class EarlierState(OptionGroup):
    """The options that name an earlier state."""

    at: Annotated[
        str | None,
        typer.Option(
            "--at",
            metavar="TIME|OFFSET",
            help="The earlier state: some time ago, such as 10m, 2h or 3d; at a time such as 09:55 or "
            "'2026-03-02 09:55', which is local unless it has a zone; or after the record at an offset.",
        ),
    ] = None
    backup: Annotated[
        pathlib.Path | None,
        typer.Option("--backup", metavar="FILE", help="The earlier state: a backup of `snapshot save`."),
    ] = None

    def parsed(self) -> Moment | pathlib.Path:
        """Returns the moment or the backup. Raises `WrongUsage` unless exactly one is given, and valid."""
        if self.at is not None and self.backup is None:
            return parse_moment("--at", self.at, wall_ms())
        if self.at is None and self.backup is not None:
            return self.backup
        raise WrongUsage(
            "Name the earlier state with either --at or --backup.",
            remedy="`quorate history show` lists the times and offsets of changes",
        )

    async def with_current(self, log: LogReader, reporter: Reporter) -> tuple[LoadedState, LoadedState]:
        """Loads the earlier state and the current one. A backup may be of another cluster."""
        earlier = self.parsed()
        if isinstance(earlier, Moment):
            return await log.earlier_and_current(earlier)
        return backup_state(earlier, reporter), await log.current()
