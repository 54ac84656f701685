"""Prints what a command would destroy: the full list for `--dry-run`, or the data-loss warnings before a real run.

A failure to read the impact never stops a real run: a principal may be allowed to delete what it may not describe.
"""

from collections.abc import Awaitable, Callable
from typing import Annotated

import typer

from quorate.admin.client.impact import Impact
from quorate.admin.client.results import check_items
from quorate.cli.terminal.command import CommandSession
from quorate.cli.terminal.output import Printer
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.explained import ExplainedError
from quorate.metadata.printable import concatenated

DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show what this would destroy; change nothing.")
]


async def show_impact(
    session: CommandSession, read: Callable[[], Awaitable[Impact]], *, dry_run: bool = False
) -> Impact | None:
    """Prints the impact in a dry run, and otherwise only its warnings. Returns None if it cannot be read."""
    if dry_run:
        impact = await read()
        show_dry_run(session.printer, impact)
        return impact
    # A cluster that is down fails the command here, after one timeout instead of two.
    await session.client.call_any(API_VERSIONS, session.timeout_ms)
    try:
        impact = await read()
    except ExplainedError as error:
        session.printer.warn([concatenated("could not read what this destroys: ", str(error))])
        return None
    session.printer.warn(impact.warnings)
    return impact


def show_dry_run(printer: Printer, impact: Impact) -> None:
    """Prints the result of a dry run, and fails if an item is missing or protected."""
    printer.warn(impact.warnings)
    printer.show(
        {
            "dry_run": True,
            "would": [*impact.targets],
            "warnings": [*impact.warnings],
            "missing": [error.item for error in impact.missing],
            **(
                {"refused": {error.item: error.message for error in impact.refused}} if impact.refused else {}
            ),
        },
        *(f"Would {target}." for target in impact.targets),
        "Nothing was changed." if impact.targets or impact.refused else "There is nothing to change.",
    )
    errors = [*impact.refused, *impact.missing]
    check_items("accepted" if impact.refused else "found", errors, len(impact.targets) + len(errors))
