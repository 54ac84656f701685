"""Converts changes of an image to ZooKeeper writes, for the dual write of a migration and for ZooKeeper mode.

The order is that of Kafka's dual write (KIP-866): deleted topics, created topics, assignments, partitions, states,
configs, quotas with credentials, producer ids, ACLs, tokens. Unlike in Kafka, a notification is in the same multi as
its change (after a crash between the two, brokers would keep the old value for ever), and tokens have notifications
too.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import Final

from quorate.metadata.findings import Category
from quorate.metadata.image.changes import Changes, difference
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.image.topics import TopicImage
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.clients import NOTHING_PRESERVED, PreservedData
from quorate.zookeeper.kafka_znodes.configs import encode_config, encode_config_change
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.layout import (
    WriteOptions,
    acls_by_node,
    broker_settings,
    client_entities,
    client_path,
    client_settings,
    is_storable,
    partition_state,
    producer_id_block,
    topic_znode,
)
from quorate.zookeeper.kafka_znodes.nodes import encode_producer_ids
from quorate.zookeeper.kafka_znodes.security import (
    RESOURCE_NODES,
    AclNode,
    acl_node,
    encode_acls,
    encode_token,
    why_no_acl_node,
)
from quorate.zookeeper.kafka_znodes.topics import encode_state, encode_topic
from quorate.zookeeper.kafka_znodes.writes import Notify, Put, Remove, Step, Write, Writer


def writes(
    before: MetadataImage, after: MetadataImage, options: WriteOptions, changes: Changes | None = None
) -> Iterator[Write]:
    """The writes that bring ZooKeeper from `before` to `after`.

    The ops assume the znodes of `before`; `Write.resolved` adapts them to the actual znodes. `changes`: the
    differences, if the caller knows them; may include unchanged parts.
    """
    changed = difference(before, after) if changes is None else changes
    return ImageWriter(before, after, options).writes(changed)


class ImageWriter:
    """Converts the changes between two successive images to ZooKeeper writes."""

    def __init__(self, before: MetadataImage, after: MetadataImage, options: WriteOptions) -> None:
        self._before = before
        self._after = after
        self._options = options
        self._writer = Writer(AssumedTree(before, options.kept))

    def writes(self, changes: Changes) -> Iterator[Write]:
        """Yields the writes for these changes, in the order of Kafka's dual write."""
        for topic in changes.deleted_topics.values():
            yield from self._writer.write(Category.TOPICS, topic_removal(topic))
        for topic_id in changes.created_topics:
            created = self._after.topics.by_id(topic_id)
            if created is not None:
                steps = topic_creation(self._after, created, self._options)
                yield from self._writer.write(Category.TOPICS, steps)
        for topic_id, partitions in changes.changed_topics.items():
            if topic_id not in changes.created_topics:
                before, after = self._before.topics.by_id(topic_id), self._after.topics.by_id(topic_id)
                if before is not None and after is not None:
                    yield from self._changed_topic(before, after, partitions)
        yield from self._configs(changes)
        yield from self._clients(changes)
        if changes.producer_ids_changed:
            step = producer_ids_step(self._after)
            yield from self._writer.write(Category.PRODUCER_IDS, [step])
        yield from self._acls(changes)
        yield from self._tokens(changes)

    def _changed_topic(
        self, before: TopicImage, after: TopicImage, partitions: Iterable[int]
    ) -> Iterator[Write]:
        pairs = [(i, before.partition(i), after.partition(i)) for i in partitions]
        if any(assignment_changes(old, new) for _, old, new in pairs):
            step = Put(paths.topic(after.name), encode_topic(topic_znode(after)))
            yield from self._writer.write(Category.TOPICS, [step])
        steps = [
            state_step(after.name, index, new, self._options)
            for index, old, new in pairs
            if new is not None and state_changes(old, new)
        ]
        yield from self._writer.write(Category.PARTITIONS, steps)

    def _configs(self, changes: Changes) -> Iterator[Write]:
        created = set(changes.created_topics.values())
        for kind, name in changes.changed_configs:
            settings = self._after.configs.of(kind, name)
            if kind == TOPIC and name not in created and self._after.topics.by_name(name) is not None:
                steps = config_steps(paths.topic_config(name), settings)
                yield from self._writer.write(Category.TOPIC_CONFIGS, steps)
            elif kind == BROKER:
                steps = config_steps(paths.broker_config(name), broker_settings(settings, self._options))
                yield from self._writer.write(Category.BROKER_CONFIGS, steps)

    def _clients(self, changes: Changes) -> Iterator[Write]:
        entities: dict[QuotaKey, None] = dict.fromkeys(changes.changed_quotas)
        entities |= dict.fromkeys((("user", user),) for user, _ in changes.changed_credentials)
        for entity in entities:
            steps = client_steps(self._after, entity, self._options.kept)
            category = Category.QUOTAS if entity in changes.changed_quotas else Category.CREDENTIALS
            yield from self._writer.write(category, steps)

    def _acls(self, changes: Changes) -> Iterator[Write]:
        if not changes.changed_acls:
            return
        touched: set[AclNode] = set()
        for acl_id in changes.changed_acls:
            for image in (self._before, self._after):
                acl = image.acls.by_id.get(acl_id)
                if acl is not None:
                    touched.add(acl_node(acl))
        by_node = acls_by_node(acl for acl in self._after.acls.by_id.values() if acl_node(acl) in touched)
        for node in sorted(touched):
            if why_no_acl_node(node) is None:
                acls = by_node.get(node, [])
                put: Step = Put(node.path, encode_acls(acls)) if acls else Remove(node.path)
                steps = [put, Notify(node.change_prefix, node.change)]
                yield from self._writer.write(Category.ACLS, steps)

    def _tokens(self, changes: Changes) -> Iterator[Write]:
        for token_id in changes.changed_tokens:
            if paths.why_invalid_name(token_id) is None:
                steps = token_steps(self._after, token_id)
                yield from self._writer.write(Category.TOKENS, steps)


