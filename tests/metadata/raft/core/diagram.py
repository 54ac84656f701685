"""docs/transitions.md, drawn from the table: `python -m tests.metadata.raft.core.diagram --rewrite`."""

import sys

from quorate.metadata.raft.core.transitions import TRANSITIONS, RoleName, Why
from tests import ROOT

PAGE = ROOT / "docs" / "transitions.md"

_HEAD = """# The roles of a replica

Drawn from `metadata/raft/core/transitions.py` (`python -m tests.metadata.raft.core.diagram --rewrite`); a test compares
them. Any other transition raises an error. The diagram omits two that every role has: to Unattached on a higher epoch
without a known leader, and to Follower on learning the leader of this or a higher epoch.

"""


def page() -> str:
    lines = [
        "```mermaid",
        "stateDiagram-v2",
        "    [*] --> Unattached",
        "    [*] --> Follower",
        "    [*] --> Resigned",
    ]
    everywhere = {Why.HIGHER_EPOCH, Why.LEADER_FOUND}
    lines += [
        f"    {_name(role)} --> {_name(target)}: {why.value}"
        for (role, why), target in TRANSITIONS.items()
        if why not in everywhere
    ]
    return _HEAD + "\n".join([*lines, "```"]) + "\n"


def _name(role: RoleName) -> str:
    return role.value.capitalize()


if __name__ == "__main__":
    if sys.argv[1:] != ["--rewrite"]:
        sys.exit(__doc__)
    PAGE.write_text(page())
