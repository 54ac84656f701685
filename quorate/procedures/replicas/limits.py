"""Tracks the pending partition reassignments that the operator confirmed, and keeps later replanning within that
plan's target brokers and rack diversity. It also detects a target that was drained meanwhile (pure).

A move can take hours, so the engine has to plan again when the cluster changes. Nobody reviews those later plans.
They may therefore use only the confirmed target brokers, and must reach the confirmed number of racks.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final, Self

import attrs

from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.command_errors import Refused
from quorate.procedures.replicas.checks import broker_names, partition_names, rack_count
from quorate.procedures.replicas.racks import expected_racks
from quorate.procedures.replicas.view import Move, View

_SAMPLES_PER_TARGET: Final = 24
_SAMPLES_PER_TOPIC: Final = 4


@attrs.define(kw_only=True)
class PlanLimits:
    """The target brokers, rack counts and moves that the operator confirmed.

    The state file stores them, so that they also apply to a resumed command.
    """

    targets: list[int]
    """The brokers that get replicas."""
    pending: dict[TopicPartition, int]
    """The confirmed number of racks of each partition that has not moved yet."""
    moves: dict[TopicPartition, Move] = attrs.Factory(dict)
    """The remaining moves of the current plan."""
    samples: dict[int, list[TopicPartition]] = attrs.Factory(dict)
    """A few partitions of each target. They show that nobody has drained it, without reading all topics."""

    @classmethod
    def of(cls, view: View, moves: Sequence[Move]) -> Self:
        racks = view.racks
        limits = cls(
            targets=sorted({broker for move in moves for broker in move.receivers}),
            pending={move.topic_partition: rack_count(move.after, racks) for move in moves},
            moves={move.topic_partition: move for move in moves},
        )
        limits._sample(view, limits.targets)
        return limits

    def record_started(self, moves: Iterable[Move]) -> None:
        for move in moves:
            for broker in (self.samples.keys() & move.before) - {*move.after}:
                self.samples[broker] = [
                    partition for partition in self.samples[broker] if partition != move.topic_partition
                ]
            for broker in self.samples.keys() & move.after:
                self._add_sample(broker, move.topic_partition)

    def record_completed(self, moves: Iterable[Move]) -> None:
        for move in moves:
            self.pending.pop(move.topic_partition, None)
            self.moves.pop(move.topic_partition, None)

    def forget_finished(self, view: View) -> None:
        """Drops the moves of deleted topics, and those that ended while the command was interrupted."""
        arrived = [
            move for partition, move in self.moves.items() if view.assignments.get(partition) == move.after
        ]
        deleted = [move for partition, move in self.moves.items() if partition not in view.assignments]
        self.record_started(arrived)
        self.record_completed([*arrived, *deleted])

    @property
    def empty_targets(self) -> set[int]:
        return {broker for broker in self.targets if not self.samples[broker]}

    def sampled_topics(self, targets: Iterable[int]) -> set[str]:
        return {topic for broker in targets for topic, _ in self.samples[broker]}

    def are_samples_current(self, view: View, targets: Iterable[int]) -> bool:
        """Tells whether each target has samples, and still holds them all."""
        return all(
            self.samples[broker]
            and all(broker in view.assignments.get(partition, ()) for partition in self.samples[broker])
            for broker in targets
        )

    def resample(self, view: View, targets: Collection[int]) -> None:
        """Takes new samples from a view of all topics.

        Raises:
            Refused: somebody else has moved all sampled replicas off one of these targets.
        """
        if drained := [broker for broker in targets if self._has_lost_samples(view, broker)]:
            raise outside_plan(
                f"target broker {broker_names(drained)} has been drained since the confirmation, fully or in part"
            )
        self._sample(view, targets)

    def _has_lost_samples(self, view: View, broker: int) -> bool:
        """Returns whether all sampled replicas have left a broker. It need not be empty, since new topics may land
        there.
        """
        existing = view.assignments.keys() & self.samples[broker]
        return bool(existing) and all(broker not in view.assignments[partition] for partition in existing)

    def require_rack_diversity(self, view: View, moves: Iterable[Move]) -> None:
        """Refuses moves that end in fewer racks than confirmed. An unconfirmed partition must not lose a rack."""
        racks = view.racks

        def required_racks(move: Move) -> int:
            if move.topic_partition in self.pending:
                return min(self.pending[move.topic_partition], len(move.after))
            return expected_racks(move, racks)

        narrowed = [
            move.topic_partition for move in moves if rack_count(move.after, racks) < required_racks(move)
        ]
        if narrowed:
            raise outside_plan(
                "these partitions would end up in too few racks", where=partition_names(narrowed)
            )

    def _sample(self, view: View, targets: Collection[int]) -> None:
        sampled = set(targets)
        self.samples.update({broker: [] for broker in sampled})
        for partition, replicas in view.assignments.items():
            for broker in sampled.intersection(replicas):
                self._add_sample(broker, partition)

    def _add_sample(self, broker: int, partition: TopicPartition) -> None:
        samples = self.samples[broker]
        if len(samples) >= _SAMPLES_PER_TARGET or partition in samples:
            return
        if sum(topic == partition[0] for topic, _ in samples) < _SAMPLES_PER_TOPIC:
            samples.append(partition)


def outside_plan(why: str, *, where: str | None = None) -> Refused:
    return Refused(
        "The confirmed plan cannot be completed.",
        where=where,
        why=why,
        remedy="check `quorate brokers list`, and repeat the command to review a new plan. Completed moves stay",
    )
