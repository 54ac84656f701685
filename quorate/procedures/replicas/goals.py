"""Defines the goals of the reassignment commands: draining brokers, changing a replication factor, and rebalancing.
Each goal selects the partitions to move, calls its planner, and adds its own warnings (pure).
"""

import abc
from collections.abc import Collection, Sequence
from typing import ClassVar

import attrs

from quorate.metadata.records import NO_LEADER
from quorate.procedures.replicas.checks import partition_names, refill_warnings
from quorate.procedures.replicas.plan import plan_by_size, plan_drain, plan_factor, plan_rebalance
from quorate.procedures.replicas.size_balance import size_warnings
from quorate.procedures.replicas.view import Move, View


class Goal(abc.ABC):
    """A desired state of the cluster. It is reached when its plan has no moves."""

    noun: ClassVar[str]
    elects_leaders: ClassVar[bool] = False
    follows_new_partitions: ClassVar[bool] = True
    """Whether the command plans again after it has completed a plan."""
    evens_out_counts: ClassVar[bool] = False
    """Whether its only purpose is even replica counts, for which it may undo a balance by size."""
    evens_out_sizes: ClassVar[bool] = False
    """Whether it plans on `View.storage`. Moves distort those numbers, so a confirmed plan is never replaced."""

    @property
    @abc.abstractmethod
    def title(self) -> str:
        """A text that identifies this goal. State files store it, so its wording must not change."""

    @abc.abstractmethod
    def plan(self, view: View, receivers: Collection[int] | None) -> list[Move]:
        """Returns the moves that reach the goal. Raises `Refused` if it cannot be reached."""

    @abc.abstractmethod
    def demands_change(self, topic: str, replicas: Sequence[int]) -> bool:
        """Returns whether a partition with these replicas must change for the goal to be reached."""

    def may_move(self, topic: str, replicas: Sequence[int]) -> bool:
        return self.demands_change(topic, replicas)

    def shrinking_topics(self, view: View) -> set[str]:
        return set()

    def warnings(self, view: View, moves: Sequence[Move], receivers: Collection[int] | None) -> list[str]:
        return []


@attrs.frozen
class Drain(Goal):
    """The goal that these brokers hold no replicas."""

    noun: ClassVar[str] = "drain"
    brokers: Sequence[int]

    @property
    def title(self) -> str:
        return f"the drain of broker {','.join(map(str, sorted(self.brokers)))}"

    def plan(self, view: View, receivers: Collection[int] | None) -> list[Move]:
        return plan_drain(view, self.brokers, to=receivers)

    def demands_change(self, topic: str, replicas: Sequence[int]) -> bool:
        return any(broker in self.brokers for broker in replicas)

    def warnings(self, view: View, moves: Sequence[Move], receivers: Collection[int] | None) -> list[str]:
        return refill_warnings(moves, view.assignments) if receivers is None else []


@attrs.frozen
class Factor(Goal):
    """The goal that every partition of these topics has this replication factor."""

    noun: ClassVar[str] = "change of the replication factor"
    topics: frozenset[str]
    factor: int

    @property
    def title(self) -> str:
        return f"the replication factor {self.factor} for {','.join(sorted(self.topics))}"

    def plan(self, view: View, receivers: Collection[int] | None) -> list[Move]:
        return plan_factor(view, self.topics, self.factor, to=receivers)

    def demands_change(self, topic: str, replicas: Sequence[int]) -> bool:
        return topic in self.topics and len(replicas) != self.factor

    def shrinking_topics(self, view: View) -> set[str]:
        larger = {topic for (topic, _), replicas in view.assignments.items() if len(replicas) > self.factor}
        return larger & self.topics

    def warnings(self, view: View, moves: Sequence[Move], receivers: Collection[int] | None) -> list[str]:
        lowered = {move.topic for move in moves if len(move.before) > self.factor}
        return [
            f"topic {topic} keeps no replica beyond min.insync.replicas: writes with acks=all will fail "
            "while one of its brokers is stopped"
            for topic in sorted(lowered)
            if self.factor == view.min_isr.get(topic, 1)
        ]


@attrs.frozen
class Rebalance(Goal):
    """The goal that the replicas of these topics, or of all topics, are spread evenly."""

    noun: ClassVar[str] = "rebalance"
    elects_leaders: ClassVar[bool] = True
    follows_new_partitions: ClassVar[bool] = False
    evens_out_counts: ClassVar[bool] = True
    topics: frozenset[str] | None

    @property
    def title(self) -> str:
        return f"the rebalance of {'all topics' if self.topics is None else ','.join(sorted(self.topics))}"

    def plan(self, view: View, receivers: Collection[int] | None) -> list[Move]:
        return plan_rebalance(view, self.topics, to=receivers)

    def demands_change(self, topic: str, replicas: Sequence[int]) -> bool:
        return False

    def may_move(self, topic: str, replicas: Sequence[int]) -> bool:
        return self.topics is None or topic in self.topics

    def warnings(self, view: View, moves: Sequence[Move], receivers: Collection[int] | None) -> list[str]:
        idle = sorted(view.brokers.keys() - view.receivers)
        warnings = [f"broker {id} can take no replicas now, and is left out of the balance" for id in idle]
        return warnings + _leaderless_warnings(view)


@attrs.frozen
class RebalanceBySize(Rebalance):
    """The goal that the brokers' disks are evenly full, by moves of these topics, or of any."""

    evens_out_counts: ClassVar[bool] = False
    evens_out_sizes: ClassVar[bool] = True

    @property
    def title(self) -> str:
        return f"{super().title} by size"

    def plan(self, view: View, receivers: Collection[int] | None) -> list[Move]:
        return plan_by_size(view, self.topics, to=receivers)

    def warnings(self, view: View, moves: Sequence[Move], receivers: Collection[int] | None) -> list[str]:
        return size_warnings(view, moves) + _leaderless_warnings(view)


def _leaderless_warnings(view: View) -> list[str]:
    offline = sorted(partition for partition in view.assignments if view.leader(partition) == NO_LEADER)
    return [f"partitions without a leader stay where they are: {partition_names(offline)}"] if offline else []
