"""`inspect`: the inventory of a broker's disks. Nothing is written there, and no lock is taken."""

import contextlib
import os
import pathlib
from collections.abc import Iterator, Mapping

import attrs

from quorate.admin.errors import Refused
from quorate.admin.offline_migration import log_dirs, segments
from quorate.admin.offline_migration.effective import without_secrets
from quorate.admin.offline_migration.formats import (
    RELEVANT_SETTINGS,
    BrokerPlan,
    DirectoryInventory,
    Inventory,
    Manifest,
    Replica,
    content_digest,
    secret_mark,
)
from quorate.admin.offline_migration.host_blockers import REPAIR, Blocked, Blocker, raise_if_any
from quorate.admin.offline_migration.log_dirs import Broker, Fingerprint, LogDir, Progress
from quorate.admin.offline_migration.segments import Unreadable
from quorate.admin.text.wording import plural
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.server.config.settings import InvalidSettings


@attrs.frozen(kw_only=True)
class Inspection:
    inventory: Inventory
    warnings: tuple[str, ...]


def inspect_broker(config: pathlib.Path, *, host: str, now_ms: int, progress: Progress) -> Inspection:
    """After the first start in KRaft mode the broker may be running; then only its strays are listed.

    Raises:
        Blocked, InvalidSettings
    """
    broker = log_dirs.read_broker(config, log_dirs.read_settings(config))
    reader = ReplicaReader(progress, broker.has_started)
    raise_if_any(broker.id, started_unprepared(broker))
    if broker.has_started and any(log_dirs.running(broker)):
        directories = [
            DirectoryInventory(path=one.path, fingerprint="", strays=one.strays) for one in broker.directories
        ]
    else:
        raise_if_any(
            broker.id,
            [*log_dirs.running(broker), *log_dirs.read_only(one.path for one in broker.directories)],
        )
        directories = [reader.directory(one) for one in broker.directories]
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
        token_secret=secret_mark(secret) if secret else None,
        directories=tuple(directories),
        after_start=broker.has_started,
        reverted_from=broker.reverted_from,
        metadata_end=log_dirs.metadata_end(broker),
    )
    return Inspection(inventory=inventory, warnings=tuple(reader.warnings))


def local_brokers(manifest: Manifest, host: str) -> Iterator[Broker]:
    """The manifest's brokers that are on this host.

    Hosts may share paths, so the disks must have the broker's id, and this manifest's journal or host.
    """
    digest = content_digest(manifest)
    for plan in manifest.brokers:
        if (
            (broker := _planned(plan)) is not None
            and broker.id == plan.id
            and broker.cluster_id in (None, manifest.cluster_id)
        ):
            journals = (kept for one in broker.directories for kept in (one.journal, one.reverted) if kept)
            if plan.host == host or any(one.manifest == digest for one in journals):
                yield broker


def _planned(plan: BrokerPlan) -> Broker | None:
    config = pathlib.Path(plan.server_properties)
    with contextlib.suppress(OSError, ValueError, Blocked, InvalidSettings):
        if config.is_file():
            return log_dirs.read_broker(config, log_dirs.read_settings(config))
    return None


def relevant(settings: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in settings.items() if key in RELEVANT_SETTINGS}


def started_unprepared(broker: Broker) -> list[Blocker]:
    words = "a broker in KRaft mode has run on this directory, and `prepare` has not"
    return [
        Blocker(code="started-unprepared", path=one.path, words=words, remedy=REPAIR)
        for one in broker.directories
        if one.has_metadata_log and one.journal is None
    ]


