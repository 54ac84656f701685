"""Compares where replicas are in two metadata images, and chooses the earlier assignments that can return (pure)."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import attrs

from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import TopicImage

SUGGESTED_THROTTLE: Final = 50_000_000
"""The bytes per second in the commands that an undo proposes."""


class MovedPartition(NamedTuple):
    """A partition with other replicas than it had. Their order counts, because the first is the preferred leader."""

    topic: str
    partition: int
    earlier: PartitionRegistration
    current: PartitionRegistration


@attrs.frozen(kw_only=True)
class Comparison:
    """How the replicas of some topics differ."""

    moved: list[MovedPartition]
    not_compared: dict[str, str]
    """The topics that are not the same one in both states, each with the reason."""
    factors: dict[str, int]
    """The earlier replication factor of each topic that has another now."""


class Return(NamedTuple):
    """The earlier assignments that can return, and the reason for each of the others."""

    assignments: Assignments
    left_out: dict[TopicPartition, str]


def moved_topics(earlier: MetadataImage, current: MetadataImage) -> list[str]:
    """Returns the sorted names of the topics that have kept their id, and have a partition with other replicas."""
    pairs = ((topic, current.topics.by_id(topic.id)) for topic in earlier.topics)
    return [then.name for then, now in pairs if now is not None and any(_moved_partitions(then, now))]


def changed_factor(earlier: TopicImage, current: TopicImage) -> int | None:
    """Returns the earlier replication factor, if all partitions had the same one, and some have another now."""
    then = _factors(earlier)
    return min(then) if len(then) == 1 and _factors(current) - then else None


def compare_replicas(earlier: MetadataImage, current: MetadataImage, names: Iterable[str]) -> Comparison:
    """Compares the partitions that these topics have in both states."""
    comparison = Comparison(moved=[], not_compared={}, factors={})
    for name in sorted(set(names)):
        then, now = earlier.topics.by_name(name), current.topics.by_name(name)
        if then is None:
            comparison.not_compared[name] = "it did not exist in the earlier state"
        elif now is None:
            comparison.not_compared[name] = "it was deleted"
        elif then.key != now.key:
            comparison.not_compared[name] = "it has another id now, so it is another topic"
        else:
            comparison.moved.extend(_moved_partitions(then, now))
            if (factor := changed_factor(then, now)) is not None:
                comparison.factors[name] = factor
    return comparison


def plan_return(moved: Iterable[MovedPartition], current: MetadataImage) -> Return:
    """Chooses the earlier assignments that the cluster accepts and can complete, and that drop no replica."""
    assignments: dict[TopicPartition, tuple[int, ...]] = {}
    left_out: dict[TopicPartition, str] = {}
    for move in moved:
        if reason := _why_left_out(move, current):
            left_out[move.topic, move.partition] = reason
        else:
            assignments[move.topic, move.partition] = move.earlier.replicas
    return Return(assignments, left_out)


def _why_left_out(move: MovedPartition, current: MetadataImage) -> str | None:
    then, now = move.earlier.replicas, move.current.replicas
    if move.earlier.is_reassigning:
        return "moving in the earlier state; choose a state before or after that move"
    if move.current.is_reassigning:
        return "moving now; wait for that move, or cancel it"
    if len(then) < len(now):
        return f"the number of replicas would fall from {len(now)} to {len(then)}"
    states = ((id, _why_unavailable(current, id, is_new=id not in now)) for id in sorted(then))
    return "; ".join(f"broker {id} is {state}" for id, state in states if state) or None


def _why_unavailable(image: MetadataImage, id: int, *, is_new: bool) -> str | None:
    broker = image.cluster.broker(id)
    if broker is None:
        return "not registered"
    if not broker.is_active:
        return broker.state.value
    if broker.is_fully_cordoned:
        return "cordoned"
    if broker.is_lightweight and image.cluster.has_data:
        return "lightweight, and stores no messages"
    if is_new and id in image.configs.guardrails.no_replicas:
        return f"marked {GuardrailKind.NO_REPLICAS}"
    return None


def _factors(topic: TopicImage) -> set[int]:
    """Returns the partitions' numbers of replicas, without those that a reassignment is adding."""
    return {pattern.size - len(pattern.positions.adding) for pattern in set(topic.patterns())}


def _moved_partitions(earlier: TopicImage, current: TopicImage) -> Iterator[MovedPartition]:
    for index in earlier.differences(current):
        then, now = earlier.partition(index), current.partition(index)
        if then is not None and now is not None and _assignment(then) != _assignment(now):
            yield MovedPartition(earlier.name, index, then, now)


def _assignment(partition: PartitionRegistration) -> tuple[tuple[int, ...], ...]:
    return partition.replicas, partition.adding_replicas, partition.removing_replicas
