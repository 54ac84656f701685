"""Defines what the `quorate history` commands share: the options that name an earlier state, and the way to a log."""

import contextlib
import functools
import pathlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Annotated, Any

import attrs
import trio
import typer

from quorate.cli.terminal.command import CLUSTER_OPTIONS, command_session
from quorate.cli.terminal.make_command import OptionGroup, make_command
from quorate.cli.terminal.options import DirectoryOption
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.running_note import note_running
from quorate.history.moments import Moment, parse_moment
from quorate.history.reader import LoadedState, LogReader, backup_state
from quorate.history.stored_log import StoredLog
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.reporting import Reporter

OpenLog = Callable[[], contextlib.AbstractAsyncContextManager[LogReader]]


@attrs.frozen(kw_only=True)
class EarlierState(OptionGroup):
    """The options that name an earlier state."""

    at: Annotated[
        str | None,
        typer.Option(
            "--at",
            metavar="TIME|OFFSET",
            help="The earlier state: at a time such as 09:55 or '2026-03-02 09:55', which is local unless it has a "
            "zone, or after the record at an offset.",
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


def reading_command(function: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Makes a command of a function that takes a `Printer` and an `OpenLog`. Only that call needs a cluster."""

    @contextlib.asynccontextmanager
    async def open_log(printer: Printer, common: dict[str, Any]) -> AsyncIterator[LogReader]:
        if (directory := common.pop("directory")) is not None:
            log = StoredLog.at(directory)
            note_running(directory)
            yield LogReader(log, printer)
            return
        async with command_session(printer, common) as session:
            yield LogReader(session, printer)

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        trio.run(functools.partial(function, printer, lambda: open_log(printer, common), **arguments))

    return make_command(function, (("directory", DirectoryOption, None), *CLUSTER_OPTIONS), run, supplied=2)
