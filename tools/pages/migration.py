"""Generates the marked part of docs/migration.md. The rest of that page is written by hand."""

import re
from collections.abc import Iterator

from quorate.controller.migration.status import WHAT_TO_DO
from tools.pages import ROOT

PAGE = ROOT / "docs" / "migration.md"
_BEGIN = "<!-- what to do: made by python -m tools.pages migration -->"
_END = "<!-- end -->"


def states() -> Iterator[str]:
    """Yields the table of the states in which the operator must act."""
    yield "| state | what to do |"
    yield "|---|---|"
    for state, advice in WHAT_TO_DO.items():
        if not advice.startswith("Nothing:"):
            yield f"| `{state}` | {advice} |"


def page() -> str:
    """Returns the page with its generated part up to date."""
    text = PAGE.read_text()
    old_parts = re.findall(f"{re.escape(_BEGIN)}.*?{_END}", text, re.DOTALL)
    if len(old_parts) != 1:
        raise LookupError(f"{PAGE} must have one table of states, but has {len(old_parts)}")
    return text.replace(old_parts[0], "\n".join((_BEGIN, *states(), _END)))
