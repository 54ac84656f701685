"""Generates the marked parts of docs/migration.md. The rest of that page is written by hand."""

import itertools
import re
from collections.abc import Iterator

from quorate.controller.migration.states import DriverState
from quorate.controller.migration.status import WHAT_TO_DO
from tools.pages import ROOT

PAGE = ROOT / "docs" / "migration.md"
S = DriverState
MIGRATION = (
    S.INACTIVE,
    S.WAIT_FOR_CONTROLLER_QUORUM,
    S.WAIT_FOR_BROKERS,
    S.WAIT_FOR_ORDER,
    S.CHECK_TREE,
    S.BECOME_CONTROLLER,
    S.ZK_MIGRATION,
    S.SYNC_KRAFT_TO_ZK,
    S.DUAL_WRITE,
    S.FINISHED,
)
ROLLBACK = (S.DUAL_WRITE, S.ROLLBACK_WAIT_FOR_BROKERS, S.ROLLBACK_HAND_BACK, S.ROLLED_BACK)
NORMAL_TRANSITIONS = (*itertools.pairwise(MIGRATION), *itertools.pairwise(ROLLBACK))


def states() -> Iterator[str]:
    """What to do in each state."""
    yield "| state | what to do |"
    yield "|---|---|"
    for state, words in WHAT_TO_DO.items():
        yield f"| `{state}` | {words} |"


def diagram() -> Iterator[str]:
    """The states of a migration and of a rollback without failures."""
    yield "```mermaid"
    yield "stateDiagram-v2"
    yield f"    [*] --> {DriverState.INACTIVE}"
    for state, following in NORMAL_TRANSITIONS:
        yield f"    {state} --> {following}"
    for path in (MIGRATION, ROLLBACK):
        yield f"    {path[-1]} --> [*]"
    yield "```"


PARTS = {"what to do": states, "the driver": diagram}
_END = "<!-- end -->"


def page() -> str:
    """Returns the page with its generated parts up to date."""
    text = PAGE.read_text()
    for name, lines in PARTS.items():
        begin = f"<!-- {name}: made by python -m tools.pages migration -->"
        old_parts = re.findall(f"{re.escape(begin)}.*?{_END}", text, re.DOTALL)
        if len(old_parts) != 1:
            raise LookupError(f"{PAGE} must have one part {name!r}, but has {len(old_parts)}")
        text = text.replace(old_parts[0], "\n".join((begin, *lines(), _END)))
    return text
