"""Follows the ISRs that shrink to one member after a replacement, for `last_isr_member`.

A shrink is remembered until the ISR changes again or the last member's next process leads, and only while
min.insync.replicas keeps that member from committing messages alone.
"""

from collections.abc import Sequence

import attrs

from quorate.controller.handlers.complete_replicas import Member, Shrink
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.replaced_leaders import PartitionKey, find_partition
from quorate.controller.handlers.result import changes_in
from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.layout import INDEX, NEW_ISR, NEW_LEADER, NEW_REPLICAS, TOPIC_ID, FlatChange
from quorate.metadata.records import NO_LEADER, RECOVERING, AnyDataRecord


@attrs.define
class Effects:
    """What an operation means for the remembered partitions."""

    may_end_waits: bool = False
    """Whether the partitions without a leader need another look."""
    warning: str | None = None


def track(context: Context, records: Sequence[AnyDataRecord], deltas: Sequence[MetadataDelta]) -> Effects:
    """Updates the remembered shrinks after an operation. The context's image has its records."""
    complete, before = context.sessions.complete_replicas, deltas[0].image
    topic_count, offset = len(complete.by_topic), context.next_offset - len(records)
    _forget_topics(context, deltas)
    has_changed_brokers = any(delta.changed_brokers for delta in deltas)
    effects = Effects(
        may_end_waits=topic_count > 0 and (has_changed_brokers or len(complete.by_topic) < topic_count)
    )
    if context.keeps_eligible_leaders:
        return effects
    yielded: list[PartitionKey] = []
    leaders: set[int] = set()
    for change in changes_in(records):
        key, isr = (change[TOPIC_ID], change[INDEX]), change[NEW_ISR]
        if (shrink := complete.get(key)) is None:
            if isr is not None and len(isr) == 1:
                _remember(context, before, key, isr[0], offset)
            continue
        effects.may_end_waits |= change[NEW_REPLICAS] is not None
        if (leader := _leader_instead(context, key, shrink, change)) is not None:
            yielded.append(key)
            leaders.add(leader)
        _update(context, key, shrink, change)
    if yielded:
        topic_id, index = yielded[0]
        effects.warning = (
            f"{len(yielded)} partition(s), such as {context.image.topics.by_key[topic_id].name}-{index}, did not "
            "elect their last ISR member, because it has stopped uncleanly or lost a disk after the replacement of an "
            f"unreachable leader. These brokers have shut down cleanly, and lead instead: "
            f"{listed(sorted(leaders))}. Messages that the last member acknowledged with acks=1 may be lost."
        )
    return effects


def _forget_topics(context: Context, deltas: Sequence[MetadataDelta]) -> None:
    """Forgets the deleted topics, and those in which a single member may commit now.

    Eligible leader replicas supersede all of this.
    """
    by_topic, topics = context.sessions.complete_replicas.by_topic, context.image.topics
    if context.keeps_eligible_leaders:
        by_topic.clear()
    for delta in deltas:
        for deleted_id in delta.deleted_topics:
            by_topic.pop(deleted_id.bytes, None)
    changed = {
        resource for delta in deltas for resource, keys in delta.changed_configs.items() if MIN_ISR in keys
    }
    if not changed:
        return
    has_new_default = any(type_ != ResourceType.TOPIC for type_, _ in changed)
    for topic_id in list(by_topic):
        name = topics.by_key[topic_id].name
        has_own_change = (ResourceType.TOPIC, name) in changed
        is_too_low = (has_own_change or has_new_default) and context.min_isr(name) < 2
        if is_too_low or (has_own_change and not _has_own_min_isr(context, name)):
            del by_topic[topic_id]


def _has_own_min_isr(context: Context, topic: str) -> bool:
    return MIN_ISR in context.image.configs.of(ResourceType.TOPIC, topic)


def _remember(
    context: Context, before: MetadataImage, key: PartitionKey, last_member: int, offset: int
) -> None:
    """Remembers the members of an ISR that has shrunk to one, unless that one could be the last under Kafka too."""
    replaced_leaders, complete = context.sessions.replaced_leaders, context.sessions.complete_replicas
    if (located := find_partition(before.topics, key)) is None:
        return
    topic, partition = located
    if partition.leader == NO_LEADER or last_member not in partition.isr:
        return
    replaced = replaced_leaders.affecting(topic, key[1], partition, context.now_ms)
    if last_member in replaced:
        replaced_leaders.note_alone_in_isr(key)
    if not replaced or last_member in replaced or context.min_isr(topic.name) < 2:
        return
    _, after = find_partition(context.image.topics, key) or located
    members: dict[int, Member] = {}
    for broker in filter(None, map(context.broker, partition.isr)):
        # An unassigned replica may be in a directory that has failed.
        is_located = broker.id == last_member or after.directory(broker.id) in broker.log_dirs
        if is_located and not broker.is_lightweight:
            members[broker.id] = Member(complete.process_of(broker.id), broker.log_dirs)
    has_own_min_isr = _has_own_min_isr(context, topic.name)
    # A leader that drops active followers learns of the shrink from the response, whatever offset it reports.
    is_requested = all(map(context.is_active, partition.isr))
    if last_member in members and len(members) > 1 and (has_own_min_isr or not is_requested):
        complete.add(key, Shrink(last_member, members, offset, has_own_min_isr))


def _leader_instead(context: Context, key: PartitionKey, shrink: Shrink, change: FlatChange) -> int | None:
    """Returns the remembered replica that this change elects in place of the last member, if any."""
    leader = change[NEW_LEADER]
    if leader == shrink.last_member or leader not in shrink.members:
        return None
    _, partition = find_partition(context.image.topics, key) or (None, None)
    has_exited = shrink.members[shrink.last_member].process.exit is not None
    return leader if has_exited and partition and partition.leader_recovery_state != RECOVERING else None


def _update(context: Context, key: PartitionKey, shrink: Shrink, change: FlatChange) -> None:
    """Forgets a shrink that no longer matters, and the members that are no longer replicas."""
    complete, replicas = context.sessions.complete_replicas, change[NEW_REPLICAS]
    has_exited = shrink.members[shrink.last_member].process.exit is not None
    if change[NEW_ISR] is not None or (has_exited and change[NEW_LEADER] == shrink.last_member):
        complete.remove(key)
    elif replicas is not None:
        staying = {id: each for id, each in shrink.members.items() if id in (*replicas, shrink.last_member)}
        complete.add(key, shrink._replace(members=staying))
