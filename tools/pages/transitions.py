"""Generates the diagram of a replica's roles in ARCHITECTURE.md from the table of transitions."""

import re

from quorate.raft.core.transitions import TRANSITIONS, Why
from tools.pages import ROOT

PAGE = ROOT / "ARCHITECTURE.md"


def page() -> str:
    """Returns the page with its diagram up to date."""
    lines = ["stateDiagram-v2", "    [*] --> Unattached", "    [*] --> Follower", "    [*] --> Resigned"]
    from_every_role = {Why.HIGHER_EPOCH, Why.LEADER_FOUND}
    # The reasons are left out, because they would overlap as labels.
    lines += dict.fromkeys(
        f"    {role.value.capitalize()} --> {target.value.capitalize()}"
        for (role, why), target in TRANSITIONS.items()
        if why not in from_every_role
    )
    text, diagrams = re.subn(r"stateDiagram-v2\n[^`]*", "\n".join(lines) + "\n", PAGE.read_text())
    if diagrams != 1:
        raise LookupError(f"{PAGE} must have one state diagram, but has {diagrams}")
    return text
