"""`storage take-over` and `hand-back` on a generated directory: the time and the peak memory of each.

The Kafka voter has a snapshot of topics with 50 partitions of three replicas, and a log that changes the ISR of every
third partition. Before the hand-back, the snapshot is rewritten in format 3, as a running Quorate controller would.
The quorum is dynamic and offline, so the hand-back also searches all partitions for unfinished jobs.
"""

import argparse
import pathlib
import uuid
from collections.abc import Iterator
from typing import Any, Final

from benchmarks import machine
from benchmarks.commands import measured
from benchmarks.options import count
from quorate.disks.metadata_logs.kraft_directory import KraftPlan, make_kraft_directory
from quorate.disks.metadata_logs.kraft_export import bootstrap_checkpoint
from quorate.metadata import records
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.writer import packed_snapshot_records
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import format_records
from quorate.raft.core.voters import voter_entry
from quorate.raft.log.layout import snapshot_name
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format

_BROKERS: Final = 30
_PER_TOPIC: Final = 50
_VOTER: Final = NodeId(100)
_SNAPSHOT: Final = OffsetAndEpoch(Offset(10**7), Epoch(1))


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--partitions", type=count, default=1_000_000, help="number of partitions (1000000)")


async def run(directory: pathlib.Path, partitions: int) -> dict[str, Any]:
    snapshot = _lay_out(directory, max(1, partitions // _PER_TOPIC))
    take_over = measured(directory, "storage take-over kafka --config controller.properties --offline")
    (directory / "taken" / snapshot_name(_SNAPSHOT)).write_bytes(snapshot)
    hand_back = measured(directory, "storage hand-back taken --into kafka --offline")
    return {"machine": machine.describe(directory), "take-over": take_over, "hand-back": hand_back}


def _lay_out(directory: pathlib.Path, topics: int) -> bytes:
    """Writes Kafka's directory and Quorate's configuration. Returns the snapshot in format 3."""
    delta = MetadataDelta(MetadataImage.EMPTY)
    for record in _cluster(topics):
        delta.replay(record)
    image = delta.apply(Provenance(offset=_SNAPSHOT.offset - 1, epoch=_SNAPSHOT.epoch, append_time_ms=0))
    composer = SnapshotComposer(_SNAPSHOT, wall_ms=0)
    voter = voter_entry(ReplicaKey(_VOTER, _id(_VOTER)), (Endpoint("CONTROLLER", "localhost", 9093),), (0, 1))
    header = composer.header(
        last_contained_log_timestamp=0,
        kraft_version=records.KRaftVersionRecord(k_raft_version=1),
        voters=records.VotersRecord(voters=(voter,)),
    )
    batches = [header, *composer.data(packed_snapshot_records(image)), composer.footer()]
    plan = KraftPlan(
        directory=directory / "kafka",
        cluster_id="k3hT0mWcQ1uV8yZb5xN2Lg",
        node_id=_VOTER,
        directory_id=_id(_VOTER),
        bootstrap=bootstrap_checkpoint(image.features.metadata_version),
        snapshot=(_SNAPSHOT, snapshot_in_kafka_format(batches)),
        log_start=_SNAPSHOT.offset,
        log=map(in_kafka_format, _log(topics)),
        epochs=((_SNAPSHOT.epoch, _SNAPSHOT.offset),),
        epoch=_SNAPSHOT.epoch,
        static_voters=None,
    )
    make_kraft_directory(plan)
    (directory / "controller.properties").write_text(
        f"node.id={_VOTER}\nprocess.roles=controller\nlisteners=CONTROLLER://localhost:9093\n"
        "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\n"
        f"metadata.log.dir={directory / 'taken'}\n"
    )
    return b"".join(batch.data for batch in batches)


def _id(number: int) -> uuid.UUID:
    return uuid.UUID(int=1_000 + number)


def _replicas(topic: int, index: int) -> tuple[int, ...]:
    return tuple((topic + index + step) % _BROKERS for step in range(3))


def _cluster(topics: int) -> Iterator[records.AnyDataRecord]:
    yield from format_records()
    disks = [*map(_id, range(_BROKERS))]
    for id, disk in enumerate(disks):
        yield records.RegisterBrokerRecord(
            version=3,
            broker_id=NodeId(id),
            incarnation_id=disk,
            broker_epoch=id,
            end_points=(),
            features=(),
            fenced=False,
            log_dirs=(disk,),
        )
    for topic, topic_id in enumerate(map(_id, range(topics))):
        yield records.TopicRecord(name=f"topic-{topic}", topic_id=topic_id)
        for index in range(_PER_TOPIC):
            replicas = _replicas(topic, index)
            yield records.PartitionRecord(
                version=1,
                partition_id=index,
                topic_id=topic_id,
                replicas=replicas,
                isr=replicas,
                leader=replicas[0],
                leader_epoch=index % 7,
                partition_epoch=index,
                directories=tuple(disks[id] for id in replicas),
            )


def _log(topics: int) -> Iterator[RecordBatch]:
    offset = _SNAPSHOT.offset
    for topic, topic_id in enumerate(map(_id, range(topics))):
        changes = [
            records.PartitionChangeRecord(
                version=1, partition_id=index, topic_id=topic_id, isr=_replicas(topic, index)[:2]
            )
            for index in range(0, _PER_TOPIC, 3)
        ]
        batch = RecordBatch.seal(changes, base_offset=offset, epoch=_SNAPSHOT.epoch, append_time_ms=0)
        offset = batch.end_offset
        yield batch
