"""The routes by which a cluster's metadata is copied. Each function returns the image that arrives."""

import random
import uuid

import attrs

from quorate.disks.metadata_logs import kraft_import
from quorate.disks.metadata_logs.kraft_export import export_dynamic, export_static
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import Endpoint, Epoch, NodeId, OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.records import kafka_format
from quorate.metadata.records.batch import MAX_BATCH_BYTES
from quorate.procedures.backups.backup import write_backup
from quorate.procedures.recovery import recover, restore
from quorate.procedures.recovery.plan import plan_initial_metadata
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory, open_directory
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.snapshot_writer import snapshot_batches
from quorate.raft.state_machine import SnapshotSource
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.snapshot_formats import in_format_1
from tests.disks.directories import CLUSTER
from tests.raft.node_rig import core_over

NODE = NodeId(3000)
ENDPOINT = Endpoint("CONTROLLER", "127.0.0.1", 9093)
VOTER = InitialVoter(id=NODE, host=ENDPOINT.host, port=ENDPOINT.port, directory_id=uuid.UUID(int=2**100))


def write_log(directory, node_id, batches):
    """Appends the batches to the empty log of a formatted directory."""
    opened = open_directory(directory, node_id=node_id, is_controller=True)
    try:
        opened.elections.write(ElectionState(Epoch(batches[-1].epoch)))
        opened.log.append(batches, flushed_to=0)
        opened.log.flush()
    finally:
        opened.close()


def restart(directory):
    return LogFiles.at(directory).image()


def restart_from_log(directory, batches):
    plan = FormatPlan(
        directory=directory,
        cluster_id=CLUSTER,
        node_id=NODE,
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.STANDALONE,
        endpoint=ENDPOINT,
    )
    format_directory(plan, random.Random(1))
    write_log(directory, NODE, batches)
    return restart(directory)


def restart_from_snapshot(directory, image, records_of=snapshot_records):
    opened = open_directory(directory, node_id=NODE, is_controller=True)
    try:
        core = core_over(opened.log)
        end = OffsetAndEpoch(image.provenance.offset + 1, image.provenance.epoch)
        source = SnapshotSource(end, image.provenance.append_time_ms, records_of(image))
        writer = opened.log.new_snapshot(source.snapshot_id)
        for batch in snapshot_batches(core.log.voters, source):
            writer.append(batch)
        writer.finish()
    finally:
        opened.close()
    return restart(directory)


def snapshot_in_format_1(directory):
    files, builder = LogFiles.at(directory), ImageBuilder()
    builder.load_snapshot(files.snapshots[-1], in_format_1(files.snapshot_batches(files.snapshots[-1])))
    return builder.image()


def kafkas_log(batches):
    return _as_a_kafka_broker_reads(map(in_kafka_format, batches))


def kafkas_snapshot(directory):
    files = LogFiles.at(directory)
    return _as_a_kafka_broker_reads(snapshot_in_kafka_format(files.snapshot_batches(files.snapshots[-1])))


def _as_a_kafka_broker_reads(converted):
    delta = MetadataDelta(MetadataImage.EMPTY)
    for data in converted:
        assert len(data) <= MAX_BATCH_BYTES
        batch = kafka_format.read_batch(data)
        if not batch.is_control:
            delta.replay_all(batch.records())
    return delta.apply(MetadataImage.EMPTY.provenance)


def backup_and_restore(scratch, image):
    backup = write_backup(scratch / "backup", CLUSTER, image, None)
    restore.restore(
        backup,
        plan_initial_metadata(recover.choice_of_backup(scratch / "backup", backup), None, now_ms=0),
        directory=scratch / "restored",
        node_id=NODE,
        endpoint=ENDPOINT,
        initial=(),
        cluster_id=None,
        rng=random.Random(1),
    )
    return attrs.evolve(restart(scratch / "restored"), recoveries=(), recovery_state=None)


def export_and_import(scratch, directory, *, static):
    """A static quorum gets a new snapshot; a dynamic one gets the directory's snapshot and log."""
    exported = scratch / f"exported-{static}"
    rng = random.Random(1)
    if static:
        export_static(directory, exported, node_id=NODE, voter_ids=[NODE], rng=rng)
    else:
        export_dynamic(directory, exported, node_id=NODE, listener="CONTROLLER", initial=[VOTER], rng=rng)
    return imported(exported, scratch / f"imported-{static}")


def imported(kafkas, directory):
    kraft_import.import_kraft(
        kraft_import.read_source([kafkas]),
        directory=directory,
        node_id=NODE,
        listener="CONTROLLER",
        endpoint=ENDPOINT,
        initial=(),
        rng=random.Random(1),
    )
    return restart(directory)
