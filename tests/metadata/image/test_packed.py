"""Snapshots in format 2: they restore their image, convert to format 1, and are checked when they are loaded."""

import hashlib
import struct
import uuid

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from immutables import Map

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.packed import (
    BLOCK_BYTES,
    EXACT_INDEX_BLOCK,
    FORMAT_BLOCK,
    is_index_exact,
    topic_blocks,
)
from quorate.metadata.image.rows import IN_SYNC
from quorate.metadata.image.writer import digest, image_records, packed_snapshot_records, snapshot_records
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records import FeatureLevelRecord, OpaqueRecord, RemoveTopicRecord, TopicRecord
from quorate.metadata.records.batching import SNAPSHOT_BATCH
from quorate.metadata.records.kafka_format import decode_batches
from quorate.metadata.server.kafka_brokers.snapshots import snapshot_in_kafkas_form
from quorate.metadata.server.snapshot_formats import in_format_1, is_packed
from tests.metadata.image.test_loading import ID
from tests.metadata.image.test_row_codec import varied
from tests.metadata.image.test_writer import everything
from tests.metadata.records.building import image_of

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


def in_kafkas_form(batches):
    """(offset, epoch, record) as a Kafka broker reads them."""
    return [
        (offset, batch.epoch, one)
        for batch in decode_batches(b"".join(snapshot_in_kafkas_form(batches)))
        for offset, one in enumerate(batch.records, batch.base_offset)
    ]


def as_of_0_2_0(records):
    return [one for one in records if one != EXACT_INDEX_BLOCK]


def check_round_trip(image, block_bytes):
    packed, plain = snapshot(packed_snapshot_records(image, block_bytes)), snapshot(snapshot_records(image))
    load = loaded(packed)
    assert digest(load.image()) == digest(image)
    assert [*image_records(load.image())] == [*image_records(image)]
    assert load.image().topics == image.topics
    assert attrs.astuple(load.image().topics.index) == attrs.astuple(image.topics.index)
    assert is_index_exact(load.image().topics)
    assert load.record_count == loaded(plain).record_count
    rebuilt = loaded(snapshot(as_of_0_2_0(packed_snapshot_records(image, block_bytes))))
    assert attrs.astuple(rebuilt.image().topics.index) == attrs.astuple(image.topics.index)
    assert not rebuilt.has_mended_index
    assert (is_packed(packed), is_packed(plain)) == (True, False)
    assert [*in_format_1(packed)] == plain == [*in_format_1(plain)]
    assert in_kafkas_form(packed) == in_kafkas_form(plain)


@pytest.mark.parametrize("block_bytes", [1, 100, BLOCK_BYTES])
def test_every_kind_of_record_survives_format_2(block_bytes):
    check_round_trip(image_of(everything()), block_bytes)


@settings(max_examples=25)
@given(
    st.lists(
        st.dictionaries(st.integers(0, 200), st.sampled_from([0, 1, 3, 3, 6, 254, 255]), max_size=5),
        max_size=4,
    ),
    st.sampled_from([61, 1_000, BLOCK_BYTES]),
)
def test_any_topics_survive_format_2(topics, block_bytes):
    records = [one for number, partitions in enumerate(topics) for one in topic(number, partitions)]
    check_round_trip(image_of([LEVEL, *records]), block_bytes)


def test_blocks_are_bounded_for_wide_rows_and_the_last_partition_number():
    image = image_of([LEVEL, *topic(1, {0: 4_000, 1: 4_000, 999_999: 1})])
    assert len(image.topics.by_name("t1").chunks[0]) > BLOCK_BYTES
    assert max(len(block.data) for block in topic_blocks(image.topics)) == 1 + BLOCK_BYTES
    assert loaded(snapshot(packed_snapshot_records(image))).image().topics == image.topics


@pytest.mark.parametrize("partitions", [dict.fromkeys(range(700), 3), dict.fromkeys(range(8), 2_000)])
def test_batches_for_kafkas_brokers_are_bounded(partitions):
    image = image_of([LEVEL, *topic(1, partitions)])
    packed = snapshot(packed_snapshot_records(image))
    data = [*snapshot_in_kafkas_form(packed)][1:-1]
    assert len(data) >= 3
    assert max(map(len, data)) <= SNAPSHOT_BATCH.max_bytes
    assert in_kafkas_form(packed) == in_kafkas_form(snapshot(snapshot_records(image)))


def test_a_loaded_image_takes_further_records():
    image = image_of([LEVEL, *topic(1, {0: 3}), *topic(2, {0: 1, 70: 2})])
    delta = MetadataDelta(loaded(snapshot(packed_snapshot_records(image))).image())
    delta.replay_all([RemoveTopicRecord(topic_id=uuid.UUID(int=1_001)), *topic(0, {0: 2})])
    topics = delta.apply(image.provenance).topics
    assert (topics.names(), topics.partition_count) == (["t0", "t2"], 3)
    assert [(one.name, index) for one, index, _ in topics.partitions_with_replica(2)] == [
        ("t2", 70),
        ("t0", 0),
    ]
    assert is_index_exact(topics)


