"""Snapshots in formats 2 and 3 restore their image, convert to format 1, and are checked when they are loaded."""

import hashlib
import struct
import uuid
from itertools import accumulate

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.invariants import check_state
from quorate.metadata.image.packed import BLOCK_BYTES, format_block, topic_blocks
from quorate.metadata.image.writer import digest, image_records, packed_snapshot_records, snapshot_records
from quorate.metadata.records import OpaqueRecord, RemoveTopicRecord
from quorate.metadata.records.batching import SNAPSHOT_BATCH
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.snapshot_formats import in_format_1, stored_format
from tests.metadata.image.format_2 import blocks_of_format_2, in_format_2
from tests.metadata.image.sample_records import everything
from tests.metadata.image.snapshots import LEVEL, SMALL, in_kafka_format, loaded, snapshot, topic
from tests.metadata.records.building import image_of, partitions_on


def check_round_trip(image, block_bytes):
    plain = snapshot(snapshot_records(image))
    for number, write in (2, in_format_2), (3, packed_snapshot_records):
        packed = snapshot(write(image, block_bytes))
        load = loaded(packed)
        assert digest(load.image()) == digest(image)
        assert [*image_records(load.image())] == [*image_records(image)]
        assert load.image().topics == image.topics
        check_state(load.image().topics)
        assert load.record_count == loaded(plain).record_count
        assert (stored_format(packed), stored_format(plain)) == (number, 1)
        assert [*in_format_1(packed)] == plain == [*in_format_1(plain)]
        assert in_kafka_format(packed) == in_kafka_format(plain)


@pytest.mark.parametrize("block_bytes", [1, 100, BLOCK_BYTES])
def test_every_kind_of_record_survives_both_formats(block_bytes):
    check_round_trip(image_of(everything()), block_bytes)


@settings(max_examples=25)
@given(
    st.lists(
        st.dictionaries(st.integers(0, 200), st.sampled_from([0, 1, 3, 3, 6, 254, 255]), max_size=5),
        max_size=4,
    ),
    st.sampled_from([61, 1_000, BLOCK_BYTES]),
)
def test_any_topics_survive_both_formats(topics, block_bytes):
    records = [one for number, partitions in enumerate(topics) for one in topic(number, partitions)]
    check_round_trip(image_of([LEVEL, *records]), block_bytes)


def test_blocks_are_bounded_for_wide_rows_and_the_last_partition_number():
    image = image_of([LEVEL, *topic(1, dict.fromkeys(range(8), 4_000) | {999_999: 1})])
    sizes = [len(block.data) for block in topic_blocks(image.topics)]
    assert max(sizes) <= BLOCK_BYTES < sum(sizes)
    assert loaded(snapshot(packed_snapshot_records(image))).image().topics == image.topics


@pytest.mark.parametrize("partitions", [dict.fromkeys(range(700), 3), dict.fromkeys(range(8), 2_000)])
def test_batches_for_kafkas_brokers_are_bounded(partitions):
    image = image_of([LEVEL, *topic(1, partitions)])
    packed = snapshot(packed_snapshot_records(image))
    data = [*snapshot_in_kafka_format(packed)][1:-1]
    assert len(data) >= 3
    assert max(map(len, data)) <= SNAPSHOT_BATCH.max_bytes
    assert in_kafka_format(packed) == in_kafka_format(snapshot(snapshot_records(image)))


def test_a_loaded_image_takes_further_records():
    image = image_of([LEVEL, *topic(1, {0: 3}), *topic(2, {0: 1, 70: 2})])
    delta = MetadataDelta(loaded(snapshot(packed_snapshot_records(image))).image())
    delta.replay_all([RemoveTopicRecord(topic_id=uuid.UUID(int=1_001)), *topic(0, {0: 2})])
    topics = delta.apply(image.provenance).topics
    assert (topics.names(), topics.partition_count) == (["t0", "t2"], 3)
    assert [(one.name, index) for one, index, _ in partitions_on(topics, 2)] == [("t0", 0), ("t2", 70)]
    check_state(topics)


