"""KRaft's six roles as the three of the Raft paper, for the steps that come before pre-votes.

The nodes run the same code. Only the picture and the narration leave the pre-votes out.
"""

import re
from typing import Final

from quorate.lab.sim.node import SimNode
from quorate.metadata.raft.core.transitions import Why

EPOCH: Final = "epoch (term)"
_TIMER: Final = "its timer ran out"
TRANSITIONS: Final = (
    ("follower", _TIMER, "candidate"),
    ("candidate", Why.VOTES_WON.value, "leader"),
    ("candidate", Why.VOTES_LOST.value, "candidate"),
    ("candidate", "it has heard of a leader or of a higher epoch", "follower"),
    ("leader", "it has heard of a higher epoch, or has lost its majority", "follower"),
)
"""Figure 4 of the paper, and the leader that steps down without a majority."""


def role(node: SimNode) -> str:
    """A node that asks for pre-votes keeps the role that it had."""
    name, election = node.core.role.name.value, node.core.election
    if name == "prospective" and election.leader_id is None and election.voted == node.core.config.replica:
        return "candidate"
    return name if name in ("candidate", "leader") else "follower"


def narration(text: str) -> str:
    """A line of a node's log in these roles. Empty if it is about pre-votes."""
    change = re.fullmatch(r"\w+ → (\w+) (in epoch \d+): (.*)", text)
    if change is None:
        start = re.sub(r"^starts as (unattached in|resigned leader of)", "starts as follower in", text)
        return "" if "pre-vote" in text else start
    new, epoch, why = change.groups()
    if new == "prospective" or why in (Why.PRE_VOTES_LOST.value, Why.PRE_VOTES_LOST_TO_LEADER.value):
        return ""
    name = {"leader": "the leader", "candidate": "a candidate"}.get(new, "a follower")
    return f"is {name} {epoch}: {_TIMER if why == Why.PRE_VOTES_WON.value else why}"
