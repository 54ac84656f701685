"""Lists the allowed changes of a replica's Raft role, by current role and reason. Any other change raises an error.

The roles are KRaft's (KIP-595, KIP-996). `invariants` has the rules of epochs (never decreasing, one leader and one
vote per epoch). The diagram in ARCHITECTURE.md is generated from this table.
"""

import enum
from collections.abc import Mapping
from typing import Final

from quorate.metadata.errors import InvariantViolated


class RoleName(enum.Enum):
    UNATTACHED = "unattached"
    PROSPECTIVE = "prospective"
    CANDIDATE = "candidate"
    LEADER = "leader"
    FOLLOWER = "follower"
    RESIGNED = "resigned"


class Why(enum.Enum):
    """The reasons of role changes."""

    HIGHER_EPOCH = "a higher epoch exists, its leader is unknown"
    LEADER_FOUND = "the leader of this or a higher epoch is known"
    VOTE_GIVEN = "it gave its vote of this epoch to another"
    ELECTION_TIMEOUT = "election timeout without a leader"
    FETCH_TIMEOUT = "the leader did not respond within the fetch timeout"
    SUSPICION = "the connection to the leader failed"
    SUCCESSOR = "the resigning leader named it first"
    MOVE_REQUESTED = "an operator asked it to lead"
    PRE_VOTES_WON = "a majority would vote for it"
    PRE_VOTES_LOST = "a majority would not vote for it, and no leader is known"
    PRE_VOTES_LOST_TO_LEADER = "a majority would not vote for it; it goes back to the leader it had"
    LEADER_RESPONDED = "the leader of this epoch is alive"
    VOTES_WON = "a majority voted for it"
    VOTES_LOST = "it was not elected in time"
    RESIGNED = "it gives up leadership"
    NO_LONGER_VOTER = "it was leader and is no longer a voter"


_U, _P, _C, _L, _F, _R = (
    RoleName.UNATTACHED,
    RoleName.PROSPECTIVE,
    RoleName.CANDIDATE,
    RoleName.LEADER,
    RoleName.FOLLOWER,
    RoleName.RESIGNED,
)

TRANSITIONS: Final[Mapping[tuple[RoleName, Why], RoleName]] = {
    **{(role, Why.HIGHER_EPOCH): _U for role in RoleName},
    **{(role, Why.LEADER_FOUND): _F for role in RoleName},
    (_U, Why.VOTE_GIVEN): _U,
    (_P, Why.VOTE_GIVEN): _U,
    (_U, Why.ELECTION_TIMEOUT): _P,
    (_R, Why.ELECTION_TIMEOUT): _P,
    (_R, Why.NO_LONGER_VOTER): _U,
    (_F, Why.FETCH_TIMEOUT): _P,
    (_F, Why.SUSPICION): _P,
    (_F, Why.SUCCESSOR): _C,
    (_F, Why.MOVE_REQUESTED): _C,
    (_P, Why.PRE_VOTES_WON): _C,
    (_P, Why.PRE_VOTES_LOST): _U,
    (_P, Why.PRE_VOTES_LOST_TO_LEADER): _F,
    (_P, Why.LEADER_RESPONDED): _F,
    (_C, Why.VOTES_WON): _L,
    (_C, Why.VOTES_LOST): _P,
    (_L, Why.RESIGNED): _R,
}


def next_role(role: RoleName, why: Why) -> RoleName:
    """Returns the role that follows `role` for this reason.

    Raises:
        InvariantViolated: the table has no such transition.
    """
    try:
        return TRANSITIONS[role, why]
    except KeyError:
        raise InvariantViolated(f"a {role.value} replica cannot move on because {why.value}") from None