T, C, I, N = blocks_of_format_2(SMALL.topics)  # noqa: E741
FIRST_ROW = 1 + 6 + 3 * 4
SECOND_CHUNK = 1 + int.from_bytes(T[23:27])
P, E = (block.data for block in topic_blocks(SMALL.topics))
PARTS, PATTERNS, _, OF_ROWS, _, _, OF_REPLICAS, _ = accumulate(struct.unpack_from(">7I", P, 1), initial=29)


def test_the_stored_bytes_do_not_change():
    """A change needs a new format. Release 0.2.0 wrote the bytes of the first hash, and digests hash its chunks."""
    topics = image_of([LEVEL, *topic(1, {0: 3, 1: 255, 70: 1})]).topics
    stored = [b"F\2", *blocks_of_format_2(topics)], [block.data for block in topic_blocks(topics)]
    assert [hashlib.sha256(b"".join(one)).hexdigest()[:16] for one in stored] == [
        "d7c1332f62b590e3",
        "7c6c31ae382155bd",
    ]


def put(block, at, data):
    return block[:at] + data + block[at + len(data) :]


@pytest.mark.parametrize(
    ("blocks", "why"),
    [
        ([T, C, I], "last block of the topics is missing"),
        ([T, I, N], "out of order"),
        ([C, N], "out of order"),
        ([T, C, I, N, N], "out of order"),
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
        ([T, put(C, 14, b"\x13"), I, N], "cannot be read"),
        ([T, put(C, 14, b"\x01"), I, N], "impossible offsets"),
        ([T, put(C, FIRST_ROW + 1, b"\2"), I, N], "impossible row"),
        ([T, put(C, FIRST_ROW + 6, b"\2"), I, N], "impossible row"),
        ([T, put(C, (FIRST_ROW + SECOND_CHUNK) // 2 + 6, b"\2"), I, N], "impossible row"),
        ([T, put(C, FIRST_ROW, b"\xff"), I, N], "impossible row"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_loading_rejects_malformed_blocks_of_format_2(blocks, why):
    with pytest.raises(InvariantViolated, match=why):
        loaded(snapshot([format_block(2), LEVEL, *(OpaqueRecord(data=one) for one in blocks)]))


def test_loading_rejects_topic_records_beside_blocks():
    with pytest.raises(InvariantViolated, match="has no TopicRecord"):
        loaded(snapshot([*packed_snapshot_records(SMALL), *topic(3, {})]))


def test_loading_rejects_a_later_format():
    with pytest.raises(InvariantViolated, match="A newer release wrote it"):
        loaded(snapshot([OpaqueRecord(data=b"F\4"), LEVEL]))


@pytest.mark.parametrize(
    ("blocks", "why"),
    [
        ([P], "last block of the topics is missing"),
        ([P, E, E], "out of order"),
        ([T, E], "unknown"),
        ([P, P, E], "repeated or out of order"),
        ([P[:20], E], "cannot be read"),
        ([P + b"\0", E], "same rows"),
        ([P[:-2], E], "same rows"),
        ([P.replace(b"t1", b"\xff1"), E], "cannot be read"),
        ([P.replace(b"t2", b"t1"), E], "repeated or out of order"),
        ([P.replace(b"t1", b"t3"), E], "repeated or out of order"),
        ([put(P.replace(b"t2", b"t1"), PARTS + 28, (1_001).to_bytes(16)), E], "repeated or out of order"),
        ([put(P, PARTS + 28, (1_001).to_bytes(16)), E], "id of another topic"),
        ([put(P, PARTS + 16, (999_999).to_bytes(4)), E], "impossible name or partition number"),
        ([put(P, PARTS + 23, b"\3"), E], "same rows"),
        ([put(P, PATTERNS + 3, b"\2"), E], "same rows"),
        *[([put(P, PATTERNS + at, b"\7"), E], "impossible pattern") for at in (0, 7, 11, 12, 36, 43)],
        *[([put(P, PATTERNS + at, b"\xff" * 4), E], "impossible pattern") for at in (0, 4, 20, 40)],
        ([put(P, OF_ROWS + 1, b"\7"), E], "cannot be read"),
        ([put(P, OF_REPLICAS + 1, b"\7"), E], "cannot be read"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_loading_rejects_malformed_blocks_of_format_3(blocks, why):
    with pytest.raises(InvariantViolated, match=why):
        loaded(snapshot([format_block(3), LEVEL, *(OpaqueRecord(data=one) for one in blocks)]))
