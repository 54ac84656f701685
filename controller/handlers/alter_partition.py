"""AlterPartition (KIP-497, KIP-841, KIP-903): the leader of a partition changes its ISR.

The checks are in Kafka's order, since the leader reacts differently to each code: it retries at another controller,
resigns as leader, waits for newer metadata, or leaves out an ineligible replica.

A leader that drops all its followers at once, although they are alive, is probably unreachable for them. With the
guardrail `replace.unreachable.leader`, one of them is elected.

Safety rule: that election leaves the ISR as it is. The followers' disks may hang, and the old leader is then the only
replica that keeps the messages through a reset. For the same reason, a successor that would drop the old leader and
stop the writes loses the leadership to it, once. The old leader's shrink is then accepted, as Kafka would have done.
`stuck_successors` handles a successor that is too stuck to ask.

Safety rule: either election is written instead of the shrink, never after it. While a shrink is pending, a Kafka
leader commits nothing without the followers. It stays in that state after NEW_LEADER_ELECTED, and after the
FENCED_LEADER_EPOCH that a retry gets. After a response without an error it could commit alone.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

import attrs

from quorate.controller.handlers import former_isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import Target, ranked, without
from quorate.controller.handlers.replaced_leaders import PartitionKey, Replacement, UsualLeader
from quorate.controller.handlers.result import ControllerResult, Records, reject
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.former_isrs import Entry, former_isr_records
from quorate.metadata.image.layout import NEW_ISR, NEW_LEADER, NEW_RECOVERY, FlatChange
from quorate.metadata.image.partition import PartitionRegistration, epoch_after
from quorate.metadata.image.runs import in_runs
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponse,
    AlterPartitionResponsePartitionData,
    AlterPartitionResponseTopicData,
)
from quorate.metadata.records import RECOVERED, RECOVERING

_EPOCH_UNKNOWN: Final = -1
"""The leader does not know the broker epoch of a member: it is not checked."""
_MIN_SUCCESSORS: Final = 2
"""With a single follower, either side may be at fault. With min.insync.replicas=1, the shrink stops no writes."""


class AwaitedFollowers(NamedTuple):
    """The handler's result in place of a response, if that depends on whether these brokers are alive."""

    broker_ids: frozenset[int]
    partitions: frozenset[PartitionKey]
    """The partitions in which the request validly drops all followers."""


@attrs.define
class _Alteration:
    """The state of one request."""

    context: Context
    sender: int
    decisions: Decisions
    replaced_brokers: frozenset[int]
    changes: list[FlatChange] = attrs.Factory(list)
    former_isrs: list[Entry] = attrs.Factory(list)
    seen: dict[int, set[int]] = attrs.Factory(dict)
    """The partitions that the request has named so far, by topic id."""
    admitted: set[tuple[int, int]] = attrs.Factory(set)
    """The broker id and the broker epoch of each member that has passed its check."""
    awaited: set[int] = attrs.Factory(set)
    without_followers: list[PartitionKey] = attrs.Factory(list)
    replacements: dict[PartitionKey, FlatChange] = attrs.Factory(dict)
    dropped_followers: set[int] = attrs.Factory(set)
    returns: dict[PartitionKey, FlatChange] = attrs.Factory(dict)
    returned_to: dict[PartitionKey, int] = attrs.Factory(dict)
    usual_leaders: list[UsualLeader] = attrs.Factory(list)


