"""Computes the report of `quorate migrate plan`: what a migration from ZooKeeper would copy, how long it would take,
and its blockers and warnings. Nothing is written (pure).

The plan simulates the copy and the first synchronization: the same reader decodes the znodes, an `UncommittedState`
replays the records, and the resulting image is compared with the znodes.
"""

import uuid
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.controller.migration.downtime import Measurement, estimate_downtime
from quorate.controller.migration.operations import gathered, try_copy
from quorate.controller.migration.ownership import ClaimZnodes, LoggedClaims, ownership_of
from quorate.controller.migration.readiness import kafka_brokers, kafka_znodes
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import key_for
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import ConfigRecord
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.issues import in_order
from quorate.zookeeper.kafka_znodes.layout import WriteOptions
from quorate.zookeeper.kafka_znodes.nodes import NO_KRAFT_EPOCH
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import Reading, ReadOptions
from quorate.zookeeper.kafka_znodes.reconcile import reconcile
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, Entropy
from quorate.zookeeper.znodes import Tree

COPY_OVERHEAD_RECORDS: Final = 3
"""The records that begin and end the transaction, and the ZkMigrationState record."""
_WRITE_S: Final = 0.005
"""Assumed: the time of a ZooKeeper write."""
_MAX_PATHS_SHOWN: Final = 20


@attrs.frozen(kw_only=True)
class Sample:
    """The times that were measured for the plan."""

    read_seconds: float | None
    """One reading of all znodes; None: they came from a file."""
    decode_seconds: float
    """One decoding into records."""


@attrs.frozen(kw_only=True)
class PlanOptions:
    """The input of a plan besides the znodes."""

    reading: ReadOptions
    batch_records: int = 200
    """The number of records per batch of the copy; a topic with more records is not split."""
    controller_ids: tuple[int, ...] = ()
    """The ids of the quorum's controllers; no broker may have one of them."""
    quorum_epoch: int | None = None
    """The Raft epoch of the quorum, if it is running."""
    replaces: uuid.UUID | None = None
    """The claim of an earlier attempt that `run --replace` will name."""
    is_live: bool = False
    """The znodes were read from a running ZooKeeper, so their brokers run now. Those of a dump may be gone."""
    entropy: Entropy
    """The source of random salts for passwords that are encrypted for the comparison."""


@attrs.frozen(kw_only=True)
class Estimate:
    """The estimated duration of each phase, in seconds. `basis` states the assumptions."""

    reading: float | None
    """The time to read the znodes before the claim, while the brokers' controller is still active."""
    copying: float
    """The time for the copy, during which metadata writes are blocked."""
    syncing: float
    rolling_back: float
    """The time for a rollback, during which metadata writes are blocked."""
    basis: str

    @property
    def total(self) -> float:
        """The duration of the migration; without reading if that was not measured."""
        return (self.reading or 0.0) + self.copying + self.syncing