@attrs.define
class ReplicaReader:
    """Reads the replicas of log directories, and collects what is wrong with them."""

    progress: Progress
    has_started: bool
    drops_lost_epochs: bool = False
    """After a power loss the checkpoint may have an epoch that begins beyond the log's end. Kafka drops it too."""
    blockers: list[Blocker] = attrs.field(factory=list)
    warnings: list[str] = attrs.field(factory=list)

    def directory(self, directory: LogDir) -> DirectoryInventory:
        points = None if directory.clean_shutdown else self._recovery_points(directory)
        fingerprint, replicas = Fingerprint(directory), []
        deleted_to, starts = log_dirs.checkpoint(directory, log_dirs.START_OFFSETS), {}
        with self.progress(f"Reading {directory.path}", len(directory.replicas)) as advance:
            for done, name in enumerate(directory.replicas):
                point = None if points is None else points.get(name, 0)
                try:
                    files, epoch = fingerprint.add(name)
                    replicas.append(self._replica(directory, name, files, epoch, point))
                    if start := max([deleted_to.get(name, 0), *segments.numbered(files, ".log")[:1]]):
                        starts[name] = min(max(start, 0), replicas[-1].end_offset)
                except Unreadable as error:
                    self.blockers.append(log_dirs.unreadable(error))
                advance(done)
        if old := sum(replica.message_format in (0, 1) for replica in replicas):
            self.warnings.append(
                f"{directory.path} has {plural(old, 'replica')} with messages of format v0 or v1. They stay "
                "readable; new ones get v2, which clients before Kafka 0.11 do not know"
            )
        return DirectoryInventory(
            path=directory.path,
            directory_id=directory.meta.directory_id,
            clean_shutdown=directory.clean_shutdown,
            fingerprint=fingerprint.text(),
            replicas=tuple(replicas),
            start_offsets=starts,
            strays=directory.strays,
        )

    def _recovery_points(self, directory: LogDir) -> dict[str, int]:
        self.warnings.append(
            f"{directory.path} was not shut down cleanly. Its next start will recover the logs, which takes time"
        )
        return log_dirs.checkpoint(directory, log_dirs.RECOVERY_POINTS)

    def _replica(
        self, directory: LogDir, name: str, files: list[str], epoch: int, recovery_point: int | None
    ) -> Replica:
        path = f"{directory.path}/{name}"
        topic, _, partition = name.rpartition("-")
        prepared = (
            not self.has_started
            and directory.journal is not None
            and name in directory.journal.topic_id_files
        )
        topic_id = None if prepared else segments.read_topic_id(path)
        end = segments.read_log_end(path, files, recovery_point)
        if self.drops_lost_epochs:
            epoch = max([-1, *(one for one, start in segments.read_epochs(path) if start <= end.end_offset)])
        epoch = max(epoch, end.batch_epoch)
        if epoch >= 2**31 or end.end_offset >= 2**63:
            raise Unreadable(path, f"leader epoch {epoch} or end offset {end.end_offset} is impossible")
        if end.torn is not None:
            later = f" and delete {plural(end.dropped_segments, 'later segment')}" * bool(
                end.dropped_segments
            )
            self.warnings.append(
                f"{end.torn.path}, byte {end.torn.position}: {end.torn.why}. Kafka will cut the log at offset "
                f"{end.end_offset}{later}"
            )
        return Replica(
            topic=topic,
            partition=int(partition),
            topic_id=None if topic_id is None else uuid_to_text(topic_id),
            leader_epoch=epoch,
            end_offset=end.end_offset,
            producer_id=end.producer_id,
            message_format=segments.oldest_format(path, files),
        )


def check_replaceable(out: pathlib.Path) -> None:
    if os.path.lexists(out):
        head = b'{"quorate_inventory"'
        if out.is_file():
            with out.open("rb") as file:
                if head.startswith(file.read(len(head))):
                    return
        raise Refused("--out exists, and is not an inventory.", where=str(out), remedy="name a new file")


def check_outside(out: pathlib.Path, inventory: Inventory) -> None:
    for one in inventory.directories:
        if out.resolve().is_relative_to(os.path.realpath(one.path)):
            remedy = "name a file outside the log directories"
            raise Refused(
                "--out is in a log directory.", where=str(out), why="they are only read", remedy=remedy
            )
