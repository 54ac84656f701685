"""`quorate storage export-kraft`: creates a Kafka controller's directory from a Quorate controller's.

dynamic   the newest snapshot and the log after it, with the batches that brokers have; then a new epoch without a
          leader, with Kafka controllers as voters, and a NoOp. Brokers continue at their offset.
static    one snapshot of the image at the log's end, without voters: kraft.version 0, as controller.quorum.voters
          requires. The brokers' logs have kraft.version 1, which cannot be downgraded: they must delete their logs.

A min.insync.replicas that the source lacks is one more config record. No eligible leader replicas are cleared: they
were chosen for a topic's own value or for 1, so they have every committed message under any new value.

Records that Kafka does not know are written as NoOps. The result is read again, and its image is compared.
"""

import pathlib
import random
import uuid
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final

import attrs

from quorate.admin.text.wording import plural
from quorate.controller.handlers.context import MIN_ISR
from quorate.controller.handlers.eligible_leaders import CLUSTER, NO_MIN_ISR, NO_MIN_ISR_RISK, lacks_min_isr
from quorate.controller.handlers.recovery import has_counters_to_raise, holds_kafka_brokers
from quorate.disks.metadata_logs.kraft_directory import KraftPlan, make_kraft_directory, read_kraft_directory
from quorate.disks.metadata_logs.kraft_import import check_copy, opening_batches, replay_kraft_directory
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.disks.metadata_logs.offline_log import LogFiles, refuse_kafka_directory
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch, random_uuid, uuid_to_text
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.patterns import Trait
from quorate.metadata.image.writer import digest, image_records
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.records import ConfigRecord, NoOpRecord, PartitionRecord, VotersRecord, features
from quorate.metadata.records.batch import RecordBatch, decode_batches
from quorate.metadata.records.features import describe_level
from quorate.raft.core.safeguards.recovery_ids import first_epoch
from quorate.raft.log.directory import FormatPlan, Quorum, first_snapshot, first_voters
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import MetaProperties, locked_by, read_meta
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.snapshot_files import SnapshotReader
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format

_FILES: Final = RealFiles()


@attrs.frozen(kw_only=True)
class Exported:
    """The result of an export: the created directory and its contents."""

    source: pathlib.Path
    directory: pathlib.Path
    meta: MetaProperties
    end: OffsetAndEpoch
    epoch: Epoch
    """The epoch at the controllers' first start."""
    image: MetadataImage
    voters: VotersRecord | None
    """The voters stored in the log, or None for a static quorum."""
    added_min_isr: str | None
    """The cluster-wide min.insync.replicas, if the export has added it."""


@attrs.frozen(kw_only=True)
class _ExportSource:
    """The log and image of the Quorate directory that is exported."""

    meta: MetaProperties
    files: LogFiles
    image: MetadataImage
    """It includes `added`."""
    added: Sequence[ConfigRecord]
    snapshot_id: OffsetAndEpoch | None
    end: OffsetAndEpoch
    transaction_open: bool
    append_time_ms: int
    known_epoch: Epoch

    def batches(self) -> Iterator[RecordBatch]:
        start = LOG_START.offset if self.snapshot_id is None else self.snapshot_id.offset
        return self.files.batches(start)


def export_dynamic(
    directory: pathlib.Path,
    into: pathlib.Path,
    *,
    node_id: NodeId,
    listener: str,
    initial: Sequence[InitialVoter],
    rng: random.Random,
    min_isr: int | None = None,
) -> Exported:
    """Exports a directory for a dynamic quorum (kraft.version 1).

    The exports for different voters differ only in the node identity.

    Raises:
        Refused, StorageRefused, StorageFailed: no usable directory was created.
    """
    source = _read_source(directory, min_isr)
    plan = FormatPlan(
        directory=into,
        cluster_id=source.meta.cluster_id,
        node_id=node_id,
        listener=listener,
        is_controller=True,
        quorum=Quorum.INITIAL_CONTROLLERS,
        initial=initial,
    )
    directory_id, voters = first_voters(plan, rng)
    if voters is None:
        raise Refused("The exported quorum would have no voters.", where=str(into))
    epoch = first_epoch([source.known_epoch])
    opening = [*_new_epoch_batches(source, epoch, voters)]
    epochs = epoch_start_offsets(chain(source.batches(), opening))
    snapshot = None
    if source.snapshot_id is not None:
        reader = SnapshotReader(_FILES, directory)
        snapshot = (source.snapshot_id, snapshot_in_kafka_format(reader.batches(source.snapshot_id)))
    make_kraft_directory(
        KraftPlan(
            directory=into,
            cluster_id=source.meta.cluster_id,
            node_id=node_id,
            directory_id=directory_id,
            bootstrap=bootstrap_checkpoint(source.image.features.metadata_version),
            snapshot=snapshot,
            log_start=LOG_START.offset if source.snapshot_id is None else source.snapshot_id.offset,
            log=map(in_kafka_format, chain(source.batches(), opening)),
            epochs=epochs,
            epoch=epoch,
            static_voters=None,
        )
    )
    return _verify_export(source, directory, into, node_id, directory_id, epoch, voters)


