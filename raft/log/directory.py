"""Formats a node's metadata directory, opens and recovers it at startup, and describes it for `quorate storage
info`.

It also deletes an observer's log after a disaster recovery has replaced the quorum's.

`storage format` writes, in this order: the bootstrap records, the 0-0 snapshot with the first voters, quorum-state, and
last meta.properties. A crash in between leaves a directory that can be formatted again. A replaced disk gets another
directory id, so a voter does not return with its old identity (KIP-853). The exception is a second format with the same
list of initial controllers, which has the old id: it looks like the first one (docs/recovery.md).
"""

import contextlib
import enum
import random
import uuid
from collections.abc import Sequence
from pathlib import Path

import attrs

from quorate.metadata.files import Files, RealFiles, failing_storage, replace_file
from quorate.metadata.ids import (
    FIRST_OFFSET,
    LOG_START,
    ZERO_UUID,
    Endpoint,
    NodeId,
    random_uuid,
)
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.control import (
    KRAFT_VERSIONS,
    KRaftVersionRecord,
    Voter,
    VotersRecord,
)
from quorate.metadata.records.declare import DataRecord
from quorate.raft.core.damage import Damage
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.errors import (
    AFTER_MOVING_AWAY,
    AlreadyFormatted,
    FormatRefused,
    HalfFormatted,
    NotFormatted,
    QuorumStateRefused,
    SnapshotRefused,
)
from quorate.raft.log.identity import (
    FORMAT,
    DirectoryLock,
    MetaProperties,
    check_identity,
    check_meta_file,
    locked_by,
    read_meta,
)
from quorate.raft.log.initial_voters import InitialVoter, own_entry
from quorate.raft.log.layout import (
    BOOTSTRAP,
    META_PROPERTIES,
    QUORUM_STATE,
    RESERVED_ID,
    STAGED_META,
    TEMPORARY_SUFFIX,
    segment_base,
    snapshot_id_of,
    snapshot_name,
)
from quorate.raft.log.quorum_state_file import QuorumStateFile, check_against_log
from quorate.raft.log.recovery import RecoveryReport, Survey, survey, write_mark
from quorate.raft.log.segments import LogConfig, SegmentedLog
from quorate.raft.log.snapshot_files import read_batches
from quorate.raft.log.snapshot_format import BadSnapshot, SnapshotChecker, SnapshotComposer


class Quorum(enum.Enum):
    """The origin of the first voters (the three flags of `storage format`)."""

    STANDALONE = "--standalone"
    INITIAL_CONTROLLERS = "--initial-controllers"
    NONE = "--no-initial-controllers"


@attrs.frozen(kw_only=True)
class FormatPlan:
    """The arguments of a format. `endpoint` is the advertised address of this node's first controller listener."""

    directory: Path
    cluster_id: str
    node_id: NodeId
    listener: str
    is_controller: bool
    quorum: Quorum
    endpoint: Endpoint | None = None
    initial: Sequence[InitialVoter] = ()
    first_records: Sequence[DataRecord] = ()
    """The records that the first leader appends to an empty log. Only a controller stores them."""
    ignore_formatted: bool = False
    format: str = FORMAT
    recovery_id: uuid.UUID | None = None
    """The recovery of the quorum that the node is to join."""
    directory_id: uuid.UUID | None = None
    """The id that a bootstrapping controller has reserved."""
    static_voters: tuple[NodeId, ...] = ()
    """The ids in controller.quorum.voters."""
    may_create_quorum: bool = False
    """Whether the first start may create a quorum of those voters (`raft.bootstrap.storage`)."""


@attrs.frozen(kw_only=True)
class Formatted:
    """The result of `storage format`; `already`: the directory was formatted for this node before."""

    meta: MetaProperties
    already: bool


def format_directory(plan: FormatPlan, rng: random.Random, files: Files | None = None) -> Formatted:
    """Formats a directory for a node's first start.

    Raises:
        AlreadyFormatted, FormatRefused, ForeignDirectory, IdentityLost, DirectoryLocked: it is unchanged.
        StorageFailed: an I/O error.
    """
    files = files or RealFiles()
    stored = _existing_meta(files, plan)
    if stored is not None:
        return _already_formatted(plan, stored)
    directory_id, voters = first_voters(plan, rng)
    meta = MetaProperties(
        cluster_id=plan.cluster_id,
        node_id=plan.node_id,
        directory_id=directory_id,
        recovery_id=plan.recovery_id,
        format=plan.format,
        static_voters=plan.static_voters,
        may_create_quorum=plan.may_create_quorum,
    )
    with failing_storage("Formatting the directory", plan.directory):
        files.make_directory(plan.directory)
        lock = DirectoryLock.take(files, plan.directory)
        try:
            stored = _existing_meta(files, plan)
            if stored is not None:  # a concurrent `storage format` was faster
                return _already_formatted(plan, stored)
            if plan.directory_id is None:  # a bootstrap must not take over an interrupted `storage format`
                _remove_markers(files, plan.directory, RESERVED_ID)
            _remove_leftovers(files, plan.directory)
            if plan.is_controller:
                bootstrap = first_snapshot(None, plan.first_records)
                replace_file(files, plan.directory / BOOTSTRAP, bootstrap)
                if voters is not None:
                    first = plan.directory / snapshot_name(LOG_START)
                    replace_file(files, first, first_snapshot(voters, ()))
            origin = None if voters is None else FIRST_OFFSET
            QuorumStateFile(files, plan.directory).write(
                attrs.evolve(ElectionState.primordial(), origin=origin)
            )
            replace_file(files, plan.directory / META_PROPERTIES, meta.encode())
        finally:
            lock.release()
    return Formatted(meta=meta, already=False)


