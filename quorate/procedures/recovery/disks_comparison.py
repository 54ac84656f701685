"""Reconciles a copy of the metadata with the brokers' disks, so that no broker deletes or hides a message (pure).

The disks decide which topics and partitions exist, where their replicas are, and which of them may lead. Afterwards no
partition has a leader, and all inspected brokers are fenced. The first broker of an ISR that returns is elected.

- If replicas differ, those with the newest log form the ISR, and Kafka truncates the others.
- A partition whose replicas are on other brokers is assigned to those. An unfinished reassignment ends, and keeps all
  replicas that exist.
- A topic or partition that the copy lacks is added, even if it was deleted while a broker was down. Unless it is
  internal, such a topic gets unlimited retention and no compaction.
- If the disks have another id for a topic's name, that id wins. If they have two, `--topic-id` must choose.
- A topic or partition that is on no disk starts empty.
- If retention would remove messages within a day, or compaction would, the topic gets an unlimited `retention.ms`,
  `retention.bytes` or `min.compaction.lag.ms`, unless the brokers' metadata logs show that the copy is current.
"""

import uuid
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

import attrs

from quorate.controller.handlers import absence
from quorate.disks.kafka_disks.log_dirs import replica_of
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import (
    FIRST_FREE_UUID,
    LOST_DIRECTORY,
    UNASSIGNED_DIRECTORY,
    uuid_from_text,
    uuid_to_text,
)
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC, TopicImage, TopicsImage
from quorate.metadata.image.writer import broker_record
from quorate.metadata.records import (
    NO_LEADER,
    AnyDataRecord,
    ConfigRecord,
    PartitionRecord,
    TopicRecord,
    UnregisterBrokerRecord,
)
from quorate.metadata.records.features import record_version
from quorate.procedures.recovery.disks import Disks, StoredReplica
from quorate.procedures.recovery.disks_configs import (
    TIERED,
    configured_partitions,
    guessed_configs,
    needs_tiering,
    rejected_configs,
)
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind, partitions_text

_Holders = Mapping[int, StoredReplica]
"""The stored replicas of one partition, by broker id."""


def reconcile_with_disks(
    image: MetadataImage, disks: Disks, *, is_current: bool
) -> tuple[MetadataImage, list[RecoveryRisk]]:
    """Returns the corrected image, and what the operator must confirm.

    Only if the image `is_current` does it show which partitions an absent broker may lead.

    Raises:
        Refused: an inventory is missing, or the disks contradict each other.
    """
    disks.check_complete(image)
    disks.check_not_outdated(image)
    comparison = _Comparison(image, disks, is_current=is_current)
    delta = MetadataDelta(attrs.evolve(image, topics=TopicsImage.EMPTY))
    delta.replay_all(comparison.records())
    return delta.apply(image.provenance), comparison.remarks


def in_sync(replicas: Sequence[int], holders: _Holders) -> tuple[int, ...]:
    """Returns the replicas with the highest last leader epoch, and of these the longest."""
    if not holders:
        return tuple(replicas)
    best = max(holder.position for holder in holders.values())
    return tuple(broker for broker in replicas if broker in holders and holders[broker].position == best)


def _rotated(brokers: Sequence[int], index: int) -> tuple[int, ...]:
    """Rotates the brokers by the partition index, so that the lowest id is not the preferred leader everywhere."""
    first = index % len(brokers)
    return (*brokers[first:], *brokers[:first])


def _move_text(before: PartitionRegistration, replicas: Sequence[int]) -> str:
    if not before.is_reassigning:
        return f"from {list(before.replicas)} to {list(replicas)}"
    target = [broker for broker in before.replicas if broker not in before.removing_replicas]
    return (
        f"its reassignment to {target} is dropped, and it keeps {list(replicas)}. Any throttle stays, "
        "so reassign it again afterwards, or remove the throttle"
    )


