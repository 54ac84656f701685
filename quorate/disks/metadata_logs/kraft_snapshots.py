"""Applies the known differences of a Kafka snapshot to the image that was replayed from the log, so that `quorate
log verify` does not report them (pure).

- Every release writes a node's listeners in the order of a hash map, and sorts its directories.
- Kafka 4 drops the state of the migration from ZooKeeper.
- Kafka 4 drops the config keys that it no longer has, except those of brokers (KAFKA-19851).
- Kafka 4 keeps the configs of a deleted topic if it replays both in one step, as it does after a restart.
"""

import uuid
from collections.abc import Iterable, Iterator

import attrs
from immutables import Map

from quorate.metadata.configs.keys import key_for
from quorate.metadata.ids import NodeId
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage, ControllerRegistration
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import AnyRecord, ConfigRecord, MigrationState, RemoveTopicRecord, TopicRecord


class KafkaAllowances:
    """Tracks the records between two Kafka snapshots, to determine which differences in the second are expected."""

    def __init__(self, start: MetadataImage) -> None:
        self._start = start
        self._created: dict[uuid.UUID, str] = {}
        self._deleted: set[str] = set()

    def add(self, records: Iterable[AnyRecord]) -> None:
        for record in records:
            if isinstance(record, TopicRecord):
                self._created[record.topic_id] = record.name
            elif isinstance(record, RemoveTopicRecord):
                topic = self._start.topics.by_id(record.topic_id)
                self._deleted.add(self._created.pop(record.topic_id, "") if topic is None else topic.name)

    def expected(self, log: MetadataImage, snapshot: MetadataImage) -> MetadataImage:
        """Returns the log's image with the snapshot's expected differences applied."""
        delta = MetadataDelta(log)
        delta.replay_all(_dropped_configs(log, snapshot))
        delta.replay_all(self._configs_of_deleted_topics(log, snapshot))
        return attrs.evolve(
            delta.apply(log.provenance),
            cluster=ClusterImage(
                _reordered(log.cluster.brokers, snapshot.cluster.brokers),
                _reordered(log.cluster.controllers, snapshot.cluster.controllers),
            ),
            migration=MigrationState.NONE if snapshot.migration is MigrationState.NONE else log.migration,
        )

    def _configs_of_deleted_topics(
        self, log: MetadataImage, snapshot: MetadataImage
    ) -> Iterator[ConfigRecord]:
        for topic in self._deleted:
            for name, value in snapshot.configs.of(TOPIC, topic).items():
                if name not in log.configs.of(TOPIC, topic):
                    yield ConfigRecord(resource_type=TOPIC, resource_name=topic, name=name, value=value)


def _dropped_configs(log: MetadataImage, snapshot: MetadataImage) -> Iterator[ConfigRecord]:
    for (kind, resource), configs in log.configs.unordered():
        for name in () if kind == BROKER else configs:
            if key_for(kind, name) is None and name not in snapshot.configs.of(kind, resource):
                yield ConfigRecord(resource_type=kind, resource_name=resource, name=name, value=None)


def _reordered[Node: (BrokerRegistration, ControllerRegistration)](
    log: Map[NodeId, Node], snapshot: Map[NodeId, Node]
) -> Map[NodeId, Node]:
    """The log's nodes, with their lists in the snapshot's order where they have the same elements."""
    for node_id, node in log.items():
        for name in ("listeners", "log_dirs", "cordoned_log_dirs"):
            in_log, in_snapshot = getattr(node, name, None), getattr(snapshot.get(node_id), name, None)
            if in_log and in_snapshot and set(in_log) == set(in_snapshot):
                log = log.set(node_id, attrs.evolve(log[node_id], **{name: in_snapshot}))
    return log
