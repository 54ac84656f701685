"""Reads the usable part of a damaged directory of a Quorate node, a Kafka node or a ZooKeeper member (read-only).

A node refuses to start on any damage, because it must keep its promises to the quorum. A recovery or a backup needs
only the newest intact snapshot and the log after it:

    snapshots    damaged        intact           damaged
    log          ok  BAD  ok  ok │ ok  ok  ok  ok  ok  ok │ BAD  ok
                                 └─ replayed ─────────────┘

All other damage is listed, and costs nothing. Unreadable bytes at the end are the torn write of a crash, unless the
files prove that the node had more. In that case the log is *cut short*.
"""

import contextlib
import itertools
import pathlib
import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import Final, Protocol

import attrs

from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.log_format import Piece, UnreadableTail
from quorate.disks.metadata_logs.offline_log import DirectoryKeptChanging, LogFiles, locate, read_consistently
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import LOG_START, ZERO_UUID, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.path_checks import exists, is_dir
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.core.log_interface import SnapshotNotFound, StorageFailed
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.directory import DirectoryInfo, pinned_voters
from quorate.raft.log.errors import ForeignDirectory, MemberDirectory, StorageRefused
from quorate.raft.log.history import quorum_records
from quorate.raft.log.identity import (
    ENSEMBLE_FORMAT,
    FORMAT,
    MetaProperties,
    read_meta,
    read_swap_mark,
)
from quorate.raft.log.layout import (
    BOOTSTRAP,
    META_PROPERTIES,
    QUORUM_STATE,
    segment_base,
    snapshot_id_of,
    snapshot_name,
)
from quorate.raft.log.recovery import DroppedLog, RecoveryReport, TornTail
from quorate.raft.log.retired import RETIRED_FORMAT, RetiredDirectory, Stage

UNKNOWN_NODE: Final = NodeId(-1)
UNKNOWN_CLUSTER: Final = ""
_MAX_READS: Final = 5
_LEGIBLE_FORMAT: Final = re.compile(rb"^quorate\.format=(zookeeper-)?\d+$", re.MULTILINE)
_UNREADABLE: Final = (StorageRefused, StorageFailed, SnapshotNotFound, CorruptBatch, MalformedRecord, OSError)


class Builder(Protocol):
    """Builds an image or a tree."""

    def load_snapshot(self, id: OffsetAndEpoch, batches: Iterable[RecordBatch], /) -> object: ...

    def add(self, batch: RecordBatch, /) -> None: ...


