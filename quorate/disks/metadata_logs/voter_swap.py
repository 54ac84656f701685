"""`quorate storage take-over` and `hand-back`: convert the directory of one stopped voter between Kafka and Quorate.

The newest snapshot, the later batches, the epoch, the leader, the vote and the directory id are kept. Nothing is
appended, and an open transaction stays open. So the other voters see only a restart. `swap_steps` orders the writes.
"""

import contextlib
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from quorate.controller.config import ControllerConfig
from quorate.disks.metadata_logs import kraft_export, kraft_import, kraft_log, quorate_log
from quorate.disks.metadata_logs.kraft_directory import KraftPlan, write_kraft_files
from quorate.disks.metadata_logs.offline_log import LogFiles, read_consistently
from quorate.disks.metadata_logs.swap_steps import Swap, locked
from quorate.disks.metadata_logs.voter_replay import Replayed, ReplayFailure, replay, replay_until_failure
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, failing_storage
from quorate.metadata.ids import LOG_START, ZERO_UUID, OffsetAndEpoch, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.path_checks import exists, is_dir
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION, METADATA_VERSION
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.errors import IdentityMismatch, StorageRefused
from quorate.raft.log.identity import (
    FORMAT,
    MetaProperties,
    check_identity,
    is_kafka_directory,
    read_meta,
    read_swap_mark,
)
from quorate.raft.log.layout import LOCK, QUORUM_STATE, SUCCESSOR
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.retired import HAND_BACK, RETIRED_FORMAT, TAKE_OVER, RetiredDirectory, SwapMark
from quorate.raft.log.snapshot_files import FileSnapshotWriter
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.kafka_controllers.snapshots import SnapshotFromKafka

_FILES: Final = RealFiles()
_MIB: Final = 2**20
_SMALL_FILES_BYTES: Final = _MIB
"""An allowance for the files beside the snapshot and the log."""
_CATCH_UP: Final = "start the controller, wait until it follows the leader as a voter, and stop it again"


@attrs.frozen(kw_only=True)
class RaftState:
    """What a swap preserves besides the records."""

    snapshot_id: OffsetAndEpoch
    end: OffsetAndEpoch
    voters: VoterSet
    """Empty in a static quorum."""
    election: ElectionState


@attrs.frozen(kw_only=True)
class StoppedVoter:
    """The contents of the source directory."""

    meta: MetaProperties
    files: LogFiles
    state: RaftState
    image: MetadataImage
    highest_levels: Mapping[str, int]
    """The highest level of each feature that a replay of the copy passes through."""
    replay_failure: ReplayFailure | None = None
    """Set if `image` lacks the newest batches, which only a hand-back tolerates."""

    @property
    def is_static(self) -> bool:
        return len(self.state.voters) == 0


@attrs.frozen(kw_only=True)
class Swapped:
    """The result of a swap."""

    meta: MetaProperties
    state: RaftState | None
    """None if an earlier run has made the copy."""
    was_finished: bool = False
    warnings: Sequence[str] = ()


def swap_voter(swap: Swap, check: Callable[[StoppedVoter], None], *, dry_run: bool) -> Swapped:
    """Runs or finishes a swap. `check` may refuse it before anything has changed. A dry run takes no lock."""
    with _explaining_failures(swap):
        source_identity(swap)  # no lock file is created in a wrong directory
        with swap.keeping_owners(), contextlib.nullcontext() if dry_run else locked(swap.source):
            meta = source_identity(swap)
            if (mark := swap.decided()) is not None:
                return _finish(swap, meta, mark, dry_run=dry_run)
            swap.check_target(meta)
            read = partial(_read_voter, swap, meta)
            voter = read_consistently(swap.source, read) if dry_run else read()
            check(voter)
            if dry_run:
                if swap.command == HAND_BACK:
                    _check_space_for_kafka(swap)
                return Swapped(meta=voter.meta, state=voter.state)
            owner = swap.owner()
            swap.move(voter.meta, voter.state.end.offset, partial(_copy, voter, swap.target))
            return Swapped(meta=voter.meta, state=voter.state, warnings=swap.owner_warnings(owner))


