"""Visits every state of a model breadth-first, so that the first violation has a shortest history."""

import functools
import gc
from collections.abc import Callable, Iterator
from typing import Final

import attrs

from tests.search.invariants import Invariant, no_revived_leader
from tests.search.models import Model, Moves, Quorum
from tests.search.voters import Facts, Log

MAX_STATES: Final = 10_000_000
"""Bounds the memory of a search, at about 2 GB."""

State = tuple[Quorum, int, Log]
"""The voters, the number of writes so far, and the longest log that was ever committed."""


@attrs.frozen
class Result:
    states: int
    voter_states: int
    is_complete: bool = False
    """Whether all states within the model's bounds were visited, and none violates an invariant."""
    violated: Callable[..., bool] | None = None
    history: tuple[str, ...] = ()

    def __str__(self) -> str:
        size = f"{self.states:,} states ({self.voter_states:,} of single voters)"
        if self.violated is not None:
            legend = (
                "A shortest history follows. 2B* is a batch of epoch 2 from leader B, known to be committed."
            )
            return "\n".join([f"VIOLATED after {size}: {self.violated.__doc__}", legend, *self.history])
        if self.is_complete:
            return f"no violation in all {size}"
        return (
            f"INCOMPLETE after {size}. If the core has a new counter, see IGNORED in tests/search/objects.py"
        )


def search(model: Model, max_states: int = MAX_STATES) -> Result:
    """Searches until the first violation. The garbage collector pauses, because it would keep visiting all states."""
    gc.disable()
    try:
        return _Search(model).run(max_states)
    finally:
        gc.enable()
        gc.collect()


class _Search:
    def __init__(self, model: Model) -> None:
        self._model, self._moves = model, Moves(model)
        self._parents: dict[State, State | None] = {}
        self._judge = functools.cache(self._check_invariants)

    def run(self, max_states: int) -> Result:
        start = self._moves.start
        first = start, 0, max((voter.facts.committed for voter in start), key=len)
        self._parents[first] = None
        frontier, moves = [first], 0
        while frontier and moves != self._model.max_moves:
            successors: list[State] = []
            for state in frontier:
                if violation := self._expand(state, successors):
                    return violation
                if len(self._parents) > max_states:
                    return Result(len(self._parents), len(self._moves.voters))
            frontier, moves = successors, moves + 1
        return Result(len(self._parents), len(self._moves.voters), is_complete=True)

    def _expand(self, state: State, successors: list[State]) -> Result | None:
        """Adds the new states that are one move away to `successors`, or returns a violation."""
        quorum, writes, committed = state
        has_reformat = self._model.fault == "reformat"
        may_revive = has_reformat and any(voter.has_lost_log or not voter.facts.log for voter in quorum)
        for _, after, writes_after in self._moves.of(quorum, writes):
            if may_revive and not no_revived_leader(quorum, after):
                return self._violation(no_revived_leader, state, after)
            if (after, writes_after, committed) in self._parents:
                continue
            committed_after, violated = self._judge(committed, *[voter.facts for voter in after])
            if violated is not None:
                return self._violation(violated, state, after)
            successor = after, writes_after, committed_after
            if successor not in self._parents:
                self._parents[successor] = state
                successors.append(successor)
        return None

    def _check_invariants(self, committed: Log, *voters: Facts) -> tuple[Log, Invariant | None]:
        """Returns the committed log with the voters' new commits, and the first violated invariant."""
        for voter in voters:
            committed += voter.committed[len(committed) :]
        return committed, next(
            (holds for holds in self._model.invariants if not holds(voters, committed)), None
        )

    def _violation(self, invariant: Callable[..., bool], state: State, last: Quorum) -> Result:
        history = tuple(self._history(state, last))
        return Result(len(self._parents), len(self._moves.voters), violated=invariant, history=history)

    def _history(self, state: State, last: Quorum) -> Iterator[str]:
        """Yields the start, and then each move with the voters that it has visibly changed."""
        path = [state]
        while (parent := self._parents[path[0]]) is not None:
            path.insert(0, parent)
        yield "    " + "; ".join(map(str, self._moves.start))
        results = [*(quorum for quorum, _, _ in path[1:]), last]
        for number, ((before, writes, _), after) in enumerate(zip(path, results, strict=True), 1):
            text = next(text for text, quorum, _ in self._moves.of(before, writes) if quorum == after)
            changes = [str(new) for old, new in zip(before, after, strict=True) if str(old) != str(new)]
            yield f"{number:2}. {text:52} {'; '.join(changes)}".rstrip()