SMALL = image_of([LEVEL, *topic(1, {0: 1, 1: 1}), *topic(2, {0: 1})])
_, T, C, I, N = (block.data for block in topic_blocks(SMALL.topics))  # noqa: E741
FIRST_ROW = 1 + 6 + 3 * 4
SECOND_CHUNK = 1 + len(SMALL.topics.by_name("t1").chunks[0])


def test_the_bytes_of_format_2_do_not_change():
    """Rows, chunks and the keys of the index are stored. A change of one of them needs a new format."""
    image = image_of([LEVEL, *topic(1, {0: 3, 1: 255, 70: 1})])
    first, *blocks = (block.data for block in topic_blocks(image.topics))
    assert first == b"I"
    assert hashlib.sha256(b"".join([FORMAT_BLOCK.data, *blocks])).hexdigest()[:16] == "d7c1332f62b590e3"


def put(block, at, data):
    return block[:at] + data + block[at + len(data) :]


@pytest.mark.parametrize(
    ("blocks", "why"),
    [
        ([T, C, I], "last block of the topics is missing"),
        ([T, I, N], "out of order"),
        ([C, N], "out of order"),
        ([T, C, I, N, N], "out of order"),
        ([I, T, C, N], "out of order"),
        ([b"X", N], "unknown"),
        ([T[:-1], C, I, N], "cannot be read"),
        ([T.replace(b"t1", b"\xff1"), C, I, N], "cannot be read"),
        ([T.replace(b"t2", b"t1"), C, I, N], "repeated or out of order"),
        ([T.replace(b"t1", b"t3"), C, I, N], "repeated or out of order"),
        ([T.replace((1_002).to_bytes(16), (1_001).to_bytes(16)), C, I, N], "id of another topic"),
        ([T[:-4] + bytes(4), C, I, N], "empty last one"),
        ([T[:17] + struct.pack(">HH", 0, 15_626) + b"\1" * 4 * 15_626], "too many chunks"),
        ([T, C + b"\0", I, N], "after the last chunk"),
        ([T, put(C, 5, b"\1"), I, N], "impossible offsets"),
        ([T, put(C, 6, b"\1"), I, N], "impossible offsets"),
        ([T, put(C, 14, b"\x13"), I, N], "impossible row"),
        ([T, put(C, 14, b"\x01"), I, N], "impossible row"),
        ([T, put(C, FIRST_ROW + 1, b"\2"), I, N], "impossible row"),
        ([T, put(C, FIRST_ROW + 6, b"\2"), I, N], "impossible row"),
        ([T, put(C, (FIRST_ROW + SECOND_CHUNK) // 2 + 6, b"\2"), I, N], "impossible row"),
        ([T, put(C, FIRST_ROW, b"\xff"), I, N], "impossible row"),
        ([T, put(C, SECOND_CHUNK, C[1:5]), I, N], "two chunks have the number"),
        ([T, C, I, I, N], "repeated or out of order"),
        ([T, C, I[:-1] + b"\0", N], "is empty"),
        ([T, C, I[:-1] + b"\7", N], "chunk that does not exist"),
        ([T, C, I, N[:-1] + b"\1"], "in use"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_loading_rejects_malformed_blocks(blocks, why):
    with pytest.raises(InvariantViolated, match=why):
        loaded(snapshot([FORMAT_BLOCK, LEVEL, *(OpaqueRecord(data=one) for one in blocks)]))


def test_loading_rejects_topic_records_in_format_2():
    with pytest.raises(InvariantViolated, match="has no TopicRecord"):
        loaded(snapshot([*packed_snapshot_records(SMALL), *topic(3, {})]))


def test_loading_rejects_a_later_format():
    with pytest.raises(InvariantViolated, match="A newer release wrote it"):
        loaded(snapshot([OpaqueRecord(data=b"F\3"), LEVEL]))


def with_wrong_index(image):
    """The index lacks one of broker 1's chunks."""
    index = image.topics.index
    wrong = attrs.evolve(index, pages=index.pages.set(IN_SYNC + 1, Map({0: 1})))
    return attrs.evolve(image, topics=attrs.evolve(image.topics, index=wrong))


def test_the_full_check_finds_an_index_that_lacks_a_chunk():
    topics = loaded(snapshot(packed_snapshot_records(with_wrong_index(SMALL)))).image().topics
    assert not is_index_exact(topics)


def test_loading_rebuilds_the_index_of_release_0_2_0():
    load = loaded(snapshot(as_of_0_2_0(packed_snapshot_records(with_wrong_index(SMALL)))))
    assert attrs.astuple(load.image().topics.index) == attrs.astuple(SMALL.topics.index)
    assert load.has_mended_index