@contextlib.contextmanager
def _explaining_failures(swap: Swap) -> Iterator[None]:
    """Explains an undecodable record, and replaces the advice for I/O errors, which is written for a running node."""
    try:
        yield
    except MalformedRecord as error:
        raise Refused(
            "The log cannot be converted.",
            where=str(swap.source),
            why=f"this release cannot decode one of its records: {error}",
            remedy="run the command with the release that wrote it. Otherwise replace the voter like a lost disk "
            "(docs/recovery.md); this directory is unchanged",
        ) from error
    except (OSError, StorageFailed) as error:
        cause = error if isinstance(error, OSError) else error.__cause__
        if not isinstance(cause, OSError):
            raise
        raise StorageFailed(
            f"The {swap.command} failed: {cause.strerror or cause}",
            where=str(cause.filename or swap.target),
            why="it must read and write both directories, and needs space for the newest snapshot and the later log",
            remedy="fix that, and repeat the command as the directories' owner or as root; no data is lost",
        ) from error


def _finish(swap: Swap, meta: MetaProperties, mark: SwapMark, *, dry_run: bool) -> Swapped:
    """Commits the copy of an earlier run, or confirms that it was committed."""
    if swap.awaits_commit(mark):
        if dry_run:
            return Swapped(meta=meta, state=None)
        with locked(swap.target):
            swap.commit(meta, mark)
        return Swapped(meta=meta, state=None, warnings=swap.owner_warnings(swap.owner()))
    with contextlib.suppress(StorageRefused, Refused):
        successor = _identity(swap.target, is_kafka=swap.command != TAKE_OVER)
        if successor.directory_id == meta.directory_id and not is_dir(swap.target / LOCK):
            _FILES.sync_directory(swap.target)
            return Swapped(meta=meta, state=None, was_finished=True)
    raise RetiredDirectory(swap.source, mark)


# --- reading


def source_identity(swap: Swap) -> MetaProperties:
    """Reads the source's meta.properties, even if an earlier run has retired it."""
    if read_swap_mark(swap.source) is not None:
        return attrs.evolve(read_meta(_FILES, swap.source, RETIRED_FORMAT), format=FORMAT)
    return _identity(swap.source, is_kafka=swap.command == TAKE_OVER)


def _identity(directory: Path, *, is_kafka: bool) -> MetaProperties:
    has_kafka_identity = is_kafka_directory(directory)
    if has_kafka_identity is None:
        why = "it has no meta.properties" if is_dir(directory) else "there is no such directory"
    elif has_kafka_identity != is_kafka:
        if is_kafka:
            read_meta(_FILES, directory)  # reports a damaged file
        why = f"it belongs to {'Quorate' if is_kafka else 'Apache Kafka'} already"
    elif not is_kafka:
        return read_meta(_FILES, directory)
    elif not is_dir(directory / kraft_log.PARTITION):
        why = f"it has no {kraft_log.PARTITION}"
    elif (meta := kraft_log.read_identity(directory)).directory_id == ZERO_UUID:
        why = "it has no directory.id, so Kafka 3.9 or newer has never run on it"
    else:
        kraft_import.check_cluster_id(directory, meta.cluster_id)
        return meta
    raise Refused(
        f"This is not the metadata directory of a {'Kafka' if is_kafka else 'Quorate'} controller.",
        where=str(directory),
        why=why,
        remedy="name that controller's metadata.log.dir, or the first of its log.dirs if that is not set",
    )


def _read_state(directory: Path, *, is_kafka: bool) -> RaftState:
    """Checks every batch, and returns the state that a restart would find: without a torn tail."""
    election: ElectionState | None
    if is_kafka:
        directory /= kraft_log.PARTITION
        log, history = kraft_log.check_log(directory)
        election, _ = kraft_log.read_election(directory)
    else:
        log, history = quorate_log.check_log(directory)
        election = QuorumStateFile(_FILES, directory).read()
    if election is None or election.epoch < log.end.epoch:
        raise Refused(
            "The last vote of this controller is unknown.",
            where=str(directory / QUORUM_STATE),
            why="the file is missing, damaged or older than the log, so the voter could vote twice in one epoch",
            remedy=_CATCH_UP,
        )
    snapshot_id = log.snapshots[-1] if log.snapshots else LOG_START
    return RaftState(snapshot_id=snapshot_id, end=log.end, voters=history.last, election=election)


