"""`repair`: undoes the damage of a broker that ran in KRaft mode before `prepare`. It checks before it writes.

That broker has set aside its replicas as strays, and created empty ones. Where it was the leader, the other brokers
have truncated their logs too. The controllers may count any of these replicas as in sync, so every short replica is
replaced by the broker's own stray or by a copy from another broker. A complete replica stays, because it may have
newer messages than its stray.

An unprepared broker is left in the same state as after a `revert` that follows a start. From there, both `prepare`
and a rollback are possible.
"""

import contextlib
import os
import pathlib
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence

import attrs

from quorate.admin.text.wording import plural
from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.host_blockers import Blocked, host_blocker, raise_if_any
from quorate.disks.kafka_disks.journal import REVERTED, Journal, journal_bytes
from quorate.disks.kafka_disks.log_dirs import METADATA_LOG, Broker, LogDir, Progress
from quorate.disks.kafka_disks.meta_properties import META
from quorate.disks.kafka_disks.segments import Unreadable
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.findings import Finding
from quorate.metadata.path_checks import exists, is_dir
from quorate.procedures.offline_migration import host_files
from quorate.procedures.offline_migration.formats import BrokerPlan, Manifest
from quorate.procedures.offline_migration.preparation import raised_start_offsets
from quorate.procedures.offline_migration.repairs import replacement
from quorate.procedures.offline_migration.repairs.damage import Log, PartitionLogs, read_partition_logs
from quorate.procedures.offline_migration.repairs.exchange import Exchange
from quorate.procedures.offline_migration.repairs.replacement import Replacement


@attrs.frozen(kw_only=True)
class RepairRequest:
    """The operator's inputs and options for a repair."""

    configs: Sequence[pathlib.Path]
    """The old server.properties of each broker on this host."""
    manifest: Manifest
    exchange: pathlib.Path | None = None
    aside: pathlib.Path | None = None
    lost: Collection[int] = ()
    sets_aside_new_messages: bool = False

    def aside_of(self, log_dir: str) -> str:
        """Returns the folder that receives the files moved out of a log directory."""
        return f"{log_dir}.before-repair" if self.aside is None else f"{self.aside}{log_dir}"


@attrs.frozen(kw_only=True)
class BrokerRepair:
    """The findings and planned replacements for one broker."""

    broker: Broker
    plan: BrokerPlan
    holdings: Sequence[PartitionLogs]
    has_run: bool
    """Whether the broker has run in KRaft mode. Otherwise its replicas are as `convert` saw them, and a short one
    is in no ISR.
    """
    replacements: Sequence[Replacement] = ()
    lacks: Sequence[str] = ()
    """The truncated replicas for which no complete log is available."""

    @property
    def needs_prepare(self) -> bool:
        return any(log_dir.journal is None for log_dir in self.broker.directories)


@attrs.frozen(kw_only=True)
class Repair:
    """The result of `repair` on this host."""

    brokers: Sequence[BrokerRepair]
    waits_for: Sequence[int]
    """The brokers, on any host, that lack a replica or have not been looked at."""


def repair_brokers(request: RepairRequest, *, dry_run: bool, progress: Progress) -> Repair:
    """Repairs the brokers on this host. Raises `Blocked`, `InvalidSettings`, `Refused` or `WrongUsage`."""
    brokers = [_read_broker(config) for config in request.configs]
    _check_request(request, brokers)
    exchange = None if request.exchange is None else Exchange(request.exchange, request.manifest)
    with contextlib.ExitStack() as locks:
        for broker in brokers:
            locks.enter_context(host_files.locked(broker, dry_run=dry_run))
        try:
            repairs = _decide(request, exchange, progress)
        except Unreadable as error:
            remedy = "put the directory back from the disk's snapshot, or copy it again"
            blocker = host_blocker(code="unreadable", path=error.path, message=error.why, remedy=remedy)
            raise Blocked(None, [blocker]) from None
        if not dry_run:
            _apply(repairs, request, exchange, progress)
    lacks: dict[int, Sequence[str]] = {}
    if exchange is not None:
        lacks |= {id: report.lacks for id, report in exchange.reports.items()}
    lacks |= {repair.broker.id: repair.lacks for repair in repairs}
    finished = {id for id, names in lacks.items() if not names}.union(request.lost)
    return Repair(
        brokers=repairs,
        waits_for=[broker.id for broker in request.manifest.brokers if broker.id not in finished],
    )