def _existing_meta(files: Files, plan: FormatPlan) -> MetaProperties | None:
    try:
        return read_meta(files, plan.directory, plan.format)
    except NotFormatted, HalfFormatted:
        return None


def _remove_leftovers(files: Files, directory: Path) -> None:
    """Removes the files of an interrupted format: its voters may differ."""
    leftovers = (BOOTSTRAP, QUORUM_STATE, snapshot_name(LOG_START))
    for name in files.names(directory):
        if name in leftovers or name.endswith(TEMPORARY_SUFFIX):
            files.remove(directory / name)
    files.sync_directory(directory)


def _already_formatted(plan: FormatPlan, stored: MetaProperties) -> Formatted:
    where = plan.directory / META_PROPERTIES
    same = (stored.cluster_id, stored.node_id) == (plan.cluster_id, plan.node_id)
    if plan.ignore_formatted and same:
        return Formatted(meta=stored, already=True)
    raise AlreadyFormatted(
        f"This directory is already formatted, for node {stored.node_id} of cluster {stored.cluster_id}",
        where=where,
        why=f"formatting it for node {plan.node_id} of cluster {plan.cluster_id} would make its data unusable",
        remedy=f"{_how_to_keep(plan, stored)};\notherwise {_how_to_replace(plan)}",
    )


def _how_to_keep(plan: FormatPlan, stored: MetaProperties) -> str:
    """Returns advice on how to keep a formatted directory. --ignore-formatted helps only if both ids match."""
    changes = []
    if stored.cluster_id != plan.cluster_id:
        changes.append(f"give --cluster-id {stored.cluster_id}")
    if stored.node_id != plan.node_id:
        changes.append(f"set node.id to {stored.node_id}")
    if not changes:
        return (
            "nothing, if that is what you want to start (--ignore-formatted makes this command succeed then)"
        )
    if not plan.ignore_formatted:
        changes.append("add --ignore-formatted")
    return f"to keep its data, {' and '.join(changes)}"


def _how_to_replace(plan: FormatPlan) -> str:
    """Returns advice on how to begin with an empty directory, for which the same options may be unsafe."""
    advice = "name an empty directory, or move this one away"
    if plan.quorum is Quorum.NONE and not plan.may_create_quorum:
        return advice
    return f"{advice}.\n{AFTER_MOVING_AWAY}"


def first_voters(plan: FormatPlan, rng: random.Random) -> tuple[uuid.UUID, VotersRecord | None]:
    """This node's directory id, and the voters to format, if any."""
    match plan.quorum:
        case Quorum.NONE:
            return plan.directory_id or random_uuid(rng), None
        case Quorum.STANDALONE:
            if not plan.is_controller or plan.endpoint is None:
                raise _refused(plan, "only a controller can be the first voter")
            directory_id = random_uuid(rng)
            return directory_id, VotersRecord(voters=(_voter(plan.node_id, directory_id, plan.endpoint),))
        case Quorum.INITIAL_CONTROLLERS:
            if not plan.is_controller:
                raise _refused(plan, "only a controller can be one of the first voters")
            own = own_entry(plan.initial, plan.node_id, plan.endpoint)
            voters = tuple(
                _voter(voter.id, voter.directory_id, Endpoint(plan.listener, voter.host, voter.port))
                for voter in sorted(plan.initial, key=lambda voter: voter.id)
            )
            return own.directory_id, VotersRecord(voters=voters)


def _voter(node_id: NodeId, directory_id: uuid.UUID, endpoint: Endpoint) -> Voter:
    return Voter(
        voter_id=node_id,
        voter_directory_id=directory_id,
        endpoints=(endpoint,),
        kraft_version_feature=KRAFT_VERSIONS,
    )


def _refused(plan: FormatPlan, why: str) -> FormatRefused:
    return FormatRefused(
        f"{plan.quorum.value} is not valid for this node",
        where=plan.directory,
        why=why,
        remedy="format brokers, and controllers that are added later, with --no-initial-controllers",
    )


