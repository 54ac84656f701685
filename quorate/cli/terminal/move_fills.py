"""Shows how full a reassignment plan leaves the brokers, as a table and as JSON."""

from collections.abc import Sequence
from typing import Any

from quorate.admin.text.table import Table
from quorate.admin.text.wording import percent
from quorate.cli.terminal.command import CommandSession
from quorate.cli.terminal.output import say
from quorate.procedures.replicas.fit import Fill, overflow_warnings
from quorate.procedures.replicas.fit_reading import read_capacity
from quorate.procedures.replicas.view import Move
from quorate.procedures.replicas.volumes import Space


def fill_table(fills: Sequence[Fill]) -> Table:
    rows = [(fill.broker, _percent(fill.before), _percent(fill.after)) for fill in fills]
    return Table(("BROKER", "DISK USED NOW", "AFTER THE PLAN"), rows)


def print_fills(fills: Sequence[Fill]) -> None:
    """Prints the table to stderr, for a command whose stdout has another result."""
    if fills:
        say("\n".join(fill_table(fills).lines()), err=True)


def fill_documents(fills: Sequence[Fill]) -> list[dict[str, Any]]:
    return [
        {
            "broker": fill.broker,
            "total_bytes": None if fill.before is None else fill.before.total,
            "used_bytes_before": None if fill.before is None else fill.before.used,
            "used_bytes_after": None if fill.after is None else fill.after.used,
        }
        for fill in fills
    ]


async def review_file_plan(session: CommandSession, moves: Sequence[Move]) -> list[str]:
    """Prints the fills of a reassignment file, and returns its warnings. All its moves run as one batch."""
    capacity = await read_capacity(session, moves)
    print_fills(capacity.fills(moves))
    return capacity.unknown_warnings(moves) + overflow_warnings(capacity.batch_shortfalls(moves))


def _percent(space: Space | None) -> str:
    return "unknown" if space is None else percent(space.fill)
