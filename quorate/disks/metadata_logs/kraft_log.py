"""Reads and checks the metadata log of an Apache Kafka controller or broker: its segments, snapshots,
meta.properties, quorum-state and lock. It implements `LogFormat`, and `kraft_directory` lists the files.

Kafka does not record how far its log was flushed. Unreadable bytes therefore count as a torn tail only if no intact
batch follows them.
"""

import json
import os
import re
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, Final

from quorate.disks.kafka_disks.meta_properties import node_id_key, salvage_meta_values
from quorate.disks.metadata_logs.log_format import Piece, UnreadableTail
from quorate.metadata import system
from quorate.metadata.ids import (
    LOG_START,
    METADATA_TOPIC,
    ZERO_UUID,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
    ReplicaKey,
    uuid_from_text,
)
from quorate.metadata.path_checks import exists, is_dir
from quorate.metadata.records import Voter, kafka_format
from quorate.metadata.records.batch import MAX_BATCH_BYTES, CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.control import KRAFT_VERSIONS
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.history import quorum_records
from quorate.raft.log.identity import MetaProperties, read_swap_mark, refuse_retired
from quorate.raft.log.layout import (
    LOCK,
    META_PROPERTIES,
    QUORUM_STATE,
    segment_base,
    snapshot_id_of,
    snapshot_name,
)
from quorate.raft.log.recovery import RecoveryReport, TornTail
from quorate.server.config.settings import InvalidSettings

PARTITION: Final = f"{METADATA_TOPIC}-0"

_QUORATE_FORMAT_KEY: Final = re.compile(r"^[ \t]*quorate\.format[ \t]*=", re.MULTILINE)
_META_CHARACTERS: Final = 64 * 1024


class KraftDamaged(StorageRefused):
    """A file of Kafka's metadata log is damaged."""

    def __init__(self, where: Path, why: str, tail: UnreadableTail | None = None) -> None:
        self.tail = tail
        """The unreadable bytes in a segment, if intact batches follow them."""
        super().__init__(
            "This metadata log of Apache Kafka is damaged",
            where=where,
            why=why,
            remedy="copy the directory before its node starts again: Kafka may truncate the log at the damage.\n"
            "Read another controller's directory: every voter has the whole log",
        )


def log_directory(path: Path) -> Path:
    """The metadata partition, if the path is one of Kafka's log directories; otherwise the path."""
    partition_dir = path / PARTITION
    return partition_dir if is_dir(partition_dir) and not is_quorate_directory(path) else path


def is_quorate_directory(directory: Path) -> bool:
    """Returns whether meta.properties has `quorate.format`. It searches the text, so that a damaged file works too."""
    if is_dir(directory / PARTITION) and read_swap_mark(directory) is not None:
        return False
    try:
        with (directory / META_PROPERTIES).open(encoding="utf-8-sig", errors="replace") as file:
            return _QUORATE_FORMAT_KEY.search(file.read(_META_CHARACTERS)) is not None
    except FileNotFoundError:
        return False


def recognizes(path: Path) -> bool:
    """Whether Kafka wrote this file, or the files of this directory. They may be copies under another name."""
    if not is_dir(path):
        return _begins_with_batch(path) or path.absolute().parent.name == PARTITION
    if is_quorate_directory(path):
        return False
    files = (file for file in path.iterdir() if file.suffix in (".log", ".checkpoint"))
    return path.absolute().name == PARTITION or any(map(_begins_with_batch, files))