def _read_broker(config: pathlib.Path) -> Broker:
    settings = log_dirs.read_settings(config)
    log_dirs.require_old_config(config, settings)
    return log_dirs.read_broker(config, settings)


def _check_request(request: RepairRequest, brokers: Sequence[Broker]) -> None:
    named = Counter([*(broker.id for broker in brokers), *set(request.lost)])
    if twice := [id for id, count in named.items() if count > 1]:
        raise WrongUsage(f"Broker {twice[0]} is named twice.")
    others = [str(broker.id) for broker in request.manifest.brokers if broker.id not in named]
    if others and request.exchange is None:
        raise WrongUsage(
            f"The repair needs brokers {', '.join(others)} too.",
            why="they may have truncated their logs to follow an empty leader",
            remedy="name their server.properties too. If they are on other hosts, add --exchange DIRECTORY",
        )
    paths = [os.path.realpath(log_dir.path) for broker in brokers for log_dir in broker.directories]
    for folder in filter(None, (request.exchange, request.aside)):
        if any(folder.resolve().is_relative_to(path) for path in paths):
            raise WrongUsage(f"{folder} is in a log directory.", why="Kafka would not start with it")


def _decide(request: RepairRequest, exchange: Exchange | None, progress: Progress) -> list[BrokerRepair]:
    examined = [_examine(_read_broker(config), request, progress) for config in request.configs]
    local = {
        holding.name: holding.source
        for repair in examined
        for holding in repair.holdings
        if holding.source is not None
    }
    repairs = [_with_sources(repair, local, exchange) if repair.has_run else repair for repair in examined]
    for repair in repairs:
        raise_if_any(repair.broker.id, _obstacles(repair, request))
    return repairs


def _examine(broker: Broker, request: RepairRequest, progress: Progress) -> BrokerRepair:
    plan, digest = request.manifest.broker(broker.id), content_digest(request.manifest)
    if (
        plan is None
        or broker.cluster_id not in (None, request.manifest.cluster_id)
        or {log_dir.path for log_dir in plan.directories} != {log_dir.path for log_dir in broker.directories}
        or any(
            log_dir.journal is not None and log_dir.journal.manifest != digest
            for log_dir in broker.directories
        )
    ):
        blocker = host_blocker(
            code="other-manifest",
            path=str(broker.config),
            message="the manifest is not for this broker with these log directories",
            remedy="give the manifest of the last `convert`, and the file that `inspect` had",
        )
        raise Blocked(broker.id, [blocker])
    unexpected = [
        problem
        for problem in log_dirs.unexpected_directories(broker)
        if problem.code != "not-closed" and not replacement.is_own_directory(os.path.basename(problem.path))
    ]
    raise_if_any(broker.id, unexpected)
    holdings = list(read_partition_logs(broker, plan, request.manifest, progress))
    was_interrupted = any(log_dir.unknown for log_dir in broker.directories)
    has_strays = any(holding.strays for holding in holdings)
    has_run = broker.has_started or broker.reverted_from == digest or has_strays or was_interrupted
    return BrokerRepair(broker=broker, plan=plan, holdings=holdings, has_run=has_run)


def _with_sources(repair: BrokerRepair, local: Mapping[str, Log], exchange: Exchange | None) -> BrokerRepair:
    replacements, lacks = [], []
    for holding in repair.holdings:
        if holding.is_complete:
            continue
        source = holding.source or local.get(holding.name)
        if source is None and exchange is not None:
            source = exchange.source_of(holding)
        if source is None:
            lacks.append(holding.name)
        else:
            replacements.append(Replacement(holding=holding, source=source))
    return attrs.evolve(repair, replacements=replacements, lacks=lacks)


def _obstacles(repair: BrokerRepair, request: RepairRequest) -> Iterator[Finding]:
    for planned in repair.replacements:
        if planned.new_messages and not request.sets_aside_new_messages:
            yield host_blocker(
                code="new-messages",
                path=planned.path,
                message=f"clients have written {plural(planned.new_messages, 'message')} "
                "at the offsets of the old ones",
                remedy="add --set-aside-new-messages: their files are kept, but no broker serves them",
            )
    owners = Counter(stray.path for holding in repair.holdings for stray in holding.strays)
    for path in (path for path, count in owners.items() if count > 1):
        message = "Kafka has truncated its name, which now fits several topics"
        remedy = "move its topic's empty replica out of the log directory, and give this directory that name"
        yield host_blocker(code="ambiguous-stray", path=path, message=message, remedy=remedy)
    for directory in repair.broker.directories if repair.has_run else ():
        aside = pathlib.Path(request.aside_of(directory.path))
        existing = next(path for path in (aside, *aside.parents) if exists(path))
        if not is_dir(existing) or not os.access(existing, os.W_OK):
            message = "this folder for the replaced replicas cannot be written"
            yield host_blocker(
                code="owner", path=str(aside), message=message, remedy="name another with --aside"
            )


