"""Builds a new controller's image from the znodes, and the repairs that it must write first (pure).

Repairs complete requests of brokers and tools, and unfinished work of former controllers:

- topics without a topic id (from before Kafka 2.8) get one;
- topics marked for deletion are deleted, or unmarked if delete.topic.enable is false;
- partitions without a state get one: the first live replica leads, all live replicas are in the ISR.

Znodes that cannot be decoded are skipped and stay unchanged; `Loaded.issues` lists them.
"""

import random
from collections.abc import Iterator, Mapping, Sequence
from typing import Final
from uuid import UUID

import attrs

from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.ids import NodeId, random_uuid
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.records import (
    NO_LEADER,
    AnyDataRecord,
    BrokerEndpoint,
    FeatureRange,
    PartitionRecord,
    RegisterBrokerRecord,
    TopicRecord,
    features,
)
from quorate.network.addresses import SecurityProtocol
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.clients import PreservedData
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import BrokerZnode
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import BrokerNode, ReadOptions
from quorate.zookeeper.kafka_znodes.topics import (
    PartitionState,
    decode_topic,
    encode_state,
    encode_topic,
)
from quorate.zookeeper.tree import version_after
from quorate.zookeeper.znodes import Create, Delete, Op, SetData, Tree, Znode
from quorate.zookeeper_mode.writes import KnownZnodes

NOTIFICATIONS: Final = (
    paths.CONFIG_CHANGES,
    paths.LITERAL_ACL_CHANGES,
    paths.PREFIXED_ACL_CHANGES,
    paths.TOKEN_CHANGES,
)
"""Parents of change notifications."""


def is_left_out(issue: Finding) -> bool:
    """Whether the finding keeps something out of the image. Blockers of category CLUSTER only block a migration."""
    return issue.severity is Severity.BLOCKER and issue.category is not Category.CLUSTER


@attrs.frozen(kw_only=True)
class Loaded:
    """The metadata of a newly elected controller."""

    image: MetadataImage
    """The metadata as it will be after `repairs`."""
    repairs: tuple[tuple[Op, ...], ...]
    """The operations of each repair. Each repair is one multi, and they are written in this order."""
    notes: tuple[str, ...]
    """Descriptions of the repairs, for the log."""
    issues: tuple[Finding, ...]
    kept: PreservedData
    known: KnownZnodes
    """The znodes that will exist after `repairs`."""
    children: Mapping[str, frozenset[str]]
    """Children of the topics and notification znodes: the watcher detects new ones."""


def load(
    tree: Tree,
    *,
    metadata_version: int,
    epoch: int,
    wall_ms: int,
    delete_topics: bool,
    rng: random.Random,
    secrets: tuple[str, ...] = (),
) -> Loaded:
    """Builds the image and the repairs from a tree that was read after the election for `epoch`. `secrets` decrypt
    the brokers' passwords.

    Raises:
        ReplayError: the tree is inconsistent.
    """
    repairs: list[tuple[Op, ...]] = []
    notes: list[str] = []
    repaired = dict(tree)
    for repair, note in (*_deletions(repaired, delete_topics), *_topic_ids(repaired, rng)):
        repairs.append(repair)
        notes.append(note)
    reading = read(repaired, ReadOptions(metadata_version=metadata_version, secrets=secrets))
    live = registrations(reading.brokers, metadata_version)
    records = _InitialStates(repaired, set(reading.defaulted), frozenset(live), epoch)
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(features.format_records(metadata_version))
    delta.replay_all(live.values())
    delta.replay_all(records.with_states(reading.records()))
    repairs += records.repairs
    if records.repairs:
        noun = "partition" if len(records.repairs) == 1 else "partitions"
        notes.append(f"{len(records.repairs)} {noun} had no state")
    child_index = ChildIndex(repaired)
    existing = KnownZnodes(tree, (issue.path for issue in reading.issues if _would_be_lost(issue)))
    for ops in repairs:
        existing.apply(ops)
    return Loaded(
        image=delta.apply(Provenance(offset=0, epoch=epoch, append_time_ms=wall_ms)),
        repairs=tuple(repairs),
        notes=tuple(notes),
        issues=reading.issues,
        kept=reading.kept,
        known=existing,
        children={path: frozenset(child_index.children(path)) for path in (paths.TOPICS, *NOTIFICATIONS)},
    )


def _would_be_lost(issue: Finding) -> bool:
    """Whether a write to the znode would lose data that the image lacks.

    Topics are exempt, because `check_new_topics` looks for their znodes before one is created. So are partition
    states, because nothing is lost with an undecodable one.
    """
    return is_left_out(issue) and issue.category not in (Category.TOPICS, Category.PARTITIONS)


