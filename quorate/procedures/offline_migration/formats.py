"""Defines, writes and reads two files of the offline migration. The manifest has the brokers, replicas, offsets and
configs that `convert` passes to later steps. A repair report has the replicas that a broker lacks or supplies.

`kafka_disks/checked_files.py` defines their file format.
"""

import enum
import pathlib
from collections.abc import Mapping
from typing import Annotated, Final, NamedTuple

import attrs

from quorate.disks.kafka_disks.checked_files import invalid_file, read_checked, write_checked
from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.disks.kafka_disks.effective import Configs, OldConfig, effective_config
from quorate.disks.kafka_disks.inventory import (
    FileName,
    Id,
    Int32,
    Int32OrNone,
    Int64,
    TopicName,
)
from quorate.disks.kafka_disks.source_release import parse_release
from quorate.disks.kafka_disks.typed_json import ADDED, Rule

MANIFEST_FILE: Final = "manifest.json"
BACKUP_FILE: Final = "metadata.backup"


class Target(enum.StrEnum):
    """The release of Kafka that the brokers start with."""

    KAFKA_4_4 = "4.4"
    KAFKA_3_9 = "3.9"

    @property
    def is_kafka_4(self) -> bool:
        """Whether it is Kafka 4.0 or newer."""
        return int(self.partition(".")[0]) >= 4


class ControllersOf(enum.StrEnum):
    """Whether the migrated cluster uses Quorate controllers or Kafka controllers."""

    QUORATE = "quorate"
    KAFKA = "kafka"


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
    """The directory's existing id, or a newly derived one."""
    fingerprint: str
    """The fingerprint from the inventory."""
    replicas: Mapping[TopicName, tuple[Int32, ...]] = attrs.field(factory=dict)
    """The partitions that stay, by topic. Each needs a partition.metadata with its id from `Manifest.topics`."""
    strays: tuple[FileName, ...] = ()
    """TOPIC-PARTITION of the replicas that the new broker will set aside. `prepare` leaves them alone."""
    earlier_strays: tuple[FileName, ...] = ()
    """The inventory's `strays`."""


@attrs.frozen(kw_only=True)
class BrokerPlan:
    """One broker's entry in the manifest."""

    id: Int32
    host: str
    server_properties: str
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """Copied from `Inventory.settings`."""
    config: Configs = attrs.field(factory=dict)
    """Copied from `Inventory.config`."""
    sole_copies: Int32 = 0
    """The number of partitions that stay offline until this broker returns."""
    directories: tuple[DirectoryPlan, ...]


class PartitionPlan(NamedTuple):
    """A partition's expected leader and log end offset when the old cluster was stopped."""

    leader: Int32OrNone
    """The broker that is expected to lead it first."""
    end_offset: Int64
    """The log end offset in the expected leader's inventory."""


@attrs.frozen(kw_only=True)
class TopicPlan:
    """One topic's entry in the manifest, with its partitions in index order."""

    id: Id
    partitions: tuple[PartitionPlan, ...] = ()
    configs: Mapping[str, str] = attrs.field(factory=dict)
    start_offsets: tuple[Int64, ...] = ()
    """Each partition's highest log start offset among the brokers that may lead it."""
    leader_epochs: tuple[Int32, ...] = ()
    """Each partition's first leader epoch in KRaft mode. All messages from ZooKeeper mode have a lower epoch."""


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
    """A finding of `convert` as the manifest stores it. Its text is part of the manifest's digest."""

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
    """The controller epoch in ZooKeeper. It rises when a broker in ZooKeeper mode becomes the controller."""
    oldest_release: str = "2.0.0"
    """The old brokers ran this release of Kafka, or a newer one."""
    source_release: Annotated[str, Rule("a Kafka release", parse_release)] | None = attrs.field(
        default=None, metadata=ADDED
    )
    """The release that the old brokers ran, if the operator stated it."""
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
        return any(broker.settings.get("authorizer.class.name") for broker in self.brokers)

    @property
    def source(self) -> Release | None:
        return parse_release(self.source_release or "")

    def broker(self, id: int) -> BrokerPlan | None:
        return next((broker for broker in self.brokers if broker.id == id), None)

    def old_config(self, broker: BrokerPlan, file: Configs | None = None) -> OldConfig:
        """Returns a broker's effective configuration in ZooKeeper mode. `file` is its server.properties, if
        available.
        """
        moved = self.file_configs or {}
        stored = {
            name: {**self.broker_configs.get(name, {}), **moved.get(name, {})}
            for name in ("", str(broker.id))
        }
        return effective_config(
            broker.id,
            {**broker.config, **broker.settings} if file is None else file,
            stored,
            self.source,
        )


# --- the report of a repair


@attrs.frozen(kw_only=True)
class RepairReport:
    """What `repair` tells the other hosts about one broker."""

    manifest: str
    """The manifest's digest."""
    lacks: tuple[FileName, ...]
    supplies: Mapping[FileName, Mapping[FileName, Int64]]
    """The replicas that it has copied for others, with the size of each file."""


# --- files


def write_manifest(path: pathlib.Path, manifest: Manifest) -> None:
    write_checked(path, "manifest", manifest)


def write_repair_report(path: pathlib.Path, report: RepairReport) -> None:
    write_checked(path, "report", report)


def read_repair_report(path: pathlib.Path) -> RepairReport:
    """Reads a repair report. Raises `Refused` if the file is missing or invalid."""
    return read_checked(path, "report", RepairReport, "migrate offline repair")


def read_manifest(path: pathlib.Path) -> Manifest:
    """Reads a manifest. Raises `Refused` if the file is missing, damaged, or not a manifest of this release."""
    manifest = read_checked(path, "manifest", Manifest, "migrate offline convert")
    used = {
        topic for broker in manifest.brokers for log_dir in broker.directories for topic in log_dir.replicas
    }
    for topic in sorted(used - manifest.topics.keys()):
        raise invalid_file(
            path,
            "manifest",
            "migrate offline convert",
            f"a broker has a replica of the unknown topic {topic}",
        )
    return manifest
