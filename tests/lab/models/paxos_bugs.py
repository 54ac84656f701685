"""The bugs that tests plant in Paxos, each as a change of a function's source."""

from typing import Final

from quorate.lab.protocols.paxos.acceptor import Acceptor
from quorate.lab.protocols.paxos.learner import Learner
from quorate.lab.protocols.paxos.messages import is_majority
from quorate.lab.protocols.paxos.proposer import Proposer

BUGS: Final = {
    "an acceptor forgets its promise in a crash": (
        Acceptor.prepare,
        "self._store(prepare.ballot, effects)",
        "self._apply(prepare.ballot)",
    ),
    "an acceptor votes below its promise": (Acceptor.accept, "vote.ballot < self.promised", "False"),
    "an acceptor does not store its vote": (
        Acceptor.accept,
        "self._store(vote, effects)",
        "self._apply(vote)",
    ),
    "a proposer ignores the reported votes": (Proposer.count, "self._highest_votes()", "{}"),
    "a proposer adopts the lowest vote": (Proposer._highest_votes, "in votes}", "in reversed(votes)}"),
    "a proposer counts promises for an old ballot": (Proposer.count, " or promise.ballot != self.ballot", ""),
    "a proposer uses a ballot again after a crash": (
        Proposer.prepare,
        "RoundUsed(self._highest_round)",
        "RoundUsed(0)",
    ),
    "a learner adds up votes of different ballots": (Learner.count, "vote.ballot", "vote.value"),
    "a learner counts a duplicate twice": (Learner.count, "add(acceptor)", "add(len(voters))"),
    "half of the acceptors are a majority": (is_majority, "> acceptors", ">= acceptors"),
}
