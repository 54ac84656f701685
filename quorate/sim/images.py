"""Checks the metadata images of simulated controllers and brokers against an independent replay of the committed
log.

Each image must equal the reference at its offset and satisfy `image.invariants`. A broker must publish images in
order, without gaps or repeats, and its deltas alone must yield the same topics. This module also checks partition
leaders against their ISRs and read-your-writes at brokers, and collects the clients' changes from the log for the
linearizability checker.
"""

import uuid
from collections import Counter
from typing import Any

import attrs

from quorate.broker.loader import Publication
from quorate.metadata.errors import InvariantViolated, check
from quorate.metadata.ids import FIRST_OFFSET, Offset
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.invariants import check_state
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.metadata.protocol import configs, topics
from quorate.metadata.records import (
    NO_LEADER,
    AnyRecord,
    ConfigRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from quorate.metadata.records.batch import RecordBatch

UNIQUE_KEY = "retention.ms"
"""The config key that clients write. Each value is used once per run."""


class ClientChanges:
    """The client changes in a log, in the form that `history` checks."""

    def __init__(self) -> None:
        self.written: Counter[str] = Counter()
        """How often each value occurs in the log."""
        self.effects: dict[str, list[str]] = {}
        """Each topic's changes in log order."""
        self.written_at: dict[str, int] = {}
        """The offset of each value."""
        self._names: dict[uuid.UUID, str] = {}

    def on_record(self, record: AnyRecord, offset: int) -> None:
        match record:
            case TopicRecord(name=name, topic_id=topic_id):
                self._names[topic_id] = name
                self.effects.setdefault(name, []).append("created")
            case RemoveTopicRecord(topic_id=topic_id):
                self.effects[self._names[topic_id]].append("deleted")
            case PartitionRecord(topic_id=topic_id):
                self.effects[self._names[topic_id]].append("partition")
            case ConfigRecord(resource_name=name, value=str(value)) if record.name == UNIQUE_KEY:
                self.effects.setdefault(name, []).append(value)
                self.written[value] += 1
                self.written_at[value] = offset
                once = self.written[value] == 1
                check(once, f"one client request was applied twice: value {value}")
            case _:
                pass


@attrs.define
class _Watcher:
    """Tracks the topics of one broker incarnation from deltas alone."""

    offset: int = -1
    image: MetadataImage = MetadataImage.EMPTY
    topics: dict[str, str] = attrs.Factory(dict)
    """Topic names by id."""


class ImageInvariants:
    """Builds the reference images and compares the nodes' images with them."""

    def __init__(self, marks: Counter[str], *, brokers_are_well: bool = False) -> None:
        self.brokers_are_well = brokers_are_well
        """If set, fencing a broker is a violation."""
        self.image = MetadataImage.EMPTY
        """The image at the end of the committed log."""
        self.changes = ClientChanges()
        self.by_consequences_only = False
        self._images_by_offset: dict[Offset, MetadataImage] = {FIRST_OFFSET: MetadataImage.EMPTY}
        self._watchers: dict[tuple[str, int], _Watcher] = {}
        self._checked: dict[str, TopicsImage] = {}
        """The last topics of each node whose table was checked. Equal images may have different tables."""
        self._marks = marks

    def on_extended(self, batch: RecordBatch) -> None:
        """Replays a newly committed batch."""
        delta = MetadataDelta(self.image)
        if not batch.is_control:
            for offset, record in enumerate(batch.records(), batch.base_offset):
                delta.replay(record, offset)
                self.changes.on_record(record, offset)
        if self.brokers_are_well:
            for broker_id, broker in delta.changed_brokers.items():
                before = self.image.cluster.brokers.get(broker_id)
                fenced = before is not None and not before.fenced and (broker is None or broker.fenced)
                check(
                    not fenced, f"broker {broker_id} is fenced at {batch.base_offset}, though it is healthy"
                )
        for topic_id, partitions in delta.changed_topics.items():
            for number, partition in partitions.items():
                self._marks["an ISR is empty"] += not partition.isr
                _check_leader(f"partition {number} of {topic_id} at {batch.end_offset - 1}", partition)
        provenance = Provenance(
            offset=batch.end_offset - 1, epoch=batch.epoch, append_time_ms=batch.append_time_ms
        )
        self.image = self._images_by_offset[batch.end_offset] = delta.apply(provenance)

    def on_image(self, node_name: str, image: MetadataImage, end: Offset) -> None:
        """Checks the image of a node that has applied all records below `end`."""
        expected = self._images_by_offset.get(end)  # None: no committed batch ends there
        check(image == expected, f"{node_name}: the image at offset {end} is not what the log says")
        if self._checked.get(node_name) is not image.topics:
            self._checked[node_name] = image.topics
            try:
                check_state(image.topics)
            except InvariantViolated as violation:
                check(False, f"{node_name}: the table at offset {end} breaks an invariant: {violation}")

    def on_published(self, node_name: str, incarnation: int, publication: Publication) -> None:
        """Checks an image that a broker publishes."""
        watcher = self._watchers.setdefault((node_name, incarnation), _Watcher())
        image = publication.image
        check(
            image.offset > watcher.offset,
            f"{node_name} publishes the image of {image.offset} after that of {watcher.offset}",
        )
        check(
            publication.before is watcher.image,
            f"{node_name}: a publication does not follow the one before it",
        )
        self.on_image(node_name, image, Offset(image.offset + 1))
        for topic_id in publication.changes.deleted_topics:
            watcher.topics.pop(str(topic_id), None)
        for topic_id, name in publication.changes.created_topics.items():
            watcher.topics[str(topic_id)] = name
        watcher.offset, watcher.image = image.offset, image
        self._marks[f"image published: {publication.cause.value}"] += 1
        if len(watcher.topics) != image.topics.topic_count:
            raise_mismatch(node_name, watcher, image)

    def on_acknowledged(self, node_name: str, image: MetadataImage, request: Any) -> None:
        """Checks read-your-writes: a broker's image must contain the change that it acknowledges."""
        for value in _values_of(request):
            written_offset = self.changes.written_at.get(value)
            check(
                written_offset is None or image.offset >= written_offset,
                f"{node_name} tells a client that {value} is written, at offset {written_offset}, "
                f"and shows the log up to {image.offset}",
            )

    def check_watchers(self) -> None:
        """Checks that each watcher has exactly the topics of its last image."""
        for (node_name, _), watcher in self._watchers.items():
            shown = {str(topic.id): name for name, topic in _topics(watcher.image).items()}
            if shown != watcher.topics:
                raise_mismatch(node_name, watcher, watcher.image)


def _check_leader(description: str, partition: PartitionRegistration) -> None:
    """Checks that the leader is in the ISR and that the ISR and ELR are disjoint (KIP-966)."""
    leader, isr, eligible = partition.leader, set(partition.isr), set(partition.eligible_leader_replicas)
    check(
        (leader in isr or leader == NO_LEADER) and not isr & eligible,
        f"{description} is led by {leader}, with {sorted(isr)} in sync and {sorted(eligible)} eligible",
    )


def _values_of(request: Any) -> list[str]:
    match request:
        case (
            topics.CreateTopicsRequest(topics=items) | configs.IncrementalAlterConfigsRequest(resources=items)
        ):
            return [
                str(config.value)
                for item in items
                for config in item.configs or ()
                if config.name == UNIQUE_KEY
            ]
        case _:
            return []


def raise_mismatch(node_name: str, watcher: _Watcher, image: MetadataImage) -> None:
    check(
        False,
        f"{node_name}: a watcher knows {sorted(watcher.topics.values())} from deltas, the image at "
        f"{image.offset} has {sorted(_topics(image))}",
    )


def _topics(image: MetadataImage) -> dict[str, TopicImage]:
    by_name = {name: image.topics.by_name(name) for name in image.topics.names()}
    return {name: topic for name, topic in by_name.items() if topic is not None}