def topic_removal(topic: TopicImage) -> Iterator[Step]:
    """Removes a topic; partitions first, so that it may be split into several multis."""
    for index in topic.indexes():
        yield Remove(paths.partition(topic.name, index))
    yield Remove(paths.topic(topic.name))
    yield Remove(paths.topic_config(topic.name))


def topic_creation(image: MetadataImage, topic: TopicImage, options: WriteOptions) -> Iterator[Step]:
    """Creates a topic. Its configs come first, as in Kafka: brokers read them when they create the first replica."""
    settings = image.configs.of(TOPIC, topic.name)
    yield Put(paths.topic_config(topic.name), encode_config(settings))
    yield Put(paths.topic(topic.name), encode_topic(topic_znode(topic)))
    if topic.partition_count:
        yield Put(paths.partitions(topic.name), None)
    for index, partition in topic.partitions():
        yield state_step(topic.name, index, partition, options)


def state_step(name: str, index: int, partition: PartitionRegistration, options: WriteOptions) -> Put:
    """Writes a partition state, and creates missing parents."""
    return Put(paths.state(name, index), encode_state(partition_state(partition, options.controller_epoch)))


def assignment_changes(before: PartitionRegistration | None, after: PartitionRegistration | None) -> bool:
    """Whether the assignment in the topic znode changes."""
    if before is None or after is None:
        return before is not after
    return (before.replicas, before.adding_replicas, before.removing_replicas) != (
        after.replicas,
        after.adding_replicas,
        after.removing_replicas,
    )


def state_changes(before: PartitionRegistration | None, after: PartitionRegistration) -> bool:
    """Whether the state znode changes: it lacks the partition epoch and directories."""
    return before is None or partition_state(before, 0) != partition_state(after, 0)


def config_steps(path: str, settings: Mapping[str, str]) -> list[Step]:
    """Writes the configs of a topic or broker; an empty znode stays, as in Kafka."""
    return [Put(path, encode_config(settings)), config_notification(path)]


def config_notification(path: str) -> Notify:
    """The notification for a znode below `/config`."""
    return Notify(paths.CONFIG_CHANGE_PREFIX, encode_config_change(path.removeprefix(f"{paths.CONFIG}/")))


def client_steps(after: MetadataImage, entity: QuotaKey, preserved: PreservedData) -> list[Step]:
    """Writes an entity's znode with all its settings; removes it, and empty parents, if there are none."""
    try:
        path = client_path(entity)
    except ZnodeFormatError:
        return []
    settings = client_settings(after, entity)
    if settings:
        return [Put(path, encode_config(preserved.merged(path, settings))), config_notification(path)]
    user, is_pair = dict(entity).get("user"), len(entity) == 2
    if "user" in dict(entity):
        has_pairs = any(
            len(other) == 2 and dict(other)["user"] == user for other, _ in after.quotas.entities()
        )
        user_has_settings = bool(client_settings(after, (("user", user),)))
        if not is_pair and has_pairs:
            return [Put(path, encode_config(preserved.merged(path, {}))), config_notification(path)]
        if is_pair and not has_pairs:
            user_path = paths.user(user)
            emptied = f"{user_path}/clients" if user_has_settings else user_path
            return [
                removal(path if preserved.holds(emptied) else emptied, preserved),
                config_notification(path),
            ]
    return [removal(path, preserved), config_notification(path)]


