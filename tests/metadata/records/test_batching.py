"""Records are cut into batches by count and by bytes; the bound for Kafka's form is never too small."""

import uuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.records import AnyDataRecord, ConfigRecord, DataRecord, PartitionRecord
from quorate.metadata.records.batch import MAX_BATCH_BYTES, MAX_BATCH_RECORDS, RecordBatch
from quorate.metadata.records.batching import (
    SNAPSHOT_BATCH,
    BatchLimit,
    kafka_size,
    split_if_too_large,
    split_into_batches,
    split_snapshot_batch,
)
from quorate.metadata.records.codec import EncodedRecords, decode_payload, encode_records
from quorate.metadata.records.kafka_records import encode_record
from quorate.server.kafka_brokers.fetch import in_kafka_format
from tests.controller.cluster_state import directory
from tests.properties.strategies import records

_RECORD_HEADER_BYTES = 20
"""Of one record in Kafka's batch, at most: lengths, deltas, attributes, header count."""


DATA_RECORDS = records().filter(lambda record: isinstance(record, DataRecord))


def actual(some: list[AnyDataRecord]) -> int:
    return sum(len(encode_record(record)) + _RECORD_HEADER_BYTES for record in some)


@given(st.lists(DATA_RECORDS, min_size=1, max_size=20))
def test_the_rough_kafka_size_is_an_upper_bound(some: list[AnyDataRecord]) -> None:
    assert kafka_size(some, len(encode_records(some))) >= actual(some)


@given(st.lists(DATA_RECORDS, min_size=1, max_size=20))
def test_the_measured_kafka_size_is_an_upper_bound(some: list[AnyDataRecord]) -> None:
    # A large CBOR size makes it measure the fields.
    assert kafka_size(some, 10**9) >= actual(some)


@pytest.mark.parametrize(
    "some",
    [
        [ConfigRecord(resource_type=2, resource_name="t", name="x", value="v" * 30_000)] * 200,
        [
            PartitionRecord(
                version=1,
                partition_id=number,
                topic_id=uuid.UUID(int=1),
                replicas=(1, 2, 3),
                isr=(1, 2, 3),
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
                directories=(directory(1), directory(2), directory(3)),
            )
            for number in range(10_000)
        ],
    ],
    ids=["long values", "many partitions"],
)
def test_the_kafka_size_of_a_large_legal_operation_stays_within_the_limit(some: list[AnyDataRecord]) -> None:
    bound = kafka_size(some, len(encode_records(some)))

    assert actual(some) <= bound <= 8 * 1024 * 1024


def config(size):
    return ConfigRecord(resource_type=2, resource_name="t", name="x", value="v" * size)


@given(
    st.lists(st.lists(DATA_RECORDS, min_size=1, max_size=4), max_size=8),
    st.builds(BatchLimit, st.integers(1, 10), st.integers(1, 4_000)),
)
def test_cutting_keeps_all_records_in_order_and_within_the_limit(runs, limit):
    given_ = [run[0] if len(run) == 1 else EncodedRecords(len(run), encode_records(run)) for run in runs]

    parts = list(split_into_batches(given_, limit))

    assert b"".join(part.data for part in parts) == b"".join(map(encode_records, runs))
    for part in parts:
        found = decode_payload(part.payload)
        assert 1 <= len(found) == part.record_count <= limit.max_records
        assert len(found) == 1 or max(len(part.data), actual(found)) <= limit.max_bytes


def test_small_records_fill_their_batches():
    parts = split_into_batches([config(10)] * 700, SNAPSHOT_BATCH)

    assert [part.record_count for part in parts] == [320, 320, 60]


def test_cutting_reads_only_one_record_ahead():
    source = iter([config(32_767)] * 100)

    first = next(split_into_batches(source, SNAPSHOT_BATCH))

    assert first.record_count + 1 + len(list(source)) == 100


@pytest.mark.parametrize(
    ("size", "fitting"), [(1, MAX_BATCH_RECORDS), (32_767, 255)], ids=["by count", "by bytes"]
)
def test_a_batch_stays_whole_until_it_does_not_fit(size, fitting):
    assert len(list(split_if_too_large([config(size)] * fitting))) == 1
    counts = [part.record_count for part in split_if_too_large([config(size)] * (fitting + 1))]
    assert len(counts) > 1
    assert sum(counts) == fitting + 1


def test_a_stored_batch_that_is_too_large_in_kafkas_form_is_cut():
    stored = RecordBatch.seal([config(32_753)] * 256, base_offset=3, epoch=1, append_time_ms=5)
    assert len(in_kafka_format(stored)) > MAX_BATCH_BYTES

    parts = list(split_snapshot_batch(stored))

    assert max(len(in_kafka_format(part)) for part in parts) <= SNAPSHOT_BATCH.max_bytes
    assert [part.base_offset for part in parts] == [3, *(part.end_offset for part in parts[:-1])]
    assert tuple(record for part in parts for record in part.records()) == stored.records()
