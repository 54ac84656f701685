"""The options, the summary and the exit code of `quorate cluster report`."""

import contextlib
import io
import pathlib
import sys
from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Final
lazy import importlib.metadata
lazy import platform
lazy import textwrap

import trio
import typer

from quorate.admin.text.table import Table
from quorate.admin.text.wording import printable
from quorate.cli.terminal import connection
from quorate.cli.terminal.command import CLUSTER_OPTIONS, CommandSession, command_session
from quorate.cli.terminal.make_command import make_command
from quorate.cli.terminal.output import Printer, announce
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.network.sides import Side
lazy from quorate.cli.commands.cluster.bug_report.archive import Archive, check_can_create, create
lazy from quorate.cli.commands.cluster.bug_report.collection import Collector
lazy from quorate.cli.commands.cluster.bug_report.parts import Part, State

_TIMEOUTS_PER_REPORT: Final = 10
_MIN_LIMIT_S: Final = 60.0
"""With a short --timeout, the commands still need time to start."""
_SETTINGS_OPTIONS: Final = ("--command-config", *(side.option for side in Side))
_WIDTH: Final = 79
_GAPS_SHOWN: Final = 3
_NOTICE: Final = (
    "The report has no passwords, keys or tokens. It does have names and addresses, such as those of hosts, files, "
    "topics and users. Read it before you share it."
)


async def _report(
    printer: Printer,
    common: dict[str, Any],
    file: Annotated[pathlib.Path, typer.Argument(metavar="FILE", help="The ZIP file to create.")],
) -> None:
    """Writes an archive to attach to a bug report.

    It has the versions, and the JSON of the commands that show the health, the quorum, the features, the brokers, the
    configs and the last hour's changes. It has no secrets, but it has names and addresses.

    It also works on a broken cluster, and lists what it could not read. Each command gets --timeout, and all together
    get ten times that, but at least a minute. An existing file is never overwritten.

    Exit code 0 if the report was written, even if it is incomplete, and 1 if it has only errors.
    """
    check_can_create(file)
    options = _connection_options(common)
    session, settings_warnings = await _check_settings(printer, common)
    if file.suffix.lower() != ".zip":
        printer.warn(["the report is a ZIP file, but its name does not end with .zip"])
    limit_s = max(_MIN_LIMIT_S, _TIMEOUTS_PER_REPORT * session.timeout_ms / 1000)
    if printer.is_text:
        announce(f"Reading the cluster, for at most {limit_s:g} s.")
    archive, time_ms = Archive(), wall_ms()
    collector = Collector(
        archive=archive,
        options=options,
        side_options=_side_options(options, session),
        settings_warnings=settings_warnings,
        limit_s=limit_s,
    )
    parts = await collector.collect()
    index = {
        "complete": all(part.state is State.COMPLETE for part in parts),
        "notice": _NOTICE,
        "time_ms": time_ms,
        "versions": {
            "quorate": importlib.metadata.version("quorate"),
            "python": platform.python_version(),
            "system": platform.platform(),
            "nodes": collector.releases,
        },
        "parts": [part.document() for part in parts],
    }
    content = archive.finish(index)
    create(file, content)
    printer.show({"file": str(file), "bytes": len(content), **index}, *_lines(file, len(content), parts))
    if not any(part.has_result for part in parts):
        raise Refused(
            "The report has only errors.", remedy="check the address and the client settings, and try again"
        )


def _connection_options(common: dict[str, Any]) -> dict[str, str]:
    """Returns the options that give another command the same cluster and settings."""
    files = {option: common[connection.parameter_of(option)] for option in _SETTINGS_OPTIONS}
    for option, file in files.items():
        if file is not None and (file.is_fifo() or file.is_char_device()):
            raise WrongUsage(
                f"Invalid {option}.",
                why="each command of the report reads it, and a pipe can be read only once",
                remedy="name a regular file, or use a profile",
            )
    target = connection.target_of(common)
    values = {"--bootstrap": target.bootstrap, "--profile": target.profile, "--timeout": common["timeout"]}
    return {option: str(value) for option, value in (values | files).items() if value is not None}


def _side_options(options: dict[str, str], session: CommandSession) -> dict[Side, dict[str, str]]:
    """Returns the options for an address of each side, unless they would give it the other side's credentials."""
    by_side = {}
    for side in Side:
        if file := options.get(side.option):
            by_side[side] = options | {"--command-config": file}
        elif not session.has_own_settings(side):
            by_side[side] = options
    return by_side


async def _check_settings(printer: Printer, common: dict[str, Any]) -> tuple[CommandSession, set[str]]:
    """Returns a closed session with the client's settings, and the warnings about these, which it also prints.

    Invalid settings fail here, so that their error, which may quote them, gets into no report.
    """
    warnings = io.StringIO()
    try:
        with contextlib.redirect_stderr(warnings):
            async with command_session(printer, common) as session:
                return session, set(warnings.getvalue().splitlines())
    finally:
        sys.stderr.write(warnings.getvalue())


def _lines(file: pathlib.Path, size: int, parts: Sequence[Part]) -> Iterator[str | Table]:
    yield Table(("PART", "STATE"), [(part.query.name, part.state) for part in parts])
    yield ""
    incomplete = [part for part in parts if part.state is not State.COMPLETE]
    if incomplete:
        yield from _gap_lines(incomplete)
        yield ""
    yield f"Wrote {file} ({size:,} bytes)."
    if incomplete:
        yield f"The report is incomplete: {len(incomplete)} of its {len(parts)} parts could not be read in full."
    yield from _wrapped(_NOTICE)


def _gap_lines(parts: Sequence[Part]) -> Iterator[str]:
    """Says what the parts lack. Those with the same reasons share one entry."""
    yield "Could not read in full:"
    for gaps in dict.fromkeys(part.gaps for part in parts):
        names = ", ".join(part.query.name for part in parts if part.gaps == gaps)
        yield from _wrapped(names, initial_indent="  ", subsequent_indent="  ")
        for gap in gaps[:_GAPS_SHOWN]:
            yield from _wrapped(gap, initial_indent="    - ", subsequent_indent="      ", max_lines=4)
        if gaps[_GAPS_SHOWN:]:
            yield "    - and more, which report.json in the archive lists"


def _wrapped(text: str, **layout: Any) -> list[str]:
    line = printable(" ".join(text.split()))
    return textwrap.wrap(line, _WIDTH, break_on_hyphens=False, break_long_words=False, **layout)


def _run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
    trio.run(_report, printer, common, arguments["file"])


write_report: Final = make_command(_report, CLUSTER_OPTIONS, _run, supplied=2)
