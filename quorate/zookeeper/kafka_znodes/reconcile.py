"""Computes the ZooKeeper writes that make Kafka's znodes match a metadata image.

They are needed after a failover or a failure, and before a rollback.

Equivalent data is not rewritten, even if its bytes differ, to avoid needless notifications. Controller epochs, versions
of states, log directories, empty znodes, notifications and the owner of the last producer id block are not compared. A
state whose controller epoch is above the claimed one is rewritten: otherwise no controller could elect a leader for
that partition again.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from quorate.metadata.findings import Category
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import TopicImage
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.clients import find_clients, find_preserved
from quorate.zookeeper.kafka_znodes.configs import client_config, decode_config, encode_config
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
    topic_znode,
)
from quorate.zookeeper.kafka_znodes.nodes import decode_producer_ids
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.secrets import decode_secret, looks_encrypted
from quorate.zookeeper.kafka_znodes.security import (
    RESOURCE_NODES,
    AclNode,
    decode_acls,
    decode_token,
    encode_acls,
)
from quorate.zookeeper.kafka_znodes.topics import (
    TopicZnode,
    decode_state,
    decode_topic,
    encode_topic,
)
from quorate.zookeeper.kafka_znodes.writer import (
    client_steps,
    config_notification,
    config_steps,
    producer_ids_step,
    removal,
    state_step,
    token_steps,
    topic_creation,
)
from quorate.zookeeper.kafka_znodes.writes import Notify, Put, Remove, Step, Write, Writer
from quorate.zookeeper.znodes import Tree

_PAIR_DEPTH: Final = 5
"""Slashes in `/config/users/<user>/clients/<client>`."""


def reconcile(tree: Tree, image: MetadataImage, options: WriteOptions) -> Iterator[Write]:
    """The writes that make ZooKeeper equal to the image."""
    yield from _Reconciler(ChildIndex(tree), image, options).writes()


class _Reconciler:
    """Compares each category of znodes with the image, and yields the writes that correct them."""

    def __init__(self, child_index: ChildIndex, image: MetadataImage, options: WriteOptions) -> None:
        self._child_index = child_index
        self._image = image
        self._options = options
        clients = find_clients(child_index)
        self._duplicates = clients.duplicates
        self._kept = find_preserved(child_index, clients)
        self._writer = Writer(child_index)

    def writes(self) -> Iterator[Write]:
        """Yields the writes that remove the differences, in the order of the dual write."""
        yield from self._deletions()
        for topic in self._image.topics:
            yield from self._topic(topic)
        yield from self._topic_configs()
        yield from self._broker_configs()
        yield from self._clients()
        yield from self._producer_ids()
        yield from self._acls()
        yield from self._tokens()

    def _decoded[T](self, path: str, decode: Callable[[bytes | None], T]) -> T | None:
        """Decodes a znode. Returns None if it is missing or undecodable."""
        node = self._child_index.get(path)
        if node is None:
            return None
        try:
            return decode(node.data)
        except ZnodeFormatError:
            return None

    # ---- topics

    def _deletions(self) -> Iterator[Write]:
        markers = [
            Remove(f"{paths.DELETE_TOPICS}/{name}")
            for name in self._child_index.children(paths.DELETE_TOPICS)
        ]
        yield from self._writer.write(Category.TOPICS, markers)
        for name in self._child_index.children(paths.TOPICS):
            if self._is_gone(name):
                yield from self._writer.write(Category.TOPICS, self._removal(name))

    def _is_gone(self, name: str) -> bool:
        """Whether the topic was deleted, or recreated with another topic id."""
        topic = self._image.topics.by_name(name)
        stored = self._decoded(paths.topic(name), decode_topic)
        return topic is None or (
            stored is not None and stored.topic_id is not None and stored.topic_id != topic.id
        )

    def _removal(self, name: str) -> Iterator[Step]:
        partitions_path = paths.partitions(name)
        for partition in self._child_index.children(partitions_path):
            yield Remove(f"{partitions_path}/{partition}")
        yield Remove(paths.topic(name))
        yield Remove(paths.topic_config(name))

    def _topic(self, topic: TopicImage) -> Iterator[Write]:
        path = paths.topic(topic.name)
        stored = self._decoded(path, decode_topic)
        if not self._child_index.exists(path) or self._is_gone(topic.name):
            steps = topic_creation(self._image, topic, self._options)
            yield from self._writer.write(Category.TOPICS, steps)
            return
        desired = topic_znode(topic)
        if stored is None or not _same_assignment(stored, desired):
            yield from self._writer.write(Category.TOPICS, [Put(path, encode_topic(desired))])
        yield from self._writer.write(Category.PARTITIONS, self._partitions(topic))

    def _partitions(self, topic: TopicImage) -> Iterator[Step]:
        partitions_path = paths.partitions(topic.name)
        indexes: set[str] = set()
        for index, partition in topic.partitions():
            indexes.add(str(index))
            if not self._has_state(paths.state(topic.name, index), partition):
                yield state_step(topic.name, index, partition, self._options)
        for name in self._child_index.children(partitions_path):
            if name not in indexes:
                yield Remove(f"{partitions_path}/{name}")

    def _has_state(self, path: str, partition: PartitionRegistration) -> bool:
        stored = self._decoded(path, decode_state)
        return (
            stored is not None
            and stored.controller_epoch <= self._options.controller_epoch
            and partition_state(partition, stored.controller_epoch) == stored
        )

    # ---- configs

    def _topic_configs(self) -> Iterator[Write]:
        for name in self._child_index.children(paths.TOPIC_CONFIGS):
            path = paths.topic_config(name)
            has_topic = self._image.topics.by_name(name) is not None or self._child_index.exists(
                paths.topic(name)
            )
            # An empty config without a topic is left as it is.
            if not has_topic and self._has_config(path):
                yield from self._write(Category.TOPIC_CONFIGS, Remove(path), config_notification(path))
        for topic in self._image.topics:
            path = paths.topic_config(topic.name)
            is_new = not self._child_index.exists(paths.topic(topic.name)) or self._is_gone(topic.name)
            settings = self._image.configs.of(TOPIC, topic.name)
            stored = self._decoded(path, decode_config)
            missing = not self._child_index.exists(path)
            if (
                is_new
                or (missing and not settings)
                or (stored is not None and dict(stored) == dict(settings))
            ):
                continue
            yield from self._writer.write(Category.TOPIC_CONFIGS, config_steps(path, settings))

    def _has_config(self, path: str) -> bool:
        """Whether a znode below `/config` exists and is not empty."""
        return self._child_index.exists(path) and self._decoded(path, decode_config) != {}

    def _write(self, category: Category, *steps: Step) -> Iterator[Write]:
        return self._writer.write(category, steps)

    def _broker_configs(self) -> Iterator[Write]:
        desired = {name: dict(s) for (kind, name), s in self._image.configs.resources() if kind == BROKER}
        stored = {
            "" if name == paths.DEFAULT_ENTITY else name
            for name in self._child_index.children(paths.BROKER_CONFIGS)
        }
        for name in sorted(stored | desired.keys()):
            path = paths.broker_config(name)
            settings, options = desired.get(name, {}), self._options.for_broker(name)
            if self._has_broker_config(path, settings, options.secret):
                continue
            steps = config_steps(path, broker_settings(settings, options))
            yield from self._writer.write(Category.BROKER_CONFIGS, steps)

    def _has_broker_config(self, path: str, desired: Mapping[str, str], secret: str | None) -> bool:
        """Whether the znode has these configs. Passwords are decrypted, or ignored if there is no secret."""
        stored = self._decoded(path, decode_config)
        if stored is None:
            return not self._child_index.exists(path) and not desired
        if secret is None:
            desired = {key: value for key, value in desired.items() if not is_password(key)}
            return {key: value for key, value in stored.items() if not is_password(key)} == desired
        return {key: self._decrypt(value, secret) for key, value in stored.items()} == dict(desired)

    def _decrypt(self, value: str, secret: str) -> str | None:
        if not looks_encrypted(value):
            return value
        try:
            return decode_secret(value, secret)
        except ZnodeFormatError:
            return None

    # ---- quotas, credentials, producer ids

    def _clients(self) -> Iterator[Write]:
        desired: dict[str, None] = {}
        for entity in filter(is_storable, client_entities(self._image)):
            path = client_path(entity)
            settings = client_settings(self._image, entity)
            if settings:
                desired[path] = None
                if not self._has_client_config(path, settings):
                    steps = client_steps(self._image, entity, self._kept)
                    yield from self._writer.write(Category.QUOTAS, steps)
        yield from self._obsolete_entities(desired)

    def _has_client_config(self, path: str, desired: Mapping[str, str]) -> bool:
        stored = self._decoded(path, decode_config)
        stored = None if stored is None else self._kept.without(path, stored)
        if stored is None or stored.keys() != desired.keys():
            return False
        kind = "ip" if path.startswith(f"{paths.IPS}/") else "user"
        expected, actual = (
            client_config(settings, kind, is_named_user=True) for settings in (desired, stored)
        )
        return not actual.bad and (expected.quotas, expected.credentials) == (
            actual.quotas,
            actual.credentials,
        )

    def _obsolete_entities(self, desired: Mapping[str, None]) -> Iterator[Write]:
        """Removes entities that the image does not have."""
        users_with_clients = {
            paths.parent(paths.parent(path)) for path in desired if path.count("/") == _PAIR_DEPTH
        }
        for name in self._child_index.children(paths.USERS):
            user = f"{paths.USERS}/{name}"
            if user not in self._duplicates:
                keeps = user in users_with_clients or self._kept.holds(user)
                yield from self._obsolete_user(user, desired, keeps_clients=keeps)
        for folder in (paths.CLIENTS, paths.IPS):
            for name in self._child_index.children(folder):
                yield from self._remove_if_obsolete(f"{folder}/{name}", [f"{folder}/{name}"], desired)

    def _obsolete_user(
        self, user: str, desired: Mapping[str, None], *, keeps_clients: bool
    ) -> Iterator[Write]:
        """Removes a user's obsolete settings and (user, client) pairs, and parents that would be left empty."""
        pairs = [f"{user}/clients/{name}" for name in self._child_index.children(f"{user}/clients")]
        if keeps_clients:
            for pair in pairs:
                yield from self._remove_if_obsolete(pair, [pair], desired)
            if self._is_obsolete(user, desired):
                emptied = Put(user, encode_config(self._kept.merged(user, {})))
                yield from self._write(Category.QUOTAS, emptied, config_notification(user))
        elif user in desired:
            yield from self._remove_if_obsolete(f"{user}/clients", pairs, desired)
        else:
            yield from self._remove_if_obsolete(user, [user, *pairs], desired)

    def _remove_if_obsolete(
        self, path: str, entities: list[str], desired: Mapping[str, None]
    ) -> Iterator[Write]:
        """Removes `path`, if any of its entities is obsolete."""
        obsolete = [entity for entity in entities if self._is_obsolete(entity, desired)]
        if obsolete:
            notifications = map(config_notification, obsolete)
            yield from self._write(Category.QUOTAS, removal(path, self._kept), *notifications)

    def _is_obsolete(self, path: str, desired: Mapping[str, None]) -> bool:
        """Whether the znode has settings that brokers apply, but its entity is not in the image."""
        if path in desired or path in self._duplicates or not self._child_index.exists(path):
            return False
        stored = self._decoded(path, decode_config)
        return stored is None or self._kept.without(path, stored) != {}

    def _producer_ids(self) -> Iterator[Write]:
        next_id = max(self._image.producer_ids.next_producer_id, 0)
        node = self._child_index.get(paths.PRODUCER_IDS)
        if node is not None:
            try:
                block = decode_producer_ids(node.data)
                if (0 if block is None else block.last + 1) == next_id:
                    return
            except ZnodeFormatError:
                pass
        elif next_id == 0:
            return
        yield from self._writer.write(Category.PRODUCER_IDS, [producer_ids_step(self._image)])

    # ---- ACLs and tokens

    def _acls(self) -> Iterator[Write]:
        desired = acls_by_node(self._image.acls.by_id.values())
        for node in sorted({*desired, *self._acl_nodes()}):
            acls = desired.get(node, [])
            try:
                entries = decode_acls(node, self._child_index.data(node.path))
                if {entry.acl for entry in entries} == set(acls):
                    continue
            except ZnodeFormatError:
                pass
            put: Step = Put(node.path, encode_acls(acls)) if acls else Remove(node.path)
            steps = [put, Notify(node.change_prefix, node.change)]
            yield from self._writer.write(Category.ACLS, steps)

    def _acl_nodes(self) -> Iterator[AclNode]:
        for store, pattern in ((paths.LITERAL_ACLS, 3), (paths.PREFIXED_ACLS, 4)):
            for kind, number in RESOURCE_NODES.items():
                for name in self._child_index.children(f"{store}/{kind}"):
                    yield AclNode(number, pattern, name)

    def _tokens(self) -> Iterator[Write]:
        stored = {
            name
            for name in self._child_index.children(paths.TOKENS)
            if self._child_index.data(paths.token(name))
        }
        for token_id in sorted(stored | set(self._image.tokens.by_id)):
            if paths.why_invalid_name(token_id) is not None:
                continue
            desired = self._image.tokens.by_id.get(token_id)
            decoded = self._decoded(paths.token(token_id), decode_token)
            if desired is None or decoded != (token_id, desired):
                yield from self._writer.write(Category.TOKENS, token_steps(self._image, token_id))


def _same_assignment(stored: TopicZnode, desired: TopicZnode) -> bool:
    """Whether two topic znodes are equivalent. An empty reassignment list equals a missing one."""

    def non_empty(replicas: Mapping[int, tuple[int, ...]]) -> dict[int, tuple[int, ...]]:
        return {index: ids for index, ids in replicas.items() if ids}

    return (
        stored.topic_id == desired.topic_id
        and dict(stored.partitions) == dict(desired.partitions)
        and non_empty(stored.adding) == non_empty(desired.adding)
        and non_empty(stored.removing) == non_empty(desired.removing)
    )