@attrs.frozen(kw_only=True)
class Salvage:
    """The usable part of a directory. It holds no image, so that many directories fit into memory."""

    files: LogFiles
    info: DirectoryInfo
    """The directory's description, whose `log` covers only the usable part."""
    is_retired: bool = False
    """Whether a swap has moved the voter to another directory, where it may have acknowledged more."""
    has_identity: bool
    """Whether meta.properties was readable. If not, `info.meta` has `UNKNOWN_CLUSTER`, and `UNKNOWN_NODE` unless
    other files name the node.
    """
    snapshot: OffsetAndEpoch
    """The newest intact snapshot, or `LOG_START`."""
    known_epoch: Epoch
    """The highest epoch in any file, including batches that follow damage."""
    damage: tuple[str, ...]
    """One sentence for each damaged file."""
    cut_short: str | None
    """A description of the records that the node had beyond the usable log, or None if none were lost."""
    unknown_record: str | None = None
    """Describes the intact Kafka batch at which the usable log ends, because this release cannot decode it."""

    @property
    def is_member(self) -> bool:
        return self.info.meta.format == ENSEMBLE_FORMAT

    def check_complete(self) -> None:
        """Raises `StorageRefused` if the newest records are lost or cannot be decoded."""
        if self.unknown_record is not None:
            raise StorageRefused(
                "This release cannot replay the newest records of this log",
                where=self.files.path,
                why=f"the log is intact, but Kafka controllers have written an unknown record: {self.unknown_record}",
                remedy="use a later release of Quorate. To continue without the records from there on, name this\n"
                "directory in --from of `quorate storage recover`",
            )
        if self.cut_short is not None:
            raise StorageRefused(
                "The newest records of this log are lost",
                where=self.files.path,
                why="\n".join([self.cut_short, *self.damage]),
                remedy="use another node's directory, or a backup. To continue without these records, name this\n"
                "directory in --from of `quorate storage recover`",
            )

    def check_cluster(self, cluster_id: str | None) -> None:
        """Raises `Refused` if `cluster_id` is given and differs from the one in meta.properties."""
        if self.has_identity and cluster_id not in (None, self.info.meta.cluster_id):
            raise Refused(
                f"This directory does not belong to cluster {cluster_id}.",
                where=str(self.files.path),
                why=f"its {META_PROPERTIES} names cluster {self.info.meta.cluster_id}",
                remedy="leave out --cluster-id. If that file is garbled, move it away",
            )

    def built(self) -> ImageBuilder:
        """Replays the log of a controller or a broker. Raises as `replay_into`."""
        builder = ImageBuilder()
        self.replay_into(builder)
        return builder

    def replay_into(self, builder: Builder) -> None:
        """Replays the snapshot and the usable log into a builder.

        Raises `StorageRefused` if intact records contradict each other, or if a running node has removed them.
        """
        reached, end = self.snapshot.offset, self.info.log.end.offset
        try:
            if self.snapshot.offset:
                builder.load_snapshot(self.snapshot, self.files.snapshot_batches(self.snapshot))
            for batch in batches_between(self.files, self.snapshot.offset, end):
                builder.add(batch)
                reached = batch.end_offset
        except (*_UNREADABLE, InvariantViolated, ReplayError) as error:
            raise self._replay_error(reached, _reason(error)) from error
        if reached != end:
            raise self._replay_error(reached, "the log has changed while it was read")

    def _replay_error(self, offset: Offset, why: str) -> StorageRefused:
        return StorageRefused(
            f"The log cannot be replayed at offset {offset}",
            where=self.files.path,
            why=why,
            remedy="if a later release wrote it, use that release. Otherwise use another node's directory",
        )


def salvage(directory: pathlib.Path) -> Salvage:
    """Checks every file of the log, also while its node runs.

    Raises:
        StorageRefused: it is no node's directory, a later release wrote it, or nothing usable is left.
        PermissionError: this user may not read a file. That is not damage.
    """
    salvaged = read_consistently(directory, lambda: _salvage(directory))
    for _ in range(_MAX_READS):
        problems = (salvaged.damage, salvaged.cut_short)
        if salvaged.info.process is None or not any(problems):
            return salvaged
        # A running node deletes and truncates files, so only damage that shows twice is real.
        salvaged = read_consistently(directory, lambda: _salvage(directory))
        if (salvaged.damage, salvaged.cut_short) == problems:
            return salvaged
    raise DirectoryKeptChanging(directory)


def batches_between(files: LogFiles, start: Offset, end: Offset) -> Iterator[RecordBatch]:
    """The batches from the one that holds `start` up to `end`, whatever damage lies before them."""
    bases = [segment_base(path.name) or 0 for path in files.segments]
    first = max(bisect_right(bases, start) - 1, 0)
    next_offset = start
    for piece in _surviving_pieces(files, files.segments[first:]):
        if next_offset >= end:
            return
        if isinstance(piece, Piece) and piece.batch.base_offset <= next_offset < piece.batch.end_offset:
            next_offset = piece.batch.end_offset
            yield piece.batch