def alter_partition(
    context: Context, request: AlterPartitionRequest
) -> ControllerResult[AlterPartitionResponse | AwaitedFollowers]:
    """Changes the ISR of each valid partition.

    Raises:
        RequestRejected: STALE_BROKER_EPOCH.
    """
    broker = context.broker(request.broker_id)
    if broker is None or broker.epoch != request.broker_epoch:
        reject(
            ErrorCode.stale_broker_epoch,
            f"Broker {request.broker_id} is not registered with epoch {request.broker_epoch}. Register again.",
        )
    decisions = Decisions(LeaderEligibility(context))
    alteration = _Alteration(context, request.broker_id, decisions, context.replaced_brokers)
    topics = tuple([_alter_topic(alteration, topic) for topic in request.topics])
    if alteration.awaited:
        awaited = AwaitedFollowers(frozenset(alteration.awaited), frozenset(alteration.without_followers))
        return ControllerResult((), awaited)
    changes = [*alteration.replacements.values(), *alteration.returns.values(), *alteration.changes]
    result = ControllerResult(
        Records(in_runs(changes), former_isr_records(alteration.former_isrs)),
        AlterPartitionResponse(topics=topics),
        atomic=False,
        usual_leaders=tuple(alteration.usual_leaders),
    )
    if not alteration.replacements and not alteration.returns:
        return result
    replacement = Replacement(
        request.broker_id,
        list(alteration.replacements),
        alteration.returned_to,
        context.image.topics,
        frozenset(alteration.dropped_followers),
    )
    return attrs.evolve(result, replacement=replacement, warning=" ".join(_warnings(alteration)))


def _warnings(alteration: _Alteration) -> Iterator[str]:
    context, sender = alteration.context, alteration.sender
    if alteration.replacements:
        topic_id, index = next(iter(alteration.replacements))
        name = context.image.topics.by_key[topic_id].name
        yield (
            f"Broker {sender} was replaced as the leader of {len(alteration.replacements)} partition(s), "
            f"such as {name}-{index}, because it dropped all its followers although they are alive "
            f"({context.guardrails.leader_replacement(name)}). Messages that it acknowledged with acks=1 may be lost. "
            "Check its inter-broker listener and its disks. If the followers do not take over, this is undone."
        )
    if alteration.returns:
        (topic_id, index), change = next(iter(alteration.returns.items()))
        yield (
            f"Broker {sender} has returned the leadership of {len(alteration.returns)} partition(s), such as "
            f"{context.image.topics.by_key[topic_id].name}-{index} to broker {change[NEW_LEADER]}, which was "
            f"replaced as unreachable. Broker {sender} has too few in-sync followers as well, so it may be the one "
            "at fault. Messages that it acknowledged with acks=1 may be lost. Check the disks and the network of both."
        )


def _alter_topic(
    alteration: _Alteration, requested: AlterPartitionRequestTopicData
) -> AlterPartitionResponseTopicData:
    topic = alteration.context.image.topics.by_id(requested.topic_id)
    seen = alteration.seen.setdefault(requested.topic_id.int, set())
    results = []
    for proposal in requested.partitions:
        try:
            if proposal.partition_index in seen:
                # The second one would not see the record of the first.
                reject(ErrorCode.invalid_request, "The request names this partition twice.")
            seen.add(proposal.partition_index)
            results.append(_alter(alteration, topic, proposal))
        except RequestRejected as rejection:
            results.append(
                AlterPartitionResponsePartitionData(
                    partition_index=proposal.partition_index, error_code=rejection.code
                )
            )
    return AlterPartitionResponseTopicData(topic_id=requested.topic_id, partitions=tuple(results))


