"""Paths of Kafka's znodes, and the encoding of names in them.

Names of users, clients and IPs are sanitized: URL-encoded UTF-8, then `*` as `%2A` and `+` as `%20` (Kafka's
`Sanitizer`). Topics, broker ids and ACL resources are not encoded.
"""

import re
import string
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.paths import FORBIDDEN

DEFAULT_ENTITY: Final = "<default>"
"""The znode of a default entity. A user of that name has `%3Cdefault%3E`."""

CLUSTER_ID: Final = "/cluster/id"
CONTROLLER: Final = "/controller"
CONTROLLER_EPOCH: Final = "/controller_epoch"
MIGRATION: Final = "/migration"
FEATURE: Final = "/feature"
BROKER_IDS: Final = "/brokers/ids"
BROKER_SEQUENCE: Final = "/brokers/seqid"
TOPICS: Final = "/brokers/topics"
CONFIG: Final = "/config"
TOPIC_CONFIGS: Final = "/config/topics"
BROKER_CONFIGS: Final = "/config/brokers"
USERS: Final = "/config/users"
CLIENTS: Final = "/config/clients"
IPS: Final = "/config/ips"
CONFIG_CHANGES: Final = "/config/changes"
DELETE_TOPICS: Final = "/admin/delete_topics"
REASSIGN_PARTITIONS: Final = "/admin/reassign_partitions"
PREFERRED_ELECTION: Final = "/admin/preferred_replica_election"
ISR_CHANGES: Final = "/isr_change_notification"
LOG_DIR_EVENTS: Final = "/log_dir_event_notification"
PRODUCER_IDS: Final = "/latest_producer_id_block"
LITERAL_ACLS: Final = "/kafka-acl"
PREFIXED_ACLS: Final = "/kafka-acl-extended/prefixed"
LITERAL_ACL_CHANGES: Final = "/kafka-acl-changes"
PREFIXED_ACL_CHANGES: Final = "/kafka-acl-extended-changes"
TOKENS: Final = "/delegation_token/tokens"
TOKEN_CHANGES: Final = "/delegation_token/token_changes"
CONSUMERS: Final = "/consumers"

CONFIG_CHANGE_PREFIX: Final = f"{CONFIG_CHANGES}/config_change_"
LITERAL_ACL_CHANGE_PREFIX: Final = f"{LITERAL_ACL_CHANGES}/acl_changes_"
PREFIXED_ACL_CHANGE_PREFIX: Final = f"{PREFIXED_ACL_CHANGES}/acl_changes_"
TOKEN_CHANGE_PREFIX: Final = f"{TOKEN_CHANGES}/token_change_"

PERSISTENT_PATHS: Final = (
    CONSUMERS,
    BROKER_IDS,
    TOPICS,
    CONFIG_CHANGES,
    DELETE_TOPICS,
    BROKER_SEQUENCE,
    ISR_CHANGES,
    PRODUCER_IDS,
    LOG_DIR_EVENTS,
    TOPIC_CONFIGS,
    CLIENTS,
    USERS,
    BROKER_CONFIGS,
    IPS,
)
"""The znodes that each broker creates at startup if missing: `ZkData.PersistentZkPaths`, and one per config type."""

_UNESCAPED: Final = f"{string.ascii_letters}{string.digits}_.-".encode()
_MALFORMED = re.compile(r"%(?![0-9a-fA-F]{2})")


def sanitized(name: str) -> str:
    """Encodes a name for a path. Java encodes `~`, which Python leaves alone."""
    return quote(name, safe="").replace("~", "%7E")


def sanitized_length(name: str) -> int:
    """The length of `sanitized(name)`, many times faster."""
    raw = name.encode()
    return len(raw) + 2 * len(raw.translate(None, _UNESCAPED))


def desanitized(text: str) -> str:
    """Decodes a name in a path.

    Raises:
        ZnodeFormatError: a `%` without two hexadecimal digits after it, or invalid UTF-8. (Java's decoder replaces
            the latter by U+FFFD: two names could become one.)
    """
    if _MALFORMED.search(text):
        raise ZnodeFormatError("malformed-name", f"{text!r} has a % without two hexadecimal digits after it")
    try:
        return unquote_to_bytes(text.replace("+", " ")).decode()
    except UnicodeDecodeError:
        raise ZnodeFormatError("malformed-name", f"{text!r} does not decode to UTF-8") from None


def entity_node(name: str | None) -> str:
    """Returns the znode name of a user, client or IP. A `name` of None means the default entity."""
    return DEFAULT_ENTITY if name is None else sanitized(name)


def entity_name(node: str) -> str | None:
    """Returns the user, client or IP that a znode name encodes, or None for the default entity.

    Raises:
        ZnodeFormatError: see `desanitized`.
    """
    return None if node == DEFAULT_ENTITY else desanitized(node)


def topic(name: str) -> str:
    return f"{TOPICS}/{name}"


def partitions(topic_name: str) -> str:
    return f"{TOPICS}/{topic_name}/partitions"


def partition(topic_name: str, index: int) -> str:
    return f"{TOPICS}/{topic_name}/partitions/{index}"


def state(topic_name: str, index: int) -> str:
    return f"{TOPICS}/{topic_name}/partitions/{index}/state"


def topic_config(name: str) -> str:
    return f"{TOPIC_CONFIGS}/{name}"


def broker_config(name: str) -> str:
    """Returns the path of a broker's configs. As in records, `name` is its id, or "" for the cluster default."""
    return f"{BROKER_CONFIGS}/{name or DEFAULT_ENTITY}"


def user(name: str | None) -> str:
    return f"{USERS}/{entity_node(name)}"


def client(name: str | None) -> str:
    return f"{CLIENTS}/{entity_node(name)}"


def user_client(user_name: str | None, client_name: str | None) -> str:
    return f"{USERS}/{entity_node(user_name)}/clients/{entity_node(client_name)}"


def ip(name: str | None) -> str:
    return f"{IPS}/{entity_node(name)}"


def token(token_id: str) -> str:
    return f"{TOKENS}/{token_id}"


def parent(path: str) -> str:
    """Returns the parent's path, which is "/" for a top-level path."""
    return path.rpartition("/")[0] or "/"


def name(path: str) -> str:
    return path.rpartition("/")[2]


def why_invalid_name(name: str) -> str | None:
    """Returns why a name is invalid for a znode, or None if it is valid."""
    if not name:
        return "an empty name"
    if name in (".", ".."):
        return f"the name {name!r}"
    if "/" in name:
        return "a name with a slash in it"
    forbidden = FORBIDDEN.search(name)
    return None if forbidden is None else f"a name with the character U+{ord(forbidden.group()):04X} in it"