def _salvage(directory: pathlib.Path) -> Salvage:
    format, path = locate(directory)
    # The bound is read first, so that a running node cannot flush more than the listed files have.
    flushed_to = format.flushed_to(path) if is_dir(path) else LOG_START.offset
    files = _list_files(directory)
    process = format.running_on(path)
    damage: dict[str, str] = {}
    meta = _read_identity(files, damage)
    intact = _intact_snapshots(files, damage)
    snapshot = next(reversed(intact), LOG_START)
    walk = _LogScan(files, snapshot, intact.get(snapshot, VoterHistory()), flushed_to, damage)
    walk.read_log()
    election, static_voters = format.read_election(path)
    is_retired = meta is not None and META_PROPERTIES in damage
    if election is None and not is_retired:
        damage[QUORUM_STATE] = "it is missing or unreadable"
    if meta is not None and meta.static_voters:
        static_voters = pinned_voters(meta)
    voters = walk.history.last or static_voters
    log = walk.report(tuple(intact))
    salvaged = Salvage(
        files=files,
        info=DirectoryInfo(
            meta=meta or _inferred_identity(files, snapshot, voters),
            election=election,
            log=log if process is None else attrs.evolve(log, torn=None, dropped=None),
            kraft_version=walk.history.kraft_version,
            voters=voters,
            process=process,
        ),
        has_identity=meta is not None,
        is_retired=is_retired,
        snapshot=snapshot,
        known_epoch=max(walk.known_epoch, election.epoch if election else Epoch(0)),
        damage=tuple(
            f"it is retired: {why}" if is_retired and name == META_PROPERTIES else f"{name} is damaged: {why}"
            for name, why in damage.items()
        ),
        cut_short=walk.cut_short(),
        unknown_record=walk.unknown_record,
    )
    if salvaged.cut_short is not None and not log.end.offset:
        raise StorageRefused(
            "Neither a snapshot nor the beginning of the log is intact",
            where=path,
            why="\n".join([salvaged.cut_short, *salvaged.damage]),
            remedy="use another node's directory, or restore a backup (`quorate storage restore`)",
        )
    return salvaged


def _list_files(directory: pathlib.Path) -> LogFiles:
    """Lists the log files. Unlike `LogFiles.at`, it accepts the directory of a node that has never started."""
    format, path = locate(directory)
    names = RealFiles().names(path) if is_dir(path) else []
    return LogFiles(
        path=path,
        format=format,
        segments=tuple(path / name for name in names if segment_base(name) is not None),
        snapshots=tuple(id for name in names if (id := snapshot_id_of(name)) is not None),
    )


def _reason(error: Exception) -> str:
    """Returns why a file is unreadable. A `PermissionError` is raised again, because the file itself may be intact."""
    for cause in (error, error.__cause__):
        if isinstance(cause, PermissionError):
            raise cause
    return (error.why or error.what) if isinstance(error, StorageRefused) else str(error)


# ---- the identity ------------------------------------------------------------------------------------


def _read_identity(files: LogFiles, damage: dict[str, str]) -> MetaProperties | None:
    try:
        try:
            return files.format.read_identity(files.path)
        except MemberDirectory:
            return read_meta(RealFiles(), files.path, ENSEMBLE_FORMAT)
    except _UNREADABLE as error:
        path = (kraft_log.node_directory(files.path) if files.is_kafka else files.path) / META_PROPERTIES
        if not files.segments and not files.snapshots:
            raise
        if isinstance(error, RetiredDirectory):
            mark = read_swap_mark(path.parent)
            if mark is None or mark.stage is not Stage.RETIRED:
                raise
            damage[META_PROPERTIES] = _reason(error)  # an old log is still better than none
            return attrs.evolve(read_meta(RealFiles(), path.parent, RETIRED_FORMAT), format=FORMAT)
        if isinstance(error, ForeignDirectory):
            if _LEGIBLE_FORMAT.search(path.read_bytes()):
                raise  # a later release wrote the directory
            damage[META_PROPERTIES] = "it does not name the format of the log"
        else:
            damage[META_PROPERTIES] = _reason(error) if exists(path) else "it is missing"
        return None


def _inferred_identity(files: LogFiles, snapshot: OffsetAndEpoch, voters: VoterSet) -> MetaProperties:
    """Infers a node's identity without meta.properties, from myid or a single voter. The cluster id stays unknown."""
    is_member = _has_znodes(files, snapshot)
    is_controller = not files.is_kafka and exists(files.path / BOOTSTRAP)
    node_id = UNKNOWN_NODE
    if len(voters) == 1 and (is_member or is_controller):
        node_id = voters.ids[0]
    if is_member:
        node_id = read_myid(files.path, otherwise=node_id)
    is_only_voter = voters.ids == (node_id,)
    return MetaProperties(
        cluster_id=UNKNOWN_CLUSTER,
        node_id=node_id,
        directory_id=voters.voters[node_id].voter_directory_id if is_only_voter else ZERO_UUID,
        format=ENSEMBLE_FORMAT if is_member else FORMAT,
    )


