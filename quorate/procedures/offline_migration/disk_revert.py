"""`revert` on a broker's host: returns its disks to ZooKeeper mode. All checks precede the first write.

Before the first start it undoes `prepare`, byte for byte. Afterwards the replicas stay as the new broker left them,
with their topic ids; only the broker's copy of the metadata log is deleted. The journal stays under another name, so
that `prepare` can undo this step if ZooKeeper's step refuses.

The disks are compared with ZooKeeper first, and reported to its claim last (`zookeeper_revert`). If ZooKeeper does
not answer, the step goes on: the claim then stays, and no old broker serves.

The new server.properties goes first, and meta.properties returns last: in between no broker starts in either mode.
"""

import contextlib
import os
import pathlib
import shutil
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Protocol

import attrs

from quorate.disks.kafka_disks import coordinator_logs, log_dirs, segments
from quorate.disks.kafka_disks.coordinator_logs import (
    FIRST_TOLERANT_RELEASE,
    OFFSETS,
    TRANSACTIONS,
    Release,
    release_text,
)
from quorate.disks.kafka_disks.effective import OVERRIDE_PREFIX
from quorate.disks.kafka_disks.host_blockers import REPAIR, host_blocker, raise_if_any
from quorate.disks.kafka_disks.journal import ABSENT, JOURNAL, REVERTED, Journal, journal_bytes
from quorate.disks.kafka_disks.log_dirs import METADATA_LOG, Broker, LogDir, Progress
from quorate.disks.kafka_disks.meta_properties import META
from quorate.disks.kafka_disks.segments import TOPIC_ID_FILE, Unreadable
from quorate.disks.kafka_disks.source_release import (
    Releases,
    ignored_keys,
    possible_releases,
)
from quorate.metadata.findings import Finding
from quorate.metadata.path_checks import exists
from quorate.procedures.offline_migration import host_files, server_properties
from quorate.procedures.offline_migration.broker_rules import oldest_possible_release
from quorate.procedures.offline_migration.claims import Claim
from quorate.procedures.offline_migration.inspection import started_unprepared
from quorate.procedures.offline_migration.revert_checks import OwnDisks, incompatible_settings
from quorate.procedures.offline_migration.zookeeper_revert import compare_disks, report_reverted
from quorate.zookeeper.interface import ZooKeeper

_KNOWS_STRAYS: Release = (3, 7, 0)
"""The first Kafka release that starts with a -stray directory in its log directory."""


class ZooKeeperRunner(Protocol):
    """Runs a function in a session with the broker's ZooKeeper. Returns None if ZooKeeper is unavailable."""

    def __call__[T](self, work: Callable[[ZooKeeper], Awaitable[T]], /) -> T | None: ...


@attrs.frozen(kw_only=True)
class Reversal:
    """The changes that `revert` makes on one broker, and whether it has reported them to ZooKeeper."""

    broker_id: int
    cluster_id: str | None
    journals: Mapping[str, Journal]
    """The journals by log directory. It is empty if nothing was prepared."""
    after_start: bool
    release: Release
    """The requested Kafka release, or else the oldest one that can have written the directories."""
    renames: Mapping[str, str]
    """Strays that get their names back."""
    unannounced_strays: tuple[str, ...]
    """Strays that stay, and that `convert` did not foresee."""
    config_path: pathlib.Path
    kept_config: pathlib.Path | None
    """Where the new server.properties goes if it was edited, or has values of --set that were in force."""
    has_reported: bool = False
    """Whether the disks were compared with ZooKeeper, and the result was recorded in the claim, if there is one."""
    claim: Claim | None = None
    """The conversion's claim in ZooKeeper after this step."""


def revert_broker(
    config: pathlib.Path, release: Release | None, *, ask: ZooKeeperRunner, dry_run: bool, progress: Progress
) -> Reversal:
    """Reverts a broker's disks, and reports that to ZooKeeper. `release` is the one that the broker will run.

    Raises:
        Blocked, InvalidSettings
    """
    settings = log_dirs.read_settings(config)
    log_dirs.require_old_config(config, settings)
    with host_files.locked(log_dirs.read_broker(config, settings), dry_run=dry_run):
        broker = log_dirs.read_broker(config, settings)
        reversal = _decide(broker, release, progress)
        compared = ask(lambda session: compare_disks(session, _own_disks(broker, reversal)))
        if not dry_run:
            _apply(broker, reversal, progress)
    if compared is None:
        return reversal
    claim, report = compared
    if claim is None or dry_run:
        return attrs.evolve(reversal, has_reported=claim is None, claim=claim)

    async def reported(session: ZooKeeper) -> Reversal:
        updated = await report_reverted(session, claim.conversion, broker.id, report)
        return attrs.evolve(reversal, has_reported=True, claim=updated)

    return ask(reported) or attrs.evolve(reversal, claim=claim)