def _new_epoch_batches(source: _ExportSource, epoch: Epoch, voters: VotersRecord) -> Iterator[RecordBatch]:
    """Yields the batches that start the new epoch, followed by the added records and a NoOp record.

    Kafka's metadata shell waits for the last record, and never receives it if it is in a control batch.
    """
    end = source.end.offset
    for batch in opening_batches(
        source.end, epoch, voters, abort=source.transaction_open, append_time_ms=source.append_time_ms
    ):
        end = batch.end_offset
        yield batch
    records = [*source.added, NoOpRecord()]
    yield RecordBatch.seal(records, base_offset=end, epoch=epoch, append_time_ms=source.append_time_ms)


def export_static(
    directory: pathlib.Path,
    into: pathlib.Path,
    *,
    node_id: NodeId,
    voter_ids: Sequence[NodeId],
    rng: random.Random,
    min_isr: int | None = None,
) -> Exported:
    """Exports a directory for a static quorum, which is configured with controller.quorum.voters (kraft.version 0).

    Raises:
        Refused, StorageRefused, StorageFailed: no usable directory was created.
    """
    source = _read_source(directory, min_isr)
    if node_id not in voter_ids:
        raise Refused(
            f"Node {node_id} is not one of the voters {', '.join(map(str, voter_ids))}.",
            where=str(into),
            remedy="use the same list for every controller; it must contain the controller's own id",
        )
    # A new epoch, so that no broker mistakes it for a part of its own log.
    epoch = first_epoch([source.known_epoch])
    snapshot_id = OffsetAndEpoch(source.end.offset, epoch)
    image = attrs.evolve(
        source.image,
        provenance=Provenance(
            offset=snapshot_id.offset - 1, epoch=epoch, append_time_ms=source.append_time_ms
        ),
    )
    directory_id = random_uuid(rng)
    make_kraft_directory(
        KraftPlan(
            directory=into,
            cluster_id=source.meta.cluster_id,
            node_id=node_id,
            directory_id=directory_id,
            bootstrap=bootstrap_checkpoint(source.image.features.metadata_version),
            snapshot=(snapshot_id, map(in_kafka_format, sealed(snapshot_id, image, None))),
            log_start=snapshot_id.offset,
            log=(),
            epochs=((epoch, snapshot_id.offset),),
            epoch=epoch,
            static_voters=tuple(sorted(voter_ids)),
        )
    )
    return _verify_export(source, directory, into, node_id, directory_id, epoch, None)


def _read_source(directory: pathlib.Path, min_isr: int | None) -> _ExportSource:
    refuse_kafka_directory(directory)
    meta = read_meta(_FILES, directory)
    holder = locked_by(_FILES, directory)
    if holder is not None:
        raise Refused(
            "A controller is using this directory.",
            where=str(directory),
            why=f"its lock is held by process {holder}",
            remedy="shut down all controllers first: their later writes would be missing",
        )
    files = LogFiles.at(directory)
    builder = files.built()
    image = builder.image()
    if (
        has_counters_to_raise(image)
        or holds_kafka_brokers(image)
        or image.awaited_brokers
        or image.former_isrs
    ):
        raise Refused(
            "The recovery of this quorum is not finished.",
            where=str(directory),
            why="Kafka controllers would not complete it, so the brokers could lose messages",
            remedy="run the cluster on Quorate controllers until `quorate quorum check-recovery` passes",
        )
    added = _min_isr_records(directory, image, min_isr)
    delta = MetadataDelta(image)
    delta.replay_all(added)
    newest = next((snapshot_id for snapshot_id in reversed(files.snapshots) if snapshot_id.offset > 0), None)
    end = newest or LOG_START
    time_ms = image.provenance.append_time_ms
    for batch in files.batches(end.offset):
        end, time_ms = batch.end, batch.append_time_ms
    try:
        stored_epoch = QuorumStateFile(_FILES, directory).read().epoch
    except StorageRefused:
        stored_epoch = end.epoch
    return _ExportSource(
        meta=meta,
        files=files,
        image=delta.apply(image.provenance),
        added=added,
        snapshot_id=newest,
        end=end,
        transaction_open=builder.transaction_open,
        append_time_ms=time_ms,
        known_epoch=max(stored_epoch, end.epoch),
    )


