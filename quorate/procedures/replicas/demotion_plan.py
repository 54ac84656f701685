"""Plans the replica orders and preferred leader elections that move partition leadership off brokers (a demotion),
or back to them (pure).

Each order is derived from the partition's original order and the set of all demoted brokers. Demotions can therefore
overlap, be repeated, and be undone in any sequence.
"""

from collections.abc import Collection, Mapping
from collections.abc import Set as AbstractSet

import attrs

from quorate.admin.client.cluster_values import Partition
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.records import NO_LEADER


@attrs.frozen(kw_only=True)
class SavedOrder:
    """The replica order of a partition before its first demotion."""

    topic_id: str
    original: tuple[int, ...]
    requested: frozenset[tuple[int, ...]] = frozenset()
    """The orders that demotions have requested since. Any other order is somebody else's decision."""

    def applies_to(self, topic_id: str, replicas: tuple[int, ...]) -> bool:
        return topic_id == self.topic_id and replicas in {self.original, *self.requested}


@attrs.frozen(kw_only=True)
class Demotions:
    """The demoted brokers of a cluster, and the orders to restore."""

    brokers: frozenset[int] = frozenset()
    saved: Mapping[TopicPartition, SavedOrder] = attrs.field(factory=dict)


@attrs.frozen(kw_only=True)
class ClusterPartitions:
    """The partitions of a cluster at one moment."""

    partitions: Mapping[TopicPartition, Partition]
    topic_ids: Mapping[str, str]
    reassigning: Collection[TopicPartition]
    leads_last: frozenset[int] = frozenset()
    """The brokers that are marked `leads.last` when the elections run."""


@attrs.define(kw_only=True)
class DemotionPlan:
    """The replica orders and leader elections that one demotion or undo needs."""

    demoted: frozenset[int]
    """All brokers that are demoted afterwards."""
    saved: dict[TopicPartition, SavedOrder]
    """What the state file must contain before the first change."""
    orders: dict[TopicPartition, tuple[int, ...]] = attrs.Factory(dict)
    leaders: dict[TopicPartition, int] = attrs.Factory(dict)
    """The preferred replicas to elect."""
    postponed: list[TopicPartition] = attrs.Factory(list)
    """The partitions that are being reassigned. A new order would replace that reassignment."""
    superseded: list[TopicPartition] = attrs.Factory(list)
    """The partitions that were reassigned or recreated since their order was saved."""


def plan_demotion(
    cluster: ClusterPartitions, state: Demotions, brokers: AbstractSet[int], *, undo: bool
) -> DemotionPlan:
    """Plans to demote these brokers, or to undo their demotion."""
    plan = DemotionPlan(demoted=state.brokers - brokers if undo else state.brokers | brokers, saved={})
    for topic_partition, partition in cluster.partitions.items():
        topic_id = cluster.topic_ids[topic_partition[0]]
        if saved := state.saved.get(topic_partition):
            if topic_partition in cluster.reassigning or saved.applies_to(topic_id, partition.replicas):
                plan.saved[topic_partition] = saved
            else:
                plan.superseded.append(topic_partition)
        needs_order = topic_partition in plan.saved or not plan.demoted.isdisjoint(partition.replicas)
        if brokers.isdisjoint(partition.replicas) or not needs_order:
            continue
        if topic_partition in cluster.reassigning:
            plan.postponed.append(topic_partition)
        else:
            _plan_partition(plan, topic_partition, partition, topic_id, brokers, cluster.leads_last)
    return plan


def possible_leaders(partition: Partition) -> set[int]:
    """Returns the leader, or the brokers that may be it if it lacks the client's listener.

    Metadata hides the id of such a leader, but shows it as both in sync and offline.
    """
    if partition.leader != NO_LEADER:
        return {partition.leader}
    if partition.has_unlisted_leader:
        return {*partition.isr} & {*partition.offline}
    return set()


def why_still_leader(partition: Partition, demoted: AbstractSet[int], leads_last: AbstractSet[int]) -> str:
    """Explains why a demoted broker leads this partition."""
    if len(partition.replicas) == 1:
        return "it has no other replica"
    if demoted >= {*partition.replicas}:
        return "all of its replicas are demoted"
    if len(partition.isr) == 1:
        return "no other replica is in sync"
    if demoted >= {*partition.isr}:
        return "only demoted replicas are in sync"
    if demoted | leads_last >= {*partition.isr}:
        return "the other in-sync replicas are marked leads.last"
    if len(possible_leaders(partition)) > 1:
        return "its leader is unknown, because several replicas lack the listener of --bootstrap"
    return "it changed while the command ran"


def _plan_partition(
    plan: DemotionPlan,
    topic_partition: TopicPartition,
    partition: Partition,
    topic_id: str,
    brokers: AbstractSet[int],
    leads_last: AbstractSet[int],
) -> None:
    current = partition.replicas
    saved = plan.saved.get(topic_partition) or SavedOrder(topic_id=topic_id, original=current)
    order = _order(saved.original, partition, plan.demoted, leads_last)
    # An order that seems to be in place is requested again, because the metadata may predate the last command.
    if order != current or topic_partition in plan.saved:
        plan.orders[topic_partition] = order
        plan.saved[topic_partition] = attrs.evolve(saved, requested=saved.requested | {order})
    preferred = order[0]
    leaders = possible_leaders(partition)
    is_outranked = preferred in leads_last and not leads_last >= {*order}
    can_take_over = preferred in partition.isr and bool(leaders) and not is_outranked
    is_affected = not leaders.isdisjoint(plan.demoted) or preferred in brokers or preferred != current[0]
    if can_take_over and is_affected and preferred not in plan.demoted:
        plan.leaders[topic_partition] = preferred


def _order(
    original: tuple[int, ...],
    partition: Partition,
    demoted: AbstractSet[int],
    leads_last: AbstractSet[int],
) -> tuple[int, ...]:
    """Puts the demoted brokers last, so that a failover also prefers the others."""
    others = [broker for broker in original if broker not in demoted]
    if not others:
        return partition.replicas
    if original[0] in demoted or not demoted.isdisjoint(possible_leaders(partition)):
        successor = min(others, key=lambda broker: (broker not in partition.isr, broker in leads_last))
        others.remove(successor)
        others.insert(0, successor)
    return (*others, *(broker for broker in original if broker in demoted))
