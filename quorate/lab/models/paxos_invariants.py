"""Checks Paxos's safety invariants in the lab's simulations, such as that a slot has at most one chosen value. It
observes the nodes' disk writes, messages and results, not their internal state.
"""

from quorate.lab.protocols.paxos.messages import NO_BALLOT, NO_OP, Ballot, Prepare, Promise, Vote
from quorate.lab.protocols.process import Effects
from quorate.metadata.errors import check


class PaxosInvariants:
    """Checks Paxos's safety properties against the effects of all nodes."""

    def __init__(self, acceptors: int) -> None:
        self.requested = {NO_OP}
        self.chosen: dict[int, str] = {}
        """The chosen value of each slot, which a majority has stored in one ballot."""
        self._majority = acceptors // 2 + 1
        self._values: dict[tuple[Ballot, int], str] = {}
        self._voters: dict[Vote, set[str]] = {}
        self._promised: dict[str, Ballot] = {}
        self._prepared: set[tuple[Ballot, int]] = set()

    def observe(self, node: str, effects: Effects) -> None:
        for record in effects.store:
            if isinstance(record, Vote):
                self._on_vote(node, record)
        for target, message in effects.send:
            if isinstance(message, Promise):
                self._promised[node] = max(message.ballot, self._promised.get(node, NO_BALLOT))
            elif isinstance(message, Prepare):
                check((message.ballot, target) not in self._prepared, f"{node} starts one ballot twice")
                self._prepared.add((message.ballot, target))
        for result in effects.results:
            if isinstance(result, Vote):
                check(
                    self.chosen.get(result.slot) == result.value,
                    f"{node} learns {result.value!r}, which is not chosen for slot {result.slot}",
                )

    def _on_vote(self, node: str, vote: Vote) -> None:
        ballot, slot, value = vote
        check(
            ballot >= self._promised.get(node, NO_BALLOT),
            f"{node} breaks its promise: it votes for {value!r}",
        )
        check(value in self.requested, f"{node} votes for {value!r}, which no client requested")
        first = self._values.setdefault((ballot, slot), value)
        check(first == value, f"one ballot proposes both {first!r} and {value!r} for slot {slot}")
        voters = self._voters.setdefault(vote, set())
        voters.add(node)
        if len(voters) >= self._majority:
            chosen = self.chosen.setdefault(slot, value)
            check(chosen == value, f"two values are chosen for slot {slot}: {chosen!r} and {value!r}")
