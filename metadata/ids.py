"""Defines node ids, epochs, offsets, replica keys, endpoints and Kafka's reserved UUIDs (pure).

It also generates, parses and formats UUIDs, validates cluster ids, and builds a quorum's name, which is its cluster
id plus the id of its last disaster recovery, if any.

The terms are KRaft's (KIP-595, KIP-853).
"""

import base64
import random
import re
import uuid
from functools import lru_cache
from typing import Final, NewType

import attrs

NodeId = NewType("NodeId", int)
"""A controller's or a broker's id; unique over both roles. Never negative."""

Epoch = NewType("Epoch", int)
"""A leader epoch. Epoch 0 never has a leader or records."""

Offset = NewType("Offset", int)
"""The position of a record in the metadata log, control records included."""

FIRST_OFFSET: Final = Offset(0)

ZERO_UUID: Final = uuid.UUID(int=0)

METADATA_TOPIC: Final = "__cluster_metadata"
"""The topic name under which Kafka brokers fetch the metadata log in Kafka's record format."""

METADATA_TOPIC_ID: Final = uuid.UUID(int=1)
"""Kafka's fixed topic id of that log (text form AAAAAAAAAAAAAAAAAAAAAQ)."""

QUORATE_TOPIC: Final = "__quorate_metadata"
"""The topic name of the same log in Quorate's record format, as used by FetchSnapshot."""

QUORATE_TOPIC_ID: Final = uuid.UUID(bytes=b"quorate-metadata")
"""The topic id of the same log in Quorate's record format, as used by Fetch."""

MIGRATING_DIRECTORY: Final = ZERO_UUID
"""The log directory of a replica that was placed before its broker reported any directory (KIP-858)."""

UNASSIGNED_DIRECTORY: Final = uuid.UUID(int=1)
"""The broker has several log directories and has not yet reported the replica's (KIP-858)."""

LOST_DIRECTORY: Final = uuid.UUID(int=2)
"""The replica's directory went offline before its broker reported it (KIP-858)."""

_BASE64_DIGIT_BITS: Final = 6
_BASE64_DASH: Final = 62
"""The value of "-" in url-safe base64 (RFC 4648, 5)."""
_UUID_CACHE_SIZE: Final = 1_024
"""The size of the UUID cache. It is small because ids of deleted topics stay in it and pin the memory around them."""
_UUID_TEXT: Final = re.compile(r"[A-Za-z0-9_-]{22}")
_MAX_CLUSTER_ID_LENGTH: Final = 1000

FIRST_FREE_UUID: Final = 100
"""Kafka reserves the ids below this number: no topic, directory or incarnation may have one."""


@attrs.frozen
class OffsetAndEpoch:
    """A point in the log: `offset` is exclusive (an end), `epoch` is that of the record just before it.

    Snapshot ids and log ends are such points.
    """

    offset: Offset
    epoch: Epoch

    def at_least(self, other: OffsetAndEpoch) -> bool:
        """Whether a log ending here is "at least as up to date" as one ending at `other` (Raft paper, 5.4.1)."""
        return (self.epoch, self.offset) >= (other.epoch, other.offset)

    def __str__(self) -> str:
        return f"{self.offset}@{self.epoch}"


LOG_START: Final = OffsetAndEpoch(Offset(0), Epoch(0))
"""The end of an empty log, and the id of the bootstrap snapshot (0-0), which is never sent."""


@attrs.frozen(cache_hash=True)
class ReplicaKey:
    """A replica of the log: a node and its disk.

    Formatting creates a random directory id. A node with a wiped disk is therefore a new replica, and cannot vote twice
    in an epoch (KIP-853). None: unknown (kraft.version 0).
    """

    id: NodeId
    directory_id: uuid.UUID | None = None

    def matches(self, other: ReplicaKey) -> bool:
        """Whether both keys have the same node id and, if both have one, the same directory id."""
        if self.id != other.id:
            return False
        if self.directory_id is None or other.directory_id is None:
            return True
        return self.directory_id == other.directory_id

    def __str__(self) -> str:
        return str(self.id) if self.directory_id is None else f"{self.id}:{uuid_to_text(self.directory_id)}"


@attrs.frozen
class Endpoint:
    """The address of a listener. `name` is the listener name, in upper case as in Kafka."""

    name: str
    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.name}://{self.host}:{self.port}"


def uuid_to_text(value: uuid.UUID) -> str:
    """Kafka's text form of an id: 22 characters of url-safe base64, no padding."""
    return base64.urlsafe_b64encode(value.bytes).rstrip(b"=").decode("ascii")


def uuid_from_text(text: str) -> uuid.UUID:
    """Reads Kafka's text form of an id.

    Raises:
        ValueError: not 22 characters of url-safe base64.
    """
    if not is_uuid_text(text):
        raise ValueError(f"{text!r} is not an id: 22 characters of url-safe base64 are needed")
    return uuid.UUID(bytes=base64.urlsafe_b64decode(text + "=="))


def is_uuid_text(text: str) -> bool:
    """Whether a text looks like a Kafka UUID: 22 characters of url-safe base64."""
    return _UUID_TEXT.fullmatch(text) is not None


def parse_cluster_id(text: str) -> str:
    """Validates a cluster id, and raises ValueError unless it fits in a line of meta.properties.

    As in Kafka, any text is otherwise allowed.
    """
    if not text:
        raise ValueError("the cluster id is empty")
    if len(text) > _MAX_CLUSTER_ID_LENGTH:
        raise ValueError(f"the cluster id has {len(text)} characters; the limit is {_MAX_CLUSTER_ID_LENGTH}")
    if text != text.strip() or not text.isprintable():
        raise ValueError(f"the cluster id {text!r} has a control character, or a blank at one end")
    return text


def cluster_id_warning(text: str) -> str | None:
    """Returns a warning for a new cluster id that is not a UUID, and so may be a placeholder from a guide."""
    if is_uuid_text(text):
        return None
    return f"the cluster id {text!r} does not have the form of a UUID; every node needs exactly this text"


def quorum_name(cluster_id: str, recovery_id: uuid.UUID | None) -> str:
    """The name that replicas send each other instead of Kafka's cluster id.

    It equals the cluster id unless the quorum was recovered without a majority.
    """
    return cluster_id if recovery_id is None else f"{cluster_id}/{uuid_to_text(recovery_id)}"


def is_quorum_of(quorum: str, cluster_id: str) -> bool:
    """Whether the name of a quorum has this cluster id. An id may contain slashes."""
    return cluster_id in (quorum, split_quorum_name(quorum)[0])


def split_quorum_name(quorum: str) -> tuple[str, str | None]:
    """The cluster id, and the text of the recovery id if the name ends with one."""
    cluster_id, _, recovery = quorum.rpartition("/")
    return (cluster_id, recovery) if cluster_id and is_uuid_text(recovery) else (quorum, None)


@lru_cache(_UUID_CACHE_SIZE)
def uuid_from_bytes(raw: bytes) -> uuid.UUID:
    """The UUID of 16 bytes. It is cached, because directory and topic ids repeat and creating a UUID is slow."""
    return uuid.UUID(bytes=raw)


def random_uuid(rng: random.Random) -> uuid.UUID:
    """A new id that Kafka accepts everywhere: not a reserved one, and no leading "-" in its text form."""
    while True:
        number = rng.getrandbits(128)
        first_digit = number >> (128 - _BASE64_DIGIT_BITS)
        if number >= FIRST_FREE_UUID and first_digit != _BASE64_DASH:
            return uuid.UUID(int=number)
