"""Undoes an election that has passed over a replaced broker, if the elected broker does not take over.

A follower flushes nothing when another broker is elected, so a confirmed replacement (`stuck_successors`) says nothing
about its disk. If the first successor leaves, the next one may hang, where Kafka would have the replaced broker lead.
So every such election must be applied within a session timeout too.

Until then, the replaced broker's early fence and the registration of its next process wait. Its shutdown does not, but
first undoes the elections that their leaders have missed in a heartbeat. Otherwise an election stands when it leaves,
and `last_isr_member` protects the messages. The followers may have caught up long ago, and an undo in favour of a
broker that is leaving would take a partition offline whose new leader is healthy.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import islice

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import Target
from quorate.controller.handlers.replaced_leaders import (
    PartitionKey,
    ReplacedLeaders,
    Replacement,
    UnconfirmedElection,
    find_partition,
)
from quorate.controller.handlers.result import ControllerResult, Records
from quorate.controller.wording import listed
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.runs import in_runs
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.metadata.records import NO_LEADER


def elected_instead(
    elected: Iterable[PartitionKey], topics: TopicsImage, replaced: ReplacedLeaders, now_ms: int
) -> dict[int, dict[int, list[PartitionKey]]]:
    """Returns, for each replaced broker, the leaders that these partitions have got instead of it."""
    leaders: dict[int, dict[int, list[PartitionKey]]] = defaultdict(lambda: defaultdict(list))
    for key in elected:
        if (located := _find(topics, key)) is not None:
            topic, partition = located
            for broker_id in replaced.displaced(topic, key[1], partition, now_ms):
                if broker_id in partition.isr:
                    leaders[broker_id][partition.leader].append(key)
    return leaders


def undo_election(election: UnconfirmedElection, context: Context) -> ControllerResult[None]:
    """Elects the replaced broker instead of the stuck leaders, a slice in each step.

    A leader that is leaving is left to its failover.
    """
    behind = [id for id in election.leaders if context.sessions.loaded_offset(id) < election.offset]
    elected = ((key, id) for id in filter(context.is_active, behind) for key in election.leaders[id])
    return _undo_slice(election.broker_id, elected, context)


def _undo_slice(
    broker_id: int, elected: Iterator[tuple[PartitionKey, int]], context: Context
) -> ControllerResult[None]:
    leaders = dict(islice(elected, context.partitions_per_slice))
    if not leaders:
        return ControllerResult((), None)
    topics, next_step = context.image.topics, partial(_undo_slice, broker_id, elected)
    eligibility = LeaderEligibility(context)
    decisions = Decisions(eligibility)
    changes = {}
    for key, leader in leaders.items():
        _, partition = _find(topics, key) or (None, None)
        if partition is None or partition.leader != leader:
            continue
        if broker_id not in partition.isr or not eligibility.admits(broker_id, partition):
            continue
        has_asked = context.sessions.replaced_leaders.was_just_replaced(key, broker_id, context.now_ms)
        target = Target(leader=broker_id, isr=(broker_id,)) if has_asked else Target(leader=broker_id)
        if (change := decisions.decide_for_target(*key, partition, target)) is not None:
            changes[key] = change
    if not changes:
        return ControllerResult((), None, next_step=next_step)
    stuck = sorted({leaders[key] for key in changes})
    warning = (
        f"The replacement of broker {broker_id} was undone in {len(changes)} partition(s), because these brokers "
        f"were elected later, and have not applied that: {listed(stuck)}. Their disks may hang. Check them, "
        f"and keep the data of broker {broker_id}, which may have the only complete replicas."
    )
    returns = Replacement(broker_id, (), dict.fromkeys(changes, broker_id), topics)
    records = Records(in_runs([*changes.values()]))
    return ControllerResult(
        records, None, atomic=False, next_step=next_step, warning=warning, replacement=returns
    )


def _find(topics: TopicsImage, key: PartitionKey) -> tuple[TopicImage, PartitionRegistration] | None:
    """Returns a partition and its topic, or None if it is deleted or has no leader."""
    located = find_partition(topics, key)
    return None if located is None or located[1].leader == NO_LEADER else located
