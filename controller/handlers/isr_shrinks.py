"""Follows the ISRs that shrink to one member after a replacement or one of its `delayed_steps`, for `last_isr_member`.

A shrink is remembered until the ISR has several members again, and only while min.insync.replicas is at least 2.

Safety rule: a former member counts as complete only under a topic's own min.insync.replicas. A restarting broker can
reject all dynamic defaults, and then commits messages alone.
"""

from collections.abc import Sequence
from typing import Any

import attrs

from quorate.controller.handlers.complete_replicas import Member, Shrink
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.replaced_leaders import PartitionKey, find_partition
from quorate.controller.handlers.result import ControllerResult, changes_in, new_partitions_in
from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.layout import INDEX, NEW_ISR, NEW_LEADER, NEW_REPLICAS, TOPIC_ID, FlatChange
from quorate.metadata.protocol.brokers import AlterPartitionResponse
from quorate.metadata.records import NO_LEADER, RECOVERING, AnyDataRecord


@attrs.define
class Effects:
    """What an operation means for the remembered partitions."""

    may_end_waits: bool = False
    """Whether the partitions without a leader need another look."""
    warning: str | None = None


def track(context: Context, result: ControllerResult[Any], deltas: Sequence[MetadataDelta]) -> Effects:
    """Updates the remembered shrinks after an operation. The context's image has its records."""
    undone = result.replacement.returned if result.replacement and result.replacement.is_undo else ()
    is_from_leader = isinstance(result.response, AlterPartitionResponse)
    if not is_from_leader:
        _note_overtaken(context, deltas[0].image, result.records)
    complete, before = context.sessions.complete_replicas, deltas[0].image
    replaced_leaders = context.sessions.replaced_leaders
    has_changed_brokers = any(delta.changed_brokers for delta in deltas)
    effects = Effects(may_end_waits=bool(complete.by_topic) and has_changed_brokers)
    effects.may_end_waits |= _follow_settings(context, deltas)
    steps = context.sessions.delayed_steps
    if (replacement := result.replacement) is not None:
        moved = {**dict.fromkeys(replacement.partitions, replacement.broker_id), **replacement.returned}
        for key, broker_id in moved.items():
            steps.note_overtaken(key, broker_id, context.now_ms, context.image.offset, is_replacement=True)
    for key in new_partitions_in(result.records) if context.replaced_brokers else ():
        replaced_leaders.keep_passed_over(context.image.topics, key, context.now_ms)
        differs = replaced_leaders.has_changed(key, context.now_ms)
        steps.note_election(key, context.now_ms, context.image.offset, differs=differs)
    yielded: list[PartitionKey] = []
    leaders: set[int] = set()
    for change in changes_in(result.records):
        key, isr = (change[TOPIC_ID], change[INDEX]), change[NEW_ISR]
        replaced_leaders.keep_passed_over(before.topics, key, context.now_ms)
        if change[NEW_LEADER] is not None:
            differs = replaced_leaders.has_changed(key, context.now_ms)
            steps.note_election(key, context.now_ms, context.image.offset, differs=differs)
        elif not is_from_leader:
            steps.note_change(key, context.image.offset)
        if isr is not None and len(isr) == 1:
            steps.note_last_member(key, isr[0])
        if (shrink := complete.get(key)) is None:
            is_alone = len(isr) <= 1 if isr is not None else steps and change[NEW_LEADER] == NO_LEADER
            if is_alone:
                _remember(context, before, key, isr or (), is_undo=key in undone)
            continue
        effects.may_end_waits |= change[NEW_REPLICAS] is not None
        if (leader := _leader_instead(context, key, shrink, change)) is not None:
            yielded.append(key)
            leaders.add(leader)
        _update(context, before, key, shrink, change)
    if yielded:
        topic_id, index = yielded[0]
        effects.warning = (
            f"{len(yielded)} partition(s), such as {context.image.topics.by_key[topic_id].name}-{index}, did not "
            "elect their last ISR member, because it has stopped uncleanly or lost a disk after the replacement of an "
            "unreachable leader, or an attempt at one. These brokers have shut down cleanly, and lead instead: "
            f"{listed(sorted(leaders))}. Messages that the last member acknowledged with acks=1 may be lost."
        )
    return effects


def _note_overtaken(context: Context, before: MetadataImage, records: Sequence[AnyDataRecord]) -> None:
    """Records the partitions whose leader may have queued a shrink. Any change raises the epoch, and outdates it."""
    steps = context.sessions.delayed_steps
    leaders = steps.leaders_after_hold().union(context.sessions.held_shrinks)
    for change in changes_in(records) if leaders else ():
        key = (change[TOPIC_ID], change[INDEX])
        _, partition = find_partition(before.topics, key) or (None, None)
        if partition is not None and partition.leader in leaders and len(partition.isr) > 1:
            steps.note_overtaken(key, partition.leader, context.now_ms, context.image.offset)