@attrs.frozen(kw_only=True)
class Plan:
    """What a migration would copy and write, and the issues that it would meet."""

    reading: Reading
    znodes: int
    lists: int
    """The number of getChildren requests."""
    records: Mapping[str, int]
    """The number of records in the copy, by type."""
    batches: int
    sync_writes: Mapping[Category, int]
    """The number of writes to ZooKeeper in the first synchronization, by category."""
    sync_removes: tuple[str, ...]
    """The znodes that it deletes."""
    quorum_epoch: int | None
    issues: tuple[Finding, ...]

    @property
    def total(self) -> int:
        """The number of records in the copy, without those of `COPY_OVERHEAD_RECORDS`."""
        return sum(self.records.values())

    @property
    def can_run(self) -> bool:
        """Whether there are no blockers."""
        return not self.of(Severity.BLOCKER)

    def removes(self, path: str) -> bool:
        """Whether the first synchronization deletes the znode, by itself or with its parent."""
        removed = frozenset(self.sync_removes)
        while path != "/":
            if path in removed:
                return True
            path = paths.parent(path)
        return False

    @property
    def claimed_epoch(self) -> int:
        """The next `/controller_epoch`. It is above the controller epoch of every partition state, so that after a
        rollback the brokers' own controller can change every partition."""
        epochs = (self.reading.controller_epoch, self.reading.highest_controller_epoch, self.quorum_epoch)
        return max(epoch or 0 for epoch in epochs) + 1

    def of(self, severity: Severity) -> tuple[Finding, ...]:
        return tuple(issue for issue in self.issues if issue.severity is severity)

    def estimate(self, sample: Sample) -> Estimate:
        """Estimates from the times measured on this machine, and from assumptions for the rest."""
        writes = sum(self.sync_writes.values())
        downtime = estimate_downtime(
            Measurement(
                znodes=self.znodes,
                batches=self.batches,
                reading_s=sample.read_seconds,
                decoding_s=sample.decode_seconds,
            )
        )
        source = "assumed, since it came from a file" if sample.read_seconds is None else "measured"
        return Estimate(
            reading=sample.read_seconds,
            copying=downtime.copy_s,
            syncing=writes * _WRITE_S,
            rolling_back=downtime.rollback_s,
            basis=f"one reading ({source}) and one decoding (measured here), extrapolated; "
            f"{_WRITE_S * 1000:g} ms assumed for each of {writes:,} writes",
        )

    def document(self, estimate: Estimate) -> dict[str, Any]:
        """Returns the plan as a JSON object."""
        return {
            "can_run": self.can_run,
            "cluster_id": self.reading.cluster_id,
            "znodes": self.znodes,
            "reads": {"znodes": self.znodes, "lists_of_children": self.lists},
            "brokers": [_broker_document(self.reading, broker_id) for broker_id in self._broker_ids()],
            "controller": self._controller_document(),
            "epochs": {
                "zookeeper": self.reading.controller_epoch,
                "highest_in_states": self.reading.highest_controller_epoch,
                "quorum": self.quorum_epoch,
                "claim": self.claimed_epoch,
            },
            "records": dict(self.records),
            "total_records": self.total,
            "records_with_transaction": self.total + COPY_OVERHEAD_RECORDS,
            "batches": self.batches,
            "pending_deletions": list(self.reading.pending_deletions),
            "partitions_without_state": [f"{topic}-{index}" for topic, index in self.reading.defaulted],
            "first_sync": {
                "writes": {category.value: count for category, count in self.sync_writes.items()},
                "removes": list(self.sync_removes[:_MAX_PATHS_SHOWN]),
                "removed": len(self.sync_removes),
            },
            "estimated_seconds": {
                "reading": _rounded(estimate.reading),
                "copying": _rounded(estimate.copying),
                "syncing": _rounded(estimate.syncing),
                "total": _rounded(estimate.total),
                "rolling_back": _rounded(estimate.rolling_back),
                "basis": estimate.basis,
            },
            "counts": {severity.value: len(self.of(severity)) for severity in Severity},
            "troubles": [issue_document(issue) for issue in self.issues],
        }

    def _broker_ids(self) -> list[int]:
        return sorted({*self.reading.brokers, *self.reading.assigned})

    def _controller_document(self) -> dict[str, Any] | None:
        controller = self.reading.controller
        if controller is None:
            return None
        return {
            "id": controller.broker_id,
            "is_broker": controller.kraft_epoch == NO_KRAFT_EPOCH,
            "ephemeral": self.reading.controller_is_ephemeral,
            "kraft_epoch": None if controller.kraft_epoch == NO_KRAFT_EPOCH else controller.kraft_epoch,
        }


def issue_document(issue: Finding) -> dict[str, str]:
    """An issue as JSON."""
    return {
        "severity": issue.severity.value,
        "category": issue.category.value,
        "code": issue.code,
        "path": issue.path,
        "words": issue.message,
        "what_to_do": issue.remedy,
    }


def _broker_document(reading: Reading, broker_id: int) -> dict[str, Any]:
    node = reading.brokers.get(broker_id)
    znode = None if node is None else node.znode
    listeners = () if znode is None else znode.listeners
    return {
        "id": broker_id,
        "live": node is not None,
        "epoch": None if node is None else node.epoch,
        "rack": None if znode is None else znode.rack,
        "listeners": [
            f"{listener.name}://{listener.host}:{listener.port} ({listener.security_protocol})"
            for listener in listeners
        ],
        "replicas": reading.assigned.get(broker_id, 0),
    }


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 3)


def plan(tree: Tree, options: PlanOptions) -> Plan:
    """Decodes the tree and simulates its migration."""
    return planned(tree, read(tree, options.reading), options)