def _apply(
    repairs: Sequence[BrokerRepair], request: RepairRequest, exchange: Exchange | None, progress: Progress
) -> None:
    # A stray may be the source of another broker's copy, so it keeps its name until all copies are made.
    for repair in repairs:
        _replace(
            repair.broker,
            [planned for planned in repair.replacements if not planned.is_own_stray],
            request,
            progress,
        )
    for repair in repairs:
        _replace(
            repair.broker,
            [planned for planned in repair.replacements if planned.is_own_stray],
            request,
            progress,
        )
        _lower_start_offsets(repair.broker, request.manifest)
        if repair.has_run and not repair.lacks:
            _finish(repair, request, progress)
        if exchange is not None:
            with progress("Copying replicas for other hosts", 0):
                exchange.publish(repair.broker.id, repair.lacks, _sources_afterwards(repair))


def _replace(
    broker: Broker, replacements: Sequence[Replacement], request: RepairRequest, progress: Progress
) -> None:
    for directory in broker.directories:
        if here := [planned for planned in replacements if planned.directory == directory.path]:
            with progress(f"Replacing replicas in {directory.path}", len(here)):
                replacement.replace(directory, here, request.aside_of(directory.path))


def _sources_afterwards(repair: BrokerRepair) -> dict[str, str]:
    intact = {
        holding.name: holding.replica.path
        for holding in repair.holdings
        if holding.replica and holding.replica == holding.source
    }
    return intact | {planned.holding.name: planned.path for planned in repair.replacements}


def _lower_start_offsets(broker: Broker, manifest: Manifest) -> None:
    """Restores raised log start offsets, unless the broker ran after `prepare`: clients may then have raised them."""
    if broker.reverted_from == content_digest(manifest):
        return
    for directory in _read_broker(broker.config).directories:
        if directory.journal is not None and broker.has_started:
            continue
        if starts := raised_start_offsets(directory, manifest):
            host_files.update_checkpoint(directory, log_dirs.START_OFFSETS, starts)


def _finish(repair: BrokerRepair, request: RepairRequest, progress: Progress) -> None:
    """Completes a repair. An unprepared broker's metadata log is moved last, because it blocks `prepare` until
    then.
    """
    broker = _read_broker(repair.broker.config)
    for directory in broker.directories:
        replacement.write_topic_ids(directory, repair.holdings)
        unclosed = [
            name for name in directory.replicas if segments.has_untrimmed_index(f"{directory.path}/{name}")
        ]
        if unclosed and directory.clean_shutdown:  # they were put here by hand
            replacement.force_recovery(directory, unclosed, request.aside_of(directory.path))
        if directory.journal is None:
            _record_start(broker, directory, repair.plan, request.manifest, progress)
    for stray in (stray for holding in repair.holdings for stray in holding.strays):
        if os.path.exists(stray.path):
            replacement.mark_leaving(stray.path)
    for directory in broker.directories:
        if directory.journal is None and directory.has_metadata_log:
            replacement.mark_leaving(f"{directory.path}/{METADATA_LOG}")
        replacement.move_out_leaving(directory.path, request.aside_of(directory.path))


def _record_start(
    broker: Broker, directory: LogDir, plan: BrokerPlan, manifest: Manifest, progress: Progress
) -> None:
    meta, digest = pathlib.Path(directory.path, META), content_digest(manifest)
    earlier = directory.reverted if broker.reverted_from == digest else None
    journal = Journal(
        manifest=digest,
        fingerprint=log_dirs.fingerprint_of(directory, progress),
        kraft_config=str(log_dirs.kraft_config_path(broker.config)),
        old_meta=meta.read_bytes().decode("latin-1"),
        topic_id_files={},
        strays=next(log_dir.strays for log_dir in plan.directories if log_dir.path == directory.path),
        started=True,
        directory_id=None if earlier is None else earlier.directory_id,
        metadata_end=log_dirs.metadata_end(broker),
    )
    host_files.replace_durably(f"{directory.path}/{REVERTED}", journal_bytes(journal), meta.stat())
