"""Undoes the replacement of a leader if its successor does not take over.

A Kafka broker reports a metadata offset in its heartbeats only after it has applied the records up to there. To become
a leader, it stops its fetcher and flushes the new leader epoch. So a successor whose disk hangs never reports the
offset of its election. The controller then elects the old leader and writes the shrink that it had asked for, as Kafka
would have done. The old leader has stayed in the ISR, so it has every committed message even if the successor was only
slow. `later_successors` does the same for the elections after a confirmed replacement.

Safety rule: until that is decided, the old leader stays in its ISRs. Otherwise the hung replicas would be the last
ones, and a reset would lose their messages. An early fence and the registration of its next process wait, as they do
under Kafka. Everything else forces the decision first: the end of its session, and the requests that
`brokers_removed_by` finds. That includes a shutdown, because a power loss could strike while it waited.
A reassignment that would remove the old leader is rejected instead (`reassignments`).
"""

from collections.abc import Iterator

import attrs

from quorate.controller.handlers import isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import Target
from quorate.controller.handlers.replaced_leaders import PartitionKey, Replacement, UnconfirmedReplacement
from quorate.controller.handlers.result import ControllerResult, Records
from quorate.controller.handlers.scans import Slice, partitions_in
from quorate.controller.wording import listed
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.runs import in_runs
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.protocol import brokers
from quorate.metadata.records import NO_LEADER


def begins_shutdown(request: object, context: Context) -> bool:
    """Tells whether this heartbeat begins a controlled shutdown. With `shutdown.delay.ms`, a task does that."""
    if not isinstance(request, brokers.BrokerHeartbeatRequest):
        return False
    return request.want_shut_down and request.broker_id not in context.waiting_brokers


def brokers_removed_by(request: object, context: Context) -> set[int]:
    """Returns the brokers that this request may take out of an ISR without waiting for a replacement."""
    match request:
        case brokers.UnregisterBrokerRequest():
            return {request.broker_id}
        case brokers.BrokerHeartbeatRequest() if (
            request.want_fence or request.offline_log_dirs or begins_shutdown(request, context)
        ):
            return {request.broker_id}
        case brokers.AssignReplicasToDirsRequest() if not all(
            context.is_online(request.broker_id, directory.id) for directory in request.directories
        ):
            return {request.broker_id}
        case _:
            return set()


def undo_replacement(replacement: UnconfirmedReplacement, context: Context) -> ControllerResult[None]:
    """Returns the leaderships that stuck brokers have got instead of the replaced one, a slice in each step."""
    active: set[int] = set(filter(context.is_active, context.image.cluster.brokers))
    working = {id for id in active if replacement.is_applied_by(id, context.sessions.loaded_offset(id))}
    slices = isr.find_replicas(lambda: context.image, replacement.broker_id, context.partitions_per_slice)
    return _Undo(replacement, working, replacement.followers.isdisjoint(working), slices).step(context)


@attrs.define
class _Undo:
    replacement: UnconfirmedReplacement
    working: set[int]
    """The other active brokers that have applied the replacement, and their own later elections."""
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
        returns = Replacement(broker_id, (), dict.fromkeys(changes, broker_id), topics, is_undo=True)
        records = Records(in_runs([*changes.values()]))
        return ControllerResult(records, None, atomic=False, next_step=self.step, replacement=returns)

    def _target(self, context: Context, key: PartitionKey, partition: PartitionRegistration) -> Target | None:
        broker_id = self.replacement.broker_id
        if partition.leader == NO_LEADER or broker_id not in partition.isr:
            return None
        if not LeaderEligibility(context).admits(broker_id, partition):
            return None
        if key in self.replacement.partitions:
            # The shrink is also written if a failover or an operator has elected the old leader already.
            return None if partition.leader in self.working else Target(leader=broker_id, isr=(broker_id,))
        if not self.was_wrong and partition.leader in self.working:
            return None
        topic_id, index = key
        topic = TopicImage(context.image.topics.by_key[topic_id], context.image.topics.table)
        passed_over = context.sessions.replaced_leaders.passed_over(topic, index, partition, context.now_ms)
        return Target(leader=broker_id) if broker_id in passed_over else None

    def _warning(self) -> str | None:
        if not self.count:
            return None
        replacement = self.replacement
        suspects = listed(sorted(replacement.followers - self.working))
        if replacement.is_forced:
            reason = (
                "it is about to leave an ISR, and its successors have not shown that they have taken over."
            )
        elif suspects:
            reason = f"these brokers have not applied the election: {suspects}. Their disks may hang."
        else:
            reason = "it was elected again before its successors had taken over."
        return (
            f"The replacement of broker {replacement.broker_id} was undone in {self.count} partition(s), because "
            f"{reason} Check its followers, and keep the data of broker {replacement.broker_id}, which may have the "
            "only complete replicas."
        )
