"""The files that travel between hosts: the inventory of a broker, the manifest of a conversion, the report of a repair.

Each is one JSON object:

    {"quorate_inventory": 1, "sha256": …, "content": {…}}

The SHA-256 covers the content, so a file that was damaged or edited is refused. No file has a password. Ids are in
Kafka's text form. Equal values give equal bytes.
"""

import enum
import hashlib
import json
import pathlib
import re
from collections.abc import Hashable, Mapping
from typing import Annotated, Any, Final, NamedTuple, TypeVar, cast

import attrs

from quorate.admin.errors import Refused
from quorate.admin.offline_migration.effective import Configs, OldConfig, ran_with
from quorate.admin.offline_migration.typed_json import ADDED, Mismatch, Rule, decoder, plain
from quorate.metadata.ids import is_uuid_text
from quorate.metadata.raft.log.files import RealFiles, replace_file
from quorate.metadata.topic_names import is_topic_name

MANIFEST_FILE: Final = "manifest.json"
BACKUP_FILE: Final = "metadata.backup"
NONE: Final = -1
"""No epoch, producer id, message format or broker."""

RELEVANT_SETTINGS: Final = frozenset({
    "authorizer.class.name", "authorizer.zookeeper.url", "broker.rack", "delete.topic.enable",
    "inter.broker.protocol.version", "log.message.format.version", "remote.log.storage.system.enable",
    "unclean.leader.election.enable", "zookeeper.connect", "zookeeper.metadata.migration.enable",
})  # fmt: skip
"""The keys of server.properties that an inventory has, if they are set."""

_VERSION: Final = 1
_MAX_BYTES: Final = 256 * 1024 * 1024
_T = TypeVar("_T")

Id = Annotated[str, Rule("an id of 22 characters", is_uuid_text)]
TopicName = Annotated[str, Rule("a topic's name", is_topic_name)]
FileName = Annotated[str, Rule("a file's name", re.compile(r"(?!\.\.?$)[^/\0]{1,255}").fullmatch)]
Int32 = Annotated[int, Rule("between 0 and 2147483647", lambda number: 0 <= number < 2**31)]
Int32OrNone = Annotated[int, Rule("between -1 and 2147483647", lambda number: NONE <= number < 2**31)]
Int64 = Annotated[int, Rule("between 0 and 2^63 - 1", lambda number: 0 <= number < 2**63)]
Int64OrNone = Annotated[int, Rule("between -1 and 2^63 - 1", lambda number: NONE <= number < 2**63)]


class Target(enum.StrEnum):
    """The release of Kafka that the brokers start with."""

    KAFKA_4_4 = "4.4"
    KAFKA_3_9 = "3.9"


class ControllersOf(enum.StrEnum):
    """Whose controllers the cluster gets."""

    QUORATE = "quorate"
    KAFKA = "kafka"


# --- the inventory


class Replica(NamedTuple):
    """The directory TOPIC-PARTITION."""

    topic: TopicName
    partition: Int32
    topic_id: Id | None = None
    """From partition.metadata; None without that file."""
    leader_epoch: Int32OrNone = NONE
    """The highest in leader-epoch-checkpoint and in the log's tail."""
    end_offset: Int64 = 0
    producer_id: Int64OrNone = NONE
    """The highest that the replica knows."""
    message_format: Int32OrNone = NONE
    """The oldest that was seen: 0, 1 or 2."""

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"


class EpochStart(NamedTuple):
    """One line of a replica's leader-epoch-checkpoint."""

    epoch: Int32
    offset: Int64


class Extent(NamedTuple):
    """What retention and truncation look at in a replica."""

    size_bytes: Int64
    first_segment_bytes: Int64
    first_segment_time_ms: Int64
    """Retention counts the age of the first segment from this time, or from a slightly later one."""
    starts_before_its_files: bool
    """Its checkpoint has a start offset below its first segment, as with tiered storage."""
    epoch_starts: tuple[EpochStart, ...]
    """Its oldest and its newest leader epochs begin at these offsets. A long history lacks its middle."""