def _own_disks(broker: Broker, reversal: Reversal) -> OwnDisks:
    epochs: dict[str, int] = {}
    for log_dir in broker.directories if reversal.after_start or not reversal.journals else ():
        journal = log_dir.journal or log_dir.reverted
        for name in sorted(set(log_dir.replicas).difference(journal.strays if journal else ())):
            with contextlib.suppress(Unreadable):  # the old broker reports it
                history = segments.read_epochs(f"{log_dir.path}/{name}")
                epochs[f"{log_dir.path}/{name}"] = max((epoch for epoch, _ in history), default=-1)
    return OwnDisks(
        broker_id=broker.id,
        cluster_id=broker.cluster_id,
        has_started=broker.has_started,
        reverted_from=broker.reverted_from,
        metadata_end=log_dirs.metadata_end(broker),
        epochs=epochs,
    )


def _decide(broker: Broker, requested_release: Release | None, progress: Progress) -> Reversal:
    """Runs all checks and plans the changes, without writing. Raises `Blocked` if a check fails."""
    raise_if_any(broker.id, started_unprepared(broker))
    journals = {
        log_dir.path: log_dir.journal for log_dir in broker.directories if log_dir.journal is not None
    }
    after_start = broker.has_started or any(
        log_dir.journal is not None
        and not log_dirs.is_unchanged(log_dir, log_dir.journal.fingerprint, progress)
        for log_dir in broker.directories
    )
    path = log_dirs.kraft_config_path(broker.config)
    path = next((pathlib.Path(journal.kraft_config) for journal in journals.values()), path)
    has_config = bool(journals) and exists(path)
    release = requested_release or oldest_possible_release(broker.settings, broker.cluster_id)
    blockers = list(_other_directories(broker, path)) if has_config else []
    blockers += () if requested_release is None else _config_blockers(broker, requested_release)
    renames: dict[str, str] = {}
    blockers += (
        log_dirs.unexpected_directories(broker) if after_start else log_dirs.false_clean_shutdowns(broker)
    )
    # A directory id may be the only trace of a start before `prepare`. A second `revert` may name an older release.
    if after_start or any(
        log_dir.meta.directory_id or (requested_release and log_dir.reverted)
        for log_dir in broker.directories
    ):
        blockers += (
            _lost_records(broker, release, requested_release is not None, progress)
            if release < FIRST_TOLERANT_RELEASE
            else ()
        )
    is_repeated = requested_release is None and not journals and broker.reverted_from is not None
    if release < _KNOWS_STRAYS and not is_repeated:
        renames = _stray_renames(broker, blockers)
    else:
        blockers += _emptied_replicas(broker)
    raise_if_any(broker.id, blockers)
    return Reversal(
        broker_id=broker.id,
        cluster_id=broker.cluster_id,
        journals=journals,
        after_start=after_start,
        release=release,
        renames=renames,
        unannounced_strays=tuple(_unannounced_strays(broker)),
        config_path=path,
        kept_config=_free_name(path) if has_config and _has_own_values(path, after_start) else None,
    )


def _config_blockers(broker: Broker, release: Release) -> Iterator[Finding]:
    """Yields blockers if the old file does not suit `release`. An unprepared broker is assumed to keep its release."""
    journal = next(
        filter(None, (log_dir.journal or log_dir.reverted for log_dir in broker.directories)), None
    )
    was_ignored = None if journal is None else journal.ignored_keys
    if was_ignored is None:
        releases = possible_releases(broker.settings)
        if journal is None and releases.includes(Releases.only(release)):
            releases = Releases.only(release)
        was_ignored = ignored_keys(broker.settings, releases)
    for message, change in incompatible_settings(broker.settings, release, was_ignored):
        yield host_blocker(code="old-config", path=str(broker.config), message=message, remedy=change)


def _has_own_values(path: pathlib.Path, after_start: bool) -> bool:
    content = path.read_bytes()
    return not server_properties.is_unedited(content) or (
        after_start and f"\n{OVERRIDE_PREFIX}".encode() in content
    )


def _free_name(path: pathlib.Path) -> pathlib.Path:
    while os.path.lexists(path):
        path = path.with_name(f"{path.name}.reverted")
    return path