def _begins_with_batch(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return kafka_format.is_header(file.read(kafka_format.HEADER_BYTES))
    except FileNotFoundError, IsADirectoryError, NotADirectoryError:
        return False


# --- batches


def segment_pieces(path: Path, position: int = 0) -> Iterator[Piece | UnreadableTail]:
    """Yields a segment's batches. Raises `KraftDamaged` if intact batches follow unreadable bytes."""
    with path.open("rb") as file:
        size = os.fstat(file.fileno()).st_size  # what a running node appends later is not read
        for piece in _pieces(path, file, position, size):
            if isinstance(piece, UnreadableTail):
                if _next_batch(file, piece.position, size) is not None:
                    raise KraftDamaged(
                        path, f"byte {piece.position}: {piece.why}; intact batches follow", piece
                    )
                if running_on(path.parent) and path in _segments(path.parent)[-1:]:
                    return  # the node is writing this batch
            yield piece


def surviving_pieces(path: Path) -> Iterator[Piece | UnreadableTail]:
    """Yields a segment's intact batches and its unreadable parts, and continues after damage.

    Kafka's checksum omits the offset, so a batch that does not follow its predecessor counts as unreadable.
    """
    expected: int | None = segment_base(path.name)
    for piece in _pieces_around_damage(path):
        if isinstance(piece, UnreadableTail):
            expected = None
            yield piece
        elif expected is None or piece.batch.base_offset == expected:
            expected = piece.batch.end_offset
            yield piece
        else:
            why = f"offset {piece.batch.base_offset} is where offset {expected} was expected"
            expected = None
            yield UnreadableTail(path, piece.position, why)


def _pieces_around_damage(path: Path) -> Iterator[Piece | UnreadableTail]:
    with path.open("rb") as file:
        size = os.fstat(file.fileno()).st_size
        position: int | None = 0
        while position is not None:
            last = None
            for last in _pieces(path, file, position, size):
                yield last
            position = (
                _next_batch(file, last.position + 1, size) if isinstance(last, UnreadableTail) else None
            )


def flushed_to(directory: Path) -> Offset:
    """Returns the base offset of the last segment. Kafka records no flush offset, but it had all earlier records."""
    return Offset(max((segment_base(path.name) or 0 for path in _segments(directory)), default=0))


def flush_mark(directory: Path) -> Offset:
    return flushed_to(directory)


def position_before(path: Path, offset: int) -> int:
    """Returns the position of a batch at or before `offset`, from the segment's offset index, or 0.

    The index has no checksum, so the batch at that position is verified.
    """
    target_offset = offset - (segment_base(path.name) or 0)
    try:
        entries = struct.iter_unpack(">II", path.with_suffix(".index").read_bytes())
    except OSError, struct.error:
        return 0
    position: int = 0
    for relative_offset, entry_position in entries:
        if not 0 < relative_offset <= target_offset:  # zeros are preallocated
            break
        position = entry_position
    with path.open("rb") as file:
        piece = next(_pieces(path, file, position, os.fstat(file.fileno()).st_size), None)
    return position if isinstance(piece, Piece) and piece.batch.base_offset <= offset else 0


def snapshot_pieces(path: Path) -> Iterator[Piece | UnreadableTail]:
    with path.open("rb") as file:
        yield from _pieces(path, file, 0, os.fstat(file.fileno()).st_size)


def snapshot_batches(directory: Path, id: OffsetAndEpoch) -> Iterator[RecordBatch]:
    path = directory / snapshot_name(id)
    try:
        yield from kafka_format.checked_snapshot(_all_intact(snapshot_pieces(path)))
    except CorruptBatch as error:
        raise KraftDamaged(path, str(error)) from error


def _all_intact(pieces: Iterable[Piece | UnreadableTail]) -> Iterator[RecordBatch]:
    for piece in pieces:
        if isinstance(piece, UnreadableTail):
            raise KraftDamaged(piece.path, f"byte {piece.position}: {piece.why}")
        yield piece.batch


def _pieces(path: Path, file: BinaryIO, position: int, size: int) -> Iterator[Piece | UnreadableTail]:
    file.seek(position)
    while position < size:
        data = file.read(kafka_format.HEADER_BYTES)
        try:
            data += file.read(kafka_format.batch_size(data, size - position) - len(data))
            batch = kafka_format.read_batch(data)
        except MalformedRecord as error:
            if any(chunk.strip(b"\0") for chunk in _chunks(file, position, size)):  # zeros: preallocated
                yield UnreadableTail(path, position, str(error))
            return
        yield Piece(path, position, batch)
        position += len(data)


def _next_batch(file: BinaryIO, position: int, size: int) -> int | None:
    for number, chunk in enumerate(_chunks(file, position, size)):
        if (at := kafka_format.find_batch(chunk)) is not None:
            return position + number * MAX_BATCH_BYTES + at
    return None


def _chunks(file: BinaryIO, position: int, size: int) -> Iterator[bytes]:
    """The rest of a file. The chunks overlap, so that every batch is whole in one of them."""
    for start in range(position, size, MAX_BATCH_BYTES):
        yield os.pread(file.fileno(), min(2 * MAX_BATCH_BYTES, size - start), start)


def _segments(directory: Path) -> list[Path]:
    return sorted(path for path in directory.iterdir() if segment_base(path.name) is not None)


# --- the node


def node_directory(directory: Path) -> Path:
    """The directory of meta.properties and the lock: the parent of the partition, except in a flat copy."""
    return directory if exists(directory / META_PROPERTIES) else directory.resolve().parent


def running_on(directory: Path) -> str | None:
    """Returns the id of the process that holds the directory's lock, if any.

    It never takes the lock, because Kafka fails to start if another process holds it even briefly.
    """
    try:
        with (node_directory(directory) / LOCK).open("rb") as file:
            holder = system.lock_holder(file.fileno())
    except FileNotFoundError, IsADirectoryError:  # the latter in a retired directory
        return None
    return None if holder is None else str(holder or "(in another container)")


def read_identity(directory: Path) -> MetaProperties:
    """Reads the cluster, node and directory ids. Raises `StorageRefused` if meta.properties is unusable."""
    path = node_directory(directory) / META_PROPERTIES
    refuse_retired(path.parent)
    try:
        values = salvage_meta_values(path.parent)
        return MetaProperties(
            cluster_id=values["cluster.id"],
            node_id=NodeId(int(values[node_id_key(values)])),
            directory_id=uuid_from_text(values["directory.id"]) if "directory.id" in values else ZERO_UUID,
        )
    except InvalidSettings as error:
        why = error.problems[0].why
    except KeyError as error:
        why = f"it has no {error}" if exists(path) else "the file does not exist"
    except ValueError as error:
        why = f"it has an invalid id: {error}"
    raise StorageRefused(
        "The cluster and the node of this log of Apache Kafka are unknown",
        where=path,
        why=why,
        remedy=f"copy the node's {META_PROPERTIES} there; `quorate log dump` and `quorate image` work without it",
    )


def read_election(directory: Path) -> tuple[ElectionState | None, VoterSet]:
    """Returns the election state (None if its file is missing or invalid), and the voters of a static quorum."""
    try:
        state = json.loads((directory / QUORUM_STATE).read_bytes())
        leader, voted = NodeId(_int32(state.get("leaderId", -1))), NodeId(_int32(state.get("votedId", -1)))
        voted_directory_id = (
            uuid_from_text(state["votedDirectoryId"]) if "votedDirectoryId" in state else ZERO_UUID
        )
        election = ElectionState(
            Epoch(_int32(state["leaderEpoch"])),
            None if leader < 0 else leader,
            None
            if voted < 0
            else ReplicaKey(voted, None if voted_directory_id == ZERO_UUID else voted_directory_id),
        )
        ids = {NodeId(_int32(voter["voterId"])) for voter in state.get("currentVoters") or ()}
    except FileNotFoundError, ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return None, VoterSet.empty()
    return election, VoterSet.of(
        Voter(voter_id=id, voter_directory_id=ZERO_UUID, endpoints=(), kraft_version_feature=KRAFT_VERSIONS)
        for id in ids
    )


def _int32(value: object) -> int:
    number = int(str(value))
    if not -(2**31) <= number < 2**31:
        raise ValueError(f"{number} is not a 32-bit integer")
    return number


def check_votes(directory: Path, info: DirectoryInfo) -> None:
    """Rejects a damaged quorum-state file. Kafka does start if the file is missing or older than the log."""
    if info.election is None and exists(directory / QUORUM_STATE):
        raise StorageRefused(
            f"The {QUORUM_STATE} file of this node of Apache Kafka is damaged",
            where=directory / QUORUM_STATE,
            why="it is not a JSON object with the epoch, the leader and the vote",
            remedy="the log is intact, but a voter has lost its vote. Follow Kafka's procedure for a failed disk",
        )


# --- the whole directory


def describe(directory: Path) -> DirectoryInfo:
    """Checks the whole log, and returns the directory's identity, election state and voters."""
    meta = read_identity(directory)
    log, history = check_log(directory)
    election, static_voters = read_election(directory)
    return DirectoryInfo(
        meta=meta,
        election=election,
        log=log,
        kraft_version=history.kraft_version,
        voters=history.last or static_voters,
        process=running_on(directory),
    )


def check_log(directory: Path) -> tuple[RecoveryReport, VoterHistory]:
    """Checks the newest snapshot and every batch of the log."""
    snapshots = tuple(
        id for name in sorted(os.listdir(directory)) if (id := snapshot_id_of(name)) is not None
    )
    newest = snapshots[-1] if snapshots else LOG_START
    newest_snapshot_batches = snapshot_batches(directory, newest) if snapshots else ()
    control = [
        record for batch in newest_snapshot_batches if batch.is_control for record in quorum_records(batch)
    ]
    segments = _segments(directory)
    start, end, count, torn = newest.offset, newest, 0, None
    previous: RecordBatch | None = None
    for piece in (piece for segment in segments for piece in segment_pieces(segment)):
        if isinstance(piece, UnreadableTail):
            if piece.path != segments[-1]:
                raise KraftDamaged(piece.path, f"byte {piece.position}: {piece.why}")
            torn = TornTail(
                name=piece.path.name,
                position=piece.position,
                offset=end.offset,
                reason=piece.why,
                flushed_to=newest.offset,
                removed=(),
            )
            break
        batch = piece.batch
        if (why := _why_out_of_order(previous, batch, newest)) is not None:
            raise KraftDamaged(piece.path, f"byte {piece.position}: {why}")
        start, previous, count = min(start, batch.base_offset), batch, count + 1
        # Kafka discards a diverged log only after it has stored the fetched snapshot.
        if batch.end_offset > newest.offset and batch.epoch >= newest.epoch:
            end = batch.end
            control += quorum_records(batch) if batch.is_control else ()
    report = RecoveryReport(
        start=start,
        end=end,
        flushed_to=newest.offset,
        segments=len(segments),
        batches=count,
        snapshots=snapshots,
        torn=torn,
        dropped=None,
        removed_parts=(),
    )
    return report, VoterHistory.of(control)


def _why_out_of_order(
    previous: RecordBatch | None, batch: RecordBatch, snapshot: OffsetAndEpoch
) -> str | None:
    """Returns why a batch is out of order, or None. Kafka's CRC covers neither the offset nor the epoch."""
    if previous is None:
        if batch.base_offset > snapshot.offset:
            return f"the log begins at offset {batch.base_offset}, and no snapshot reaches that far"
    elif batch.base_offset != previous.end_offset or batch.epoch < previous.epoch:
        return (
            f"offset {batch.base_offset} of epoch {batch.epoch} "
            f"follows offset {previous.end_offset - 1} of epoch {previous.epoch}"
        )
    if batch.base_offset < snapshot.offset < batch.end_offset and batch.epoch >= snapshot.epoch:
        return f"snapshot {snapshot} ends inside the batch at offset {batch.base_offset}"
    return None