def first_snapshot(voters: VotersRecord | None, records: Sequence[DataRecord]) -> bytes:
    """The bytes of a snapshot 0-0 with the first voters, or with the cluster's first records."""
    composer = SnapshotComposer(LOG_START, wall_ms=0)
    kraft_version = None if voters is None else KRaftVersionRecord(k_raft_version=1)
    batches = [composer.header(last_contained_log_timestamp=0, kraft_version=kraft_version, voters=voters)]
    batches += composer.data(records)
    batches.append(composer.footer())
    return b"".join(batch.data for batch in batches)


# ---- opening -----------------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class OpenDirectory:
    """The state that a node reads from its directory. The lock is held until `close`."""

    meta: MetaProperties
    log: SegmentedLog
    elections: QuorumStateFile
    election: ElectionState
    bootstrap: tuple[DataRecord, ...]
    """The records that `storage format` wrote for the first leader of an empty log."""
    report: RecoveryReport
    lock: DirectoryLock
    files: Files
    path: Path

    def check_files(self) -> None:
        """Checks that a restart would find this node's state (`file_checks`).

        Raises:
            FileLost: a file was removed or replaced. StorageFailed: an I/O error.
        """
        self.log.check_files()
        check_meta_file(self.files, self.path, self.meta)
        self.elections.check_file(self.election)
        self.lock.renew(self.files, self.path)

    def close(self) -> None:
        self.log.close()
        self.lock.release()


def open_directory(
    directory: Path,
    *,
    node_id: NodeId,
    is_controller: bool,
    cluster_id: str | None = None,
    log_config: LogConfig | None = None,
    files: Files | None = None,
    form: str = FORMAT,
) -> OpenDirectory:
    """Opens, checks and recovers a formatted directory, in this order. A rejected directory is unchanged.

    Raises:
        StorageRefused: it must not be used in this state; the text has the reason and the remedy.
        StorageFailed: an I/O error.
    """
    files = files or RealFiles()
    meta = read_meta(files, directory, form)
    check_identity(meta, directory, node_id=node_id, cluster_id=cluster_id)
    lock = DirectoryLock.take(files, directory)
    try:
        log_survey = survey(files, directory, "update")
        try:
            stored_election = _election(files, log_survey, directory, is_controller=is_controller)
            bootstrap = _needed_bootstrap(files, directory, log_survey) if is_controller else ()
            _remove_markers(files, directory, RESERVED_ID, STAGED_META)
        except BaseException:
            log_survey.close()
            raise
        log, report = SegmentedLog.open(files, directory, log_config, log_survey)
        elections = QuorumStateFile(files, directory, log.reserve)
        try:
            election = stored_election or _new_election_state(elections, log)
        except BaseException:
            log.close()
            raise
    except BaseException:
        lock.release()
        raise
    return OpenDirectory(
        meta=meta,
        log=log,
        elections=elections,
        election=election,
        bootstrap=bootstrap,
        report=report,
        lock=lock,
        files=files,
        path=directory,
    )


def _remove_markers(files: Files, directory: Path, *markers: str) -> None:
    """Removes the markers of a bootstrap, and of an interrupted recovery, restore or import.

    From now on the node may vote, so its directory id must not be reserved. And its log must never be taken for the
    partial output of a command.
    """
    with failing_storage("Removing an old marker", directory):
        for marker in sorted(set(markers).intersection(files.names(directory))):
            files.sync_directory(directory)  # a crash may have left meta.properties unsynced
            files.remove(directory / marker)
            files.sync_directory(directory)


def discard_copy(directory: Path, recovery_id: uuid.UUID | None, files: Files | None = None) -> None:
    """Deletes an observer's log and snapshots, and writes the recovery id of their replacement (None: never recovered).

    The identity is written last: after a crash in between the node learns again that its log was replaced. The snapshot
    0-0 is deleted too: its voters are those of the former quorum.

    Raises:
        StorageRefused: not a metadata directory, or in use by a process. StorageFailed: an I/O error.
    """
    files = files or RealFiles()
    meta = read_meta(files, directory)
    lock = DirectoryLock.take(files, directory)
    try:
        with failing_storage("Discarding the log", directory):
            names = files.names(directory)
            # First the mark, then segments from the end: after a crash the log is only shorter, not corrupt.
            write_mark(files, directory, FIRST_OFFSET, durable=True)
            segments = [name for name in names if segment_base(name) is not None]
            snapshots = [name for name in names if snapshot_id_of(name) is not None]
            for name in (*reversed(segments), *snapshots):
                files.remove(directory / name)
                files.sync_directory(directory)
            _forget_history(QuorumStateFile(files, directory), epochs_too=recovery_id == meta.recovery_id)
            content = attrs.evolve(meta, recovery_id=recovery_id).encode()
            replace_file(files, directory / META_PROPERTIES, content)
    finally:
        lock.release()


