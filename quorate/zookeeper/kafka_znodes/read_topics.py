"""Converts the znodes of Kafka's topics, topic configs and partitions to metadata records, and reports problems."""

import uuid
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.metadata.configs.java_values import trimmed_for_controller
from quorate.metadata.findings import Category
from quorate.metadata.ids import FIRST_FREE_UUID, MIGRATING_DIRECTORY, uuid_to_text
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.image.topics import MAX_PARTITIONS_PER_TOPIC
from quorate.metadata.records import (
    NO_LEADER,
    RECOVERING,
    AnyDataRecord,
    ConfigRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.metadata.records.features import record_version
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.formats import INT32_MAX, ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.reading import Batch, ReadOptions
from quorate.zookeeper.kafka_znodes.topics import (
    PartitionState,
    TopicZnode,
    decode_state,
    decode_topic,
)

_HIGH_LEADER_EPOCH: Final = INT32_MAX - 1_000_000
_START_A_BROKER: Final = (
    "Start a broker of Kafka 2.8 or newer with inter.broker.protocol.version 2.8 or newer as the controller: "
    "it gives every topic an id"
)
_COPY_FIRST: Final = "Copy the messages to a new topic, and only then delete this one"
_ELECT_LAST: Final = (
    "Start the brokers that hold it; use an unclean election, which loses messages, only if none returns"
)


@attrs.define
class TopicsReader:
    """Reads all topics. Its public fields are complete once `batches` is exhausted."""

    child_index: ChildIndex
    options: ReadOptions
    issues: FindingCollector
    controller_epoch: int | None
    """The value of `/controller_epoch`."""
    pending: list[str] = attrs.Factory(list)
    defaulted: list[tuple[str, int]] = attrs.Factory(list)
    assigned: Counter[int] = attrs.Factory(Counter)
    topics_by_broker: dict[int, dict[str, None]] = attrs.Factory(dict)
    """The topics that have a replica on each broker."""
    highest_controller_epoch: int = 0
    _ids: dict[uuid.UUID, str] = attrs.Factory(dict)

    def batches(self) -> Iterator[Batch]:
        """Yields a batch for each topic that is not being deleted, ordered by name."""
        names = self.child_index.children(paths.TOPICS)
        marked = set(self.child_index.children(paths.DELETE_TOPICS))
        self.pending = sorted(marked.intersection(names))
        self._note_deletions(marked.difference(names))
        for name in names:
            if name in marked:
                continue
            records = self._topic(name)
            if records:
                yield Batch(category=Category.TOPICS, path=paths.topic(name), records=tuple(records))
        self._check_orphan_configs()

    def _note_deletions(self, unknown: set[str]) -> None:
        for name in self.pending:
            message = f"The topic {name} is being deleted: it is not copied"
            self.issues.note(Category.TOPICS, f"{paths.DELETE_TOPICS}/{name}", "pending-deletion", message)
        for name in sorted(unknown):
            message = f"The topic {name} is marked for deletion and does not exist"
            self.issues.note(Category.TOPICS, f"{paths.DELETE_TOPICS}/{name}", "stale-deletion", message)

    def _topic(self, name: str) -> list[AnyDataRecord]:
        path = paths.topic(name)
        try:
            topic = decode_topic(self.child_index.data(path))
        except ZnodeFormatError as error:
            self.issues.undecodable(Category.TOPICS, path, error, "The topic is left out")
            return []
        topic_id = self._usable_id(name, topic)
        if topic_id is None:
            return []
        self._check_assignment(name, topic)
        records: list[AnyDataRecord] = [TopicRecord(name=name, topic_id=topic_id)]
        records += self._configs(name)
        for index in topic.partitions:
            records.append(self._partition(name, topic_id, index, topic))
        return records

    def _usable_id(self, name: str, topic: TopicZnode) -> uuid.UUID | None:
        path, topic_id = paths.topic(name), topic.topic_id
        if topic_id is None:
            error = ZnodeFormatError("no-topic-id", f"the topic {name} has no id")
            remedy = _START_A_BROKER
        elif topic_id.int < FIRST_FREE_UUID:
            error = ZnodeFormatError("reserved-topic-id", f"the topic {name} has the reserved id {topic_id}")
            remedy = _COPY_FIRST
        elif topic_id in self._ids:
            message = (
                f"the topic {name} has the id {uuid_to_text(topic_id)}, which {self._ids[topic_id]} has too"
            )
            error, remedy = ZnodeFormatError("duplicate-topic-id", message), _COPY_FIRST
        else:
            self._ids[topic_id] = name
            return topic_id
        if Category.TOPICS in self.issues.lenient:
            message = f"{error}. The topic is left out"
            self.issues.warn(Category.TOPICS, path, error.code, message, remedy)
        else:
            self.issues.block(Category.TOPICS, path, error.code, str(error), remedy)
        return None

    def _check_assignment(self, name: str, topic: TopicZnode) -> None:
        path = paths.topic(name)
        warn = self.issues.warn
        indexes = list(topic.partitions)
        if not indexes:
            warn(Category.TOPICS, path, "no-partitions", f"The topic {name} has no partitions", "")
        elif indexes[-1] >= MAX_PARTITIONS_PER_TOPIC:
            message = (
                f"The topic {name} has a partition {indexes[-1]}; the limit is {MAX_PARTITIONS_PER_TOPIC - 1}"
            )
            self.issues.block(Category.TOPICS, path, "partition-number", message, _COPY_FIRST)
        elif indexes != list(range(len(indexes))):
            missing = sorted(set(range(indexes[-1] + 1)).difference(indexes))[:10]
            message = f"The partitions of {name} are not numbered consecutively from 0: {missing} are missing"
            warn(Category.TOPICS, path, "partition-holes", message, "Check the topic before it is used")
        self._check_unknown_partitions(name, topic)
        reassigned = sorted({*topic.adding, *topic.removing}.intersection(topic.partitions))
        reassigned = [i for i in reassigned if topic.adding.get(i) or topic.removing.get(i)]
        if reassigned:
            message = (
                f"Partitions {reassigned[:10]} of {name} are being reassigned: this continues after the copy"
            )
            self.issues.note(Category.PARTITIONS, path, "reassigning", message)

    def _check_unknown_partitions(self, name: str, topic: TopicZnode) -> None:
        warn, path = self.issues.warn, paths.topic(name)
        unknown = sorted({*topic.adding, *topic.removing}.difference(topic.partitions))
        if unknown:
            message = (
                f"A reassignment names partitions {unknown[:10]} that {name} does not have; it is left out"
            )
            warn(Category.PARTITIONS, path, "stray-reassignment", message, "")
        assigned = {str(index) for index in topic.partitions}
        extra = [
            child for child in self.child_index.children(paths.partitions(name)) if child not in assigned
        ]
        if extra:
            message = (
                f"There are znodes of partitions {extra[:10]} that the assignment of {name} does not have"
            )
            warn(
                Category.PARTITIONS, paths.partitions(name), "extra-partition", message, "They are not copied"
            )

    def _configs(self, name: str) -> Iterator[AnyDataRecord]:
        path = paths.topic_config(name)
        try:
            settings = decode_config(self.child_index.data(path))
        except ZnodeFormatError as error:
            message = "The topic is copied without configs"
            self.issues.undecodable(Category.TOPIC_CONFIGS, path, error, message)
            return
        for key in sorted(settings):
            value = trimmed_for_controller(key, settings[key])
            yield ConfigRecord(resource_type=TOPIC, resource_name=name, name=key, value=value)

    def _check_orphan_configs(self) -> None:
        topic_names = set(self.child_index.children(paths.TOPICS))
        for name in self.child_index.children(paths.TOPIC_CONFIGS):
            if name in topic_names:
                continue
            path = paths.topic_config(name)
            try:
                keys = sorted(decode_config(self.child_index.data(path)))
            except ZnodeFormatError as error:
                message = "No topic has that name: nothing is lost"
                self.issues.undecodable(Category.TOPIC_CONFIGS, path, error, message)
                continue
            if keys:
                shown = ", ".join(keys[:5])
                message = f"The topic {name} does not exist, but has configs: {shown}. They are not copied"
                self.issues.warn(Category.TOPIC_CONFIGS, path, "orphan-config", message, "")

    def _partition(self, name: str, topic_id: uuid.UUID, index: int, topic: TopicZnode) -> PartitionRecord:
        replicas = topic.partitions[index]
        self.assigned.update(replicas)
        for broker_id in replicas:
            self.topics_by_broker.setdefault(broker_id, {})[name] = None
        path = paths.state(name, index)
        state, epoch = self._state(name, index, replicas)
        self._check_state(path, index, topic, state)
        version = record_version(PartitionRecord, self.options.metadata_version)
        return PartitionRecord(
            version=version,
            partition_id=index,
            topic_id=topic_id,
            replicas=replicas,
            isr=state.isr,
            removing_replicas=topic.removing.get(index, ()),
            adding_replicas=topic.adding.get(index, ()),
            leader=state.leader,
            leader_recovery_state=state.leader_recovery_state,
            leader_epoch=state.leader_epoch,
            partition_epoch=epoch,
            directories=(MIGRATING_DIRECTORY,) * len(replicas) if version > 0 else (),
        )

    def _state(self, name: str, index: int, replicas: tuple[int, ...]) -> tuple[PartitionState, int]:
        """The state and the partition epoch; defaults as in Kafka's migration if there is no state."""
        path = paths.state(name, index)
        node = self.child_index.get(path)
        if node is not None and node.data is not None:
            try:
                return decode_state(node.data), node.stat.version
            except ZnodeFormatError as error:
                message = "The partition is copied as one without a state"
                self.issues.undecodable(Category.PARTITIONS, path, error, message)
        self.defaulted.append((name, index))
        message = (
            f"Partition {index} of {name} has no state: all replicas are assumed in sync, the first leads"
        )
        self.issues.warn(
            Category.PARTITIONS,
            path,
            "no-state",
            message,
            "If its brokers are only down, start them first: otherwise a replica that was not in sync could lead",
        )
        leader = replicas[0] if replicas else NO_LEADER
        return PartitionState(leader=leader, leader_epoch=0, isr=replicas, controller_epoch=0), 0

    def _check_state(self, path: str, index: int, topic: TopicZnode, state: PartitionState) -> None:
        self.highest_controller_epoch = max(self.highest_controller_epoch, state.controller_epoch)
        for code, message, remedy in _inconsistencies(topic.partitions[index], state, self.controller_epoch):
            self.issues.warn(Category.PARTITIONS, path, code, message, remedy)
        if state.leader_recovery_state == RECOVERING:
            message = "Its leader is recovering from an unclean election: the log keeps that state"
            self.issues.note(Category.PARTITIONS, path, "recovering", message)
        reassigned: Mapping[str, tuple[int, ...]] = {
            "added": topic.adding.get(index, ()),
            "removed": topic.removing.get(index, ()),
        }
        for action, replicas in reassigned.items():
            stray = sorted(set(replicas).difference(topic.partitions[index]))
            if stray:
                message = f"Replicas {stray} are being {action} and are not among its replicas"
                self.issues.warn(
                    Category.PARTITIONS, path, "stray-reassignment", message, "Cancel the reassignment"
                )


def _inconsistencies(
    replicas: tuple[int, ...], state: PartitionState, controller_epoch: int | None
) -> Iterator[tuple[str, str, str]]:
    """Yields the code, message and remedy of each inconsistency in a partition's state."""
    if not replicas:
        yield "no-replicas", "It has no replicas", "Reassign the partition"
    if len(set(replicas)) != len(replicas):
        yield "double-replica", f"Duplicate replica in {list(replicas)}", "Reassign the partition"
    if any(replica < 0 for replica in replicas):
        yield "negative-replica", f"Negative broker id in {list(replicas)}", "Reassign the partition"
    if state.leader < NO_LEADER:
        yield "wrong-leader", f"Its leader is {state.leader}, which is not a broker id", "Elect a leader"
    elif state.leader == NO_LEADER:
        yield (
            "leaderless",
            "It has no leader",
            "Start a broker of its ISR before the migration: any other leader lacks messages",
        )
    elif state.leader not in replicas:
        yield "wrong-leader", f"Its leader {state.leader} is not one of its replicas", "Elect a leader"
    elif state.leader not in state.isr:
        yield "leader-not-in-isr", f"Its leader {state.leader} is not in its ISR", "Elect a leader"
    if not state.isr:
        yield "empty-isr", "Its ISR is empty", _ELECT_LAST
    stray = sorted(set(state.isr).difference(replicas))
    if stray:
        yield "stray-isr", f"Its ISR has {stray}, which are not among its replicas", "Reassign the partition"
    if controller_epoch is not None and state.controller_epoch > controller_epoch:
        message = f"Its state has the controller epoch {state.controller_epoch}, above {controller_epoch}"
        yield (
            "future-controller-epoch",
            message,
            "A migration claims a higher epoch; a controller election in ZooKeeper mode does not",
        )
    if state.leader_epoch > _HIGH_LEADER_EPOCH:
        yield "epoch-nearly-used-up", f"Its leader epoch is {state.leader_epoch}", _COPY_FIRST
