"""Defines the rows in which migration verification compares ZooKeeper with the metadata log, computes their digests,
and converts a metadata image to rows (pure). A row is one item, such as a partition or an ACL.

Two independent decoders make the rows: one from znodes, without the reader that the migration copies with, so that its
bugs become visible; the other from the image. They share only the rows and the cipher of passwords.

A row has a readable key and fields. Rows have nothing that ZooKeeper cannot store: ids of ACLs, log directories,
eligible leader replicas, features. Nor do they have what need not be equal: controller epochs in partition states,
blocks of producer ids, notifications, empty nodes, time stamps of `/controller`, ciphertext (see `verify.EXPECTED`).
"""

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import attrs

from quorate.metadata.acls.permissions import Acl
from quorate.metadata.findings import Category
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.redaction import is_secret_config
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.layout import is_storable, quota_settings
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.security import acl_node, why_no_acl_node

type Value = str | int | float | bool | None
type Fields = Mapping[str, Value]

DEFAULT: Final = "(default)"
"""The default of users, clients, IPs or brokers in a key. It is unambiguous, because names are in quotes."""
_ROUNDS: Final = 20_000
"""Iterations of the password hash, against brute force on the evidence."""


@attrs.frozen(kw_only=True)
class Row:
    """One item of metadata. `path`, `version` and `mzxid` are those of its znode; the log's rows do not have them."""

    fields: Fields
    path: str = ""
    version: int = -1
    mzxid: int = -1


@attrs.define
class Model:
    """All rows, by category and key."""

    rows: dict[Category, dict[str, Row]] = attrs.Factory(lambda: {category: {} for category in Category})
    not_copied: dict[Category, dict[str, Row]] = attrs.Factory(
        lambda: {category: {} for category in Category}
    )
    """Rows that are expected only in ZooKeeper: topics that are being deleted, configs without a topic, quotas that no
    broker uses."""
    defaulted: list[str] = attrs.Factory(list)
    """Partitions without a state znode: their rows have the values that Kafka's migration gives them."""
    unreadable: list[tuple[str, str]] = attrs.Factory(list)
    """(path, why) of znodes that cannot be decoded; they have no row."""

    def add(self, category: Category, key: str, row: Row) -> None:
        self.rows[category][key] = row

    def digest(self, category: Category) -> str:
        """The digest of a category, independent of the order of its rows and of their znodes."""
        total = sum(_hash_of(key, row) for key, row in self.rows[category].items())
        return f"{total % 2**256:064x}"

    def total_digest(self) -> str:
        """One digest of all categories."""
        digests = "".join(f"{category.value}={self.digest(category)};" for category in Category)
        return hashlib.sha256(digests.encode()).hexdigest()


def _hash_of(key: str, row: Row) -> int:
    value = json.dumps([key, dict(sorted(row.fields.items()))], ensure_ascii=False, separators=(",", ":"))
    return int.from_bytes(hashlib.sha256(value.encode(errors="surrogatepass")).digest(), "big")


type Hider = Callable[[str, str], str]
"""(owner, secret) -> a text that is equal for equal input and reveals neither."""


def hider(cluster_id: str | None) -> Hider:
    """Returns a function that hashes passwords. The hash is stable for one cluster, so digests from different runs
    can be compared.
    """
    salt = f"quorate verify {cluster_id}".encode()
    cache: dict[tuple[str, str], str] = {}

    def hide(owner: str, secret: str) -> str:
        if (owner, secret) not in cache:  # cached for the other side: the hash is slow on purpose
            hashed = hashlib.pbkdf2_hmac("sha256", secret.encode(), salt + owner.encode(), _ROUNDS)
            cache[owner, secret] = f"hidden:{hashed.hex()[:32]}"
        return cache[owner, secret]

    return hide


def hidden_bytes(data: bytes) -> str:
    """Hides keys with a fast hash: they are hashes themselves and cannot be guessed."""
    return f"hidden:{hashlib.sha256(data).hexdigest()[:32]}"


def ids(brokers: tuple[int, ...] | list[int]) -> str:
    """A list of brokers, in order."""
    return ",".join(map(str, brokers))


def entity_key(parts: Mapping[str, str | None]) -> str:
    """The key of a user, a client, both, or an IP."""
    return " ".join(
        f"{kind} {DEFAULT if name is None else repr(name)}" for kind, name in sorted(parts.items())
    )


def broker_key(name: str) -> str:
    """The key of a broker's configs, or of the default of all brokers."""
    return f"broker {name or DEFAULT}"


def is_secret_in_clear(category: Category, key: str) -> bool:
    """Tells whether a row has a secret config in clear text. Hashing is slow, so rows hash only passwords."""
    if category is Category.TOPIC_CONFIGS:
        return is_secret_config(TOPIC, key.partition(" ")[2])
    if category is Category.BROKER_CONFIGS:
        name = key.removeprefix("broker ").partition(" ")[2]
        return is_secret_config(BROKER, name) and not is_password(name)
    return False


# ---- the log's side


