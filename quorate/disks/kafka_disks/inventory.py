"""Defines, writes and reads a Kafka broker's inventory: a file that lists its settings and the replicas on its
disks, with their topic ids, leader epochs and offsets. Offline migration and quorum recovery both use it.
"""

import hashlib
import pathlib
import re
from collections.abc import Mapping
from typing import Annotated, Final, NamedTuple

import attrs

from quorate.disks.kafka_disks.checked_files import read_checked, write_checked
from quorate.disks.kafka_disks.effective import Configs
from quorate.disks.kafka_disks.typed_json import ADDED, Rule
from quorate.metadata.ids import is_uuid_text
from quorate.metadata.topic_names import is_topic_name

NONE: Final = -1
"""No epoch, producer id, message format or broker."""

RELEVANT_SETTINGS: Final = frozenset({
    "authorizer.class.name", "authorizer.zookeeper.url", "broker.rack", "delete.topic.enable",
    "inter.broker.protocol.version", "log.message.format.version", "remote.log.storage.system.enable",
    "unclean.leader.election.enable", "zookeeper.connect", "zookeeper.metadata.migration.enable",
})  # fmt: skip
"""The keys of server.properties that an inventory has, if they are set."""

Id = Annotated[str, Rule("an id of 22 characters", is_uuid_text)]
TopicName = Annotated[str, Rule("a topic's name", is_topic_name)]
FileName = Annotated[str, Rule("a file's name", re.compile(r"(?!\.\.?$)[^/\0]{1,255}").fullmatch)]
Int32 = Annotated[int, Rule("between 0 and 2147483647", lambda number: 0 <= number < 2**31)]
Int32OrNone = Annotated[int, Rule("between -1 and 2147483647", lambda number: NONE <= number < 2**31)]
Int64 = Annotated[int, Rule("between 0 and 2^63 - 1", lambda number: 0 <= number < 2**63)]
Int64OrNone = Annotated[int, Rule("between -1 and 2^63 - 1", lambda number: NONE <= number < 2**63)]


class Replica(NamedTuple):
    """The state of one replica, read from its TOPIC-PARTITION directory."""

    topic: TopicName
    partition: Int32
    topic_id: Id | None = None
    """From partition.metadata; None without that file."""
    leader_epoch: Int32OrNone = NONE
    """The highest leader epoch in leader-epoch-checkpoint and in the log's tail."""
    end_offset: Int64 = 0
    producer_id: Int64OrNone = NONE
    """The highest producer id that the replica knows."""
    message_format: Int32OrNone = NONE
    """The oldest message format that was seen: 0, 1 or 2."""

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"


class EpochStart(NamedTuple):
    """One line of a replica's leader-epoch-checkpoint."""

    epoch: Int32
    offset: Int64


class Extent(NamedTuple):
    """The sizes, age and epoch history of a replica, which determine retention and truncation."""

    size_bytes: Int64
    first_segment_bytes: Int64
    first_segment_time_ms: Int64
    """Retention counts the age of the first segment from this time, or from a slightly later one."""
    starts_before_its_files: bool
    """Whether the checkpointed start offset is below the first segment, as with tiered storage."""
    epoch_starts: tuple[EpochStart, ...]
    """The start offsets of the oldest and the newest leader epochs. The middle of a long history is omitted."""


@attrs.frozen(kw_only=True)
class DirectoryInventory:
    """The inventory of one log directory."""

    path: str
    directory_id: Id | None = None
    """From meta.properties; ZooKeeper-mode brokers write it since 3.7."""
    clean_shutdown: bool = True
    fingerprint: str
    """A fingerprint of the logs' content, which `prepare` does not change. It is empty while the broker runs."""
    replicas: tuple[Replica, ...] = ()
    futures: tuple[FileName, ...] = ()
    """Directories that end in -future: unfinished moves between log directories."""
    strays: tuple[FileName, ...] = ()
    """Directories that already end in -stray."""
    start_offsets: Mapping[FileName, Int64] | None = attrs.field(default=None, metadata=ADDED)
    """The log start offsets of the replicas that do not begin at 0."""
    extents: Mapping[FileName, Extent] | None = attrs.field(default=None, metadata=ADDED)
    """The extent of each replica that has messages. Only `storage inspect` writes this field."""


@attrs.frozen(kw_only=True)
class Inventory:
    """What `inspect` found on one broker's disks."""

    broker_id: Int32
    cluster_id: str | None
    """From meta.properties; missing before Kafka 2.4."""
    host: str
    server_properties: str
    """The path of the broker's configuration."""
    taken_at_ms: Int64
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """The values of `RELEVANT_SETTINGS`."""
    config: Configs = attrs.field(factory=dict)
    """All of server.properties, without secrets."""
    token_secret: str | None = None
    """The `secret_hash` of delegation.token.secret.key or delegation.token.master.key."""
    directories: tuple[DirectoryInventory, ...]
    after_start: bool = False
    """The broker has run in KRaft mode. While it runs, directories have only `path` and `strays`, for `verify`."""
    reverted_from: str | None = attrs.field(default=None, metadata=ADDED)
    """The digest of the manifest under which the broker ran in KRaft mode before `revert`."""
    metadata_end: Int64 | None = attrs.field(default=None, metadata=ADDED)
    """The end offset of the broker's copy of the metadata log."""
    metadata_epoch: Int32 | None = attrs.field(default=None, metadata=ADDED)
    """The last epoch of that log. Only `storage inspect` writes it."""

    @property
    def file(self) -> Configs:
        """What is known of server.properties."""
        return {**self.config, **self.settings}


def secret_hash(secret: str) -> str:
    """Returns a short hash that tells two secrets apart, but is too short to identify either."""
    return hashlib.sha256(secret.encode()).hexdigest()[:6]


def write_inventory(path: pathlib.Path, inventory: Inventory) -> None:
    write_checked(path, "inventory", inventory)


def read_inventory(path: pathlib.Path, command: str = "migrate offline inspect") -> Inventory:
    """Reads an inventory. Raises `Refused` if the file is missing, damaged, or not an inventory of this release."""
    return read_checked(path, "inventory", Inventory, command)
