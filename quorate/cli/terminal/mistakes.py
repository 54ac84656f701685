"""Refuses what a command recognizes as a mistake, unless `--as-typed` is given.

Controllers accept a quota for the user `User:alice`, or a broker config that no broker reads, as Kafka's do. Such a
write has no effect, so the command must not succeed. It can only guess what was meant, so the caller can overrule it.

A removal is never refused for its names, because that is how a stored mistake is corrected.
"""

from collections.abc import Iterable
from typing import Annotated, Final

import typer

from quorate.cli.terminal.output import warn
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.printable import Lines

AsTypedOption = Annotated[
    bool, typer.Option("--as-typed", help="Only warn of what seems to be a mistake, instead of failing.")
]

_MAX_LISTED: Final = 20


def refuse_mistakes(
    what: str,
    mistakes: Iterable[str],
    *,
    as_typed: bool,
    remedy: str = "correct it, or add --as-typed if it is intended",
    kind: ErrorKind = ErrorKind.USAGE,
) -> None:
    """Fails if there are mistakes, or with `as_typed` warns of them. Each names the likely meaning."""
    listed = list(dict.fromkeys(mistakes))
    if len(listed) > _MAX_LISTED:
        listed[_MAX_LISTED:] = [f"and {len(listed) - _MAX_LISTED:,} more"]
    if listed and not as_typed:
        raise ExplainedError(what, why=Lines.of(*listed), remedy=remedy, kind=kind)
    warn(listed)
