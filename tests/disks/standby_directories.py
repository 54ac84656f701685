"""Directories that a real standby has filled from a recorded log of Kafka's controllers."""

import uuid

from quorate.metadata.protocol import raft
from quorate.metadata.records import NoOpRecord, TopicRecord
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch, seal_entries
from quorate.metadata.records.kafka_records import encode_entries
from tests.controller.recorded_kafka import standby_of
from tests.rigs.waiting import until

WITHIN_S = 120
UNKNOWN_RECORD = b"\x01\x7f\x00\x00"
"""It has api key 127."""


def topic(name):
    return TopicRecord(name=name, topic_id=uuid.uuid5(uuid.NAMESPACE_DNS, name))


def _data_batch(end, records):
    return KafkaBatch(
        base_offset=end.offset, epoch=end.epoch, append_time_ms=5, is_control=False, records=tuple(records)
    )


def append(kafka, *records):
    kafka.batches.append(read_batch(encode_batch(_data_batch(kafka.end, records))))


def append_unknown(kafka):
    sealed = seal_entries(_data_batch(kafka.end, ()), 1, encode_entries(0, [UNKNOWN_RECORD]))
    kafka.batches.append(read_batch(sealed))


def make_static(kafka):
    """Replaces the control batches, and with them the voters, by NoOps."""
    recorded, kafka.batches = kafka.batches, []
    for batch in recorded:
        if batch.is_control:
            no_ops = KafkaBatch(
                base_offset=batch.base_offset,
                epoch=batch.epoch,
                append_time_ms=batch.append_time_ms,
                is_control=False,
                records=(NoOpRecord(),) * batch.record_count,
            )
            kafka.batches.append(read_batch(encode_batch(no_ops)))
        else:
            kafka.batches.append(batch)


async def until_fetched(kafka):
    def has_asked_from_the_end():
        fetches = kafka.received(raft.FetchRequest)
        return bool(fetches) and fetches[-1].topics[0].partitions[0].fetch_offset == kafka.end.offset

    await until(has_asked_from_the_end, within_s=WITHIN_S)


async def copy_to(kafka, directory):
    """Runs a standby until it has the whole log, and stops it and the leader."""
    kafka.requests.clear()
    async with kafka.serving(), standby_of(kafka, directory):
        await until_fetched(kafka)