def removal(path: str, preserved: PreservedData) -> Step:
    """Removes an entity's znode with all below it; keeps settings that brokers ignore."""
    return Put(path, encode_config(preserved.merged(path, {}))) if preserved.holds(path) else Remove(path)


def producer_ids_step(image: MetadataImage) -> Put:
    """Writes the last allocated producer id block, or null data if there is none."""
    block = producer_id_block(image.producer_ids.next_producer_id)
    return Put(paths.PRODUCER_IDS, None if block is None else encode_producer_ids(block))


def token_steps(image: MetadataImage, token_id: str) -> list[Step]:
    """Writes or removes a token, with a notification, which Kafka's migration omits."""
    token = image.tokens.by_id.get(token_id)
    path = paths.token(token_id)
    put: Step = Remove(path) if token is None else Put(path, encode_token(token_id, token))
    return [put, Notify(paths.TOKEN_CHANGE_PREFIX, token_id.encode())]


class AssumedTree:
    """The znodes that ZooKeeper has if it equals an image; derived without reading it."""

    def __init__(self, image: MetadataImage, preserved: PreservedData = NOTHING_PRESERVED) -> None:
        self._image = image
        self._persistent_paths = set(_FOLDERS)
        for path in preserved.znodes:
            while path not in self._persistent_paths:
                self._persistent_paths.add(path)
                path = paths.parent(path)

    def exists(self, path: str) -> bool:
        """Whether the image implies that znode, or every Kafka cluster has it."""
        if path in self._persistent_paths:
            return True
        top = path.split("/")[1]
        match top:
            case "brokers":
                return self._has_topic_znode(path)
            case "config":
                return self._has_config_znode(path)
            case "kafka-acl" | "kafka-acl-extended":
                return path in self._acl_paths
            case "delegation_token":
                return paths.name(path) in self._image.tokens.by_id
            case _:
                return False

    def below(self, path: str) -> list[str]:
        """Returns the paths at and below a partition, topic, config, entity, ACL or token, children first."""
        if path.startswith(f"{paths.TOPICS}/"):
            return self._below_topic(path)
        if path.startswith(f"{paths.USERS}/"):
            inside = [
                descendant
                for descendant in self._client_paths
                if descendant == path or descendant.startswith(f"{path}/")
            ]
            return sorted(inside, key=lambda descendant: -descendant.count("/"))
        return [path] if self.exists(path) else []

    def _has_topic_znode(self, path: str) -> bool:
        _, _, _, name, *rest = path.split("/")
        topic = self._image.topics.by_name(name)
        if topic is None:
            return False
        if not rest:
            return True
        if len(rest) == 1:
            return topic.partition_count > 0
        return topic.partition(int(rest[1])) is not None

    def _below_topic(self, path: str) -> list[str]:
        _, _, _, name, *rest = path.split("/")
        topic = self._image.topics.by_name(name)
        if topic is None:
            return []
        if len(rest) == 2:
            return [f"{path}/state", path] if topic.partition(int(rest[1])) is not None else []
        descendants = [
            descendant
            for index in topic.indexes()
            for descendant in (paths.state(name, index), paths.partition(name, index))
        ]
        return [*descendants, *([paths.partitions(name)] if descendants else []), paths.topic(name)]

    def _has_config_znode(self, path: str) -> bool:
        _, _, kind, name, *_ = path.split("/")
        if kind == "topics":
            return self._image.topics.by_name(name) is not None
        if kind == "brokers":
            resource = "" if name == paths.DEFAULT_ENTITY else name
            return bool(self._image.configs.of(BROKER, resource))
        return path in self._client_paths

    @cached_property
    def _client_paths(self) -> set[str]:
        entities = filter(is_storable, client_entities(self._image))
        stored = (client_path(entity) for entity in entities if client_settings(self._image, entity))
        return set(_with_parents(stored)) - self._persistent_paths

    @cached_property
    def _acl_paths(self) -> set[str]:
        return {node.path for node in acls_by_node(self._image.acls.by_id.values())}


def _with_parents(leaves: Iterable[str]) -> Iterator[str]:
    for path in leaves:
        yield path
        while path != "/":
            path = paths.parent(path)
            yield path


_FOLDERS: Final = frozenset(
    _with_parents(
        [
            *paths.PERSISTENT_PATHS,
            paths.TOKENS,
            paths.TOKEN_CHANGES,
            paths.LITERAL_ACL_CHANGES,
            paths.PREFIXED_ACL_CHANGES,
            *(f"{paths.LITERAL_ACLS}/{kind}" for kind in RESOURCE_NODES),
            *(f"{paths.PREFIXED_ACLS}/{kind}" for kind in RESOURCE_NODES),
        ]
    )
)
"""The parent znodes that brokers create at startup. Those for ACLs and tokens exist only if these are enabled."""
