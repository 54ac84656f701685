"""Maps a KRaft metadata image to the contents of Kafka's znodes, and lists the metadata that ZooKeeper cannot store."""

from collections.abc import Iterable, Iterator, Mapping

import attrs

from quorate.metadata.acls.permissions import Acl
from quorate.metadata.findings import Category
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.clients import NOTHING_PRESERVED, PreservedData
from quorate.zookeeper.kafka_znodes.configs import encode_credential, quota_text
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import ProducerIdBlock
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, Entropy, encode_secret
from quorate.zookeeper.kafka_znodes.security import AclNode, acl_node, why_no_acl_node
from quorate.zookeeper.kafka_znodes.topics import PartitionState, TopicZnode

BLOCK_SIZE = 1000
"""Producer ids in a block (ProducerIdsBlock)."""
NO_BROKER = -1


@attrs.frozen(kw_only=True)
class WriteOptions:
    """Inputs of a write besides the image."""

    controller_epoch: int
    """The claimed epoch of `/controller_epoch`, written to partition states. Kafka's migration writes the epoch of the
    quorum instead: after a rollback no broker's controller may update such partitions (KAFKA-20488)."""
    secret: str | None = attrs.field(default=None, repr=False)
    """`password.encoder.secret` of the brokers; required to write their passwords."""
    own_secrets: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """The secrets of brokers that may use another one than `secret`, by broker id."""
    encoder: EncoderSettings = attrs.Factory(EncoderSettings)
    entropy: Entropy
    """The source of random salts and IVs for encrypted passwords."""
    kept: PreservedData = NOTHING_PRESERVED
    """Data that writes preserve in ZooKeeper."""

    def for_broker(self, name: str) -> WriteOptions:
        return attrs.evolve(self, secret=self.own_secrets.get(name, self.secret))


def topic_znode(topic: TopicImage) -> TopicZnode:
    """The assignment of all partitions."""
    partitions: dict[int, tuple[int, ...]] = {}
    adding: dict[int, tuple[int, ...]] = {}
    removing: dict[int, tuple[int, ...]] = {}
    for index, partition in topic.partitions():
        partitions[index] = partition.replicas
        if partition.adding_replicas:
            adding[index] = partition.adding_replicas
        if partition.removing_replicas:
            removing[index] = partition.removing_replicas
    return TopicZnode(topic_id=topic.id, partitions=partitions, adding=adding, removing=removing)


def partition_state(partition: PartitionRegistration, controller_epoch: int) -> PartitionState:
    """The state of one partition, without its partition epoch."""
    return PartitionState(
        leader=partition.leader,
        leader_epoch=partition.leader_epoch,
        isr=partition.isr,
        controller_epoch=controller_epoch,
        leader_recovery_state=partition.leader_recovery_state,
    )


def broker_settings(settings: Mapping[str, str], options: WriteOptions) -> dict[str, str]:
    """Returns a broker's configs as ZooKeeper stores them: passwords are encrypted, or omitted without a secret."""
    written: dict[str, str] = {}
    for key in sorted(settings):
        if not is_password(key):
            written[key] = settings[key]
        elif options.secret is not None:
            written[key] = encode_secret(settings[key], options.secret, options.encoder, options.entropy)
    return written


def client_path(entity: QuotaKey) -> str:
    """The znode of a quota entity.

    Raises:
        ZnodeFormatError: ZooKeeper cannot store it.
    """
    parts = dict(entity)
    for name in parts.values():
        why = None if name is None else paths.why_invalid_name(paths.sanitized(name))
        if why is not None:
            raise ZnodeFormatError("no-place", f"a znode cannot have {why}")
    match tuple(sorted(parts)):
        case ("user",):
            return paths.user(parts["user"])
        case ("client-id",):
            return paths.client(parts["client-id"])
        case ("client-id", "user"):
            return paths.user_client(parts["user"], parts["client-id"])
        case ("ip",):
            return paths.ip(parts["ip"])
        case kinds:
            raise ZnodeFormatError(
                "no-place", f"Kafka's ZooKeeper mode has no quotas of {' and '.join(kinds)}"
            )


def is_storable(entity: QuotaKey) -> bool:
    """Whether ZooKeeper can store the entity's quotas."""
    try:
        client_path(entity)
    except ZnodeFormatError:
        return False
    return True


def quota_settings(entity: QuotaKey, quotas: Mapping[str, float]) -> dict[str, str]:
    """Formats quotas as ZooKeeper stores them, omitting those that it cannot store."""
    kind = "user" if "user" in dict(entity) else entity[0][0]
    written: dict[str, str] = {}
    for key in sorted(quotas):
        try:
            written[key] = quota_text(kind, key, quotas[key])
        except ZnodeFormatError:
            continue
    return written


def client_settings(image: MetadataImage, entity: QuotaKey) -> dict[str, str]:
    """The full data of an entity's znode: its quotas, and a user's credentials."""
    settings = quota_settings(entity, image.quotas.of(entity))
    user = dict(entity).get("user")
    if len(entity) == 1 and user is not None:
        for mechanism, name in SCRAM_MECHANISMS.items():
            credential = image.credentials.by_user.get((user, mechanism))
            if credential is not None:
                settings[name] = encode_credential(credential)
    return settings