def _alter(
    alteration: _Alteration, topic: TopicImage | None, proposal: AlterPartitionRequestPartitionData
) -> AlterPartitionResponsePartitionData:
    if topic is None:
        reject(ErrorCode.unknown_topic_id, "No such topic id.")
    index = proposal.partition_index
    partition = topic.partition(index)
    if partition is None:
        reject(ErrorCode.unknown_topic_or_partition, f"No such partition {topic.name}-{index}.")
    isr = tuple([member.broker_id for member in proposal.new_isr_with_epochs])
    recovery = proposal.leader_recovery_state
    if proposal.partition_epoch < partition.partition_epoch and len(isr) == 1:
        _write_overtaken_shrink(alteration, (topic.key, index), partition)
    _check_epochs(alteration.sender, partition, proposal)
    _check_isr(partition, isr, recovery)
    _check_members(alteration, proposal)
    if alteration.replaced_brokers:
        _return_leadership(alteration, topic, index, partition, isr)
        # A broker that joins the ISR only now could not have been elected instead of this leader.
        for joining in alteration.replaced_brokers.intersection(isr).difference(partition.isr):
            alteration.usual_leaders.append(UsualLeader(joining, (topic.key, index), partition.leader))
    if len(isr) == 1 < len(partition.isr):
        alteration.without_followers.append((topic.key, index))
        if _is_leader_replaceable(alteration.context, topic, index, partition):
            _replace_leader(alteration, topic, index, partition)
    if recovery == partition.leader_recovery_state:
        change = alteration.decisions.decide(topic.rows[index], isr)
    else:
        target = Target(isr=isr, leader_recovery_state=recovery)
        change = alteration.decisions.decide_for_target(topic.key, index, partition, target)

    new_isr = new_leader = new_recovery = None
    if change is not None:
        alteration.changes.append(change)
        new_isr = change[NEW_ISR]
        new_leader = change[NEW_LEADER]
        new_recovery = change[NEW_RECOVERY]
    image = alteration.context.image
    if new_isr is not None and image.former_isrs:
        changed = attrs.evolve(partition, isr=new_isr)
        alteration.former_isrs += former_isr.changed_entry(image, topic.id, index, changed)
    # A change that removes a follower repeats the leader, in order to raise the leader epoch.
    if new_leader is not None and new_leader != partition.leader:
        # The change ended a reassignment that removes the sender as leader. It IS written; after this code the sender
        # waits for the metadata.
        reject(ErrorCode.new_leader_elected, "The change made another replica the leader.")
    return AlterPartitionResponsePartitionData(
        partition_index=index,
        leader_id=partition.leader,
        leader_epoch=partition.leader_epoch if new_leader is None else epoch_after(partition.leader_epoch),
        isr=partition.isr if new_isr is None else new_isr,
        leader_recovery_state=partition.leader_recovery_state if new_recovery is None else new_recovery,
        partition_epoch=partition.partition_epoch
        if change is None
        else epoch_after(partition.partition_epoch),
    )


def _write_overtaken_shrink(
    alteration: _Alteration, key: PartitionKey, partition: PartitionRegistration
) -> None:
    """Writes a held shrink although its partition has changed meanwhile. The sender learns of it from the log.

    Kafka would have written it before that change. Until the sender asks again, the followers may be hung replicas that
    still count as in sync.
    """
    context, sender = alteration.context, alteration.sender
    if context.live_followers is None or key not in context.sessions.held_shrinks.get(sender, ()):
        return
    if sender in partition.isr and LeaderEligibility(context).admits(sender, partition):
        target = Target(leader=sender, isr=(sender,))
        if (change := alteration.decisions.decide_for_target(*key, partition, target)) is not None:
            alteration.changes.append(change)


def _is_leader_replaceable(
    context: Context, topic: TopicImage, index: int, partition: PartitionRegistration
) -> bool:
    """Tells whether the in-sync followers may take over from a leader that drops them all, if they are alive."""
    if context.guardrails.leader_replacement(topic.name) is None:
        return False
    if partition.leader in context.sessions.asking_to_stop:
        return False  # its shutdown would undo that
    followers = without(partition.isr, partition.leader)
    if not _MIN_SUCCESSORS <= context.min_isr(topic.name) <= len(followers):
        return False
    if not context.sessions.replaced_leaders.allows((topic.key, index), context.now_ms):
        return False
    if former_isr.remembered(context.image, topic.id, index, partition).members:
        return False  # the ISR is being rebuilt after a recovery
    return all(_may_take_over(context, partition, follower) for follower in followers)


def _may_take_over(context: Context, partition: PartitionRegistration, follower: int) -> bool:
    broker = context.broker(follower)
    if broker is None or broker.is_lightweight or follower in context.waiting_brokers:
        return False
    return LeaderEligibility(context).admits(follower, partition)


