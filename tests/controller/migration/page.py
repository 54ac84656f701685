"""The generated parts of docs/migration.md: `python -m tests.controller.migration.page --rewrite`."""

import itertools
import re
import sys
from collections.abc import Iterator

from quorate.controller.migration.states import DriverState
from quorate.controller.migration.status import WHAT_TO_DO
from tests import ROOT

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


def regenerated(text: str) -> str:
    """The page with its generated parts up to date."""
    for name, lines in PARTS.items():
        begin, end = f"<!-- {name}: made by tests.controller.migration.page -->", "<!-- end -->"
        text, found = re.subn(
            f"{re.escape(begin)}.*?{end}",
            lambda _, b=begin, e=end, part=lines: "\n".join((b, *part(), e)),
            text,
            flags=re.DOTALL,
        )
        if found != 1:
            raise LookupError(f"{PAGE}: there is not one part {name!r}")
    return text


if __name__ == "__main__":
    if sys.argv[1:] != ["--rewrite"]:
        sys.exit(__doc__)
    PAGE.write_text(regenerated(PAGE.read_text()))