def client_entities(image: MetadataImage) -> list[QuotaKey]:
    """All entities with quotas or credentials, sorted."""
    entities = {entity for entity, _ in image.quotas.entities()}
    entities.update((("user", user),) for user, _ in image.credentials.by_user)
    return sorted(entities, key=_entity_sort_key)


def _entity_sort_key(entity: QuotaKey) -> tuple[tuple[str, bool, str], ...]:
    return tuple((kind, name is not None, name or "") for kind, name in entity)


def producer_id_block(next_producer_id: int) -> ProducerIdBlock | None:
    """Returns the block that ends just before the next producer id, or None if no ids were allocated.

    Kafka writes the block that begins there, and each migration and rollback skips a thousand ids.
    """
    if next_producer_id <= 0:
        return None
    first = max(next_producer_id - BLOCK_SIZE, 0)
    return ProducerIdBlock(broker_id=NO_BROKER, first=first, last=next_producer_id - 1)


def acls_by_node(acls: Iterable[Acl]) -> dict[AclNode, list[Acl]]:
    """Groups ACLs by their znode, sorted, leaving out those that ZooKeeper cannot store."""
    by_node: dict[AclNode, list[Acl]] = {}
    for acl in acls:
        by_node.setdefault(acl_node(acl), []).append(acl)
    return {
        node: sorted(
            by_node[node], key=lambda acl: (acl.principal, acl.host, acl.operation, acl.permission_type)
        )
        for node in sorted(by_node)
        if why_no_acl_node(node) is None
    }


@attrs.frozen
class Unwritable:
    """Part of the image that ZooKeeper cannot store: a rollback loses it."""

    category: Category
    about: str
    description: str


def unwritable(image: MetadataImage, *, with_secret: bool) -> tuple[Unwritable, ...]:
    """Lists the parts of the image that ZooKeeper cannot store. `with_secret`: broker passwords can be encrypted."""
    return (
        *_unwritable_topics(image),
        *_unwritable_configs(image, with_secret=with_secret),
        *_unwritable_clients(image),
        *_unwritable_acls(image),
        *_unwritable_tokens(image),
        *_unwritable_features(image),
    )


def _unwritable_topics(image: MetadataImage) -> Iterator[Unwritable]:
    for topic in image.topics:
        with_directories = eligible = 0
        for _, partition in topic.partitions():
            with_directories += any(directory.int for directory in partition.directories)
            eligible += bool(partition.eligible_leader_replicas or partition.last_known_elr)
        about = f"topic {topic.name}"
        if with_directories:
            message = (
                f"the log directories of {_partition_count(with_directories)}; the brokers report them again"
            )
            yield Unwritable(Category.PARTITIONS, about, message)
        if eligible:
            message = f"the eligible leader replicas of {_partition_count(eligible)}"
            yield Unwritable(Category.PARTITIONS, about, message)


def _partition_count(count: int) -> str:
    return "1 partition" if count == 1 else f"{count} partitions"


def _unwritable_configs(image: MetadataImage, *, with_secret: bool) -> Iterator[Unwritable]:
    for (kind, name), settings in image.configs.resources():
        if kind not in (TOPIC, BROKER):
            message = f"configs of resources of type {kind} (client metrics, groups)"
            yield Unwritable(Category.BROKER_CONFIGS, f"resource {name}", message)
        elif kind == TOPIC and image.topics.by_name(name) is None:
            yield Unwritable(
                Category.TOPIC_CONFIGS, f"topic {name}", "configs of a topic that does not exist"
            )
        elif kind == BROKER and not with_secret:
            for key in filter(is_password, sorted(settings)):
                message = f"the password {key}: no password.encoder.secret was given"
                yield Unwritable(Category.BROKER_CONFIGS, f"broker {name or '(default)'}", message)


def _unwritable_clients(image: MetadataImage) -> Iterator[Unwritable]:
    for entity in client_entities(image):
        about = ", ".join(f"{kind} {'(default)' if name is None else name}" for kind, name in entity)
        try:
            client_path(entity)
        except ZnodeFormatError as error:
            yield Unwritable(Category.QUOTAS, about, str(error))
            continue
        quotas = image.quotas.of(entity)
        kind = "user" if "user" in dict(entity) else entity[0][0]
        for key in sorted(quotas):
            try:
                quota_text(kind, key, quotas[key])
            except ZnodeFormatError as error:
                yield Unwritable(Category.QUOTAS, about, str(error))


def _unwritable_acls(image: MetadataImage) -> Iterator[Unwritable]:
    for node in sorted({acl_node(acl) for acl in image.acls.by_id.values()}):
        why = why_no_acl_node(node)
        if why is not None:
            yield Unwritable(Category.ACLS, f"resource {node.name}", f"ACLs of a resource with {why}")


def _unwritable_tokens(image: MetadataImage) -> Iterator[Unwritable]:
    for token_id, _ in image.tokens.sorted():
        why = paths.why_invalid_name(token_id)
        if why is not None:
            yield Unwritable(Category.TOKENS, f"token {token_id}", f"a token with {why}")


def _unwritable_features(image: MetadataImage) -> Iterator[Unwritable]:
    for name in sorted(image.features.levels):
        message = "the level of the feature; ZooKeeper mode has inter.broker.protocol.version instead"
        yield Unwritable(Category.CLUSTER, f"feature {name}", message)
