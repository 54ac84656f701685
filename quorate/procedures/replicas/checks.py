"""Validates planned partition reassignments (pure). It refuses unregistered or cordoned brokers and an unsafe
reduction of the replication factor, and warns about lagging replicas, fewer racks and refilled brokers. It also
formats partition and broker lists for messages.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.admin.text.wording import plural
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.printable import Lines
from quorate.procedures.replicas.view import Move, View

_MAX_NAMES: Final = 10


def require_acceptable(view: View, moves: Sequence[Move]) -> None:
    """Refuses what the controller would reject: a target with an unregistered or a cordoned broker."""
    target_brokers = {broker for move in moves for broker in move.after}
    unregistered = target_brokers - view.brokers.keys()
    if unregistered:
        raise Refused(
            "A reassignment can only name registered brokers.",
            where=partition_names(
                [move.topic_partition for move in moves if unregistered.intersection(move.after)]
            ),
            why=f"these brokers are not registered: {broker_names(unregistered)}",
            remedy="start them, or move their replicas too: add them to --id of `quorate brokers drain`",
        )
    cordoned = target_brokers & view.cordoned
    if cordoned:
        raise Refused(
            "A reassignment cannot name a cordoned broker, even for a replica that it has.",
            where=partition_names(
                [move.topic_partition for move in moves if cordoned.intersection(move.after)]
            ),
            why=f"these brokers are cordoned: {broker_names(cordoned)}",
            remedy="remove their `cordoned.log.dirs`, or add them to --id of `quorate brokers drain`",
        )


def require_unmarked(view: View, receivers: Iterable[int]) -> None:
    """Refuses to give replicas to a broker that is marked `no.replicas`."""
    if marked := view.no_replicas.intersection(receivers):
        raise Refused(
            f"Broker {broker_names(marked)} takes no new replicas.",
            why=f"the guardrail {GuardrailKind.NO_REPLICAS.key(min(marked))} is set",
            remedy=f"name other brokers, or run {unmark_command(marked)}",
        )


def unmark_command(brokers: Iterable[int]) -> str:
    return f"`quorate guardrails remove {' '.join(f'{GuardrailKind.NO_REPLICAS}.{id}' for id in sorted(brokers))}`"


def require_in_sync(view: View, moves: Iterable[Move]) -> None:
    """Refuses to lower a replication factor without a leader and `min.insync.replicas` replicas that are in sync.

    Nor may a replica stay on a fenced broker, because such a reassignment would not end.
    """
    lowered = _shrinking_moves(view, moves)
    unsafe = [
        move.topic_partition for move in lowered if not stays_writable(view, move.topic_partition, move.after)
    ]
    if unsafe:
        raise too_few_in_sync(unsafe)
    fenced = view.fenced.intersection(broker for move in lowered for broker in move.after)
    if fenced:
        stuck = [move.topic_partition for move in lowered if fenced.intersection(move.after)]
        raise Refused(
            f"The replication factor of {plural(len(stuck), 'partition')} cannot be lowered now.",
            where=partition_names(stuck),
            why=f"all replicas that stay must be in sync, and these brokers are fenced: {broker_names(fenced)}",
            remedy="start them, or drain them first",
        )


def _shrinking_moves(view: View, moves: Iterable[Move]) -> list[Move]:
    return [
        move
        for move in moves
        if len(move.after) < len(move.before) and move.topic_partition in view.assignments
    ]


def lag_warnings(view: View, moves: Iterable[Move]) -> list[str]:
    """Warns about moves that keep a lagging replica. A replication factor drops only once those are in sync."""
    waiting = [
        move.topic_partition
        for move in _shrinking_moves(view, moves)
        if {*move.after} - {*move.receivers, *view.in_sync(move.topic_partition)}
    ]
    if not waiting:
        return []
    return [f"the move of {partition_names(waiting)} keeps a replica that is not in sync, and waits for it"]


def stays_writable(view: View, topic_partition: TopicPartition, remaining_replicas: Iterable[int]) -> bool:
    """Returns whether a partition has a leader, and at least `min.insync.replicas` of these replicas are in sync."""
    topic, _ = topic_partition
    in_sync = set(view.in_sync(topic_partition)).intersection(remaining_replicas)
    return view.leader(topic_partition) >= 0 and len(in_sync) >= view.min_isr.get(topic, 1)


def too_few_in_sync(partitions: Sequence[TopicPartition]) -> Refused:
    return Refused(
        f"The replication factor of {plural(len(partitions), 'partition')} cannot be lowered now.",
        where=partition_names(partitions),
        why="there would be no leader, or fewer replicas in sync than min.insync.replicas",
        remedy="start the brokers that are down, wait until their replicas are in sync, and try again",
    )


def rack_count(brokers: Iterable[int], racks: Mapping[int, str | None]) -> int:
    return len({rack for broker in brokers if (rack := racks.get(broker))})


def rack_warnings(moves: Iterable[Move], racks: Mapping[int, str | None]) -> list[str]:
    """Returns a warning if partitions end up in fewer racks. A broker whose rack is unknown does not count.

    Nor does a lower factor, if each replica that stays has a rack of its own.
    """
    narrowed = [
        move.topic_partition
        for move in moves
        if rack_count(move.after, racks) < min(rack_count(move.before, racks), len(move.after))
    ]
    if not narrowed:
        return []
    return [f"the replicas of {partition_names(narrowed)} will be in fewer racks than now"]


def refill_warnings(moves: Iterable[Move], assignments: Assignments) -> list[str]:
    """Warns of each empty broker that gets replicas. One that was drained before looks like the best receiver."""
    holders = {broker for replicas in assignments.values() for broker in replicas}
    empty = {broker for move in moves for broker in move.receivers} - holders
    return [
        f"broker {broker} is empty, and will get replicas. If it was drained on purpose, add it to --id"
        for broker in sorted(empty)
    ]


def partition_names(partitions: Sequence[TopicPartition]) -> str:
    """Names the first partitions, and counts the others."""
    names = ", ".join(f"{topic}-{partition}" for topic, partition in partitions[:_MAX_NAMES])
    if len(partitions) > _MAX_NAMES:
        return f"{names} and {len(partitions) - _MAX_NAMES:,} more"
    return names


def broker_names(brokers: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(brokers))) or "none"


def grouped_reasons(reasons: Mapping[TopicPartition, str]) -> str:
    """Returns a line for each of the first reasons, with the partitions to which it applies."""
    groups: dict[str, list[TopicPartition]] = {}
    for topic_partition, reason in sorted(reasons.items()):
        groups.setdefault(reason, []).append(topic_partition)
    lines = [f"{partition_names(partitions)}: {reason}" for reason, partitions in groups.items()]
    if len(lines) > _MAX_NAMES:
        lines[_MAX_NAMES:] = [f"and {plural(len(lines) - _MAX_NAMES, 'other reason')}"]
    return Lines.of(*lines)
