"""A linearizability checker for client histories, used by the simulator and by `tests/e2e/faults`.

Each topic is an independent register that is empty or holds a partition count and one config value. The
search is Wing and Gong's, with memoization: an operation may come next unless another remaining operation
ended before it began.

The final log gives the order of the changes, but not which client deleted or grew a topic. The search must
match every change in the log with an operation. This resolves unknown outcomes, keeps the search short, and
is stricter than accepting any order.

Rejections and reads confirmed by a majority must be current. Reads from brokers and follower controllers may
be `stale`: they need only match some state before their end.

Operations are sorted by start time. Each step examines only the window between the first remaining operation
and the first that began too late.
"""

import enum
import itertools
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

type TopicState = tuple[int, str] | None
"""The partition count and config value, or None if the topic does not exist."""


class OperationKind(enum.Enum):
    CREATE = "create"
    DELETE = "delete"
    GROW = "grow"
    SET = "set"
    READ = "read"
    PROBE = "probe"
    """A CreateTopics request with `validate_only`."""


class Ending(enum.Enum):
    """The result that the client observed."""

    DONE = "done"
    REJECTED = "refused"
    """Rejected because of the topic's state, so the response is an observation of that state."""
    NOTHING_DONE = "nothing was done"
    UNKNOWN = "unknown"


class Observed(enum.Enum):
    """The part of `Operation.seen` that a read observed."""

    ALL = "all"
    PARTITIONS = "partitions"
    VALUE = "value"


FOR_EVER: Final = 1 << 60
type Effect = str
"""One record in the log: "created", "deleted", "partition", or the value that a config was given."""


REPORTED_OPERATIONS: Final = 8
"""The number of neighbouring operations in a failure report."""
KINDS_WITH_VALUE: Final = (OperationKind.CREATE, OperationKind.SET)
"""The kinds that write `Operation.value`."""


@attrs.define(eq=False)
class Operation:
    """One request for one topic, as its client saw it. Times come from a logical clock."""

    number: int
    client: int
    kind: OperationKind
    topic: str
    began: int
    count: int = 1
    """The partition count after creating or growing the topic."""
    value: str = ""
    """The config value to write, unique to this operation."""
    ended: int = FOR_EVER
    ending: Ending = Ending.UNKNOWN
    seen: TopicState = None
    """The result of a read."""
    stale: bool = False
    """Whether the result may reflect an earlier state."""
    observed: Observed = Observed.ALL
    where: str = ""
    """The target node and the time, for failure reports."""

    def __str__(self) -> str:
        what = {
            OperationKind.CREATE: f" {self.count} {self.value}",
            OperationKind.GROW: f" {self.count}",
            OperationKind.SET: f" {self.value}",
            OperationKind.READ: f" {self.seen}{'' if self.observed is Observed.ALL else f' ({self.observed.value})'}",
        }
        ended = "" if self.ended == FOR_EVER else self.ended
        where = f" at {self.where}" if self.where else ""
        return (
            f"#{self.number} c{self.client} {self.kind.value} {self.topic}{what.get(self.kind, '')} "
            f"[{self.began}..{ended}] {self.ending.value}{' (may be old)' if self.stale else ''}{where}"
        )

    @property
    def changes(self) -> bool:
        is_read_only = self.kind in (OperationKind.READ, OperationKind.PROBE)
        return not is_read_only and self.ending in (Ending.DONE, Ending.UNKNOWN)


def allows(operation: Operation, state: TopicState) -> bool:
    """Whether the operation's result is possible in this state."""
    match operation.kind, operation.ending:
        case OperationKind.READ, _:
            return _read_matches(operation, state)
        case OperationKind.CREATE | OperationKind.PROBE, Ending.REJECTED:
            return state is not None
        case OperationKind.CREATE | OperationKind.PROBE, _:
            return state is None
        case OperationKind.GROW, Ending.REJECTED:
            return state is None or state[0] >= operation.count
        case OperationKind.GROW, _:
            return state is not None and state[0] < operation.count
        case _, Ending.REJECTED:
            return state is None
        case _:
            return state is not None


