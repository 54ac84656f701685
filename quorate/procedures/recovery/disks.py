"""Combines and validates the Kafka brokers' inventories (lists of the replicas on their disks) for a quorum
recovery (pure).

It indexes the replicas by topic, resolves conflicting topic ids, and requires a current inventory of each broker
that the operator has not declared absent (unreachable) or lost (its disks are gone).
"""

import uuid
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Final

import attrs

from quorate.disks.kafka_disks.effective import is_true
from quorate.disks.kafka_disks.inventory import Extent, Inventory, Replica
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import UNASSIGNED_DIRECTORY, OffsetAndEpoch, uuid_from_text
from quorate.metadata.image.image import MetadataImage

CLOCKS_DIFFER_MS: Final = 600_000
"""The clocks of two hosts are trusted to agree within this time."""


@attrs.frozen(kw_only=True)
class StoredReplica:
    """One replica on a broker's disk, as its inventory describes it."""

    broker_id: int
    log_dir: str
    directory_id: uuid.UUID
    replica: Replica
    extent: Extent | None
    """The size and epoch history of the replica's log, or None if it has no messages."""
    start_offset: int

    @property
    def position(self) -> tuple[int, int]:
        """The key that ranks replicas: leader epoch, then end offset.

        The epoch comes first because a leader has everything that was committed in earlier epochs.
        """
        return self.replica.leader_epoch, self.replica.end_offset

    def end_of_epoch(self, epoch: int) -> int:
        """Returns the offset to which Kafka truncates a follower of this replica whose log ends in that epoch.

        It can be too high if the inventory lacks the middle of a long history of epochs.
        """
        starts = () if self.extent is None else self.extent.epoch_starts
        of_later_epochs = [start.offset for start in starts if start.epoch > epoch]
        return min([self.replica.end_offset, *of_later_epochs])

    def has_later_leader_than(self, copy: MetadataImage) -> bool:
        topic = copy.topics.by_name(self.replica.topic)
        partition = None if topic is None else topic.partition(self.replica.partition)
        return partition is not None and self.replica.leader_epoch > partition.leader_epoch

    @property
    def location(self) -> str:
        return f"{self.log_dir}/{self.replica.name} on broker {self.broker_id}"