def _forget_history(elections: QuorumStateFile, *, epochs_too: bool) -> None:
    """Removes the old history's id, origin and participants from the election state, and optionally its epoch.

    A recovery continues the epochs, but another history of the same recovery has counted them again.
    """
    with contextlib.suppress(QuorumStateRefused):
        election = elections.read()
        if epochs_too and election.history_id is not None:
            election = attrs.evolve(ElectionState.primordial(), was_voter=election.was_voter)
        elections.write(attrs.evolve(election, origin=None, history_id=None, participants=frozenset()))


def _election(files: Files, log: Survey, directory: Path, *, is_controller: bool) -> ElectionState | None:
    """Reads the election state. Returns None if it is unusable and the node may start without it.

    A controller may be a voter, and a voter needs its state. A broker never votes.
    """
    try:
        election = QuorumStateFile(files, directory).read()
        check_against_log(election, log.last_epoch, directory)
    except QuorumStateRefused:
        if is_controller:
            raise
        return None
    return election


def _new_election_state(elections: QuorumStateFile, log: SegmentedLog) -> ElectionState:
    election = ElectionState(log.summary().end.epoch)
    elections.write(election)
    return election


def _needed_bootstrap(files: Files, directory: Path, log: Survey) -> tuple[DataRecord, ...]:
    """Reads the bootstrap records. Only an empty log needs them, so with a snapshot their damage is merely reported.

    The file is not set aside, because offline tools recognize a controller's directory by it.
    """
    try:
        return read_bootstrap(files, directory)
    except SnapshotRefused as error:
        if (log.history.newest_snapshot or LOG_START).offset == 0:
            raise
        why = f"{error.why}; replace it with the copy of another controller"
        log.damage += (Damage(file_name=BOOTSTRAP, why=why, offset=FIRST_OFFSET),)
        return ()


def read_bootstrap(files: Files, directory: Path) -> tuple[DataRecord, ...]:
    """Returns the records that `storage format` wrote for the first leader of an empty log."""
    path = directory / BOOTSTRAP
    checker = SnapshotChecker(LOG_START)
    records: list[DataRecord] = []
    with failing_storage("Reading the bootstrap records", path):
        try:
            file = files.open(path, "read")
        except FileNotFoundError:
            return ()
        try:
            for _, batch in read_batches(file):
                checker.add(batch)
                records += [record for record in batch.records() if isinstance(record, DataRecord)]
            checker.finish()
        except (BadSnapshot, CorruptBatch, MalformedRecord) as problem:
            raise SnapshotRefused(
                f"{BOOTSTRAP} is damaged",
                where=path,
                why=str(problem),
                remedy="copy it from another initial controller, where it is the same; a cluster that has run before\n"
                "does not need the file: move it away",
            ) from problem
        finally:
            file.close()
    return tuple(records)


# ---- describing --------------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class DirectoryInfo:
    """The output of `storage info`."""

    meta: MetaProperties
    election: ElectionState | None
    """The election state, or None if the quorum-state file is missing or corrupt."""
    log: RecoveryReport
    kraft_version: int
    voters: VoterSet
    process: str | None
    """The process that uses it. The log is then described up to its last complete batch, without repairs."""


def describe_directory(directory: Path, files: Files | None = None, form: str = FORMAT) -> DirectoryInfo:
    """Describes a directory without changing it, also while a node is running.

    Damage that would not stop a start is only listed in the result (`RecoveryReport.refuse_damage`).

    Raises:
        StorageRefused, StorageFailed: as `open_directory`. With a running node the error may be transient.
    """
    files = files or RealFiles()
    meta = read_meta(files, directory, form)
    process = locked_by(files, directory)
    log_survey = survey(files, directory, "read")
    log_survey.close()
    _needed_bootstrap(files, directory, log_survey)
    log = log_survey.report()
    if process := process or locked_by(files, directory):
        log = attrs.evolve(log, torn=None, dropped=None, removed_parts=())
    history = VoterHistory.of(log_survey.history.summary().control)
    try:
        election: ElectionState | None = QuorumStateFile(files, directory).read()
    except QuorumStateRefused:
        election = None
    return DirectoryInfo(
        meta=meta,
        election=election,
        log=log,
        kraft_version=history.kraft_version,
        voters=history.last or pinned_voters(meta),
        process=process,
    )


def pinned_voters(meta: MetaProperties) -> VoterSet:
    """Returns the static voters that a directory has stored. Their addresses are only in the configuration."""
    return VoterSet.of(
        Voter(voter_id=id, voter_directory_id=ZERO_UUID, endpoints=(), kraft_version_feature=KRAFT_VERSIONS)
        for id in meta.static_voters
    )
