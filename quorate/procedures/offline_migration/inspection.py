"""`migrate offline inspect`: lists a Kafka broker's settings and replicas in an inventory, without writing to or
locking its disks. It also finds which of a migration's brokers are on this host.
"""

import contextlib
import pathlib
from collections.abc import Iterator, Mapping

from quorate.disks.kafka_disks import log_dirs
from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.effective import without_secrets
from quorate.disks.kafka_disks.host_blockers import REPAIR, Blocked, host_blocker, raise_if_any
from quorate.disks.kafka_disks.inspection import Inspection, ReplicaReader
from quorate.disks.kafka_disks.inventory import (
    RELEVANT_SETTINGS,
    DirectoryInventory,
    Inventory,
    secret_hash,
)
from quorate.disks.kafka_disks.log_dirs import Broker, Progress
from quorate.metadata.findings import Finding
from quorate.metadata.path_checks import is_file
from quorate.procedures.offline_migration.formats import BrokerPlan, Manifest
from quorate.server.config.settings import InvalidSettings


def inspect_broker(config: pathlib.Path, *, host: str, now_ms: int, progress: Progress) -> Inspection:
    """Takes the inventory of a stopped broker. For a broker that runs in KRaft mode, it lists only the strays.

    Raises:
        Blocked, InvalidSettings
    """
    broker = log_dirs.read_broker(config, log_dirs.read_settings(config))
    reader = ReplicaReader(progress, broker.has_started)
    raise_if_any(broker.id, started_unprepared(broker))
    if broker.has_started and any(log_dirs.running(broker)):
        directories = [
            DirectoryInventory(path=log_dir.path, fingerprint="", strays=log_dir.strays)
            for log_dir in broker.directories
        ]
    else:
        raise_if_any(
            broker.id,
            [*log_dirs.running(broker), *log_dirs.read_only(log_dir.path for log_dir in broker.directories)],
        )
        directories = [reader.directory(log_dir) for log_dir in broker.directories]
        raise_if_any(broker.id, log_dirs.running(broker))  # it may have started meanwhile
        raise_if_any(broker.id, [*log_dirs.unexpected_directories(broker), *reader.blockers])
    settings = broker.settings
    secret = settings.get("delegation.token.secret.key") or settings.get("delegation.token.master.key")
    inventory = Inventory(
        broker_id=broker.id,
        cluster_id=broker.cluster_id,
        host=host,
        server_properties=str(config),
        taken_at_ms=now_ms,
        settings=relevant(settings),
        config=without_secrets(settings),
        token_secret=secret_hash(secret) if secret else None,
        directories=tuple(directories),
        after_start=broker.has_started,
        reverted_from=broker.reverted_from,
        metadata_end=log_dirs.metadata_end(broker),
    )
    return Inspection(inventory=inventory, warnings=tuple(reader.warnings))


def local_brokers(manifest: Manifest, host: str) -> Iterator[Broker]:
    """Yields the manifest's brokers that are on this host.

    Hosts may share paths, so the disks must have the broker's id, and this manifest's journal or host.
    """
    digest = content_digest(manifest)
    for plan in manifest.brokers:
        if (
            (broker := _planned(plan)) is not None
            and broker.id == plan.id
            and broker.cluster_id in (None, manifest.cluster_id)
        ):
            journals = (
                journal
                for log_dir in broker.directories
                for journal in (log_dir.journal, log_dir.reverted)
                if journal
            )
            if plan.host == host or any(journal.manifest == digest for journal in journals):
                yield broker


def _planned(plan: BrokerPlan) -> Broker | None:
    config = pathlib.Path(plan.server_properties)
    with contextlib.suppress(OSError, ValueError, Blocked, InvalidSettings):
        if is_file(config):
            return log_dirs.read_broker(config, log_dirs.read_settings(config))
    return None


def relevant(settings: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in settings.items() if key in RELEVANT_SETTINGS}


def started_unprepared(broker: Broker) -> list[Finding]:
    message = "a broker in KRaft mode has run on this directory, and `prepare` has not"
    return [
        host_blocker(code="started-unprepared", path=log_dir.path, message=message, remedy=REPAIR)
        for log_dir in broker.directories
        if log_dir.has_metadata_log and log_dir.journal is None
    ]
