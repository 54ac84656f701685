"""Translates KRaft's six roles and its log lines into the three roles of the Raft paper, for the steps of the lab's
Raft lesson that come before pre-votes.

The nodes run the same code. Only the picture and the narration leave the pre-votes out.
"""

import re
from typing import Final

from quorate.raft.core.transitions import Why
from quorate.sim.node import SimNode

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
    """Returns the node's role in the Raft paper's terms. A node that asks for pre-votes keeps its former role."""
    name, election = node.core.role.name.value, node.core.election
    if name == "prospective" and election.leader_id is None and election.voted == node.core.config.replica:
        return "candidate"
    return name if name in ("candidate", "leader") else "follower"


def narration(text: str) -> str:
    """Rewrites a node's log line in the Raft paper's terms. Returns an empty string for a line about pre-votes."""
    change = re.fullmatch(r"\w+ → (\w+) (in epoch \d+): (.*)", text)
    if change is None:
        start = re.sub(r"^starts as (unattached in|resigned leader of)", "starts as follower in", text)
        return "" if "pre-vote" in text else start
    new, epoch, why = change.groups()
    if new == "prospective" or why in (Why.PRE_VOTES_LOST.value, Why.PRE_VOTES_LOST_TO_LEADER.value):
        return ""
    name = {"leader": "the leader", "candidate": "a candidate"}.get(new, "a follower")
    return f"is {name} {epoch}: {_TIMER if why == Why.PRE_VOTES_WON.value else why}"