def cluster_unknown(directory: pathlib.Path) -> Refused:
    return Refused(
        "The cluster id of this log is unknown.",
        where=str(directory),
        why=f"its {META_PROPERTIES} is missing or damaged, and brokers accept only their own cluster",
        remedy=f"add --cluster-id, with the cluster.id from the {META_PROPERTIES} of any broker",
    )


def read_myid(directory: pathlib.Path, otherwise: NodeId) -> NodeId:
    with contextlib.suppress(FileNotFoundError, ValueError):
        member_id = int((directory / "myid").read_bytes())
        if 0 <= member_id < 2**31:
            return NodeId(member_id)
    return otherwise


def _has_znodes(files: LogFiles, snapshot: OffsetAndEpoch) -> bool:
    in_snapshot = (
        files.format.snapshot_pieces(files.path / snapshot_name(snapshot)) if snapshot.offset else ()
    )
    for piece in itertools.chain(in_snapshot, _surviving_pieces(files, files.segments)):
        if isinstance(piece, Piece) and not piece.batch.is_control:
            with contextlib.suppress(MalformedRecord):
                return not piece.batch.wraps_kafka_batch and isinstance(
                    piece.batch.records()[0], OpaqueRecord
                )
    return False


# ---- snapshots and segments --------------------------------------------------------------------------


def _intact_snapshots(files: LogFiles, damage: dict[str, str]) -> dict[OffsetAndEpoch, VoterHistory]:
    """The voters in each intact snapshot, oldest first."""
    intact = {}
    for id in files.snapshots:
        try:
            control = [batch for batch in files.snapshot_batches(id) if batch.is_control]
            intact[id] = VoterHistory.of(record for batch in control for record in quorum_records(batch))
        except _UNREADABLE as error:
            damage[snapshot_name(id)] = _reason(error)
    return intact


def _surviving_pieces(files: LogFiles, segments: Iterable[pathlib.Path]) -> Iterator[Piece | UnreadableTail]:
    for path in segments:
        try:
            yield from files.format.surviving_pieces(path)
        except OSError as error:
            yield UnreadableTail(path, 0, _reason(error))