def _min_isr_records(
    directory: pathlib.Path, image: MetadataImage, min_isr: int | None
) -> list[ConfigRecord]:
    """Returns the record that stores a cluster-wide min.insync.replicas, if one is given and none is stored.

    Raises:
        Refused: a value is needed, or another one is stored.
    """
    if min_isr is None:
        if lacks_min_isr(image):
            raise Refused(
                f"The export needs the brokers' {MIN_ISR}.",
                where=str(directory),
                why=f"{NO_MIN_ISR}, so {NO_MIN_ISR_RISK}",
                remedy="add --min-insync-replicas N, with the brokers' value as N in every controller's export",
            )
        return []
    stored = image.configs.of(ResourceType.BROKER, CLUSTER).get(MIN_ISR)
    if stored is None:
        return [ConfigRecord(int(ResourceType.BROKER), CLUSTER, MIN_ISR, str(min_isr))]
    if parse_min_isr(stored) != min_isr:
        raise Refused(
            f"The cluster already stores {MIN_ISR}={parse_min_isr(stored)}.",
            where=str(directory),
            why="its eligible leader replicas depend on that value",
            remedy="omit --min-insync-replicas, and change the value once the Kafka controllers run",
        )
    return []


def epoch_start_offsets(batches: Iterable[RecordBatch]) -> tuple[tuple[Epoch, Offset], ...]:
    """The first offset of each epoch."""
    start_offsets: dict[Epoch, Offset] = {}
    for batch in batches:
        start_offsets.setdefault(batch.epoch, batch.base_offset)
    return tuple(start_offsets.items())


def bootstrap_checkpoint(level: int) -> bytes:
    snapshot = first_snapshot(None, features.format_records(level))
    return b"".join(in_kafka_format(batch) for batch in decode_batches(snapshot))


def _verify_export(
    source: _ExportSource,
    directory: pathlib.Path,
    into: pathlib.Path,
    node_id: NodeId,
    directory_id: uuid.UUID,
    epoch: Epoch,
    voters: VotersRecord | None,
) -> Exported:
    """Reads the exported directory as a Kafka controller would, and compares its image with the source's."""
    written = read_kraft_directory(into)
    image, _, _ = replay_kraft_directory(written)
    check_copy(into, image, _as_kafka_sees(source.image), "the source")
    return Exported(
        source=directory,
        directory=into,
        meta=MetaProperties(cluster_id=source.meta.cluster_id, node_id=node_id, directory_id=directory_id),
        end=written.end,
        epoch=epoch,
        image=image,
        voters=voters,
        added_min_isr=next((record.value for record in source.added), None),
    )


def _as_kafka_sees(image: MetadataImage) -> MetadataImage:
    """Returns the image without what Kafka's record format omits: recoveries, and all but one last known replica."""
    delta = MetadataDelta(image)
    if image.topics.table.count(Trait.HAS_ELR):
        shortened = [
            attrs.evolve(record, last_known_elr=record.last_known_elr[:1])
            for record in image_records(image)
            if isinstance(record, PartitionRecord) and len(record.last_known_elr) > 1
        ]
        delta.replay_all(shortened, image.offset)
    return attrs.evolve(delta.apply(image.provenance), recoveries=(), recovery_state=None)


# --- output


def document(exported: Exported) -> dict[str, Any]:
    return {
        "directory": str(exported.directory),
        "source": str(exported.source),
        "cluster_id": exported.meta.cluster_id,
        "node_id": exported.meta.node_id,
        "directory_id": uuid_to_text(exported.meta.directory_id),
        "kraft_version": 0 if exported.voters is None else 1,
        "end": str(exported.end),
        "epoch": exported.epoch,
        "metadata_version": exported.image.features.metadata_version,
        "topics": exported.image.topics.topic_count,
        "partitions": exported.image.topics.partition_count,
        "image_digest": digest(exported.image).hex(),
    }


def lines(exported: Exported) -> list[str]:
    topics = exported.image.topics
    level = describe_level(exported.image.features.metadata_version)
    summary = [
        f"Cluster       {exported.meta.cluster_id}, metadata.version {level}",
        f"Log           ends at {exported.end}",
        f"Topics        {topics.topic_count:,}, with {plural(topics.partition_count, 'partition')}",
        f"Image digest  {digest(exported.image).hex()} (read back and compared)",
        "",
    ]
    if value := exported.added_min_isr:
        summary.append(f"Stored {MIN_ISR}={value}. Every controller's export needs the same value.")
    summary.append(
        f"Exported into {exported.directory} for controller {exported.meta.node_id} of Apache Kafka."
    )
    if exported.voters is not None:
        return [
            *summary,
            "Repeat this for each of its controllers. Start them, then the brokers, with",
            "controller.quorum.bootstrap.servers naming them. Never start the Quorate controllers again.",
        ]
    return [
        *summary,
        "Repeat this for each of its controllers. Start them with controller.quorum.voters, then the brokers.",
        "Each broker's __cluster_metadata-0 is of the old quorum: move it out of the log directory before",
        "the broker starts. It then reads the new log from the beginning. Never start the Quorate controllers again.",
    ]
