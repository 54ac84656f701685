"""Runs that are read straight from Kafka's form agree with the plain decoder, also on corrupt bytes."""

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.metadata.ids import UNASSIGNED_DIRECTORY, Epoch, Offset
from quorate.metadata.image.kafka_flats import MAX_SHORT_LIST_LENGTH, decode_flat, read_same_shape
from quorate.metadata.image.runs import (
    RUN_RECORDS,
    Run,
    as_record,
    encode_run,
    read_in_steps,
    read_kafka_entries,
    records_and_runs,
)
from quorate.metadata.records import UNCHANGED, NoOpRecord, PartitionChangeRecord, PartitionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord, encode_records
from quorate.metadata.records.kafka_format import KafkaBatch, read_batch, read_batches, seal_entries
from quorate.metadata.records.kafka_records import encode_entries, encode_record
from tests.metadata.image.sample_records import TOPIC
from tests.metadata.records.kafka_logs import ARTEFACTS
from tests.properties.strategies import UUIDS, records_of
from tests.rigs.sizes import size

_PLACE = KafkaBatch(base_offset=Offset(9), epoch=Epoch(1), append_time_ms=0, is_control=False, records=())
_NUMBERS = st.integers(-1, 2**31 - 1)
_BROKERS = st.lists(_NUMBERS, max_size=4).map(tuple)


def wrapped(entries: bytes, count: int) -> RecordBatch:
    return RecordBatch.wrap(read_batch(seal_entries(_PLACE, count, entries)))


def batch_of(records) -> RecordBatch:
    return wrapped(encode_entries(0, map(encode_record, records)), len(records))


def plain_partition(replicas=(1, 2, 300), **changes) -> PartitionRecord:
    fields = {"version": 2, "partition_id": 7, "topic_id": TOPIC.topic_id, "isr": replicas[1:], "leader": 2}
    fields |= {
        "leader_epoch": 3,
        "partition_epoch": 4,
        "directories": (UNASSIGNED_DIRECTORY,) * len(replicas),
    }
    return PartitionRecord(replicas=replicas, **fields | changes)


def plain_change(**changes) -> PartitionChangeRecord:
    return PartitionChangeRecord(**{"version": 2, "partition_id": 7, "topic_id": TOPIC.topic_id} | changes)


@st.composite
def usual_records(draw):
    """Draws a record for which there is a shortcut."""
    ids = {"version": draw(st.sampled_from([1, 2])), "partition_id": draw(_NUMBERS), "topic_id": draw(UUIDS)}
    if draw(st.booleans()):
        replicas = draw(_BROKERS)
        numbers = {name: draw(_NUMBERS) for name in ("leader", "leader_epoch", "partition_epoch")}
        isr = tuple(draw(st.permutations(replicas)))[: draw(st.integers(0, 4))]
        directories = tuple(draw(UUIDS) for _ in replicas)
        return plain_partition(replicas, isr=isr, directories=directories, **numbers, **ids)
    lists = ["isr", "eligible_leader_replicas", "last_known_elr"] if ids["version"] == 2 else ["isr"]
    changes = {name: draw(st.just(UNCHANGED) | _BROKERS) for name in lists}
    return plain_change(leader=draw(st.just(UNCHANGED) | _NUMBERS), **changes, **ids)


_ANY_RECORDS = st.one_of(
    records_of(made, version) for made in (PartitionRecord, PartitionChangeRecord) for version in (0, 1, 2)
)


def by_shortcut(batch: RecordBatch) -> bytes:
    """Returns the batch's records in our form. A run's are not made into objects, which would check them."""
    parts = records_and_runs(batch)
    assert all(len({flat[:2] for flat in part.flats}) == 1 for part in parts if isinstance(part, Run))
    return b"".join(
        encode_run(part).data if isinstance(part, Run) else encode_records([part]) for part in parts
    )


def outcome(read, batch: RecordBatch) -> bytes | str:
    """Returns the records' bytes, or the text of the error."""
    try:
        return read(batch)
    except MalformedRecord as error:
        return str(error)


def check_agreement(batch: RecordBatch) -> None:
    plain = outcome(lambda batch: encode_records(batch.records()), batch)
    assert outcome(by_shortcut, batch) == plain, batch.data.hex()


@settings(max_examples=size(40, full=1_000))
@given(st.lists(usual_records(), min_size=4, max_size=8))
def test_usual_records_are_read_as_runs(records):
    batch = batch_of(records)

    assert all(isinstance(part, Run) for part in records_and_runs(batch))
    assert by_shortcut(batch) == encode_records(records)


@settings(max_examples=size(30, full=1_000))
@given(st.lists(usual_records() | _ANY_RECORDS | st.just(TOPIC), min_size=4, max_size=8))
def test_any_records_are_read_as_by_the_plain_decoder(records):
    assert by_shortcut(batch_of(records)) == encode_records(records)


@pytest.mark.parametrize("count", [0, 9, 12, MAX_SHORT_LIST_LENGTH, MAX_SHORT_LIST_LENGTH + 1, 127, 128, 500])
def test_lists_of_any_length_are_read_as_by_the_plain_decoder(count):
    brokers = tuple(range(count))
    records = [
        plain_partition(brokers),
        plain_change(isr=brokers),
        plain_change(last_known_elr=brokers),
        TOPIC,
    ]

    assert by_shortcut(batch_of(records)) == encode_records(records)