class _LogScan:
    """Scans all segments once, to find the batches that continue a snapshot and to record any damage."""

    def __init__(
        self,
        files: LogFiles,
        snapshot: OffsetAndEpoch,
        history: VoterHistory,
        flushed_to: Offset,
        damage: dict[str, str],
    ) -> None:
        self._files = files
        self._snapshot = snapshot
        self._damage = damage
        self._flushed_to = flushed_to
        self.history = history
        self.unknown_record: str | None = None
        self.known_epoch = max(id.epoch for id in (LOG_START, *files.snapshots))
        self._start = snapshot.offset
        """The log has no gap from here to `_end`."""
        self._end = snapshot
        self._batches = 0
        self._previous: RecordBatch | None = None
        self._run_start = LOG_START.offset
        """The log has no gap from here to `_previous`."""
        self._is_replaced = False
        """The node crashed after it had fetched the snapshot, and before it removed its own, diverging log."""
        self._breaks: dict[pathlib.Path, UnreadableTail] = {}
        """The first unreadable place of each segment, since the last usable batch."""

    def read_log(self) -> None:
        for piece in _surviving_pieces(self._files, self._files.segments):
            if isinstance(piece, UnreadableTail):
                self._breaks.setdefault(piece.path, piece)
            else:
                self._add_piece(piece)
        if self.cut_short() is not None or not self._has_reached_snapshot():
            self._note_breaks_as_damage()

    def _has_reached_snapshot(self) -> bool:
        if self._previous is not None:
            return self._previous.end_offset >= self._snapshot.offset
        return all(segment_base(path.name) == self._snapshot.offset for path in self._breaks)

    def _add_piece(self, piece: Piece) -> None:
        batch, previous = piece.batch, self._previous
        self._previous = batch
        if previous is None or previous.end_offset != batch.base_offset:
            self._run_start = batch.base_offset
            if previous is not None and not self._breaks:
                self._break_at(piece, f"offset {batch.base_offset} follows offset {previous.end_offset - 1}")
        if batch.base_offset < self._snapshot.offset:
            self._add_batch_before_snapshot(batch)
            return
        if self._has_reliable_epoch(batch):
            self.known_epoch = max(self.known_epoch, batch.epoch)
        if self._is_replaced:
            return
        why = self._why_misplaced(batch) or self._decode(batch)
        if why is not None:
            if not self._breaks:
                self._break_at(piece, why)
            return
        self._note_breaks_as_damage()
        self._end = batch.end
        self._batches += 1
        for offset, record in quorum_records(batch) if batch.is_control else ():
            self.history = self.history.with_record(offset, record)

    def _add_batch_before_snapshot(self, batch: RecordBatch) -> None:
        self._note_breaks_as_damage()
        self._batches += 1
        if batch.end == self._snapshot:
            self._start = self._run_start
        elif batch.end_offset >= self._snapshot.offset and not self._files.is_kafka:
            self._is_replaced = True

    def _has_reliable_epoch(self, batch: RecordBatch) -> bool:
        """Returns whether a batch's epoch can be trusted.

        Kafka's checksum omits the epoch, but a real new epoch begins with a control batch.
        """
        return batch.is_control or not self._files.is_kafka

    def _why_misplaced(self, batch: RecordBatch) -> str | None:
        end = self._end
        if batch.base_offset != end.offset:
            return f"offset {batch.base_offset} is where offset {end.offset} was expected"
        if batch.epoch < end.epoch or (batch.epoch > end.epoch and not self._has_reliable_epoch(batch)):
            return f"a batch of epoch {batch.epoch} follows epoch {end.epoch} without an election"
        return None

    def _decode(self, batch: RecordBatch) -> str | None:
        """Returns why the records cannot be decoded, and notes that the log is then cut short."""
        try:
            batch.records()
        except MalformedRecord as error:
            self._flushed_to = max(self._flushed_to, batch.end_offset)  # it is whole, so it is no torn write
            if batch.wraps_kafka_batch:
                self.unknown_record = str(error)
            return f"the batch is intact, but a later release may have written it: {error}"
        return None

    def _break_at(self, piece: Piece, why: str) -> None:
        self._breaks[piece.path] = UnreadableTail(piece.path, piece.position, why)

    def _note_breaks_as_damage(self) -> None:
        for tail in self._breaks.values():
            self._damage.setdefault(tail.path.name, f"byte {tail.position}: {tail.why}")
        self._breaks.clear()

    def cut_short(self) -> str | None:
        """Describes the records that the node had beyond the usable log, or returns None if none are known."""
        end, last = self._end, self._previous
        ends = f"the usable log ends at offset {end.offset}"
        for id in reversed(self._files.snapshots):
            if id.offset > end.offset or id.epoch > end.epoch:
                return f"{ends}, but the node had snapshot {id}"
        known_end = self._flushed_to
        if self._files.is_kafka and last is not None and last.epoch >= self._snapshot.epoch:
            known_end = max(
                known_end, last.end_offset
            )  # Kafka does not record its flushes, so any intact batch counts
        if known_end > end.offset and not self._is_replaced:
            return f"{ends}, but the node had the records up to offset {known_end}"
        return None

    def report(self, snapshots: tuple[OffsetAndEpoch, ...]) -> RecoveryReport:
        flushed_to = min(self._flushed_to, self._end.offset)
        torn = dropped = None
        if (first := next(iter(self._breaks.values()), None)) is not None:
            torn = TornTail(
                name=first.path.name,
                position=first.position,
                offset=self._end.offset,
                reason=first.why,
                flushed_to=flushed_to,
                removed=(),
            )
        if self._is_replaced and self._previous is not None:
            dropped = DroppedLog(start=self._run_start, end=self._previous.end, snapshot=self._snapshot)
        return RecoveryReport(
            start=self._start,
            end=self._end,
            flushed_to=flushed_to,
            segments=len(self._files.segments),
            batches=self._batches,
            snapshots=snapshots,
            torn=torn,
            dropped=dropped,
            removed_parts=(),
        )
