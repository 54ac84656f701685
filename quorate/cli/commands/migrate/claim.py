"""The option `--replace CLAIM` of `migrate plan`, `rehearse` and `run`.

A claim records in ZooKeeper which migration attempt controls the cluster. The option takes over an earlier one.
"""

import uuid
from typing import Annotated

import typer

from quorate.metadata.command_errors import option_value
from quorate.metadata.ids import uuid_from_text

ReplaceOption = Annotated[
    str | None,
    typer.Option(
        "--replace",
        metavar="CLAIM",
        help="Take over an earlier attempt's claim in ZooKeeper. "
        "`migrate status` and `plan` show its name and what is lost.",
    ),
]


def parse_claim(text: str | None) -> uuid.UUID | None:
    """Parses --replace.

    Raises:
        WrongUsage
    """
    with option_value("--replace", remedy="`quorate migrate status` shows the name"):
        return None if text is None else uuid_from_text(text)