@pytest.mark.parametrize(
    "record",
    [
        plain_partition((1,), isr=(1,)),
        plain_change(isr=(), leader=-1, eligible_leader_replicas=(1,), last_known_elr=(2,)),
        plain_change(version=1, isr=(1,), leader=1),
    ],
)
def test_a_changed_byte_gives_the_result_of_the_plain_decoder(record):
    before = encode_entries(0, [encode_record(NoOpRecord())] * 3)
    entry = encode_entries(3, [encode_record(record)])
    for position, byte in enumerate(entry):
        for other in {0, 1, 2, 6, 0x80, 0xFE, byte ^ 1, (byte + 2) % 256}:
            check_agreement(wrapped(before + entry[:position] + bytes([other]) + entry[position + 1 :], 4))
        check_agreement(wrapped(before + entry[:position], 4))
    check_agreement(wrapped(before + entry + b"\0", 4))
    check_agreement(wrapped(before + encode_entries(3, [encode_record(record) + b"\0"]), 4))


def test_a_large_batch_is_read_in_short_steps():
    partitions = [attrs.evolve(plain_partition(), partition_id=index) for index in range(4 * RUN_RECORDS + 1)]

    assert len([*read_in_steps(batch_of(partitions))]) == 5
    assert len([*read_in_steps(batch_of([TOPIC] * 500))]) == 10


def topic_of(count: int, **changes) -> list[PartitionRecord]:
    return [plain_partition(partition_id=index, leader_epoch=2 * index, **changes) for index in range(count)]


def entries_of(records, first: int = 0) -> bytes:
    return encode_entries(first, map(encode_record, records))


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("replicas", [(), (1,), (1, 2, 300), tuple(range(MAX_SHORT_LIST_LENGTH))])
@pytest.mark.parametrize("first", [0, 54, 64, 120, 8_182, 8_192, 2**20])
def test_partitions_of_one_shape_are_read_together(version, replicas, first):
    records = topic_of(10, replicas=replicas, version=version)
    entries = entries_of(records, first)
    model = decode_flat(encode_record(records[0]))

    flats, end = read_same_shape(model, entries, 0, range(first, first + 10))

    assert [*map(as_record, flats)] == records
    assert end == len(entries)
    assert read_same_shape(model, entries, 0, range(first, first + 4))[0] == flats[:4]


@pytest.mark.parametrize("first", [60, 8_188, 2**20 - 4])
def test_partitions_are_read_where_the_offset_delta_gains_a_byte(first):
    records = topic_of(10)

    (run,) = read_kafka_entries(entries_of(records, first), 0, range(first, first + 10))

    assert [*run.records()] == records


@settings(max_examples=size(30, full=1_000))
@given(st.lists(st.tuples(usual_records() | _ANY_RECORDS, st.integers(1, 40)), min_size=1, max_size=4))
def test_repeated_records_are_read_as_by_the_plain_decoder(repeated):
    records = [TOPIC] * 3
    for record, count in repeated:
        records += [attrs.evolve(record, partition_id=index) for index in range(count)]

    assert by_shortcut(batch_of(records)) == encode_records(records)


@pytest.mark.parametrize(
    "other", [{"version": 1}, {"isr": (1,)}, {"leader_recovery_state": 1}, {"last_known_elr": (1,)}]
)
def test_a_partition_of_another_shape_keeps_its_fields_among_alike_ones(other):
    records = [*topic_of(4), plain_partition(**other), *topic_of(4)]

    assert by_shortcut(batch_of(records)) == encode_records(records)


@pytest.mark.parametrize("records_before", [2, pytest.param(66, marks=pytest.mark.slow)])
def test_a_changed_byte_among_alike_partitions_gives_the_result_of_the_plain_decoder(records_before):
    count = records_before + 2
    records = topic_of(count, replicas=(1,), isr=(1,))
    entries = entries_of(records)
    for position in range(len(entries_of(records[:-2])), len(entries_of(records[:-1]))):
        byte = entries[position]
        for other in {0, 1, 0x80, byte ^ 1, (byte + 2) % 256}:
            check_agreement(wrapped(entries[:position] + bytes([other]) + entries[position + 1 :], count))
        check_agreement(wrapped(entries[:position], count))


@pytest.mark.parametrize("claimed", [4, 7, 9])
def test_a_wrong_count_of_alike_partitions_gives_the_error_of_the_plain_decoder(claimed):
    check_agreement(wrapped(entries_of(topic_of(8)), claimed))


def test_the_batches_that_kafka_wrote_are_read_as_by_the_plain_decoder():
    paths = [*ARTEFACTS.glob("log-*/0*.log"), *ARTEFACTS.glob("log-*/0*.checkpoint")]
    batches = [RecordBatch.wrap(batch) for path in paths for batch in read_batches(path.read_bytes())]

    assert batches
    for batch in batches:
        assert by_shortcut(batch) == encode_records(batch.records())
