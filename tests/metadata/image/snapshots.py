"""Writes records as a snapshot, loads it, and reads it as a broker of Kafka does."""

import uuid

import attrs

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.records import FeatureLevelRecord, TopicRecord
from quorate.metadata.records.kafka_format import decode_batches
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from tests.metadata.image.sample_records import varied
from tests.metadata.records.building import image_of

ID = OffsetAndEpoch(Offset(500), Epoch(7))
LEVEL = FeatureLevelRecord(name="metadata.version", feature_level=25)


def topic(number, partitions):
    """`partitions`: index -> number of replicas."""
    topic_id = uuid.UUID(int=1_000 + number)
    yield TopicRecord(name=f"t{number}", topic_id=topic_id)
    for index, replicas in partitions.items():
        yield attrs.evolve(varied(index, tuple(range(1, replicas + 1))), topic_id=topic_id)


def snapshot(records):
    composer = SnapshotComposer(ID, wall_ms=5)
    return [composer.header(last_contained_log_timestamp=5), *composer.data(records), composer.footer()]


def loaded(batches):
    load = SnapshotLoad(ID)
    list(load.steps(batches))
    return load


def in_kafka_format(batches):
    """(offset, epoch, record) as a Kafka broker reads them."""
    return [
        (offset, batch.epoch, one)
        for batch in decode_batches(b"".join(snapshot_in_kafka_format(batches)))
        for offset, one in enumerate(batch.records, batch.base_offset)
    ]


SMALL = image_of([LEVEL, *topic(1, {0: 1, 1: 1}), *topic(2, {0: 1})])