def _replace_leader(
    alteration: _Alteration, topic: TopicImage, index: int, partition: PartitionRegistration
) -> None:
    """Elects a follower if all have passed the barrier, or asks for that barrier.

    Followers that have lost power are dropped in the same way. Electing one would only stop the reads.

    Raises:
        RequestRejected: NEW_LEADER_ELECTED; the election is written nevertheless.
    """
    followers = without(partition.isr, partition.leader)
    alive = alteration.context.live_followers
    if alive is None:
        alteration.awaited.update(followers)
    elif alive.issuperset(followers):
        candidates = [replica for replica in partition.replicas if replica in followers]
        target = Target(leader=ranked(candidates, alteration.context.leads_last)[0])
        change = alteration.decisions.decide_for_target(topic.key, index, partition, target)
        if change is not None:
            alteration.replacements[topic.key, index] = change
            alteration.dropped_followers.update(followers)
            reject(ErrorCode.new_leader_elected, "The followers cannot reach this leader.")


def _return_leadership(
    alteration: _Alteration,
    topic: TopicImage,
    index: int,
    partition: PartitionRegistration,
    isr: tuple[int, ...],
) -> None:
    """Elects a broker that would lead without a replacement, if the new ISR drops it and is too small.

    This needs no barrier. If that broker is dead, it will be fenced, and the sender is still in the ISR.

    Raises:
        RequestRejected: NEW_LEADER_ELECTED; the election is written nevertheless.
    """
    context = alteration.context
    for broker_id in context.sessions.replaced_leaders.displaced(topic, index, partition, context.now_ms):
        if broker_id not in without(partition.isr, *isr):
            continue
        is_too_small = len(isr) < max(context.min_isr(topic.name), _MIN_SUCCESSORS)
        if is_too_small and LeaderEligibility(context).admits(broker_id, partition):
            target = Target(leader=broker_id)
            change = alteration.decisions.decide_for_target(topic.key, index, partition, target)
            if change is not None:
                alteration.returns[topic.key, index] = change
                alteration.returned_to[topic.key, index] = broker_id
                reject(ErrorCode.new_leader_elected, "The leadership returns to a replaced broker.")


def _check_epochs(
    sender: int, partition: PartitionRegistration, proposal: AlterPartitionRequestPartitionData
) -> None:
    if proposal.leader_epoch > partition.leader_epoch or proposal.partition_epoch > partition.partition_epoch:
        # The leader has newer metadata, so this controller is not the active one any more.
        reject(ErrorCode.not_controller, "The request is ahead of this controller.")
    if proposal.leader_epoch < partition.leader_epoch:
        reject(ErrorCode.fenced_leader_epoch, f"The leader epoch is {partition.leader_epoch}.")
    if sender != partition.leader:
        reject(ErrorCode.invalid_request, f"The leader is broker {partition.leader}.")
    if proposal.partition_epoch < partition.partition_epoch:
        reject(ErrorCode.invalid_update_version, f"The partition epoch is {partition.partition_epoch}.")


def _check_isr(partition: PartitionRegistration, members: tuple[int, ...], state: int) -> None:
    if len(set(members).intersection(partition.replicas)) != len(members):
        reject(ErrorCode.invalid_request, "The ISR has a duplicate, or a broker that is not a replica.")
    if partition.leader not in members:
        reject(ErrorCode.invalid_request, "The leader must be in the ISR.")
    if state not in (RECOVERED, RECOVERING):
        reject(ErrorCode.invalid_request, f"Unknown leader recovery state {state}.")
    if state == RECOVERING and len(members) > 1:
        reject(ErrorCode.invalid_request, "A recovering leader must be the only member of the ISR.")
    if state == RECOVERING and partition.leader_recovery_state == RECOVERED:
        reject(ErrorCode.invalid_request, "A recovered leader cannot return to the state RECOVERING.")


def _check_members(alteration: _Alteration, proposal: AlterPartitionRequestPartitionData) -> None:
    for member in proposal.new_isr_with_epochs:
        key = (member.broker_id, member.broker_epoch)
        if key in alteration.admitted:
            continue
        broker = alteration.context.broker(member.broker_id)
        if broker is None or not broker.is_active:
            reject(ErrorCode.ineligible_replica, f"Broker {member.broker_id} is not active.")
        if member.broker_epoch not in (_EPOCH_UNKNOWN, broker.epoch):
            # The leader knows a previous incarnation of this broker, whose log may have had more records.
            reject(ErrorCode.ineligible_replica, f"Broker {member.broker_id} has epoch {broker.epoch}.")
        alteration.admitted.add(key)