def _follow_settings(context: Context, deltas: Sequence[MetadataDelta]) -> bool:
    """Forgets the deleted topics, and what a new setting makes untrue. Tells whether that may end a wait."""
    by_topic, topics = context.sessions.complete_replicas.by_topic, context.image.topics
    for delta in deltas:
        for deleted_id in delta.deleted_topics:
            by_topic.pop(deleted_id.bytes, None)
    changed = {
        resource for delta in deltas for resource, keys in delta.changed_configs.items() if MIN_ISR in keys
    }
    affects_all = deltas[0].image.features != context.image.features
    affects_all |= any(type_ != ResourceType.TOPIC for type_, _ in changed)
    if not changed and not affects_all:
        return False
    affected = [
        id for id in by_topic if affects_all or (ResourceType.TOPIC, topics.by_key[id].name) in changed
    ]
    for topic_id in affected:
        name = topics.by_key[topic_id].name
        if context.min_isr(name) < 2:
            del by_topic[topic_id]
        elif not _trusts_former_members(context, name):
            by_topic[topic_id] = {index: shrink.alone() for index, shrink in by_topic[topic_id].items()}
    return bool(affected)


def _trusts_former_members(context: Context, topic: str) -> bool:
    """Tells whether former members stay complete. With eligible leader replicas, the log lists them instead."""
    has_own_min_isr = MIN_ISR in context.image.configs.of(ResourceType.TOPIC, topic)
    return has_own_min_isr and not context.keeps_eligible_leaders


def _member(context: Context, broker: BrokerRegistration) -> Member:
    return Member(context.sessions.complete_replicas.process_of(broker.id), broker.log_dirs)


def _remember(
    context: Context, before: MetadataImage, key: PartitionKey, isr: Sequence[int], *, is_undo: bool
) -> None:
    """Remembers an ISR that has shrunk to one member or none, unless Kafka would have the same state.

    It is not enough that the replaced broker is the last member. Its successor may have committed messages that Kafka
    would have rejected. And Kafka would have dropped all followers at once, which makes all of them eligible.
    """
    replaced_leaders = context.sessions.replaced_leaders
    if (located := find_partition(before.topics, key)) is None:
        return
    topic, partition = located
    last_member = isr[0] if isr else partition.leader
    if partition.leader == NO_LEADER or last_member not in partition.isr or len(partition.replicas) == 1:
        return
    steps = context.sessions.delayed_steps
    may_have_grown = not isr and steps.is_after_long_hold(last_member)
    if not may_have_grown:
        replaced = replaced_leaders.affecting(topic, key[1], partition, context.now_ms)
        overtaken = steps.overtaken_leader(key)
        is_reordered = overtaken is not None and (overtaken != last_member or context.keeps_eligible_leaders)
        if not (replaced or is_reordered or steps.was_passed_over(key)) or len(partition.isr) == 1:
            return
        if is_undo and replaced == [last_member] and len(partition.isr) == len(partition.replicas):
            replaced_leaders.note_converged(key)
            return
    if context.min_isr(topic.name) < 2:
        return
    _, after = find_partition(context.image.topics, key) or located
    members: dict[int, Member] = {}
    trusted = partition.isr if _trusts_former_members(context, topic.name) else (last_member,)
    for broker in filter(None, (context.broker(id) or before.cluster.broker(id) for id in trusted)):
        # An unassigned replica may be in a directory that has failed.
        is_located = broker.id == last_member or after.directory(broker.id) in broker.log_dirs
        if is_located and not broker.is_lightweight:
            members[broker.id] = _member(context, broker)
    if last_member in members:
        context.sessions.complete_replicas.add(key, Shrink(last_member, members))


def _leader_instead(context: Context, key: PartitionKey, shrink: Shrink, change: FlatChange) -> int | None:
    """Returns the remembered replica that this change elects in place of the last member, if any."""
    leader = change[NEW_LEADER]
    if leader == shrink.last_member or leader not in shrink.members:
        return None
    _, partition = find_partition(context.image.topics, key) or (None, None)
    has_exited = shrink.members[shrink.last_member].process.exit is not None
    return leader if has_exited and partition and partition.leader_recovery_state != RECOVERING else None


def _update(
    context: Context, before: MetadataImage, key: PartitionKey, shrink: Shrink, change: FlatChange
) -> None:
    """Forgets a shrink once the ISR has grown. Until then, it follows the process that leads, and the replicas."""
    complete, replicas = context.sessions.complete_replicas, change[NEW_REPLICAS]
    isr, leader = change[NEW_ISR] or (shrink.last_member,), change[NEW_LEADER]
    has_exited = shrink.members[shrink.last_member].process.exit is not None
    if isr != (shrink.last_member,) or (has_exited and leader == shrink.last_member):
        complete.remove(key)
        broker = context.broker(isr[0])
        if len(isr) == 1 and broker is not None and not broker.is_lightweight:
            complete.add(key, Shrink(broker.id, {broker.id: _member(context, broker)}))
    elif replicas is not None and len(replicas) == 1:
        complete.remove(key)
    elif replicas is not None:
        staying = {id: each for id, each in shrink.members.items() if id in (*replicas, shrink.last_member)}
        _, earlier = find_partition(before.topics, key) or (None, None)
        is_ordered = False
        if earlier and earlier.leader == NO_LEADER and sorted(earlier.replicas) == sorted(replicas):
            is_ordered = shrink.is_ordered or earlier.replicas[0] != replicas[0]
        complete.add(key, Shrink(shrink.last_member, staying, is_ordered))
    elif leader == shrink.last_member:
        complete.add(key, shrink._replace(is_ordered=False))