def model_of_image(image: MetadataImage, hide: Hider) -> Model:
    """The rows of an image, without what ZooKeeper cannot store."""
    model = Model()
    _topics(image, model)
    _configs(image, model, hide)
    _clients(image, model)
    if image.producer_ids.next_producer_id > 0:
        next_id_row = Row(fields={"next id": image.producer_ids.next_producer_id})
        model.add(Category.PRODUCER_IDS, "producer ids", next_id_row)
    for acl in image.acls.by_id.values():
        model.add(Category.ACLS, acl_row_key(acl), Row(fields={"there": True}))
    for token_id, token in image.tokens.sorted():
        fields: Fields = {
            "owner": token.owner,
            "requester": token.requester,
            "renewers": json.dumps(sorted(set(token.renewers)), ensure_ascii=False),
            "issued": token.issue_timestamp,
            "expires": token.expiration_timestamp,
            "ends": token.max_timestamp,
        }
        model.add(Category.TOKENS, f"token {token_id}", Row(fields=fields))
    for broker in image.cluster.brokers.values():
        listeners = {e.name: f"{e.host}:{e.port} {_PROTOCOLS[e.security_protocol]}" for e in broker.listeners}
        model.add(Category.BROKERS, f"broker {broker.id}", Row(fields=broker_fields(broker.rack, listeners)))
    return model


_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


def broker_fields(rack: str | None, listeners: Mapping[str, str]) -> Fields:
    """The fields of a registered broker."""
    return {"rack": rack, "listeners": json.dumps(dict(sorted(listeners.items())), ensure_ascii=False)}


def acl_key(
    kind: int, pattern: int, name: str, principal: str, host: str, operation: int, permission: int
) -> str:
    """The key of an ACL. It has all of the ACL, with Kafka's numbers, so the row needs no fields."""
    return f"type {kind} pattern {pattern} {name!r} {principal!r} from {host!r} op {operation} permission {permission}"


def acl_row_key(acl: Acl) -> str:
    """Returns the `acl_key` of an ACL from the image."""
    return acl_key(
        acl.resource_type,
        acl.pattern_type,
        acl.resource_name,
        acl.principal,
        acl.host,
        acl.operation,
        acl.permission_type,
    )


def partition_key(topic: str, index: int) -> str:
    return f"{topic}-{index}"


def _topics(image: MetadataImage, model: Model) -> None:
    for topic in image.topics:
        indexes: list[int] = []
        for index, partition in topic.partitions():
            indexes.append(index)
            fields: Fields = {
                "replicas": ids(partition.replicas),
                "adding": ids(partition.adding_replicas),
                "removing": ids(partition.removing_replicas),
                "leader": partition.leader,
                "leader epoch": partition.leader_epoch,
                "isr": ids(partition.isr),
                "recovery": partition.leader_recovery_state,
                "partition epoch": partition.partition_epoch,
            }
            model.add(Category.PARTITIONS, partition_key(topic.name, index), Row(fields=fields))
        fields = {"id": topic.id.hex, "partitions": ids(indexes)}
        model.add(Category.TOPICS, topic.name, Row(fields=fields))


def _configs(image: MetadataImage, model: Model, hide: Hider) -> None:
    for (kind, name), settings in image.configs.resources():
        for key, value in settings.items():
            if kind == TOPIC:
                model.add(Category.TOPIC_CONFIGS, f"{name} {key}", Row(fields={"value": value}))
            elif kind == BROKER:
                owner = f"{broker_key(name)} {key}"
                shown = hide(owner, value) if is_password(key) else value
                model.add(Category.BROKER_CONFIGS, owner, Row(fields={"value": shown}))


def _clients(image: MetadataImage, model: Model) -> None:
    for entity, quotas in image.quotas.entities():
        for key, number in quotas.items():
            row = Row(fields={"value": float(number)})
            model.add(Category.QUOTAS, f"{entity_key(dict(entity))} {key}", row)
    for (user, mechanism), credential in image.credentials.by_user.items():
        fields: Fields = {
            "salt": hidden_bytes(credential.salt),
            "stored key": hidden_bytes(credential.stored_key),
            "server key": hidden_bytes(credential.server_key),
            "iterations": credential.iterations,
        }
        model.add(Category.CREDENTIALS, credential_key(user, mechanism), Row(fields=fields))


def credential_key(user: str, mechanism: int) -> str:
    """The key of a user's credential; `mechanism` is Kafka's number."""
    return f"user {user!r} mechanism {mechanism}"


def unstorable_keys(image: MetadataImage, with_secret: bool) -> frozenset[tuple[Category, str]]:
    """Rows of an image that ZooKeeper cannot store. `with_secret`: there is a secret to encrypt brokers' passwords."""
    return frozenset(_find_unstorable(image, with_secret))


def _find_unstorable(image: MetadataImage, with_secret: bool) -> Iterator[tuple[Category, str]]:
    for entity, quotas in image.quotas.entities():
        writable = quota_settings(entity, quotas) if is_storable(entity) else {}
        for key in quotas.keys() - writable.keys():
            yield Category.QUOTAS, f"{entity_key(dict(entity))} {key}"
    for user, mechanism in image.credentials.by_user:
        if not is_storable((("user", user),)):
            yield Category.CREDENTIALS, credential_key(user, mechanism)
    for acl in image.acls.by_id.values():
        if why_no_acl_node(acl_node(acl)) is not None:
            yield Category.ACLS, acl_row_key(acl)
    for token_id, _ in image.tokens.sorted():
        if paths.why_invalid_name(token_id) is not None:
            yield Category.TOKENS, f"token {token_id}"
    for (kind, name), settings in image.configs.resources():
        for key in settings:
            if kind == TOPIC and image.topics.by_name(name) is None:
                yield Category.TOPIC_CONFIGS, f"{name} {key}"
            elif kind == BROKER and is_password(key) and not with_secret:
                yield Category.BROKER_CONFIGS, f"{broker_key(name)} {key}"
