"""Ballots, votes, and the messages of Paxos."""

from typing import Final, NamedTuple

from quorate.metadata.ids import NodeId
from quorate.metadata.values import value_class


class Ballot(NamedTuple):
    """A ballot number, ordered by round and then by proposer. Two proposers never use the same ballot."""

    round: int
    proposer: NodeId

    def __str__(self) -> str:
        return f"{self.round}.{self.proposer}"


NO_BALLOT: Final = Ballot(0, NodeId(0))
NO_OP: Final = ""
"""The value with which a leader fills a gap in the log."""


class Vote(NamedTuple):
    ballot: Ballot
    slot: int
    value: str


@value_class
class Prepare:
    """Phase 1a. It asks for the votes from `first_slot` on."""

    ballot: Ballot
    first_slot: int


@value_class
class Promise:
    """Phase 1b. The acceptor promises to reject lower ballots, and reports its votes."""

    ballot: Ballot
    votes: tuple[Vote, ...]


@value_class
class Accept:
    """Phase 2a. The proposer asks the acceptors for this vote."""

    vote: Vote


@value_class
class Accepted:
    """Phase 2b. The acceptor has stored this vote."""

    vote: Vote


@value_class
class Rejected:
    """The acceptor has promised a higher ballot. Safety does not need this message."""

    promised: Ballot


@value_class
class Heartbeat:
    """The leader is alive, and knows the values of all slots below `end`."""

    ballot: Ballot
    end: int


@value_class
class CatchUp:
    """A lagging replica asks the leader for the chosen values from `first_slot` on."""

    first_slot: int


@value_class
class Chosen:
    """Tells another replica that these votes are chosen."""

    votes: tuple[Vote, ...]


def is_majority(count: int, acceptors: int) -> bool:
    return 2 * count > acceptors