@attrs.frozen(kw_only=True, slots=False)
class Disks:
    """The inventories of the brokers' disks, with the operator's decisions about brokers and topic ids."""

    inventories: tuple[Inventory, ...]
    """One or more inventories, ordered by broker id."""
    lost_brokers: frozenset[int] = frozenset()
    absent_brokers: frozenset[int] = frozenset()
    chosen_ids: Mapping[str, str] = attrs.Factory(dict)
    """The operator's choice of a topic id, by the topic's name."""

    @cached_property
    def broker_ids(self) -> tuple[int, ...]:
        return tuple(inventory.broker_id for inventory in self.inventories)

    @cached_property
    def missing_brokers(self) -> frozenset[int]:
        return self.lost_brokers | self.absent_brokers

    def confirm_is_current(self, copy: MetadataImage, end: OffsetAndEpoch) -> bool:
        """Returns whether the disks confirm that a copy is current.

        They do if a broker has a metadata log, none has a newer log, and no replica has a later leader epoch.
        """
        ends = [
            (inventory.metadata_epoch or 0, inventory.metadata_end)
            for inventory in self.inventories
            if inventory.metadata_end
        ]
        if not ends or max(ends) > (end.epoch, end.offset):
            return False
        return not any(
            holder.has_later_leader_than(copy) for stored in self.by_topic.values() for holder in stored
        )

    @cached_property
    def directory_ids(self) -> frozenset[uuid.UUID]:
        directories = (log_dir for inventory in self.inventories for log_dir in inventory.directories)
        return frozenset(
            uuid_from_text(log_dir.directory_id) for log_dir in directories if log_dir.directory_id
        )

    @cached_property
    def by_topic(self) -> Mapping[str, Sequence[StoredReplica]]:
        """All replicas by their topic's name, ordered by broker id."""
        replicas: defaultdict[str, list[StoredReplica]] = defaultdict(list)
        for inventory in self.inventories:
            for directory in inventory.directories:
                id_text = directory.directory_id
                directory_id = UNASSIGNED_DIRECTORY if id_text is None else uuid_from_text(id_text)
                for replica in directory.replicas:
                    stored = StoredReplica(
                        broker_id=inventory.broker_id,
                        log_dir=directory.path,
                        directory_id=directory_id,
                        replica=replica,
                        extent=(directory.extents or {}).get(replica.name),
                        start_offset=(directory.start_offsets or {}).get(replica.name, 0),
                    )
                    replicas[replica.topic].append(stored)
        return dict(replicas)

    def check_complete(self, image: MetadataImage) -> None:
        """Requires an inventory of every broker that is neither absent nor lost.

        An omitted broker may have the only complete replica, and would truncate it to follow another.

        Raises:
            Refused: a broker has no inventory and is neither absent nor lost, or is both.
        """
        if both := sorted(self.lost_brokers.intersection(self.broker_ids)):
            raise Refused(
                f"Broker {both[0]} is named as lost, and has an inventory.",
                remedy="leave out either its --lost-broker or its --inventory",
            )
        if both := sorted(self.absent_brokers.intersection(self.broker_ids)):
            raise Refused(
                f"Broker {both[0]} is named as absent, and has an inventory.",
                remedy="leave out either its --absent-broker or its --inventory",
            )
        if missing := sorted(kafka_brokers(image) - self.missing_brokers - set(self.broker_ids)):
            raise Refused(
                f"There is no inventory of broker {', '.join(map(str, missing))}.",
                why="its disks may have messages that no other broker has",
                remedy="run `quorate storage inspect` on its host, and add the file with --inventory.\n"
                f"If you cannot reach it now, add --absent-broker {missing[0]}.\n"
                f"If its disks are permanently lost, or it has left the cluster, add --lost-broker {missing[0]}",
            )

    def check_not_outdated(self, image: MetadataImage) -> None:
        """Raises `Refused` if the metadata shows that a broker has served after its inventory was taken."""
        for inventory in self.inventories:
            age_ms = image.provenance.append_time_ms - inventory.taken_at_ms
            if age_ms > CLOCKS_DIFFER_MS and image.cluster.is_active(inventory.broker_id):
                raise Refused(
                    f"The inventory of broker {inventory.broker_id} is outdated.",
                    why=f"the metadata shows that broker serving {age_ms // 60_000:,} minutes after it was taken",
                    remedy=f"check the clock of {inventory.host}, and run `quorate storage inspect` there again",
                )

    @cached_property
    def has_tiered_storage(self) -> bool:
        return any(
            is_true(inventory.file.get("remote.log.storage.system.enable")) for inventory in self.inventories
        )

    def topic_ids(self) -> dict[str, str]:
        """Returns the id of each topic for which the disks have one.

        Raises:
            Refused: the operator has to choose between ids, or has chosen one that no disk has.
        """
        ids: dict[str, str] = {}
        ambiguous: list[str] = []
        for name in sorted({*self.by_topic, *self.chosen_ids}):
            stored = self.by_topic.get(name, ())
            candidates = sorted(
                {holder.replica.topic_id for holder in stored if holder.replica.topic_id is not None}
            )
            chosen = self.chosen_ids.get(name)
            if chosen is not None and chosen not in candidates:
                raise Refused(
                    f"No disk has the topic {name} with the id {chosen}.",
                    why=f"the disks have {', '.join(candidates) or 'no such topic'}",
                    remedy="correct --topic-id",
                )
            if chosen is None and len(candidates) > 1:
                ambiguous += [_describe_candidate(name, topic_id, stored) for topic_id in candidates]
            elif candidates:
                ids[name] = chosen or candidates[0]
        if ambiguous:
            raise Refused(
                "The disks have several topics with the same name.",
                why="\n".join(ambiguous),
                remedy="the topic was deleted and created again while a broker was down, and that broker has the old "
                "one.\nChoose the new one with --topic-id NAME=ID. The other one is set aside",
            )
        return ids


def kafka_brokers(image: MetadataImage) -> set[int]:
    """Returns the brokers that may hold messages: all that the image knows of, except Quorate's own."""
    registered = image.cluster.brokers
    lightweight = {broker.id for broker in registered.values() if broker.is_lightweight}
    return {*registered, *image.topics.brokers_with_replicas(), *image.awaited_brokers} - lightweight


def _describe_candidate(name: str, topic_id: str, stored: Sequence[StoredReplica]) -> str:
    matching_replicas = [holder for holder in stored if holder.replica.topic_id == topic_id]
    brokers = ", ".join(map(str, sorted({holder.broker_id for holder in matching_replicas})))
    size = sum(holder.extent.size_bytes for holder in matching_replicas if holder.extent is not None)
    return f"{name}={topic_id} is on broker {brokers}, with {size:,} bytes"