def _read_matches(read: Operation, state: TopicState) -> bool:
    seen = read.seen
    if seen is None or state is None or read.observed is Observed.ALL:
        return seen == state
    half = 0 if read.observed is Observed.PARTITIONS else 1
    return seen[half] == state[half]


def after(operation: Operation, state: TopicState) -> TopicState:
    """Returns the state after the operation."""
    match operation.kind:
        case OperationKind.CREATE:
            return (operation.count, operation.value)
        case OperationKind.DELETE:
            return None
        case OperationKind.GROW:
            return None if state is None else (operation.count, state[1])
        case OperationKind.SET:
            return None if state is None else (state[0], operation.value)
        case OperationKind.READ | OperationKind.PROBE:
            return state


class History:
    """All operations of one run."""

    def __init__(self) -> None:
        self.operations: list[Operation] = []
        self._numbers = itertools.count(1)

    def begin(self, client: int, kind: OperationKind, topic: str, moment: int, count: int = 1) -> Operation:
        number = next(self._numbers)
        value = str(100_000 + number)
        operation = Operation(number, client, kind, topic, moment, count, value)
        self.operations.append(operation)
        return operation

    def problem(self, effects: Mapping[str, Sequence[Effect]]) -> str | None:
        """Describes a violation, if there is one. `effects` holds the final log's changes by topic."""
        by_topic: dict[str, list[Operation]] = {topic: [] for topic in effects}
        for operation in self.operations:
            by_topic.setdefault(operation.topic, []).append(operation)
        for topic in sorted(by_topic):
            violation = _Search(by_topic[topic], effects.get(topic, ())).problem()
            if violation is not None:
                return f"{topic}: {violation}"
        return None


@attrs.frozen
class _Point:
    """A partial linearization."""

    position: int
    """The number of log changes matched."""
    taken: int
    """A bit set of the completed operations that are linearized."""
    open_taken: int
    """The same for operations with an unknown outcome."""
    state: TopicState