def _read_voter(swap: Swap, meta: MetaProperties) -> StoppedVoter:
    state = _read_state(swap.source, is_kafka=swap.command == TAKE_OVER)
    if state.end.offset == 0 or state.election.has_lost_log:
        raise Refused("This controller has not caught up yet.", where=str(swap.source), remedy=_CATCH_UP)
    files = LogFiles.at(swap.source)
    replayed = _replay(files, state)
    is_static = len(state.voters) == 0
    if files.is_kafka:
        # The list outlives an upgrade of kraft.version, and applies again if that upgrade is truncated.
        ids = kraft_log.read_election(files.path)[1].ids
        meta = attrs.evolve(meta, static_voters=ids, kafka_level=_kafka_level(replayed.image, meta))
    if is_static:
        is_voter = meta.node_id in meta.static_voters or state.election.was_voter
    else:
        is_voter = state.voters.contains(ReplicaKey(meta.node_id, meta.directory_id))
    if not is_voter or exists(swap.source / SUCCESSOR):
        raise Refused(
            f"This directory of node {meta.node_id} is not that of a voter.",
            where=str(swap.source),
            why="it belongs to a broker, a standby or a replaced controller",
            remedy="name a voter's directory; `quorate quorum status` lists the voters",
        )
    return StoppedVoter(
        meta=meta,
        files=files,
        state=state,
        image=replayed.image,
        highest_levels=replayed.highest_levels,
        replay_failure=replayed.failure,
    )


def _kafka_level(image: MetadataImage, meta: MetaProperties) -> int | None:
    registration = image.cluster.registered_controllers.get(meta.node_id)
    if registration is None or registration.is_quorate or METADATA_VERSION not in registration.features:
        return image.features.metadata_version
    return registration.features[METADATA_VERSION].max_supported_version


def replaced_kafka_level(swap: Swap, voter: StoppedVoter) -> int:
    """Returns the newest metadata.version of the Kafka release that was taken over, or else that of Kafka 3.9."""
    level = voter.meta.kafka_level
    if level is None and read_swap_mark(swap.target) is not None:  # the Quorate voter has had a new disk
        level = read_meta(_FILES, swap.target, RETIRED_FORMAT).kafka_level
    return level or DEFAULT_METADATA_VERSION


def _log_batches(files: LogFiles, state: RaftState) -> Iterator[RecordBatch]:
    """Yields the batches after the snapshot, as a Quorate log stores them."""
    batches = itertools.takewhile(
        lambda batch: batch.end_offset <= state.end.offset, files.batches(state.snapshot_id.offset)
    )
    return map(RecordBatch.wrap, batches) if files.is_kafka else batches


def _replay(files: LogFiles, state: RaftState) -> Replayed:
    """Replays the log. A take-over needs all of it, whereas a hand-back tolerates a batch that fails."""
    if not files.is_kafka:
        return replay_until_failure(files, state.snapshot_id, partial(_log_batches, files, state))
    try:
        return replay(files, state.snapshot_id, _log_batches(files, state))
    except (ReplayError, MalformedRecord) as error:
        raise kraft_import.unreadable(files.path, error) from error


def check_config(voter: StoppedVoter, config: ControllerConfig) -> None:
    """Checks that the Quorate controller is configured with the static voters that Kafka had."""
    stored, configured = sorted(voter.meta.static_voters), sorted(entry.id for entry in config.static_voters)
    if voter.is_static and stored != configured:
        raise Refused(
            "controller.quorum.voters lists other voters than the Kafka controller had.",
            where=config.source.raw.file,
            why=f"its {QUORUM_STATE} has {stored}, and the configuration has {configured}",
            remedy="copy controller.quorum.voters from the Kafka controller's configuration",
        )