def registrations(
    brokers: Mapping[int, BrokerNode], metadata_version: int
) -> dict[NodeId, RegisterBrokerRecord]:
    """Registrations of the live brokers, by id; without those whose znode cannot be decoded."""
    return {
        NodeId(broker_id): registration(NodeId(broker_id), node.znode, node.epoch, metadata_version)
        for broker_id, node in sorted(brokers.items())
        if node.znode is not None
    }


def registration(
    broker_id: NodeId, znode: BrokerZnode, epoch: int, metadata_version: int
) -> RegisterBrokerRecord:
    """An unfenced registration; the incarnation id is derived from the broker epoch (the czxid)."""
    return RegisterBrokerRecord(
        version=features.record_version(RegisterBrokerRecord, metadata_version),
        broker_id=broker_id,
        incarnation_id=UUID(int=epoch),
        broker_epoch=epoch,
        end_points=tuple(
            BrokerEndpoint(
                name=listener.name,
                host=listener.host,
                port=listener.port,
                security_protocol=SecurityProtocol[listener.security_protocol],
            )
            for listener in znode.listeners
        ),
        features=tuple(
            FeatureRange(name=name, min_supported_version=low, max_supported_version=high)
            for name, (low, high) in sorted(znode.features.items())
        ),
        rack=znode.rack,
        fenced=False,
    )


def _deletions(tree: dict[str, Znode], delete_topics: bool) -> Iterator[tuple[tuple[Op, ...], str]]:
    """Yields the pending topic deletions, and applies them to `tree`. The order is Kafka's: the topic, its configs,
    the marker.
    """
    child_index = ChildIndex(dict(tree))
    for name in child_index.children(paths.DELETE_TOPICS):
        marker = f"{paths.DELETE_TOPICS}/{name}"
        deleted_paths = [marker]
        if delete_topics:
            deleted_paths = [
                *child_index.below(paths.topic(name)),
                *child_index.below(paths.topic_config(name)),
                marker,
            ]
        for path in deleted_paths:
            del tree[path]
        outcome = "was deleted" if len(deleted_paths) > 1 else "was marked for deletion, and is not deleted"
        yield tuple(Delete(path) for path in deleted_paths), f"topic {name} {outcome}"


def _topic_ids(tree: dict[str, Znode], rng: random.Random) -> Iterator[tuple[tuple[Op, ...], str]]:
    """Assigns missing topic ids, in `tree` too."""
    for name in ChildIndex(dict(tree)).children(paths.TOPICS):
        path = paths.topic(name)
        node = tree[path]
        try:
            topic = decode_topic(node.data)
        except ZnodeFormatError:
            continue  # the reader reports it
        if topic.topic_id is None:
            data = encode_topic(attrs.evolve(topic, topic_id=random_uuid(rng)))
            tree[path] = attrs.evolve(node, data=data)
            yield (SetData(path, data, node.stat.version),), f"topic {name} had no id"


class _InitialStates:
    """Creates the initial state of partitions that have none."""

    def __init__(
        self, tree: Tree, without_state: set[tuple[str, int]], live: frozenset[NodeId], epoch: int
    ) -> None:
        self.repairs: list[tuple[Op, ...]] = []
        self._tree = tree
        self._without_state = without_state
        self._live = live
        self._epoch = epoch
        self._created_parents: set[str] = set()

    def with_states(self, records: Iterator[AnyDataRecord]) -> Iterator[AnyDataRecord]:
        names: dict[UUID, str] = {}
        for record in records:
            if isinstance(record, TopicRecord):
                names[record.topic_id] = record.name
            elif isinstance(record, PartitionRecord):
                name = names[record.topic_id]
                if (name, record.partition_id) in self._without_state:
                    yield self._with_state(name, record)
                    continue
            yield record

    def _with_state(self, name: str, record: PartitionRecord) -> PartitionRecord:
        """Gives a partition its initial state. Without a live replica it is leaderless, whereas Kafka creates no
        state until there is one.
        """
        live_replicas = tuple([replica for replica in record.replicas if replica in self._live])
        isr = live_replicas or record.replicas
        leader = live_replicas[0] if live_replicas else NO_LEADER
        state = PartitionState(leader=leader, leader_epoch=0, isr=isr, controller_epoch=self._epoch)
        path = paths.state(name, record.partition_id)
        if path in self._tree:  # but cannot be decoded
            version = self._tree[path].stat.version
            self.repairs.append((SetData(path, encode_state(state), version),))
            return attrs.evolve(record, isr=isr, leader=leader, partition_epoch=version_after(version))
        parents = (paths.partitions(name), paths.partition(name, record.partition_id))
        self.repairs.append((*self._missing(parents), Create(path, encode_state(state))))
        return attrs.evolve(record, isr=isr, leader=leader, partition_epoch=0)

    def _missing(self, parents: Sequence[str]) -> Iterator[Op]:
        for path in parents:
            if path not in self._tree and path not in self._created_parents:
                self._created_parents.add(path)
                yield Create(path)