@attrs.frozen(kw_only=True)
class DirectoryInventory:
    """One of log.dirs."""

    path: str
    directory_id: Id | None = None
    """From meta.properties; ZooKeeper-mode brokers write it since 3.7."""
    clean_shutdown: bool = True
    fingerprint: str
    """Of the logs' content; empty while the broker runs. `prepare` does not change it."""
    replicas: tuple[Replica, ...] = ()
    futures: tuple[FileName, ...] = ()
    """Directories that end in -future: unfinished moves between log directories."""
    strays: tuple[FileName, ...] = ()
    """Directories that already end in -stray."""
    start_offsets: Mapping[FileName, Int64] | None = attrs.field(default=None, metadata=ADDED)
    """Of the replicas that do not begin at 0."""
    extents: Mapping[FileName, Extent] | None = attrs.field(default=None, metadata=ADDED)
    """Only `storage inspect` writes them, for the replicas that have messages."""


@attrs.frozen(kw_only=True)
class Inventory:
    """What `inspect` found on the disks of one stopped broker."""

    broker_id: Int32
    cluster_id: str | None
    """From meta.properties; missing before Kafka 2.4."""
    host: str
    server_properties: str
    """The path of the broker's configuration."""
    taken_at_ms: Int64
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """The values of `RELEVANT_SETTINGS`."""
    config: Configs | None = attrs.field(default=None, metadata=ADDED)
    """All of server.properties, without secrets."""
    token_secret: str | None = None
    """The `secret_mark` of delegation.token.secret.key or delegation.token.master.key."""
    directories: tuple[DirectoryInventory, ...]
    after_start: bool = False
    """The broker has run in KRaft mode. While it runs, directories have only `path` and `strays`, for `verify`."""
    reverted_from: str | None = attrs.field(default=None, metadata=ADDED)
    """The digest of a manifest under which it ran in KRaft mode before `revert`."""
    metadata_end: Int64 | None = attrs.field(default=None, metadata=ADDED)
    """The end of the metadata log that it has fetched."""
    metadata_epoch: Int32 | None = attrs.field(default=None, metadata=ADDED)
    """The last epoch of that log. Only `storage inspect` writes it."""

    @property
    def file(self) -> Configs:
        """What is known of server.properties."""
        return {**(self.config or {}), **self.settings}


def secret_mark(secret: str) -> str:
    """Tells two secrets apart. It is too short to identify one."""
    return hashlib.sha256(secret.encode()).hexdigest()[:6]


# --- the manifest


