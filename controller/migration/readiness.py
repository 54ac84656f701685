"""Finds what keeps a migration from ZooKeeper from starting, finalizing or rolling back (pure; KIP-866):
unregistered controllers and brokers, controllers without the migration flag, brokers in the wrong mode, Apache
Kafka brokers in ZooKeeper mode, a wrong cluster id, and metadata that cannot be copied.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationState
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import decode_broker
from quorate.zookeeper.kafka_znodes.reading import Reading
from quorate.zookeeper.znodes import Tree, Znode

_REMEDY_BEFORE_COPY: Final = (
    "Stop the cluster, and move it with `quorate migrate offline` (docs/offline-migration.md). Or migrate to Kafka's "
    "own controllers first, then use `quorate storage import-kraft` (docs/import-export-kraft.md)"
)
_REMEDY_AFTER_COPY: Final = "Restart the broker in KRaft mode, or roll back with `quorate migrate rollback`"


def missing_controllers(image: MetadataImage, voters: Iterable[int]) -> tuple[str, ...]:
    """The voters that have not registered as ready for the migration."""
    missing = []
    for node_id in sorted(voters):
        registration = image.cluster.registered_controllers.get(NodeId(node_id))
        if registration is None:
            missing.append(f"controller {node_id} has not registered")
        elif not registration.zk_migration_ready:
            missing.append(f"controller {node_id} was started without zookeeper.metadata.migration.enable")
    return tuple(missing)


def missing_brokers(image: MetadataImage, in_zookeeper: Iterable[int]) -> tuple[str, ...]:
    """The live brokers of ZooKeeper that have not registered with the quorum; a fenced registration counts.

    Kafka also waits for every broker in an assignment, forever if one was decommissioned. Here `plan` warns about
    such brokers.
    """
    missing = []
    for broker_id in sorted(in_zookeeper):
        registration = image.cluster.broker(broker_id)
        if registration is None:
            missing.append(f"broker {broker_id} is in ZooKeeper and has not registered with the quorum")
        elif not registration.is_migrating_zk_broker:
            missing.append(f"broker {broker_id} is in ZooKeeper and has registered in KRaft mode")
    return tuple(missing)


def kraft_mode_brokers(image: MetadataImage) -> tuple[str, ...]:
    """The brokers that need the quorum: unfenced, and not in ZooKeeper mode."""
    return tuple(
        f"broker {broker.id} runs in KRaft mode"
        for broker in sorted(image.cluster.brokers.values(), key=lambda broker: broker.id)
        if not broker.is_migrating_zk_broker and not broker.fenced
    )


def zookeeper_mode_brokers(image: MetadataImage, in_zookeeper: Iterable[int]) -> tuple[str, ...]:
    """The brokers that would be lost by finalizing: still in ZooKeeper mode."""
    registered = {broker.id for broker in image.cluster.brokers.values() if broker.is_migrating_zk_broker}
    unknown = {broker_id for broker_id in in_zookeeper if image.cluster.broker(broker_id) is None}
    return tuple(f"broker {broker_id} runs in ZooKeeper mode" for broker_id in sorted(registered | unknown))


def former_sessions(image: MetadataImage, in_zookeeper: Iterable[int]) -> tuple[str, ...]:
    """The ZooKeeper sessions of brokers that were restarted in KRaft mode and have not expired yet."""
    moved = {broker.id for broker in image.cluster.brokers.values() if not broker.is_migrating_zk_broker}
    return tuple(
        f"broker {broker_id} runs in KRaft mode, and its session in ZooKeeper has not ended yet"
        for broker_id in sorted(moved.intersection(in_zookeeper))
    )


def kafka_znodes(tree: Tree) -> frozenset[int]:
    """Returns the ids of the live Apache Kafka brokers in a tree. Quorate brokers are recognized by a feature in
    their znodes.
    """
    return frozenset(
        int(name)
        for path, znode in tree.items()
        if path.startswith(f"{paths.BROKER_IDS}/")
        and (name := paths.name(path)).isdecimal()
        and _is_written_by_kafka(znode)
    )


def _is_written_by_kafka(znode: Znode) -> bool:
    if not znode.stat.ephemeral_owner:
        return False  # loaded from a dump: no process has a session
    try:
        return LIGHTWEIGHT not in decode_broker(znode.data).features
    except ZnodeFormatError:
        return False  # the reader reports it


def kafka_brokers(image: MetadataImage, in_zookeeper: frozenset[int]) -> tuple[Finding, ...]:
    """Reports Kafka brokers in ZooKeeper mode, which would have no controller once the quorum claims the cluster.

    They learn of changes only by LeaderAndIsr, UpdateMetadata and StopReplica, which these controllers do not send.
    `in_zookeeper`: see `kafka_znodes`. The registration of an active broker overrules its znode.
    """
    registered = {
        broker.id
        for broker in image.cluster.brokers.values()
        if broker.is_migrating_zk_broker and not broker.is_lightweight
    }
    live = {broker_id for broker_id in in_zookeeper if not image.cluster.is_active(broker_id)}
    remedy = _REMEDY_AFTER_COPY if image.migration is MigrationState.MIGRATION else _REMEDY_BEFORE_COPY
    unregister_hint = ". If the broker is permanently gone, run `quorate brokers unregister --id {}`"
    return tuple(
        Finding(
            category=Category.BROKERS,
            severity=Severity.BLOCKER,
            code="kafka-broker",
            path=f"{paths.BROKER_IDS}/{broker_id}",
            message=f"Broker {broker_id} is Apache Kafka in ZooKeeper mode, which these controllers cannot lead",
            remedy=remedy + (unregister_hint.format(broker_id) if broker_id in registered else ""),
        )
        for broker_id in sorted(registered | live)
    )


def awaited_brokers(
    image: MetadataImage, in_zookeeper: Iterable[int], kafka_ids: frozenset[int]
) -> tuple[tuple[str, ...], str]:
    """The brokers that keep the copy from beginning, and a summary. `kafka_ids`: see `kafka_znodes`."""
    if issues := kafka_brokers(image, kafka_ids):
        return tuple(issue.message for issue in issues), "Apache Kafka brokers cannot be migrated"
    return missing_brokers(image, in_zookeeper), "not every broker of ZooKeeper has registered"


def blockers(
    reading: Reading, cluster_id: str, others: Iterable[Finding] = ()
) -> tuple[Mapping[str, str], ...]:
    """The blockers of the copy, for the status. `others`: blockers that are not in the reading."""
    issues = [*reading.of(Severity.BLOCKER), *others]
    if reading.cluster_id is not None and reading.cluster_id != cluster_id:
        issues.append(
            _cluster_blocker(
                "another-cluster",
                paths.CLUSTER_ID,
                f"ZooKeeper has cluster {reading.cluster_id}, and the controllers were formatted for {cluster_id}",
                "Check zookeeper.connect of the controllers. If it is right, format new directories for them with "
                f"--cluster-id {reading.cluster_id}",
            )
        )
    return tuple(map(blocker_document, issues))


def blocker_document(issue: Finding) -> Mapping[str, str]:
    return {
        "code": issue.code,
        "path": issue.path,
        "category": issue.category.value,
        "words": issue.message,
        "remedy": issue.remedy,
    }


def _cluster_blocker(code: str, path: str, message: str, remedy: str) -> Finding:
    return Finding(
        category=Category.CLUSTER,
        severity=Severity.BLOCKER,
        code=code,
        path=path,
        message=message,
        remedy=remedy,
    )