def _other_directories(broker: Broker, kraft_config: pathlib.Path) -> Iterator[Finding]:
    old_paths = {log_dir.path for log_dir in broker.directories}
    for path in log_dirs.configured_paths(kraft_config, log_dirs.read_settings(kraft_config)):
        if path not in old_paths:
            message = f"only {kraft_config} has this log directory: the old broker would not see its replicas"
            remedy = "move them to the other directories in KRaft mode, then take it out of log.dirs"
            yield host_blocker(code="added-directory", path=path, message=message, remedy=remedy)


def _lost_records(broker: Broker, release: Release, is_given: bool, progress: Progress) -> Iterator[Finding]:
    """Yields a blocker for each group or transaction log that the old release may be unable to read."""
    replicas = [
        (f"{log_dir.path}/{name}", topic)
        for log_dir in broker.directories
        for name in log_dir.replicas
        if (topic := name.rpartition("-")[0]) in (OFFSETS, TRANSACTIONS)
    ]
    old = f"Kafka {release_text(release)}" + ("" if is_given else ", which this broker may have run,")
    with progress("Reading group offsets and transactions", len(replicas)) as advance:
        for index, (path, topic) in enumerate(replicas):
            try:
                record = coordinator_logs.find_too_new_record(path, topic, release)
            except Unreadable as error:
                message = f"{error.why}. So it is unknown whether {old} can read it"
                yield host_blocker(
                    code="unchecked-records",
                    path=error.path,
                    message=message,
                    remedy=_upgrade(FIRST_TOLERANT_RELEASE),
                )
                continue
            if record is not None:
                lost = "the offsets of every group" if topic == OFFSETS else "every transaction"
                message = (
                    f"it has {record.what}. {old} cannot read that, and would lose {lost} in this partition"
                )
                yield host_blocker(
                    code="too-new", path=record.segment, message=message, remedy=_upgrade(record.needs)
                )
            advance(index)


def _upgrade(needed: Release) -> str:
    return f"return to Kafka {release_text(needed)} or newer in ZooKeeper mode, and name it: --release 3.9.2"


def _expected_strays(directory: LogDir) -> dict[str, str]:
    """Returns the replicas that `convert` expected to become strays, keyed by their possibly truncated names."""
    journal = directory.journal or directory.reverted
    return {log_dirs.name_in_stray(name): name for name in journal.strays} if journal else {}


def _unannounced_strays(broker: Broker) -> Iterator[str]:
    for log_dir in broker.directories:
        announced = _expected_strays(log_dir)
        yield from (
            f"{log_dir.path}/{name}" for name in log_dir.strays if log_dirs.replica_of(name) not in announced
        )


def _emptied_replicas(broker: Broker) -> Iterator[Finding]:
    """Yields a blocker for each stray that has no topic id and is longer than the replica of the same name.

    Only a start in KRaft mode before `prepare` causes that.
    """

    def end_of(path: str) -> int:
        return segments.read_log_end(path, os.listdir(path), segments.LAST_SEGMENT).end_offset

    replicas = {
        log_dirs.name_in_stray(name): f"{log_dir.path}/{name}"
        for log_dir in broker.directories
        for name in log_dir.replicas
    }
    for stray in _unannounced_strays(broker):
        replica = replicas.get(log_dirs.replica_of(os.path.basename(stray)))
        with contextlib.suppress(Unreadable):  # it still gets its warning
            if replica and segments.read_topic_id(stray) is None and end_of(stray) > end_of(replica):
                message = (
                    f"it has messages that {replica} lacks: a broker in KRaft mode ran here before `prepare`"
                )
                remedy = f"{REPAIR}. If it is of a deleted topic, move it out of the log directory instead"
                yield host_blocker(code="stray", path=stray, message=message, remedy=remedy)


def _stray_renames(broker: Broker, blockers: list[Finding]) -> dict[str, str]:
    """Maps expected strays to their old replica names, if those are free. Other strays become blockers."""
    taken, renames = {name for log_dir in broker.directories for name in log_dir.replicas}, {}
    for log_dir in broker.directories:
        announced = _expected_strays(log_dir)
        for stray in log_dir.strays:
            truncated_name = log_dirs.replica_of(stray)
            name = announced.get(truncated_name, truncated_name)
            if truncated_name in announced and name not in taken:
                taken.add(name)
                renames[f"{log_dir.path}/{stray}"] = f"{log_dir.path}/{name}"
            else:
                message = f"Kafka before {release_text(_KNOWS_STRAYS)} does not start with a stray directory"
                remedy = (
                    "move it out of the log directory and keep it, or name a newer release with --release. If a broker "
                    "in KRaft mode ran here before `prepare`, it may be the last copy of the messages: compare it with "
                    f"{name} on every broker before any starts. `quorate migrate offline repair` does that"
                )
                blockers.append(
                    host_blocker(code="stray", path=f"{log_dir.path}/{stray}", message=message, remedy=remedy)
                )
    return renames


