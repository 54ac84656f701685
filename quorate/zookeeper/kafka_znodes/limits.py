"""Rejects changes that a KRaft controller accepts and ZooKeeper cannot store (pure).

A change must have a znode in Kafka's layout, its znode must fit into one request, and the names of its siblings must
fit into one response. What is too large already may shrink, and may be deleted.

There is no znode for ACLs of a name with a slash or with a character that ZooKeeper forbids, such as an emoji. Nor is
there one for client metrics configs, group configs, or quota types that Kafka does not store in ZooKeeper.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Final

import attrs

from quorate.metadata.acls.permissions import Pattern
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.changes import Changes
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.topic_names import MAX_NAME_LENGTH
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.configs import encode_config, quota_text
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.layout import (
    client_path,
    client_settings,
    is_storable,
    topic_znode,
)
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.security import (
    AclNode,
    acl_node,
    encode_acls,
    encode_token,
    why_no_acl_node,
)
from quorate.zookeeper.kafka_znodes.topics import encode_topic
from quorate.zookeeper.znodes import REQUEST_OVERHEAD, shortened

_JSON_NUMBER_BYTES: Final = 14
"""The most that a broker id or a partition's key takes, with its punctuation."""
_PATH_COPIES: Final = 4
"""A request has the path of a znode, those of two missing parents, and a notification."""
_KAFKA_LISTING_BYTES: Final = 4 * 1024 * 1024
"""The largest response that Kafka brokers accept from ZooKeeper, unless jute.maxbuffer is set."""
_NAME_OVERHEAD: Final = 4
_PASSWORD_OVERHEAD: Final = 1_024
"""The salt and the parameters of an encrypted password."""
_WITH_CONFIGS: Final = (ResourceType.TOPIC, ResourceType.BROKER)
_RAISE_LIMIT_HINT: Final = (
    "or raise jute.maxbuffer on ZooKeeper's servers and clients, then quorate.zookeeper.jute.maxbuffer"
)

_Data = Callable[[MetadataImage], bytes]
"""The data of one znode; empty if the image has no such znode."""


@attrs.frozen
class ZnodeLimits:
    """The settings that limit what can be written to an ensemble."""

    secret: str | None = attrs.field(repr=False)
    """password.encoder.secret, without which no password can be written."""
    jute_maxbuffer: int

    @property
    def znode_bytes(self) -> int:
        return self.jute_maxbuffer - REQUEST_OVERHEAD

    @property
    def listing_bytes(self) -> int:
        return max(self.jute_maxbuffer, _KAFKA_LISTING_BYTES) - REQUEST_OVERHEAD


def reject_unwritable(
    before: MetadataImage, after: MetadataImage, changes: Changes, *, limits: ZnodeLimits, when: str
) -> None:
    """Rejects a change that ZooKeeper cannot store. `when` begins the message, and says why ZooKeeper matters.

    Raises:
        RequestRejected: INVALID_REQUEST; ZooKeeper cannot store part of the change.
    """
    message = (
        next(_configs(changes, limits.secret is not None), None)
        or next(_clients(changes), None)
        or next(_acls(changes), None)
        or next(oversized_znodes(before, after, changes, limits.znode_bytes), None)
        or next(_long_listings(before, after, changes, limits.listing_bytes), None)
    )
    if message is not None:
        raise RequestRejected(
            ErrorCode.invalid_request, f"{when} this change cannot be stored: {message}. Nothing was changed."
        )


# --- changes that have no znode


def _configs(changes: Changes, with_secret: bool) -> Iterator[str]:
    for (kind, name), settings in changes.changed_configs.items():
        set_keys = [key for key, value in settings.items() if value is not None]
        if kind not in _WITH_CONFIGS and set_keys:
            yield f"configs of {shortened(name)!r}; only topics, brokers, users, clients and IPs have configs there"
        elif kind == ResourceType.BROKER and not with_secret:
            for key in filter(is_password, set_keys):
                yield (
                    f"the password {shortened(key)}, which is written encrypted. Set password.encoder.secret on all "
                    "brokers and controllers"
                )


def _clients(changes: Changes) -> Iterator[str]:
    for entity, quotas in changes.changed_quotas.items():
        kind = "user" if "user" in dict(entity) else entity[0][0]
        try:
            client_path(entity)
            for key, value in quotas.items():
                if value is not None:
                    quota_text(kind, key, value)
        except ZnodeFormatError as error:
            yield f"a quota ({error})"
    for (user, _), credential in changes.changed_credentials.items():
        try:
            client_path((("user", user),))
        except ZnodeFormatError as error:
            if credential is not None:
                yield f"a credential of {shortened(user)!r} ({error})"


def _acls(changes: Changes) -> Iterator[str]:
    for acl in changes.changed_acls.values():
        if acl is not None and (why := why_no_acl_node(acl_node(acl))) is not None:
            yield f"ACLs of a resource with {why} ({shortened(acl.resource_name)!r})"


# --- what is too large for a znode


def oversized_znodes(
    before: MetadataImage, after: MetadataImage, changes: Changes, limit: int
) -> Iterator[str]:
    """Describes each znode that has grown and has more than `limit` bytes."""
    for path, data_in in _changed_znodes(after, changes, limit):
        data = data_in(after)
        size = len(data) + _PATH_COPIES * len(path.encode())
        if size > limit and len(data) > len(data_in(before)):
            yield (
                f"the znode {shortened(path)} would need {size} bytes, but ZooKeeper accepts at most {limit}. "
                f"Make it smaller, {_RAISE_LIMIT_HINT}"
            )