def check_source_ids(swap: Swap, config: ControllerConfig) -> None:
    with _explaining_failures(swap):
        meta = source_identity(swap)
    try:
        check_identity(meta, swap.source, node_id=config.node_id, cluster_id=config.cluster_id)
    except IdentityMismatch as error:
        error.remedy = "name the Kafka directory and the --config of the same controller"
        raise


def _check_space_for_kafka(swap: Swap) -> None:
    """Refuses a target with too little space for the copy. Only a dry run needs this: a real copy would simply fail."""
    needed = read_consistently(swap.source, partial(_size_in_kafka_format, swap.source)) + _SMALL_FILES_BYTES
    free = _FILES.free_bytes(next(path for path in (swap.target, *swap.target.parents) if exists(path)))
    if free < needed and not swap.has_partial_copy():  # its space would count as used
        raise Refused(
            "There is not enough space for the copy of the log.",
            where=str(swap.target),
            why=f"it needs {-(-needed // _MIB)} MiB, and {free // _MIB} MiB are free",
            remedy="free some space, or give --into a new directory on another volume",
        )


def _size_in_kafka_format(directory: Path) -> int:
    """Converts the newest snapshot and the later log, and returns their size in bytes."""
    state, files = _read_state(directory, is_kafka=False), LogFiles.at(directory)
    size = sum(len(in_kafka_format(batch)) for batch in _log_batches(files, state))
    if state.snapshot_id.offset > 0:
        size += sum(map(len, snapshot_in_kafka_format(files.snapshot_batches(state.snapshot_id))))
    return size


# --- writing


def _copy(voter: StoppedVoter, target: Path) -> bytes:
    """Writes the target and reads it back. Returns its meta.properties."""
    election = voter.state.election
    if voter.is_static and election.voted is not None:  # Kafka stores no directory id with such a vote
        election = attrs.evolve(election, voted=ReplicaKey(election.voted.id))
    write = _write_for_quorate if voter.files.is_kafka else _write_for_kafka
    identity = write(voter, election, target)
    expected, actual = (
        attrs.evolve(voter.state, election=election),
        _read_state(target, is_kafka=not voter.files.is_kafka),
    )
    if actual != expected:
        raise Refused(
            "The written directory differs from its source.",
            where=str(target),
            why=f"it has {actual}, and the source has {expected}",
            remedy="keep using the source, and please report this",
        )
    return identity


def _write_for_quorate(voter: StoppedVoter, election: ElectionState, target: Path) -> bytes:
    snapshot_id = voter.state.snapshot_id
    if snapshot_id.offset > 0:
        writer = FileSnapshotWriter(_FILES, target, snapshot_id, lambda _snapshot: None, failing_storage)
        converter = SnapshotFromKafka(snapshot_id)
        for batch in voter.files.snapshot_batches(snapshot_id):
            writer.append(converter.convert_batch(batch))
        writer.finish()
    kraft_import.write_log(target, voter.image, _log_batches(voter.files, voter.state))
    QuorumStateFile(_FILES, target).write(attrs.evolve(election, was_voter=True))
    return voter.meta.encode()


def _write_for_kafka(voter: StoppedVoter, election: ElectionState, target: Path) -> bytes:
    snapshot_id, snapshot = voter.state.snapshot_id, None
    if snapshot_id.offset > 0:
        snapshot = snapshot_id, snapshot_in_kafka_format(voter.files.snapshot_batches(snapshot_id))
    return write_kraft_files(
        KraftPlan(
            directory=target,
            cluster_id=voter.meta.cluster_id,
            node_id=voter.meta.node_id,
            directory_id=voter.meta.directory_id,
            bootstrap=kraft_export.bootstrap_checkpoint(
                max(voter.image.features.metadata_version, DEFAULT_METADATA_VERSION)
            ),
            snapshot=snapshot,
            log_start=snapshot_id.offset,
            log=map(in_kafka_format, _log_batches(voter.files, voter.state)),
            epochs=kraft_export.epoch_start_offsets(_log_batches(voter.files, voter.state)),
            epoch=election.epoch,
            leader_id=election.leader_id,
            voted=election.voted,
            static_voters=voter.meta.static_voters if voter.is_static else None,
        )
    )