def _apply(broker: Broker, reversal: Reversal, progress: Progress) -> None:
    if reversal.journals:
        _withdraw_config(reversal)
    if reversal.after_start:
        _remove_traces(broker, reversal, progress)
    else:
        _remove_topic_ids(reversal, progress)
        _return_strays(broker, reversal, progress)
    for path, journal in reversal.journals.items():
        meta = f"{path}/{META}"
        host_files.replace_durably(meta, journal.old_meta.encode("latin-1"), os.stat(meta))
    for log_dir in broker.directories:
        host_files.remove_temporary(f"{log_dir.path}/{JOURNAL}")
        host_files.remove(f"{log_dir.path}/{JOURNAL}")
        host_files.flush(log_dir.path)


def _withdraw_config(reversal: Reversal) -> None:
    """Removes or renames the KRaft configuration.

    Kafka 4 accepts the old meta.properties, so a start with this file would turn replicas into strays.
    """
    path = reversal.config_path
    host_files.remove_temporary(str(path))
    if reversal.kept_config is None:
        host_files.remove(str(path))
    else:
        os.rename(path, reversal.kept_config)
    if exists(path.parent):
        host_files.flush(str(path.parent))


def _remove_traces(broker: Broker, reversal: Reversal, progress: Progress) -> None:
    """Deletes the broker's metadata log after a start in KRaft mode, and records that start in the journals."""
    end = log_dirs.metadata_end(broker)
    journals = {
        path: attrs.evolve(journal, started=broker.has_started, metadata_end=end)
        for path, journal in reversal.journals.items()
    }
    for path, journal in journals.items():
        _write_journal(path, JOURNAL, journal)
    for stray, name in reversal.renames.items():
        os.rename(stray, name)
    for log_dir in log_dirs.read_broker(broker.config, broker.settings).directories:
        # Without a start, only the logs' content has changed, and some may lack their topic ids.
        if log_dir.path in journals and broker.has_started:
            fingerprint = log_dirs.fingerprint_of(log_dir, progress)
            _write_journal(
                log_dir.path,
                REVERTED,
                attrs.evolve(journals[log_dir.path], fingerprint=fingerprint, topic_id_files={}),
            )
        if log_dir.has_metadata_log:
            shutil.rmtree(f"{log_dir.path}/{METADATA_LOG}")
        host_files.flush(log_dir.path)


def _return_strays(broker: Broker, reversal: Reversal, progress: Progress) -> None:
    """Renames strays for a second `revert` to an older release, and updates the fingerprint that `prepare` checks."""
    for before in broker.directories:
        renames = {old: new for old, new in reversal.renames.items() if os.path.dirname(old) == before.path}
        if not renames:
            continue
        journal = before.reverted
        was_unchanged = journal is not None and log_dirs.is_unchanged(before, journal.fingerprint, progress)
        for stray, name in renames.items():
            os.rename(stray, name)
        host_files.flush(before.path)
        if journal is not None and was_unchanged:
            replicas = sorted([*before.replicas, *map(os.path.basename, renames.values())])
            fingerprint = log_dirs.fingerprint_of(attrs.evolve(before, replicas=tuple(replicas)), progress)
            _write_journal(before.path, REVERTED, attrs.evolve(journal, fingerprint=fingerprint))


def _write_journal(directory: str, name: str, journal: Journal) -> None:
    host_files.replace_durably(f"{directory}/{name}", journal_bytes(journal), os.stat(f"{directory}/{META}"))


def _remove_topic_ids(reversal: Reversal, progress: Progress) -> None:
    for path, journal in reversal.journals.items():
        with progress(f"Removing topic ids in {path}", len(journal.topic_id_files)) as advance:
            for index, (name, size) in enumerate(journal.topic_id_files.items()):
                file = f"{path}/{name}/{TOPIC_ID_FILE}"
                if size == ABSENT:
                    host_files.remove(file)
                else:
                    host_files.write_file(file, bytes(size), os.stat(file))
                advance(index)
    changed = (
        f"{path}/{name}" for path, journal in reversal.journals.items() for name in journal.topic_id_files
    )
    host_files.flush_all(changed, TOPIC_ID_FILE)
