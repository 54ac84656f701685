"""The models of the search: where it starts, which faults may happen, and its bounds."""

import functools
import itertools
from collections.abc import Iterator
from typing import Final, Literal

import attrs

from tests.search import invariants
from tests.search.process import IDS, Disk
from tests.search.voters import Change, Reply, Voter, Voters

Quorum = tuple[Voter, ...]
A, B, C = IDS


@attrs.frozen(kw_only=True)
class Model:
    """In every model, any role may time out at any moment, and any message may be lost."""

    start: Literal["formatted", "settled", "two-leaders"] = "settled"
    """Empty logs; or A leads epoch 1, and all have its first batch; or then a revert has given epoch 2 two leaders."""
    last_epoch: int = 2
    max_moves: int | None = None
    """The length of the longest history. A request with its response is one move."""
    writes: int = 0
    restarts: bool = False
    """Whether voters restart, any number of times."""
    leader_moves: bool = False
    """Whether an operator asks any voter for any leader, any number of times. A leader then parks idle Fetches."""
    fault: Literal["reformat", "revert"] | None = None
    """What may happen to one voter, at any moment. It keeps its id. A revert restores the disk of the start."""

    @property
    def invariants(self) -> tuple[invariants.Invariant, ...]:
        if self.fault is None and self.start != "two-leaders":
            return invariants.WITH_INTACT_DISKS
        if self.fault == "reformat" and self.start == "settled":
            return invariants.AFTER_REFORMAT
        return invariants.AFTER_ANY_FAULT


STATES_IN_CI: Final = 100_000
"""CI visits only the states with the shortest histories. Every planted bug shows among them."""
IN_CI: Final = {
    "elections": Model(),
    "reformat": Model(fault="reformat"),
    "revert": Model(fault="revert"),
    "two-leaders": Model(start="two-leaders", last_epoch=4),
}
IN_FULL_RUN: Final = {
    "first-election": Model(start="formatted", last_epoch=1),
    "write-and-restarts": Model(writes=1, restarts=True, max_moves=15),
    "move-leader": Model(leader_moves=True, writes=1),
    "reformat-and-write": Model(fault="reformat", writes=1),
}
MODELS: Final = IN_CI | IN_FULL_RUN


def changed(quorum: Quorum, voters: tuple[Voter, ...]) -> Quorum:
    after = list(quorum)
    for voter in voters:
        after[voter.id] = voter
    return tuple(after)


class Moves:
    """Finds all that can happen next to a quorum, within a model's bounds."""

    def __init__(self, model: Model) -> None:
        self.model, self.voters = model, Voters(parks_fetches=model.leader_moves)
        self._alone = functools.cache(self._changes_alone)
        self._between = functools.cache(self._changes_between)
        self.start = tuple(self.voters.started(node_id, Disk()) for node_id in IDS)
        assert all(voter.is_running for voter in self.start), self.start[A]
        if model.start != "formatted":
            self.start = self._settled(self.start)
        self._faults = [self._fault(voter) for voter in self.start]
        if model.start == "two-leaders":
            self.start = self._with_two_leaders(self.start)

    def of(self, quorum: Quorum, writes: int) -> Iterator[tuple[str, Quorum, int]]:
        """Yields each move's description, with the quorum and the number of writes after it."""
        for text, voters, released in self._changes(quorum):
            after = changed(quorum, voters)
            yield text, after, writes
            if released:
                for delivered in self._deliveries(after, released):
                    yield f"{text}; a held Fetch is answered", delivered, writes
        if writes < self.model.writes:
            for write in [self.voters.write(voter) for voter in quorum if voter.is_active]:
                yield write.text, changed(quorum, write.voters), writes + 1

    def _changes(self, quorum: Quorum) -> list[Change]:
        a, b, c = quorum
        changes = [*self._alone(a), *self._alone(b), *self._alone(c)]
        changes += [*self._between(a, b), *self._between(a, c), *self._between(b, c)]
        if self.model.fault and a.process.is_intact and b.process.is_intact and c.process.is_intact:
            changes += self._faults
        return changes

    def _changes_alone(self, voter: Voter) -> list[Change]:
        if not voter.is_running:
            return []
        changes = [self.voters.timeout(voter)]
        if self.model.leader_moves:
            changes += [self.voters.move_leader(voter, target) for target in IDS]
            changes.append(self.voters.end_waits(voter))
        if self.model.restarts:
            changes.append(Change(f"{voter.facts.name} restarts", (self.voters.restarted(voter),)))
        return self._worth_trying(changes, {voter})

    def _changes_between(self, first: Voter, second: Voter) -> list[Change]:
        changes = self.voters.exchanges(first, second) + self.voters.exchanges(second, first)
        return self._worth_trying(changes, {first, second})

    def _worth_trying(self, changes: list[Change], before: set[Voter]) -> list[Change]:
        """Drops the changes that have no effect, repeat another one, or exceed the last epoch."""
        distinct = {(frozenset(change.voters), change.released): change for change in changes}
        distinct.pop((frozenset(before), ()), None)
        last_epoch = self.model.last_epoch
        return [
            change
            for change in distinct.values()
            if all(voter.epoch <= last_epoch for voter in change.voters)
        ]

    def _deliveries(self, quorum: Quorum, replies: tuple[Reply, ...]) -> list[Quorum]:
        """Returns the quorum after each nonempty subset of the replies has arrived."""
        quorums = [quorum]
        for reply in replies:
            quorums += [changed(old, (self.voters.delivered(reply, old[reply.receiver]),)) for old in quorums]
        return quorums[1:]

    def _fault(self, voter: Voter) -> Change:
        verb, disk = (
            ("reformatted", Disk()) if self.model.fault == "reformat" else ("reverted", voter.process.disk)
        )
        return Change(
            f"{voter.facts.name} is {verb}", (self.voters.started(voter.id, disk, is_intact=False),)
        )

    # ---- the scripts that lead to a start ------------------------------------------------------------

    def _exchange(self, quorum: Quorum, sender: int, server: int) -> Quorum:
        changes = self.voters.exchanges(quorum[sender], quorum[server])
        if not changes:
            return quorum
        quorum = changed(quorum, changes[-1].voters)
        if self.model.leader_moves:
            waited = self.voters.end_waits(quorum[server])
            quorum = changed(quorum, waited.voters)
            quorum = [quorum, *self._deliveries(quorum, changes[-1].released + waited.released)][-1]
        return quorum

    def _time_out(self, quorum: Quorum, node_id: int) -> Quorum:
        return changed(quorum, self.voters.timeout(quorum[node_id]).voters)

    def _elect(self, quorum: Quorum, candidate: int, supporter: int) -> Quorum:
        quorum = self._time_out(quorum, candidate)
        for _ in ("pre-vote", "vote"):
            quorum = self._exchange(quorum, candidate, supporter)
        assert quorum[candidate].facts.leads, quorum[candidate]
        return quorum

    def _settled(self, quorum: Quorum) -> Quorum:
        quorum = self._elect(quorum, A, B)
        for sender, server in 5 * list(itertools.permutations(IDS, 2)):
            quorum = self._exchange(quorum, sender, server)
        assert all(len(voter.process.disk.election.participants) == len(IDS) for voter in quorum)
        return quorum

    def _with_two_leaders(self, quorum: Quorum) -> Quorum:
        quorum = self._elect(self._time_out(quorum, C), B, C)
        quorum = changed(quorum, self._faults[C].voters)
        return self._elect(self._time_out(quorum, A), A, C)