@attrs.frozen(kw_only=True)
class Controller:
    """A voter of the new quorum."""

    id: Int32
    host: str
    port: Annotated[int, Rule("a port", lambda number: 0 < number < 65536)]

    @property
    def address(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@attrs.frozen(kw_only=True)
class DirectoryPlan:
    """What `prepare` does in one log directory."""

    path: str
    directory_id: Id
    """The existing one, or a new one."""
    fingerprint: str
    """The inventory's."""
    replicas: Mapping[TopicName, tuple[Int32, ...]] = attrs.field(factory=dict)
    """The partitions that stay, by topic. Each needs a partition.metadata with its id from `Manifest.topics`."""
    strays: tuple[FileName, ...] = ()
    """TOPIC-PARTITION of the replicas that the new broker will set aside. `prepare` leaves them alone."""
    earlier_strays: tuple[FileName, ...] = ()
    """The inventory's `strays`."""


@attrs.frozen(kw_only=True)
class BrokerPlan:
    """One broker."""

    id: Int32
    host: str
    server_properties: str
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """The inventory's."""
    config: Configs | None = attrs.field(default=None, metadata=ADDED)
    """The inventory's."""
    sole_copies: Int32 = 0
    """The number of partitions that stay offline until this broker returns."""
    directories: tuple[DirectoryPlan, ...]


class PartitionPlan(NamedTuple):
    """A partition at the stop."""

    leader: Int32OrNone
    """The broker that is expected to lead it first."""
    end_offset: Int64
    """In that broker's inventory."""


@attrs.frozen(kw_only=True)
class TopicPlan:
    """A topic. Partitions are in order."""

    id: Id
    partitions: tuple[PartitionPlan, ...] = ()
    configs: Mapping[str, str] = attrs.field(factory=dict)
    start_offsets: tuple[Int64, ...] | None = attrs.field(default=None, metadata=ADDED)
    """Of each partition: the highest among the brokers that may lead it."""
    leader_epochs: tuple[Int32, ...] | None = attrs.field(default=None, metadata=ADDED)
    """Of each partition: the first in KRaft mode. Every message of ZooKeeper mode has a lower one."""


class Acl(NamedTuple):
    """An ACL, with the protocol's codes."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int


@attrs.frozen(kw_only=True)
class Quota:
    """The quotas of one entity."""

    entity: Mapping[str, str | None]
    """Names by entity type; None is the default entity."""
    values: Mapping[str, str]


@attrs.frozen(kw_only=True)
class Notice:
    """A change or a risk that `convert` announced."""

    code: str
    where: str
    words: str


@attrs.frozen(kw_only=True)
class Manifest:
    """What `convert` decided: the input of `prepare`, `verify` and `revert`."""

    cluster_id: str
    target: Target
    controllers_of: ControllersOf = ControllersOf.QUORATE
    controllers: tuple[Controller, ...]
    brokers: tuple[BrokerPlan, ...]
    topics: Mapping[TopicName, TopicPlan]
    features: Mapping[str, Int32] = attrs.field(factory=dict)
    """The levels that the cluster begins with; all others are 0."""
    backup_sha256: str = ""
    controller_epoch: Int32 = 0
    """ZooKeeper's. It rises when a broker in ZooKeeper mode becomes the controller."""
    oldest_release: str = "2.0.0"
    """The old brokers ran this release of Kafka, or a newer one."""
    broker_configs: Mapping[str, Mapping[str, str | None]] = attrs.field(factory=dict)
    """Dynamic configs by broker id; "" is the default of all brokers. A password is None."""
    file_configs: Mapping[str, Mapping[str, str]] | None = attrs.field(default=None, metadata=ADDED)
    """Likewise, the dynamic configs that move only into the brokers' files."""
    acls: tuple[Acl, ...] = ()
    users: Mapping[str, Mapping[str, Int32]] = attrs.field(factory=dict)
    """The iterations of each SCRAM user, by mechanism."""
    quotas: tuple[Quota, ...] = ()
    tokens: Int32 = 0
    """The number of delegation tokens."""
    notices: tuple[Notice, ...] = ()

    @property
    def had_authorizer(self) -> bool:
        return any(one.settings.get("authorizer.class.name") for one in self.brokers)

    def broker(self, id: int) -> BrokerPlan | None:
        return next((one for one in self.brokers if one.id == id), None)

    def old_config(self, broker: BrokerPlan, file: Configs | None = None) -> OldConfig:
        """`file`: the broker's server.properties, if it is at hand."""
        moved = self.file_configs or {}
        stored = {
            name: {**self.broker_configs.get(name, {}), **moved.get(name, {})}
            for name in ("", str(broker.id))
        }
        return ran_with(
            broker.id, {**(broker.config or {}), **broker.settings} if file is None else file, stored
        )


# --- the report of a repair


@attrs.frozen(kw_only=True)
class RepairReport:
    """What `repair` tells the other hosts about one broker."""

    manifest: str
    """Its digest."""
    lacks: tuple[FileName, ...]
    supplies: Mapping[FileName, Mapping[FileName, Int64]]
    """The replicas that it has copied for others, with the size of each file."""


# --- files


def write_inventory(path: pathlib.Path, inventory: Inventory) -> None:
    """Replaces the file atomically."""
    replace_file(RealFiles(), path.absolute(), _encoded("inventory", inventory))


def write_manifest(path: pathlib.Path, manifest: Manifest) -> None:
    """Replaces the file atomically."""
    replace_file(RealFiles(), path.absolute(), _encoded("manifest", manifest))


def write_repair_report(path: pathlib.Path, report: RepairReport) -> None:
    """Replaces the file atomically."""
    replace_file(RealFiles(), path.absolute(), _encoded("report", report))


def read_repair_report(path: pathlib.Path) -> RepairReport:
    """Raises: Refused"""
    return _read(path, "report", RepairReport, "migrate offline repair")


def read_inventory(path: pathlib.Path, command: str = "migrate offline inspect") -> Inventory:
    """
    Raises:
        Refused: the file is missing, damaged, or not an inventory of this release.
    """
    return _read(path, "inventory", Inventory, command)


def read_manifest(path: pathlib.Path) -> Manifest:
    """
    Raises:
        Refused: the file is missing, damaged, or not a manifest of this release.
    """
    manifest = _read(path, "manifest", Manifest, "migrate offline convert")
    used = {topic for broker in manifest.brokers for one in broker.directories for topic in one.replicas}
    for topic in sorted(used - manifest.topics.keys()):
        raise _invalid(
            path,
            "manifest",
            "migrate offline convert",
            f"a broker has a replica of the unknown topic {topic}",
        )
    return manifest


def content_digest(value: Inventory | Manifest) -> str:
    """The SHA-256 in the value's file. It identifies a conversion."""
    return hashlib.sha256(_canonical(value)).hexdigest()


def _canonical(value: Any) -> bytes:
    return json.dumps(value, default=plain, sort_keys=True, separators=(",", ":")).encode()


def _encoded(noun: str, value: Any) -> bytes:
    content = _canonical(value)
    head = f'{{"quorate_{noun}": {_VERSION}, "sha256": "{hashlib.sha256(content).hexdigest()}", "content":\n'
    return head.encode() + content + b"}\n"


def _read(path: pathlib.Path, noun: str, kind: type[_T], command: str) -> _T:
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise _invalid(path, noun, command, error.strerror or str(error)) from None
    try:
        if len(data) > _MAX_BYTES:
            raise Mismatch(f"it is larger than {_MAX_BYTES:,} bytes")
        found: _T = decoder(cast(Hashable, kind))(_content(json.loads(data), noun))
    except Mismatch as error:
        place = f"content{error.place}: " if error.place else ""
        raise _invalid(path, noun, command, place + error.why) from None
    except (ValueError, RecursionError) as error:
        raise _invalid(path, noun, command, f"it is not JSON, or it is cut off ({error})") from None
    return found


def _content(document: Any, noun: str) -> Any:
    head = f"quorate_{noun}"
    if type(document) is not dict or head not in document:
        raise Mismatch(f'it is another kind of file: it has no member "{head}"')
    if type(document[head]) is not int or document[head] != _VERSION:
        raise Mismatch(f"it has format {document[head]!r:.20}, and this release reads {_VERSION}")
    if document.keys() != {head, "sha256", "content"}:
        raise Mismatch(f"its members are not {head}, sha256 and content")
    if hashlib.sha256(_canonical(document["content"])).hexdigest() != document["sha256"]:
        raise Mismatch("its SHA-256 does not match: it was damaged or edited")
    return document["content"]


def _invalid(path: pathlib.Path, noun: str, command: str, why: str) -> Refused:
    return Refused(
        f"The {noun} cannot be read.",
        where=str(path),
        why=why,
        remedy=f"copy the file that `quorate {command}` wrote; use one release on all hosts",
    )