class _Search:
    """The search over one topic's history."""

    def __init__(self, operations: Sequence[Operation], effects: Sequence[Effect]) -> None:
        relevant = [operation for operation in operations if operation.ending is not Ending.NOTHING_DONE]
        relevant.sort(key=lambda operation: operation.began)
        self._effects = tuple(effects)
        self._ended = [operation for operation in relevant if operation.ending is not Ending.UNKNOWN]
        self._open = [
            operation for operation in relevant if operation.ending is Ending.UNKNOWN and operation.changes
        ]
        self._stale = [
            (1 << index, operation) for index, operation in enumerate(self._ended) if operation.stale
        ]
        self._stale_in: dict[TopicState, int] = {}
        self._furthest = _Point(0, 0, 0, None)

    def problem(self) -> str | None:
        """Searches depth first, with an explicit stack because histories exceed the recursion limit."""
        visited: set[tuple[int, int, int]] = set()
        stack = [_Point(0, 0, 0, None)]
        while stack:
            point = self._take_observations(stack.pop())
            key = (point.position, point.taken, point.open_taken)
            if key in visited:
                continue
            visited.add(key)
            if self._furthest_yet(point):
                self._furthest = point
            if self._complete(point):
                return None
            stack += self._successors(point)
        return self._describe_failure()

    def _complete(self, point: _Point) -> bool:
        """Whether every log change and response is matched. Unknown outcomes may remain."""
        return point.position == len(self._effects) and point.taken.bit_count() == len(self._ended)

    def _furthest_yet(self, point: _Point) -> bool:
        best = self._furthest
        return (point.position, point.taken.bit_count()) > (best.position, best.taken.bit_count())

    def _window(self, taken: int) -> tuple[list[int], int]:
        """Returns the operations that may come next, and the earliest end of a remaining operation."""
        candidates: list[int] = []
        horizon = FOR_EVER
        first = (~taken & (taken + 1)).bit_length() - 1
        rest = taken >> first
        for index in range(first, len(self._ended)):
            operation = self._ended[index]
            if operation.began > horizon:
                break
            if not rest & 1:
                candidates.append(index)
                horizon = min(horizon, operation.ended)
            rest >>= 1
        return [index for index in candidates if self._ended[index].began <= horizon], horizon

    def _take_observations(self, point: _Point) -> _Point:
        """Linearizes every observation that matches now. This is safe because it changes no state."""
        state, taken, before = point.state, point.taken | self._stale_observations(point.state), -1
        while taken != before:
            before = taken
            for index in self._window(taken)[0]:
                operation = self._ended[index]
                if not operation.changes and allows(operation, state):
                    taken |= 1 << index
        return _Point(point.position, taken, point.open_taken, state)

    def _stale_observations(self, state: TopicState) -> int:
        """Returns the stale observations that match a state, including those that began later."""
        if state not in self._stale_in:
            fitting = (bit for bit, operation in self._stale if allows(operation, state))
            self._stale_in[state] = sum(fitting)
        return self._stale_in[state]

    def _successors(self, point: _Point) -> list[_Point]:
        """Returns a successor for each operation that may have made the log's next change.

        Among equivalent operations only the first to end is tried: it can replace the others in any valid
        order.
        """
        window, horizon = self._window(point.taken)
        ended = [(1 << index, 0, self._ended[index]) for index in window if self._ended[index].changes]
        unknown = [
            (0, 1 << index, operation)
            for index, operation in enumerate(self._open)
            if operation.began <= horizon and not point.open_taken >> index & 1
        ]
        successors: dict[tuple[OperationKind, int, str], tuple[int, _Point]] = {}
        for bit, open_bit, operation in ended + unknown:
            if not allows(operation, point.state):
                continue
            changes = log_changes_of(operation, point.state)
            end = point.position + len(changes)
            if self._effects[point.position : end] != changes:
                continue
            equivalence_key = (
                operation.kind,
                operation.count,
                operation.value if operation.kind in KINDS_WITH_VALUE else "",
            )
            if equivalence_key not in successors or successors[equivalence_key][0] > operation.ended:
                successor = _Point(
                    end, point.taken | bit, point.open_taken | open_bit, after(operation, point.state)
                )
                successors[equivalence_key] = (operation.ended, successor)
        return [successor for _, successor in successors.values()]

    def _describe_failure(self) -> str:
        """Describes where the longest valid linearization stops."""
        point = self._furthest
        window, horizon = self._window(point.taken)
        missing = [self._ended[index] for index in window]
        before = [operation for index, operation in enumerate(self._ended) if point.taken >> index & 1]
        before = [operation for operation in before if operation.began <= horizon][-REPORTED_OPERATIONS:]
        unknown = [
            operation for index, operation in enumerate(self._open) if not point.open_taken >> index & 1
        ]
        unknown = [operation for operation in unknown if operation.began <= horizon][-REPORTED_OPERATIONS:]
        log = ", ".join(self._effects[point.position : point.position + REPORTED_OPERATIONS]) or "its end"
        head = (
            f"no order explains what clients saw of it; understood up to change {point.position} of "
            f"{len(self._effects)} in the log, where it is {point.state} and the log goes on with: {log}"
        )
        lines = [
            head,
            *(f"  taken in:  {operation}" for operation in before),
            *(f"  cannot be: {operation}" for operation in missing),
            *(f"  open:      {operation}" for operation in unknown),
        ]
        return "\n".join(lines)


def log_changes_of(operation: Operation, state: TopicState) -> tuple[Effect, ...]:
    """Returns the log changes that the operation makes."""
    match operation.kind:
        case OperationKind.CREATE:
            return ("created", operation.value, *["partition"] * operation.count)
        case OperationKind.GROW:
            return ("partition",) * (operation.count - (0 if state is None else state[0]))
        case OperationKind.DELETE:
            return ("deleted",)
        case _:
            return (operation.value,)
