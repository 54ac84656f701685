"""Keeps the last ISR member from leading after it has lost data, in partitions that a replacement has changed.

Kafka would have left the replaced broker alone in the ISR, and the partition would wait for that broker. After a
replacement, any follower can become the last member, and would be elected even after a power loss. Eligible leader
replicas (KIP-966) prevent that. While they are disabled, the controller applies their rule in memory:

- When such an ISR shrinks to one member, the members that leave it have every committed message.
- If the last member returns after an unclean shutdown or without its disk, or is unregistered, one of them takes its
  place in the ISR. If that one turns out to have stopped uncleanly too, the first gets its place back.

Safety rule: this holds only while a single member can commit nothing. So min.insync.replicas must be at least 2 in the
metadata log, where the brokers read it. The controller's configuration file proves nothing about theirs.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import islice
from typing import Any, Final

from quorate.controller.handlers.complete_replicas import CompleteReplicas, Replica, Replicas, Shutdown
from quorate.controller.handlers.context import MIN_ISR, Context, SessionView
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.partition_change import Target
from quorate.controller.handlers.replaced_leaders import PartitionKey, find_partition
from quorate.controller.handlers.result import ControllerResult, Records, Step, changes_in
from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.layout import INDEX, NEW_ISR, NEW_REPLICAS, TOPIC_ID
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.runs import in_runs
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.records import NO_LEADER, RECOVERING, AnyDataRecord
from quorate.metadata.records.features import ELR_VERSION

_NO_DATA: Final = 0
"""The rank of a replica whose broker or directory is gone. It is below every `Shutdown`."""


# --- remembering --------------------------------------------------------------------------------------------


def track_changes(
    sessions: SessionView,
    records: Iterable[AnyDataRecord],
    deltas: Sequence[MetadataDelta],
    image: MetadataImage,
    now_ms: int,
) -> None:
    """Updates the complete replicas after an operation whose records have produced this image."""
    complete = sessions.complete_replicas
    if not deltas or not (complete.by_topic or sessions.replaced_leaders.is_any_displaced(now_ms)):
        return
    if image.features.level(ELR_VERSION) > 0:
        complete.by_topic.clear()
        return
    needs_followers = _needs_followers(image)
    _forget_topics(complete, deltas, needs_followers)
    for change in changes_in(records):
        key, isr = (change[TOPIC_ID], change[INDEX]), change[NEW_ISR]
        if (replicas := complete.get(key)) is not None:
            if isr is not None or change[NEW_REPLICAS] is not None:
                complete.set(key, _still_complete(replicas, image, key))
        elif isr is not None and len(isr) == 1 and needs_followers(change[TOPIC_ID]):
            replicas = _before_shrink(sessions, deltas[0].image, key, isr[0], now_ms)
            complete.set(key, _still_complete(replicas, image, key))


def _needs_followers(image: MetadataImage) -> Callable[[bytes], bool]:
    """Returns a test of whether every broker needs a follower to commit a message in a topic."""
    configs = image.configs

    @cache
    def lowest_default() -> int:
        default = configs.of(ResourceType.BROKER, "").get(MIN_ISR)
        values = {
            configs.of(ResourceType.BROKER, str(id)).get(MIN_ISR, default) for id in image.cluster.brokers
        }
        return min(map(parse_min_isr, values), default=1)

    def needs_followers(topic_id: bytes) -> bool:
        if (topic := image.topics.by_key.get(topic_id)) is None:
            return False
        override = configs.of(ResourceType.TOPIC, topic.name).get(MIN_ISR)
        return (lowest_default() if override is None else parse_min_isr(override)) > 1

    return needs_followers


def _forget_topics(
    complete: CompleteReplicas, deltas: Sequence[MetadataDelta], needs_followers: Callable[[bytes], bool]
) -> None:
    """Forgets the deleted topics, and those in which a single member may commit now."""
    for delta in deltas:
        for topic_id in delta.deleted_topics:
            complete.by_topic.pop(topic_id.bytes, None)
    if any(MIN_ISR in keys for delta in deltas for keys in delta.changed_configs.values()):
        complete.by_topic = {id: each for id, each in complete.by_topic.items() if needs_followers(id)}


def _before_shrink(
    sessions: SessionView, before: MetadataImage, key: PartitionKey, last_member: int, now_ms: int
) -> Replicas:
    """Returns the members of an ISR that has shrunk to one, unless that one could be the last under Kafka too."""
    if (located := find_partition(before.topics, key)) is None:
        return {}
    topic, partition = located
    if partition.leader == NO_LEADER or last_member not in partition.isr:
        return {}
    replaced = sessions.replaced_leaders.affecting(topic, key[1], partition, now_ms)
    if not replaced or last_member in replaced:
        return {}
    brokers = map(before.cluster.broker, (last_member, *partition.isr))
    members = [broker.id for broker in brokers if broker is not None and not broker.is_lightweight]
    process_of = sessions.complete_replicas.process_of
    return {id: Replica(process_of(id), partition.directory(id)) for id in members}


def _still_complete(replicas: Replicas, image: MetadataImage, key: PartitionKey) -> Replicas:
    """Returns the replicas that remain complete after a change of their partition."""
    _, partition = find_partition(image.topics, key) or (None, None)
    if partition is None or partition.leader_recovery_state == RECOVERING:
        return {}
    if len(partition.isr) != 1 or partition.isr[0] not in replicas:
        return {}
    return {id: replica for id, replica in replicas.items() if id in partition.replicas}


# --- choosing -----------------------------------------------------------------------------------------------


def before_unfencing(context: Context, broker_id: int, then: Step) -> ControllerResult[Any]:
    """Replaces a returning broker as the last ISR member wherever another replica is safer, and continues with `then`.

    The registration is too early for this, because the broker may still be in larger ISRs then.
    """
    return _choose_in_slices(broker_id, False, context.sessions.complete_replicas.partitions(), then, context)


def before_unregistration(context: Context, broker_id: int, then: Step) -> ControllerResult[Any]:
    """Replaces a broker as the last ISR member wherever another replica has data, and continues with `then`."""
    return _choose_in_slices(broker_id, True, context.sessions.complete_replicas.partitions(), then, context)


def _choose_in_slices(
    broker_id: int, is_gone: bool, keys: Iterator[PartitionKey], then: Step, context: Context
) -> ControllerResult[Any]:
    batch = list(islice(keys, context.partitions_per_slice))
    if not batch:
        return then(context)
    decisions = Decisions(LeaderEligibility(context))
    changes, chosen, example = [], set[int](), ""
    for key in batch:
        replicas, located = (
            context.sessions.complete_replicas.get(key),
            find_partition(context.image.topics, key),
        )
        if replicas is None or located is None or located[1].isr != (broker_id,):
            continue
        topic, partition = located
        if context.unclean_election_allowed(topic.name):
            continue  # the first replica that runs is elected anyway
        candidates = {id: each for id, each in replicas.items() if id != broker_id or not is_gone}
        safest = _safest(context, partition, candidates)
        if safest is None or safest == broker_id:
            continue
        if (change := decisions.decide_for_target(*key, partition, Target(isr=(safest,)))) is not None:
            changes.append(change)
            chosen.add(safest)
            example = f"{topic.name}-{key[1]}"
    return ControllerResult(
        Records(in_runs(changes)),
        None,
        atomic=False,
        next_step=partial(_choose_in_slices, broker_id, is_gone, keys, then),
        warning=_warning(context, broker_id, len(changes), example, chosen) if changes else None,
    )


def _safest(context: Context, partition: PartitionRegistration, replicas: Replicas) -> int | None:
    """Returns the replica that should be the last member, or None if none has data."""

    def rank(broker_id: int) -> int:
        broker, replica = context.broker(broker_id), replicas[broker_id]
        if broker is None or replica.directory not in broker.log_dirs:
            return _NO_DATA
        has_disk = partition.directory(broker_id) in broker.log_dirs  # it may have moved the replica
        return replica.process.shutdown if has_disk else _NO_DATA

    ranks = {id: rank(id) for id in replicas}
    intact = [id for id in replicas if ranks[id] > Shutdown.UNCLEAN]
    if partition.isr[0] in intact:
        return partition.isr[0]
    if intact:
        return max(intact, key=lambda id: (ranks[id], context.is_active(id)))
    return next((id for id in replicas if ranks[id] != _NO_DATA), None)


def _warning(context: Context, broker_id: int, count: int, example: str, chosen: set[int]) -> str:
    warning = (
        f"Broker {broker_id} is no longer the last ISR member of {count} partition(s), such as {example}, because it "
        "has stopped uncleanly, has lost a disk, or is being unregistered. A leader was replaced as unreachable "
        "earlier, and these brokers were in sync until writes stopped, so they take its place: "
        f"{listed(sorted(chosen))}."
    )
    if stopped := sorted(id for id in chosen if not context.is_active(id)):
        warning += (
            f" Start these brokers, because their partitions are offline until then: {listed(stopped)}. If one cannot "
            "return, `quorate brokers unregister` gives its partitions to the next best replica."
        )
    return warning
