"""Undoes the replacement of a leader if its successor does not take over.

A Kafka broker reports a metadata offset in its heartbeats only after it has applied the records up to there. To become
a leader, it stops its fetcher and flushes the new leader epoch. So a successor whose disk hangs never reports the
offset of its election. The controller then elects the old leader and writes the shrink that it had asked for, as Kafka
would have done. The old leader has stayed in the ISR, so it has every committed message even if the successor was only
slow.

Safety rule: until that is decided, the old leader stays in its ISRs. Its shutdown, an early fence and the registration
of its next process wait. Otherwise the hung replicas would be the last ones, and a reset would lose their messages.
"""

from collections.abc import Iterator

import attrs

from quorate.controller.handlers import isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import Target, without
from quorate.controller.handlers.replaced_leaders import PartitionKey, Replacement, UnconfirmedReplacement
from quorate.controller.handlers.result import ControllerResult, Records
from quorate.controller.handlers.scans import Slice, partitions_in
from quorate.controller.wording import listed
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.runs import in_runs
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records import NO_LEADER


def undo_replacement(replacement: UnconfirmedReplacement, context: Context) -> ControllerResult[None]:
    """Returns the leaderships that stuck brokers have got instead of the replaced one, a slice in each step."""
    active = set(filter(context.is_active, context.image.cluster.brokers))
    stuck: set[int] = {id for id in active if context.sessions.loaded_offset(id) < replacement.offset}
    broker = context.broker(replacement.broker_id)
    if broker is not None and not context.sessions.is_alive(broker.id, broker.epoch, context.now_ms):
        stuck.discard(broker.id)  # it could not report the offset, so its disk may be the only healthy one
    slices = isr.find_replicas(lambda: context.image, replacement.broker_id, context.partitions_per_slice)
    was_wrong = replacement.followers.isdisjoint(active - stuck)
    return _Undo(replacement, stuck, was_wrong, slices).step(context)


@attrs.define
class _Undo:
    replacement: UnconfirmedReplacement
    stuck: set[int]
    was_wrong: bool
    """Whether no follower has applied the election. Nothing then speaks against the replaced broker."""
    slices: Iterator[Slice]
    count: int = 0

    def step(self, context: Context) -> ControllerResult[None]:
        broker_id, topics = self.replacement.broker_id, context.image.topics
        rows = next(self.slices, None)
        if rows is None:
            cleared = broker_id if self.was_wrong else None
            return ControllerResult((), None, warning=self._warning(), wrongly_replaced=cleared)
        decisions = Decisions(LeaderEligibility(context))
        changes = {}
        for topic_id, index, partition in partitions_in(context.image, rows):
            key = (topic_id.bytes, index)
            target = self._target(context, key, partition)
            if target is not None and (change := decisions.decide_for_target(*key, partition, target)):
                changes[key] = change
        self.count += len(changes)
        returns = Replacement(broker_id, (), dict.fromkeys(changes, broker_id), topics)
        records = Records(in_runs([*changes.values()]))
        return ControllerResult(records, None, atomic=False, next_step=self.step, replacement=returns)

    def _target(self, context: Context, key: PartitionKey, partition: PartitionRegistration) -> Target | None:
        broker_id = self.replacement.broker_id
        if partition.leader == NO_LEADER or broker_id not in partition.isr:
            return None
        if not LeaderEligibility(context).admits(broker_id, partition):
            return None
        if key in self.replacement.partitions:
            return Target(leader=broker_id, isr=(broker_id,)) if self._needs_old_leader(partition) else None
        if not self.was_wrong and partition.leader not in self.stuck:
            return None
        topic_id, index = key
        topic = TopicImage(context.image.topics.by_key[topic_id], context.image.topics.table)
        passed_over = context.sessions.replaced_leaders.passed_over(topic, index, partition, context.now_ms)
        return Target(leader=broker_id) if broker_id in passed_over else None

    def _needs_old_leader(self, partition: PartitionRegistration) -> bool:
        broker_id = self.replacement.broker_id
        if self.stuck.issuperset(without(partition.isr, broker_id)):
            return True  # also if a failover or an operator has elected it already
        # A follower that works is not dropped for an old leader that is stuck itself.
        return partition.leader in self.stuck and broker_id not in self.stuck

    def _warning(self) -> str | None:
        if not self.count:
            return None
        suspects = sorted(self.replacement.followers & self.stuck or self.replacement.followers)
        return (
            f"The replacement of broker {self.replacement.broker_id} was undone in {self.count} partition(s), because "
            f"these brokers have not applied the election: {listed(suspects)}. Their disks may hang. Check them, and "
            f"keep the data of broker {self.replacement.broker_id}, which may have the only complete replicas."
        )