class _Comparison:
    """Rebuilds an image's topics and broker registrations from the disks, and collects remarks for the report."""

    def __init__(self, image: MetadataImage, disks: Disks, *, is_current: bool) -> None:
        self._is_current = is_current
        self.remarks: list[RecoveryRisk] = []
        self._image = image
        self._disks = disks
        self._version = record_version(PartitionRecord, image.features.metadata_version)

    def records(self) -> Iterator[AnyDataRecord]:
        image = self._image
        yield from self._registrations()
        for name, topic_id in sorted(self._topic_ids().items()):
            yield from self._topic(name, topic_id)
        self.remarks += rejected_configs(image, self._disks)
        self._note_strays()

    def _registrations(self) -> Iterator[AnyDataRecord]:
        """Yields records that fence the inspected brokers. They stay registered, so handlers know their feature
        levels.
        """
        for inventory in self._disks.inventories:
            broker = self._image.cluster.broker(inventory.broker_id)
            if broker is None:
                continue
            if broker.is_lightweight:
                yield UnregisterBrokerRecord(broker_id=broker.id, broker_epoch=broker.epoch)
                continue
            log_dirs = tuple(
                uuid_from_text(log_dir.directory_id)
                for log_dir in inventory.directories
                if log_dir.directory_id
            )
            stopped = attrs.evolve(broker, fenced=True, log_dirs=log_dirs, cordoned_log_dirs=None)
            yield broker_record(stopped, self._image.features.metadata_version)

    def _topic_ids(self) -> dict[str, str]:
        ids = {topic.name: uuid_to_text(topic.id) for topic in self._image.topics} | self._disks.topic_ids()
        names: dict[str, str] = {}
        for name, topic_id in ids.items():
            if names.setdefault(topic_id, name) != name:
                raise Refused(
                    f"The topics {names[topic_id]} and {name} have the same id, {topic_id}.",
                    why="the directory of a partition was copied or renamed",
                    remedy="move that directory out of the log directory, and inspect its broker again",
                )
        for name in sorted(self._disks.by_topic.keys() - ids.keys()):
            self._note(
                RemarkKind.SET_ASIDE, name, "it has no messages, and no disk has its id. Create it again"
            )
        return ids

    def _topic(self, name: str, id_text: str) -> Iterator[AnyDataRecord]:
        topic_id = uuid_from_text(id_text)
        existing_topic = self._image.topics.by_name(name)
        if existing_topic is not None and existing_topic.id != topic_id:
            self._note(
                RemarkKind.TAKEN_BACK,
                name,
                f"id {id_text} replaces the topic with id {uuid_to_text(existing_topic.id)}",
            )
            existing_topic = None
        holders = self._holders(name, id_text)
        count = self._partition_count(name, existing_topic, holders)
        configs = self._configs(name, existing_topic, count)
        stored = [holder for of_partition in holders.values() for holder in of_partition.values()]
        if self._disks.has_tiered_storage and needs_tiering(configs, stored):
            configs = {**configs, TIERED: "true"}
            self._note(RemarkKind.TAKEN_BACK, f"{name} in tiered storage", f"it gets {TIERED}=true")
        yield TopicRecord(name=name, topic_id=topic_id)
        outdated = dict.fromkeys(self._image.configs.of(ResourceType.TOPIC, name))
        for key, value in {**outdated, **configs}.items():
            yield ConfigRecord(
                resource_type=int(ResourceType.TOPIC), resource_name=name, name=key, value=value
            )
        factor = max(map(len, holders.values()), default=1)
        empty = []
        for index in range(count):
            before = None if existing_topic is None else existing_topic.partition(index)
            partition_holders = holders.get(index, {})
            replicas = (
                self._replicas(index, before, partition_holders)
                or _rotated(self._disks.broker_ids, index)[:factor]
            )
            replicas = self._with_absent(self._with_lost(replicas, before), before, partition_holders)
            record = self._partition(name, topic_id, index, before, replicas, partition_holders)
            if not partition_holders and record.isr[0] not in self._disks.absent_brokers:
                empty.append(index)
            yield record
        if empty:
            self._note(
                RemarkKind.ON_NO_DISK,
                name,
                partitions_text(empty) if len(empty) < count else "the whole topic",
            )

    def _holders(self, name: str, topic_id: str) -> dict[int, _Holders]:
        """Returns the replicas of a topic by partition. One without an id is new, and has no messages."""
        holders: defaultdict[int, dict[int, StoredReplica]] = defaultdict(dict)
        for holder in self._disks.by_topic.get(name, ()):
            if holder.replica.topic_id in (topic_id, None):
                holders[holder.replica.partition][holder.broker_id] = holder
            else:
                self._note(
                    RemarkKind.SET_ASIDE,
                    holder.replica.name,
                    f"{holder.location} has the id {holder.replica.topic_id}",
                )
        return dict(holders)

    def _partition_count(
        self, name: str, existing_topic: TopicImage | None, holders: Mapping[int, _Holders]
    ) -> int:
        count = max(holders, default=-1) + 1
        if existing_topic is not None:
            count = max(count, len(existing_topic.rows))
        elif self._disks.missing_brokers:  # they may have had the last partitions
            count = max(count, configured_partitions(name, self._disks.inventories[0]))
        if count > MAX_PARTITIONS_PER_TOPIC:
            raise Refused(
                f"The topic {name} would have {count:,} partitions.",
                why=f"a topic has {MAX_PARTITIONS_PER_TOPIC:,} at most",
                remedy=f"move the directory {name}-{count - 1} out of its log directory, and inspect that broker again",
            )
        return count

    def _configs(self, name: str, existing_topic: TopicImage | None, count: int) -> Mapping[str, str]:
        if existing_topic is not None:
            if added := range(len(existing_topic.rows), count):
                self._note(RemarkKind.TAKEN_BACK, name, partitions_text(added))
            return self._image.configs.of(ResourceType.TOPIC, name)
        configs = guessed_configs(name, self._disks.inventories[0])
        settings = ", ".join(f"{key}={value}" for key, value in sorted(configs.items()))
        more = "; a lost broker may have had further partitions" if self._disks.lost_brokers else ""
        if self._disks.absent_brokers:
            more = "; an absent broker may have further partitions"
        self._note(RemarkKind.TAKEN_BACK, name, f"{partitions_text(range(count))}, with {settings}{more}")
        return configs

    def _partition(
        self,
        name: str,
        topic_id: uuid.UUID,
        index: int,
        before: PartitionRegistration | None,
        replicas: tuple[int, ...],
        holders: _Holders,
    ) -> PartitionRecord:
        """Builds a partition's record. An ongoing reassignment is dropped, and every existing replica is kept."""
        isr = self._isr(before, replicas, holders)
        if before is not None and (before.is_reassigning or replicas != before.replicas):
            self._note(RemarkKind.MOVED, f"{name}-{index}", _move_text(before, replicas))
        complete = set() if before is None else {*before.isr, *before.eligible_leader_replicas}
        if holders and complete and complete <= self._disks.lost_brokers:
            self._note(
                RemarkKind.LOST_BROKER,
                f"{name}-{index}",
                "only lost brokers were in sync, so its newest messages may be LOST",
            )
        if (leader := holders.get(isr[0])) is not None:
            self._note_truncated_replicas(leader, holders)
        on_disks = max((holder.replica.leader_epoch for holder in holders.values()), default=0)
        return PartitionRecord(
            version=self._version,
            topic_id=topic_id,
            partition_id=index,
            replicas=replicas,
            directories=tuple(self._directory(broker, before, holders) for broker in replicas),
            isr=isr,
            leader=NO_LEADER,
            leader_epoch=max(on_disks, 0 if before is None else before.leader_epoch),
            partition_epoch=0 if before is None else before.partition_epoch,
        )

    def _directory(
        self, broker_id: int, before: PartitionRegistration | None, holders: _Holders
    ) -> uuid.UUID:
        if broker_id in holders:
            return holders[broker_id].directory_id
        if before is not None and broker_id in self._disks.absent_brokers:
            return before.directory(broker_id) or UNASSIGNED_DIRECTORY
        return UNASSIGNED_DIRECTORY

    def _isr(
        self, before: PartitionRegistration | None, replicas: tuple[int, ...], holders: _Holders
    ) -> tuple[int, ...]:
        """Chooses a partition's ISR. An absent broker in the first position suspends it (`handlers.absence`)."""
        disks = self._disks
        best = in_sync([broker for broker in replicas if broker not in disks.missing_brokers], holders)
        absent = tuple(broker for broker in replicas if broker in disks.absent_brokers)
        if not absent:
            return best
        if before is None:
            return (*absent, *best) if holders else absent
        complete = absence.complete_replicas(before)
        complete_absent = tuple(broker for broker in complete if broker in absent)
        if not holders:
            return complete_absent or absent
        has_later_leader = any(holder.has_later_leader_than(self._image) for holder in holders.values())
        if complete_absent and holders.keys().isdisjoint(complete) and not has_later_leader:
            return complete_absent
        if not self._is_current:
            return (*absent, *best)
        leader = absence.last_leader(before)
        return (leader, *best) if leader in absent else best

    def _with_lost(self, replicas: tuple[int, ...], before: PartitionRegistration | None) -> tuple[int, ...]:
        """Fills the replication factor with lost brokers, because Kafka caps min.insync.replicas at the replica
        count.
        """
        if before is None:
            return replicas
        factor = len(before.replicas) - len(before.adding_replicas)
        lost = [broker for broker in before.replicas if broker in self._disks.lost_brokers]
        filled = (*replicas, *lost[: max(factor - len(replicas), 0)])
        return before.replicas if set(filled) == set(before.replicas) else filled

    def _with_absent(
        self, replicas: tuple[int, ...], before: PartitionRegistration | None, holders: _Holders
    ) -> tuple[int, ...]:
        """Adds all absent brokers to a partition that is not where an outdated copy has it, since any may hold it.

        Another leader would begin a later epoch, which truncates the absent replica when the recovery is repeated.
        """
        disks = self._disks
        is_in_place = before is not None and holders.keys() == set(before.replicas) - disks.missing_brokers
        if self._is_current or is_in_place:
            return replicas
        return (*replicas, *sorted(disks.absent_brokers.difference(replicas)))

    def _replicas(
        self, index: int, before: PartitionRegistration | None, holders: _Holders
    ) -> tuple[int, ...]:
        """Derives a partition's replicas from the disks. Known replicas keep their order, and so the preferred
        leader.
        """
        disks = self._disks
        assigned = (
            []
            if before is None
            else [broker for broker in before.replicas if broker not in disks.lost_brokers]
        )
        if not holders:
            return tuple(assigned)
        arrived = [broker for broker in holders if broker not in assigned]
        if before is None:
            return _rotated(arrived, index)
        staying = {*holders, *disks.absent_brokers}
        if arrived:
            return (*(broker for broker in assigned if broker in staying), *arrived)
        return tuple(
            broker for broker in assigned if broker in staying or self._has_yet_to_copy(broker, before)
        )

    def _has_yet_to_copy(self, broker_id: int, before: PartitionRegistration) -> bool:
        """Returns whether a missing replica was never created or lost its disk, rather than being moved away."""
        if broker_id not in self._disks.broker_ids:
            return False
        directory = before.directory(broker_id) or LOST_DIRECTORY
        is_replaced = directory.int >= FIRST_FREE_UUID and directory not in self._disks.directory_ids
        return is_replaced or broker_id not in before.isr

    def _note_truncated_replicas(self, leader: StoredReplica, holders: _Holders) -> None:
        """Adds a remark for each follower that will be truncated. A shorter log can diverge from the leader's too."""
        for follower in holders.values():
            end = follower.replica.end_offset
            kept_to = leader.end_of_epoch(follower.replica.leader_epoch)
            if end > kept_to:
                text = (
                    f"{follower.location} ends at offset {end}, "
                    f"and broker {leader.broker_id} will truncate it at {kept_to}"
                )
                self._note(RemarkKind.TRUNCATED, follower.replica.name, text)

    def _note_strays(self) -> None:
        """Adds a remark for each stray or abandoned directory. After an earlier restore, it may be the only copy."""
        for inventory in self._disks.inventories:
            served = {replica.name for log_dir in inventory.directories for replica in log_dir.replicas}
            for directory in inventory.directories:
                abandoned = [name for name in directory.futures if replica_of(name) not in served]
                for name in (*directory.strays, *abandoned):
                    text = (
                        f"{directory.path}/{name} on broker {inventory.broker_id}. "
                        f"To serve it, rename it to {replica_of(name)}, move {replica_of(name)} out of the log "
                        "directories of EVERY broker that has served it anew, and inspect these brokers again"
                    )
                    self._note(RemarkKind.SET_ASIDE, replica_of(name), text)

    def _note(self, kind: RemarkKind, subject: str, text: str) -> None:
        self.remarks.append(RecoveryRisk(kind, subject, text))