def _changed_znodes(after: MetadataImage, changes: Changes, limit: int) -> Iterator[tuple[str, _Data]]:
    for topic_id in changes.changed_topics:
        topic = after.topics.by_id(topic_id)
        # The assignment as JSON is slow to make. A partition has three keys at most, and its brokers.
        rows = Counter(topic.patterns() if topic else ()).items()
        numbers = sum(
            n * (3 + pattern.size + len(pattern.positions.adding + pattern.positions.removing))
            for pattern, n in rows
        )
        if topic is not None and _JSON_NUMBER_BYTES * numbers + REQUEST_OVERHEAD > limit:
            yield paths.topic(topic.name), partial(_topic_data, topic.name)
    for kind, name in changes.changed_configs:
        if kind in _WITH_CONFIGS:
            path = paths.topic_config(name) if kind == ResourceType.TOPIC else paths.broker_config(name)
            yield path, partial(_config_data, kind, name)
    for entity in _changed_entities(changes):
        yield client_path(entity), partial(_client_data, entity)
    for node in _nodes_of_new_acls(changes):
        yield node.path, partial(_acl_data, node)
    for token_id in changes.changed_tokens:
        yield paths.token(token_id), partial(_token_data, token_id)


def _changed_entities(changes: Changes) -> Iterator[QuotaKey]:
    users = [(("user", user),) for user, _ in changes.changed_credentials]
    return filter(is_storable, dict.fromkeys([*changes.changed_quotas, *users]))


def _nodes_of_new_acls(changes: Changes) -> Iterable[AclNode]:
    return dict.fromkeys(acl_node(acl) for acl in changes.changed_acls.values() if acl is not None)


def _topic_data(name: str, image: MetadataImage) -> bytes:
    topic = image.topics.by_name(name)
    return b"" if topic is None else encode_topic(topic_znode(topic))


def _config_data(kind: int, name: str, image: MetadataImage) -> bytes:
    """Encodes configs to measure them. Each password gets a placeholder at least as long as its ciphertext."""
    settings = dict(image.configs.of(kind, name))
    for key in filter(is_password, settings if kind == ResourceType.BROKER else ()):
        settings[key] = "*" * (len(settings[key].encode()) * 4 // 3 + _PASSWORD_OVERHEAD)
    return encode_config(settings) if settings else b""


def _client_data(entity: QuotaKey, image: MetadataImage) -> bytes:
    settings = client_settings(image, entity)
    return encode_config(settings) if settings else b""


def _acl_data(node: AclNode, image: MetadataImage) -> bytes:
    acls = list(image.acls.index.acls_of(node.resource_type, Pattern(node.pattern_type), node.name))
    return encode_acls(acls) if acls else b""


def _token_data(token_id: str, image: MetadataImage) -> bytes:
    token = image.tokens.by_id.get(token_id)
    return b"" if token is None else encode_token(token_id, token)


# --- what is too large for a list of children


def _long_listings(
    before: MetadataImage, after: MetadataImage, changes: Changes, limit: int
) -> Iterator[str]:
    for parent, size in chain(
        _listings(before, after, changes, limit), _client_listings(before, after, changes)
    ):
        if size > limit:
            yield (
                f"the names of the children of {shortened(parent)} would need {size} bytes, and Kafka brokers read "
                f"no more than {limit}. Delete some, {_RAISE_LIMIT_HINT}"
            )


def _listings(
    before: MetadataImage, after: MetadataImage, changes: Changes, limit: int
) -> Iterator[tuple[str, int]]:
    """Yields the path and child list size of each znode that gains a topic, an ACL resource or a token."""
    if changes.created_topics and after.topics.topic_count * (_NAME_OVERHEAD + MAX_NAME_LENGTH) > limit:
        yield paths.TOPICS, _listing_bytes(after.topics.names())
    folders: dict[str, Collection[str]] = {}
    for node in _nodes_of_new_acls(changes):
        folder = (node.resource_type, Pattern(node.pattern_type))
        if node.name not in before.acls.index.names(*folder):
            folders[paths.parent(node.path)] = after.acls.index.names(*folder)
    if any(
        token_id in after.tokens.by_id and token_id not in before.tokens.by_id
        for token_id in changes.changed_tokens
    ):
        folders[paths.TOKENS] = after.tokens.by_id
    for path, names in folders.items():
        yield path, _listing_bytes(names)


def _listing_bytes(names: Collection[str]) -> int:
    return _NAME_OVERHEAD * len(names) + len("".join(names).encode())


def _client_listings(
    before: MetadataImage, after: MetadataImage, changes: Changes
) -> Iterator[tuple[str, int]]:
    """Yields the path and child list size of each znode that gains a user, a client id or an IP."""
    changed = _changed_entities(changes)
    new = [
        entity for entity in changed if client_settings(after, entity) and not client_settings(before, entity)
    ]
    if not new:
        return
    users = [(("user", user),) for user, _ in after.credentials.by_user]
    sizes: Counter[tuple[str, QuotaKey]] = Counter()
    for (kind, name), *above in {
        node for entity in chain(after.quotas.unordered(), users) for node in _nodes(entity)
    }:
        size = len(paths.DEFAULT_ENTITY) if name is None else paths.sanitized_length(name)
        sizes[kind, tuple(above)] += _NAME_OVERHEAD + size
    for node in dict.fromkeys(node for entity in new for node in _nodes(entity)):
        yield paths.parent(client_path(node)), sizes[node[0][0], node[1:]]


def _nodes(entity: QuotaKey) -> tuple[QuotaKey, ...]:
    """Returns the entities whose znodes this one needs. A pair, sorted as (client id, user), lies below its user."""
    return (entity,) if len(entity) < 2 else (entity, entity[1:])
