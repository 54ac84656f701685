"""Generates docs/transitions.md from the table of a replica's roles."""

from quorate.raft.core.transitions import TRANSITIONS, RoleName, Why
from tools.pages import ROOT

PAGE = ROOT / "docs" / "transitions.md"

_HEAD = """# Raft state transitions

The diagram shows the roles of a Raft replica. It is generated from `raft/core/transitions.py` (`python -m
tools.pages transitions`); a test compares them. Any other transition raises an error. The diagram omits two
transitions that are possible from every role: to Unattached on a higher epoch without a known leader, and to Follower
on learning the leader of this or a higher epoch.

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
    shown = [
        (_name(role), _name(target), why.value)
        for (role, why), target in TRANSITIONS.items()
        if why not in everywhere
    ]
    # The reasons are in a table, because they would overlap as labels.
    lines += dict.fromkeys(f"    {role} --> {target}" for role, target, _ in shown)
    lines += ["```", "", "| from | to | reason |", "|---|---|---|"]
    lines += [f"| {role} | {target} | {reason} |" for role, target, reason in sorted(shown)]
    return _HEAD + "\n".join(lines) + "\n"


def _name(role: RoleName) -> str:
    return role.value.capitalize()