def planned(tree: Tree, reading: Reading, options: PlanOptions) -> Plan:
    """Simulates the migration of a tree that is already decoded."""
    image, uncopyable = try_copy(reading.batches, MetadataImage.EMPTY)
    writes = list(reconcile(tree, image, _write_options(reading, options)))
    logged = LoggedClaims() if options.replaces is None else LoggedClaims(own=frozenset({options.replaces}))
    claim = ownership_of(ClaimZnodes.of(tree), logged)
    issues = (*reading.issues, *uncopyable, *claim.issues, *_migration_issues(tree, reading, options))
    return Plan(
        reading=reading,
        znodes=sum(not path.startswith(f"{paths.CONSUMERS}/") for path in tree),
        lists=sum(bool(node.stat.num_children) for node in tree.values()),
        records=dict(sorted(Counter(type(record).__name__ for record in reading.records()).items())),
        batches=sum(1 for _ in gathered(reading.batches, options.batch_records)),
        sync_writes=dict(Counter(write.category for write in writes)),
        sync_removes=tuple(path for write in writes for path in write.removes),
        quorum_epoch=options.quorum_epoch,
        issues=in_order(issues),
    )


def _write_options(reading: Reading, options: PlanOptions) -> WriteOptions:
    return WriteOptions(
        controller_epoch=max(reading.controller_epoch or 0, reading.highest_controller_epoch) + 1,
        secret=options.reading.secrets[0] if options.reading.secrets else None,
        encoder=EncoderSettings(),
        entropy=options.entropy,
    )


def _migration_issues(tree: Tree, reading: Reading, options: PlanOptions) -> Iterator[Finding]:
    """Issues that matter only for a migration."""
    shared_ids = sorted({*reading.brokers, *reading.assigned}.intersection(options.controller_ids))
    for broker_id in shared_ids:
        message = f"Broker {broker_id} and a controller of the quorum have the same id"
        remedy = "Give the controller another node.id: ids must be unique across both roles"
        path = f"{paths.BROKER_IDS}/{broker_id}"
        yield _issue(Severity.BLOCKER, Category.BROKERS, "id-taken", path, message, remedy)
    for issue in kafka_brokers(MetadataImage.EMPTY, kafka_znodes(tree)):
        yield issue if options.is_live else attrs.evolve(issue, severity=Severity.WARNING)
    sequence = tree.get(paths.BROKER_SEQUENCE)
    if sequence is not None and sequence.stat.version > 0:
        message = (
            f"{sequence.stat.version} broker ids were generated: brokers in KRaft mode need a configured id"
        )
        remedy = "Set broker.id of each such broker to the id in its meta.properties"
        yield _issue(
            Severity.WARNING, Category.BROKERS, "generated-ids", paths.BROKER_SEQUENCE, message, remedy
        )
    yield from _epoch_issues(reading, options)
    yield from _unknown_keys(reading)


def _epoch_issues(reading: Reading, options: PlanOptions) -> Iterator[Finding]:
    epoch = reading.controller_epoch
    if epoch is not None and options.quorum_epoch is not None and options.quorum_epoch >= epoch:
        message = (
            f"The quorum is at epoch {options.quorum_epoch}, ZooKeeper at {epoch}: the claim goes above both, "
            "so that a rollback stays possible"
        )
        yield _issue(Severity.NOTE, Category.CLUSTER, "epochs", paths.CONTROLLER_EPOCH, message, "")


def _unknown_keys(reading: Reading) -> Iterator[Finding]:
    kinds = {TOPIC: ResourceType.TOPIC, BROKER: ResourceType.BROKER}
    for record in reading.records():
        if (
            not isinstance(record, ConfigRecord)
            or key_for(kinds[record.resource_type], record.name) is not None
        ):
            continue
        is_topic = record.resource_type == TOPIC
        path = (
            paths.topic_config(record.resource_name)
            if is_topic
            else paths.broker_config(record.resource_name)
        )
        message = f"{record.name} is not a config of Kafka 4; it is copied unchanged"
        category = Category.TOPIC_CONFIGS if is_topic else Category.BROKER_CONFIGS
        remedy = "Remove it with kafka-configs if nothing reads it"
        yield _issue(Severity.NOTE, category, "unknown-key", path, message, remedy)


def _issue(
    severity: Severity, category: Category, code: str, path: str, message: str, remedy: str
) -> Finding:
    return Finding(category=category, severity=severity, code=code, path=path, message=message, remedy=remedy)
