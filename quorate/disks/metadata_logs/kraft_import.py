"""`quorate storage import-kraft`: creates a Quorate controller's directory from those of Kafka controllers.

Cluster id, offsets, epochs, topic ids and record versions are kept, so Kafka brokers continue at their offset, with
their data. The end of the log gets a batch of a new epoch with the new voters. The directories of the new voters differ
only in the node's identity.
"""

import itertools
import pathlib
import random
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import attrs

from quorate.admin.text.wording import plural
from quorate.disks.metadata_logs.kraft_directory import KraftDirectory, read_kraft_directory
from quorate.disks.metadata_logs.new_directory import creating_directory
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, failing_storage, replace_file
from quorate.metadata.ids import Endpoint, Epoch, NodeId, OffsetAndEpoch, parse_cluster_id, uuid_to_text
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.writer import digest
from quorate.metadata.records import (
    AbortTransactionRecord,
    SnapshotHeaderRecord,
    VotersRecord,
    features,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import sealed, split_if_too_large
from quorate.metadata.records.features import METADATA_VERSION, SUPPORTED, describe_level
from quorate.metadata.records.kafka_format import KafkaBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.safeguards.recovery_ids import first_epoch, unelected_epoch
from quorate.raft.log.directory import FormatPlan, Quorum, first_snapshot, first_voters
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.layout import BOOTSTRAP
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.segments import SegmentedLog
from quorate.raft.log.snapshot_files import FileSnapshotWriter
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.server.kafka_controllers.snapshots import header_from_kafka

_BYTES_PER_APPEND: Final = 1024 * 1024


@attrs.frozen(kw_only=True)
class ImportSource:
    """The Kafka metadata log that was chosen for import, with its image and the other candidates."""

    chosen: KraftDirectory
    candidates: tuple[KraftDirectory, ...]
    image: MetadataImage
    transaction_open: bool
    append_time_ms: int
    """The time of the last batch."""

    @property
    def digest(self) -> str:
        return digest(self.image).hex()

    def check_majority(self) -> None:
        """Raises `Refused` unless a majority of the voters is among the candidates. Only then has one of them every
        committed record. A copy, a broker's log and an emptied disk do not count.
        """
        voters = self.chosen.voters
        given = {
            candidate.replica.id
            for candidate in self.candidates
            if candidate.end.offset > 0 and voters.contains(candidate.replica)
        }
        if len(given) < voters.majority:
            missing = ", ".join(str(id) for id in voters.ids if id not in given)
            raise Refused(
                "These directories are not from a majority of the voters; nothing was imported.",
                why=f"committed records may be only in the logs of voters {missing}"
                if voters
                else "neither the log nor its quorum-state file lists the voters",
                remedy="name the directories of all Kafka controllers. If they are lost, use `quorate storage recover`",
            )

    def warnings(self) -> list[str]:
        warnings = []
        if self.chosen.torn is not None:
            warnings.append(f"the log ends with a torn write, which was omitted: {self.chosen.torn}")
        if self.transaction_open:
            warnings.append("a metadata transaction was open at the end of the log; it is aborted")
        return warnings


def read_source(directories: Sequence[pathlib.Path]) -> ImportSource:
    """Reads all directories, and chooses the longest log by epoch, then offset, as an election does.

    Raises:
        Refused: they belong to several clusters, or have unsupported feature levels.
        KraftDirectoryRefused: one of them does not belong to a stopped controller.
    """
    candidates = tuple(read_kraft_directory(directory) for directory in directories)
    clusters = {candidate.cluster_id for candidate in candidates}
    if len(clusters) > 1:
        raise Refused(
            "These directories belong to several clusters.",
            why=", ".join(f"{candidate.path}: cluster {candidate.cluster_id}" for candidate in candidates),
            remedy="name directories of the controllers of one cluster",
        )
    chosen = max(candidates, key=lambda candidate: (candidate.end.epoch, candidate.end.offset))
    check_cluster_id(chosen.path, chosen.cluster_id)
    if chosen.end.offset == 0:
        raise Refused(
            "There is nothing to import.",
            where=str(chosen.path),
            why="the log is empty",
            remedy="if the cluster has run before, name the directory of a node that has its log.\n"
            "Only if it has never run: create it with `quorate storage format`",
        )
    try:
        image, is_open, time_ms = replay_kraft_directory(chosen)
    except ReplayError as error:
        raise unreadable(chosen.path, error) from error
    check_levels(chosen.path, image)
    return ImportSource(
        chosen=chosen, candidates=candidates, image=image, transaction_open=is_open, append_time_ms=time_ms
    )


def check_cluster_id(path: pathlib.Path, cluster_id: str) -> None:
    try:
        parse_cluster_id(cluster_id)
    except ValueError as error:
        raise Refused("The cluster id cannot be stored.", where=str(path), why=str(error)) from None


def unreadable(path: pathlib.Path, error: Exception) -> Refused:
    return Refused(
        "The log cannot be read.",
        where=str(path),
        why=str(error),
        remedy="if a later release of Kafka wrote this log, use a later release of Quorate",
    )


def replay_kraft_directory(directory: KraftDirectory) -> tuple[MetadataImage, bool, int]:
    """Replays a directory. Returns the final image, whether a transaction is open, and the time of the last batch."""
    image, time_ms = MetadataImage.EMPTY, 0
    for batch in directory.snapshot_batches():
        if not batch.is_control:
            delta = MetadataDelta(image)
            for record in batch.records:
                delta.replay(record)
            image = delta.apply(_provenance(directory.snapshot_id, batch.append_time_ms))
        elif isinstance(batch.records[0], SnapshotHeaderRecord):
            time_ms = batch.records[0].last_contained_log_timestamp
    builder = ImageBuilder(image)
    for batch in directory.log_batches():
        time_ms = batch.append_time_ms
        if not batch.is_control:
            builder.add_records(batch, batch.records)
    return builder.image(), builder.transaction_open, time_ms


def _provenance(end: OffsetAndEpoch | None, time_ms: int) -> Provenance:
    if end is None:
        return MetadataImage.EMPTY.provenance
    return Provenance(offset=end.offset - 1, epoch=end.epoch, append_time_ms=time_ms)


def check_levels(source: pathlib.Path, image: MetadataImage) -> None:
    """Raises `Refused` if Quorate controllers cannot run at the feature levels of this image."""
    level, offered = image.features.metadata_version, SUPPORTED[METADATA_VERSION]
    if level < offered.lowest:
        name = features.METADATA_VERSIONS[offered.lowest].name
        raise Refused(
            f"The cluster is at metadata.version {describe_level(level)}.",
            where=str(source),
            why=f"the voters are in the log, which requires {describe_level(offered.lowest)} or newer",
            remedy="start the Kafka controllers again, upgrade metadata.version, and stop them:\n"
            f"kafka-features.sh --bootstrap-server HOST:PORT upgrade --metadata {name}",
        )
    for feature, finalized in sorted(image.features.levels.items()):
        supported = SUPPORTED.get(feature)
        if supported is None or finalized not in supported:
            what = (
                "is not supported"
                if supported is None
                else f"is supported from {supported.lowest} to {supported.highest}"
            )
            raise Refused(
                f"The cluster has finalized {feature} {finalized}.",
                where=str(source),
                why=f"{feature} {what}",
                remedy="use a later release of Quorate, or downgrade the feature on the Kafka controllers "
                "(kafka-features.sh downgrade). Kafka allows that only if the level did not change the metadata",
            )


# --- writing a directory


@attrs.frozen(kw_only=True)
class Imported:
    """The result of an import: the created directory and its voters."""

    source: ImportSource
    directory: pathlib.Path
    meta: MetaProperties
    voters: VotersRecord
    epoch: Epoch
    end: OffsetAndEpoch


def import_kraft(
    source: ImportSource,
    *,
    directory: pathlib.Path,
    node_id: NodeId,
    listener: str,
    endpoint: Endpoint | None,
    initial: Sequence[InitialVoter],
    rng: random.Random,
) -> Imported:
    """Creates the directory of one of the new voters, then reads it back and compares it with the source.

    Raises:
        AlreadyFormatted, FormatRefused, StorageFailed: see `log.directory` and `new_directory`.
        Refused: a voter has the id of a broker, or the result differs from the source.
    """
    plan = FormatPlan(
        directory=directory,
        cluster_id=source.chosen.cluster_id,
        node_id=node_id,
        listener=listener,
        is_controller=True,
        quorum=Quorum.INITIAL_CONTROLLERS if initial else Quorum.STANDALONE,
        endpoint=endpoint,
        initial=initial,
    )
    directory_id, voters = first_voters(plan, rng)
    if voters is None:
        raise Refused("The new quorum would have no voters.", where=str(directory))
    _check_ids(source, voters)
    meta = MetaProperties(cluster_id=plan.cluster_id, node_id=node_id, directory_id=directory_id)
    epoch = first_epoch(candidate.known_epoch for candidate in source.candidates)
    opening = opening_batches(
        source.chosen.end,
        epoch,
        voters,
        abort=source.transaction_open,
        append_time_ms=source.append_time_ms,
    )
    files, election = RealFiles(), ElectionState(epoch)
    with (
        creating_directory(files, directory, meta, imported=election),
        failing_storage("Creating the directory", directory),
    ):
        _write_snapshot(files, directory, source.chosen)
        batches = itertools.chain(_in_quorate_format(source.chosen.log_batches()), opening)
        end = write_log(directory, source.image, batches)
        QuorumStateFile(files, directory).write(attrs.evolve(election, origin=end.offset))
    check_copy(directory, LogFiles.at(directory).image(), source.image, "Kafka's log")
    return Imported(source=source, directory=directory, meta=meta, voters=voters, epoch=epoch, end=end)


def write_log(
    directory: pathlib.Path, image: MetadataImage, batches: Iterable[RecordBatch]
) -> OffsetAndEpoch:
    """Writes the bootstrap records, and the log that follows the directory's snapshot. Returns the log's end."""
    files, level = RealFiles(), image.features.metadata_version
    replace_file(files, directory / BOOTSTRAP, first_snapshot(None, features.format_records(level)))
    log, _ = SegmentedLog.open(files, directory)
    try:
        for group in _grouped(batches):
            log.append(group, log.summary().start)
        log.flush()
        return log.summary().end
    finally:
        log.close()


def _check_ids(source: ImportSource, voters: VotersRecord) -> None:
    """Rejects voter ids that belong to brokers, as the ids of Kafka nodes in combined mode do."""
    brokers = source.image.cluster.brokers
    conflicting_ids = [str(voter.voter_id) for voter in voters.voters if voter.voter_id in brokers]
    if conflicting_ids:
        raise Refused(
            f"The new controllers have the node ids of brokers: {', '.join(conflicting_ids)}.",
            where=str(source.chosen.path),
            why="a broker and a controller cannot have the same id",
            remedy="the brokers keep their ids: use other ids for the new controllers, in node.id and in "
            "--initial-controllers",
        )


def opening_batches(
    end: OffsetAndEpoch, epoch: Epoch, voters: VotersRecord, *, abort: bool, append_time_ms: int
) -> Iterator[RecordBatch]:
    """Yields the batches that end an imported log: they start a new epoch without an election, and name its voters.

    That epoch has no leader, although a LeaderChange record must name one. With `abort`, a further batch aborts the
    open transaction.
    """
    first = unelected_epoch(end, epoch, voters, append_time_ms)
    yield first
    if abort:
        record = AbortTransactionRecord(
            reason="The log was moved to another quorum before the transaction ended."
        )
        yield RecordBatch.seal(
            [record], base_offset=first.end_offset, epoch=epoch, append_time_ms=append_time_ms
        )


def _in_quorate_format(batches: Iterable[KafkaBatch]) -> Iterator[RecordBatch]:
    """Converts Kafka batches to Quorate's format at the same offsets, and splits those that exceed its limits."""
    for batch in batches:
        parts = split_if_too_large(batch.records)
        yield from sealed(
            parts, batch.base_offset, batch.epoch, batch.append_time_ms, is_control=batch.is_control
        )


def _grouped(batches: Iterable[RecordBatch]) -> Iterator[list[RecordBatch]]:
    group: list[RecordBatch] = []
    size = 0
    for batch in batches:
        group.append(batch)
        size += len(batch.data)
        if size >= _BYTES_PER_APPEND:
            yield group
            group, size = [], 0
    if group:
        yield group


def _write_snapshot(files: RealFiles, directory: pathlib.Path, source: KraftDirectory) -> None:
    if source.snapshot_id is None:
        return
    writer = FileSnapshotWriter(files, directory, source.snapshot_id, lambda _snapshot: None, failing_storage)
    composer: SnapshotComposer | None = None
    for batch in source.snapshot_batches():
        first = batch.records[0]
        if isinstance(first, SnapshotHeaderRecord):
            time_ms = first.last_contained_log_timestamp
            composer = SnapshotComposer(source.snapshot_id, wall_ms=time_ms)
            writer.append(header_from_kafka(composer, time_ms, batch.records))
        elif composer is not None and not batch.is_control:
            for part in composer.data(batch.records):
                writer.append(part)
    if composer is None:
        raise Refused(
            "The snapshot cannot be imported.",
            where=str(source.path),
            why="it does not begin with a header",
        )
    writer.append(composer.footer())
    writer.finish()


def check_copy(directory: pathlib.Path, copy: MetadataImage, source: MetadataImage, name: str) -> None:
    """Raises `Refused` if a written directory's image differs from that of its source."""
    actual, expected = digest(copy).hex(), digest(source).hex()
    if actual != expected:
        raise Refused(
            "The written directory differs from its source.",
            where=str(directory),
            why=f"its image has the digest {actual}, that of {name} has {expected}",
            remedy="do not use this directory; please report this with the source directory",
        )


# --- output


def document(imported: Imported) -> dict[str, Any]:
    source = imported.source
    return {
        "directory": str(imported.directory),
        "cluster_id": imported.meta.cluster_id,
        "node_id": imported.meta.node_id,
        "directory_id": uuid_to_text(imported.meta.directory_id),
        "source": str(source.chosen.path),
        "source_end": str(source.chosen.end),
        "snapshot_id": None if source.chosen.snapshot_id is None else str(source.chosen.snapshot_id),
        "epoch": imported.epoch,
        "end": str(imported.end),
        "metadata_version": source.image.features.metadata_version,
        "topics": source.image.topics.topic_count,
        "partitions": source.image.topics.partition_count,
        "image_digest": source.digest,
        "voters": _voters(imported.voters),
        "warnings": source.warnings(),
    }


def _voters(voters: VotersRecord) -> list[dict[str, Any]]:
    return [
        {"id": voter.voter_id, "directory_id": uuid_to_text(voter.voter_directory_id)}
        for voter in voters.voters
    ]


def lines(imported: Imported) -> list[str]:
    source = imported.source
    topics = source.image.topics
    level = describe_level(source.image.features.metadata_version)
    voters = ", ".join(str(voter.voter_id) for voter in imported.voters.voters)
    return [
        *(f"Warning: {text}." for text in source.warnings()),
        f"Cluster       {imported.meta.cluster_id}, metadata.version {level}",
        *(
            f"Log           {candidate.path} ends at {candidate.end}"
            + (" (chosen)" if candidate is source.chosen else "")
            for candidate in source.candidates
        ),
        f"Topics        {topics.topic_count:,}, with {plural(topics.partition_count, 'partition')}",
        f"Image digest  {source.digest} (read back and compared)",
        "",
        (
            f"Imported into {imported.directory} for controller {imported.meta.node_id}; "
            f"the log continues in epoch {imported.epoch}."
        ),
        f"Voters {voters}: repeat this for each of them. Start them, then the brokers, with",
        "controller.quorum.bootstrap.servers naming them. Never start the Kafka controllers again.",
    ]
