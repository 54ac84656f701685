"""`undelete`: brings back the segments that retention has removed since the start in KRaft mode.

Kafka renames the files of such a segment to NAME.deleted, and raises the log's start offset. It deletes them after
file.delete.delay.ms, which the hold raises, or at its next start. A stop leaves them.

Kafka starts a log at its checkpoint or at its first segment, whichever is later. The checkpoint is lowered first, and
segments return from the newest to the oldest, so an interrupted run leaves no gap.
"""

import os
import pathlib
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.host_blockers import host_blocker, raise_if_any
from quorate.disks.kafka_disks.log_dirs import START_OFFSETS, LogDir, Progress
from quorate.disks.kafka_disks.segments import Batch, Unreadable
from quorate.procedures.offline_migration import host_files
from quorate.procedures.offline_migration.formats import Manifest

_DELETED: Final = ".deleted"
_SEGMENT_SUFFIXES: Final = (".index", ".timeindex", ".txnindex", ".log")
"""The log is last: Kafka removes an index without one."""


@attrs.frozen(kw_only=True)
class Undeleted:
    """The segments to restore for a replica whose log start offset has risen since the old cluster stopped."""

    path: str
    bases: tuple[int, ...]
    """The base offsets of the restored segments."""
    start_offset: int
    """The log start offset after the segments are restored."""
    missing: int
    """The number of offsets before `start_offset` that existed at the shutdown but cannot be restored."""


@attrs.frozen(kw_only=True)
class Undeletion:
    """The result of `undelete` on one broker."""

    broker_id: int
    replicas: tuple[Undeleted, ...]


def undelete_broker(
    config: pathlib.Path, manifest: Manifest, *, dry_run: bool, progress: Progress
) -> Undeletion:
    """Restores a broker's deleted segments. `config` is either its old or its new server.properties.

    Raises:
        Blocked, InvalidSettings
    """
    broker, digest = log_dirs.read_broker(config, log_dirs.read_settings(config)), content_digest(manifest)
    message, remedy = "it is not prepared with this manifest", "give the manifest with which `prepare` ran"
    raise_if_any(
        broker.id,
        (
            host_blocker(code="other-manifest", path=log_dir.path, message=message, remedy=remedy)
            for log_dir in broker.directories
            if (journal := log_dir.journal or log_dir.reverted) is None or journal.manifest != digest
        ),
    )
    plan = manifest.broker(broker.id)
    policy = (plan and manifest.old_config(plan).values.get("log.cleanup.policy")) or "delete"
    replicas: list[Undeleted] = []
    with host_files.locked(broker, dry_run=dry_run):
        for directory in log_dirs.read_broker(config, broker.settings).directories:
            starts = log_dirs.checkpoint(directory, START_OFFSETS)
            undeleted = list(_decide(directory, manifest, starts, policy, progress))
            if undeleted and not dry_run:
                _apply(directory, undeleted)
            replicas += undeleted
    return Undeletion(broker_id=broker.id, replicas=tuple(replicas))


def _decide(
    directory: LogDir, manifest: Manifest, starts: Mapping[str, int], policy: str, progress: Progress
) -> Iterator[Undeleted]:
    with progress(f"Reading {directory.path}", len(directory.replicas)) as advance:
        for position, name in enumerate(directory.replicas):
            advance(position)
            topic_name, _, index = name.rpartition("-")
            topic, path = manifest.topics.get(topic_name), f"{directory.path}/{name}"
            if topic is None or int(index) >= len(topic.partitions):
                continue
            files = os.listdir(path)
            live = segments.file_offsets(files, ".log")
            planned = topic.start_offsets[int(index)]
            if not live or max(live[0], starts.get(name, 0)) <= planned:
                continue
            is_compacted = "compact" in topic.configs.get("cleanup.policy", policy)
            bases = tuple(_restorable_segments(path, files, live[0], planned, is_compacted))
            start = max(planned, min(bases, default=live[0]))
            yield Undeleted(path=path, bases=bases, start_offset=start, missing=start - planned)


def _restorable_segments(
    path: str, files: list[str], first: int, planned: int, is_compacted: bool
) -> Iterator[int]:
    """Yields the base offsets of restorable segments, newest first, while each ends where the next begins.

    A gap in an uncompacted log means that a lagging follower has skipped ahead.
    """
    removed = [name.removesuffix(_DELETED) for name in files if name.endswith(_DELETED)]
    for base in reversed([base for base in segments.file_offsets(removed, ".log") if base < first]):
        if first <= planned:
            return
        end = _end_of(segments.segment_path(path, base) + _DELETED, base)
        if end > first or (end < first and not is_compacted):
            return
        yield (first := base)


def _end_of(path: str, base: int) -> int:
    try:
        with open(path, "rb") as file:
            return max(
                (batch.end_offset for batch in segments.scan_batches(file, path) if isinstance(batch, Batch)),
                default=base,
            )
    except Unreadable:
        return base


def _apply(directory: LogDir, undeleted: list[Undeleted]) -> None:
    starts = {os.path.basename(replica.path): replica.start_offset for replica in undeleted}
    host_files.update_checkpoint(directory, START_OFFSETS, starts)
    for replica in undeleted:
        for base in replica.bases:
            for name in (f"{replica.path}/{base:020}{kind}" for kind in _SEGMENT_SUFFIXES):
                if os.path.lexists(name + _DELETED):
                    os.rename(name + _DELETED, name)
        host_files.flush(replica.path)
