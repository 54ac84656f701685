"""Kafka's snapshots give the image, or the error, of decoding and replaying their records one by one."""

import random
import uuid

import attrs
import pytest

from quorate.metadata.errors import CannotReplay
from quorate.metadata.image import kafka_pages, topics
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.invariants import check_state
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.writer import digest
from quorate.metadata.records import (
    ConfigRecord,
    NoOpRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.kafka_format import KafkaBatch, read_batch, seal_entries
from quorate.metadata.records.kafka_records import encode_entries, encode_record
from tests.metadata.image.snapshots import ID, LEVEL, loaded

BROKERS = (-1, 0, 1, 2, 3, 4, 255, 256, 257, 65_536, 2**24, 2**31 - 1)
"""Their bytes look like each other's, like the lengths of lists, and like no leader."""
TOPIC = TopicRecord(name="t", topic_id=uuid.UUID(int=500))
OTHER = TopicRecord(name="u", topic_id=uuid.UUID(int=501))
CONFIG = ConfigRecord(resource_type=2, resource_name="t", name="k", value="v")


def partitions(count, **changes):
    first = PartitionRecord(
        version=2,
        partition_id=0,
        topic_id=TOPIC.topic_id,
        replicas=(1, 2),
        isr=(2,),
        leader=2,
        leader_epoch=3,
        partition_epoch=4,
        directories=(uuid.UUID(int=700), uuid.UUID(int=701)),
        eligible_leader_replicas=(1,),
    )
    return [attrs.evolve(first, partition_id=index, **changes) for index in range(count)]


def drawn_cluster(rng, version):
    lists = ["isr", "removing_replicas", "adding_replicas"]
    lists += ["eligible_leader_replicas", "last_known_elr"] if version == 2 else []
    shapes = [
        (size, rng.randrange(2), {name: rng.choice((0, 0, 1, size)) for name in lists})
        for size in (1, 2, 2, 3, rng.choice((0, 9, 40)))
    ]
    yield LEVEL
    for number in rng.sample(range(1_000), 30):
        name = f"t{number}" + rng.choice(("", "", "é", "x" * 200))
        topic_id = uuid.UUID(int=rng.getrandbits(128))
        yield TopicRecord(name=name, topic_id=topic_id)
        for index in range(rng.choice((0, 1, 5, 70))):
            size, recovery, lengths = rng.choice(shapes)
            replicas = tuple(rng.choices(BROKERS, k=size))
            named = replicas if replicas and rng.random() < 0.8 else BROKERS
            yield PartitionRecord(
                version=version,
                partition_id=index,
                topic_id=topic_id,
                replicas=replicas,
                leader=rng.choice((*named, -1)),
                leader_recovery_state=recovery,
                leader_epoch=rng.getrandbits(31),
                partition_epoch=rng.getrandbits(31),
                directories=tuple(uuid.UUID(int=rng.randrange(900)) for _ in replicas if version),
                **{field: tuple(rng.choices(named, k=length)) for field, length in lengths.items()},
            )
        yield attrs.evolve(CONFIG, resource_name=name, value=rng.choice(("", "1", None)))


def sealed(entries, count, offset=1):
    head = KafkaBatch(base_offset=offset, epoch=ID.epoch, append_time_ms=0, is_control=False, records=())
    return read_batch(seal_entries(head, count, entries))


def in_batches(records, size=100_000):
    values = [*map(encode_record, records)]
    parts = {first: values[first : first + size] for first in range(0, len(values), size)}
    return [sealed(encode_entries(0, part), len(part), 1 + first) for first, part in parts.items()]


def check_agreement(batches):
    delta = MetadataDelta(MetadataImage.EMPTY)
    try:
        for batch in batches:
            delta.replay_all(batch.records(), batch.base_offset)
    except (MalformedRecord, ReplayError) as error:
        expected = str(error)
    else:
        image = loaded(batches).image()
        plain = delta.apply(image.provenance)
        assert image == plain
        assert (digest(image), image.topics.table.counts) == (digest(plain), plain.topics.table.counts)
        return image
    with pytest.raises(CannotReplay) as raised:
        loaded(batches)
    assert str(raised.value.__cause__) == expected
    return None


@pytest.mark.sampled(2)
@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize("seed", range(4))
def test_a_drawn_cluster_is_read_by_the_shortcut_alone(seed, version, monkeypatch):
    monkeypatch.setattr(kafka_pages, "read_one_by_one", None)
    batches = in_batches(drawn_cluster(random.Random(seed), version), size=(37, 1_000)[seed % 2])

    check_agreement([*map(RecordBatch.wrap, batches)] if seed < 2 else batches)


@pytest.mark.parametrize("size", [41, 100])
@pytest.mark.parametrize(
    "more",
    [
        partitions(42)[41:],
        partitions(1, leader=1),
        partitions(41, directories=())[40:],
        partitions(41, directories=(uuid.UUID(int=700),))[40:],
        partitions(41, leader_recovery_state=2)[40:],
        [OTHER, *partitions(41)[40:]],
        [*partitions(1, topic_id=OTHER.topic_id), OTHER],
        [attrs.evolve(OTHER, name=TOPIC.name)],
        [attrs.evolve(TOPIC, name=OTHER.name)],
        [CONFIG, RemoveTopicRecord(topic_id=TOPIC.topic_id), OTHER],
        [OTHER, ZkMigrationStateRecord(zk_migration_state=99)],
    ],
)
def test_records_that_kafka_would_not_write_are_replayed_one_by_one(more, size):
    check_agreement(in_batches([TOPIC, *partitions(40), *more], size))


def test_a_topic_has_no_more_partitions_than_replay_allows(monkeypatch):
    monkeypatch.setattr(topics, "MAX_PARTITIONS_PER_TOPIC", 30)

    assert check_agreement(in_batches([TOPIC, *partitions(31)], size=20)) is None


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mask", [0x01, 0x80])
def test_any_changed_byte_under_a_valid_crc_has_the_plain_result(mask, monkeypatch):
    monkeypatch.setattr(kafka_pages, "_ROWS_BEFORE_A_LAYOUT", 1)
    (batch,) = in_batches([TOPIC, *partitions(3), OTHER, CONFIG])

    for place in range(len(batch.payload)):
        entries = bytearray(batch.payload)
        entries[place] ^= mask
        check_agreement([sealed(bytes(entries), batch.record_count)])


@pytest.mark.parametrize("claimed", [30, 42])
def test_a_wrong_count_is_an_error(claimed):
    (batch,) = in_batches([TOPIC, *partitions(40)])

    assert check_agreement([sealed(bytes(batch.payload), claimed)]) is None


def test_few_partitions_of_a_large_topic_reach_the_general_decoder(monkeypatch):
    decoded = []
    decode = kafka_pages.decode_record
    monkeypatch.setattr(kafka_pages, "decode_record", lambda value: decoded.append(value) or decode(value))

    check_state(check_agreement(in_batches([TOPIC, *partitions(8_400)])).topics)
    assert len(decoded) < 60  # some for each of the three sizes of an offset delta


@pytest.mark.parametrize(
    "records",
    [
        lambda: partitions(6_000),
        lambda: partitions(1_500)[::-1],
        lambda: [NoOpRecord()] * 1_000,
        lambda: [attrs.evolve(CONFIG, value="x" * 30_000)] * 50,
    ],
    ids=["partitions", "out of order", "other records", "large records"],
)
def test_a_large_batch_takes_many_steps(records):
    assert len([*SnapshotLoad(ID).steps(in_batches([TOPIC, *records()]))]) >= 6


@pytest.mark.parametrize("bound", ["_MAX_SHAPES", "_MAX_PATTERNS", "_MAX_LAYOUTS_OF_A_SIZE"])
def test_a_reader_that_may_learn_no_more_gives_the_same_image(bound, monkeypatch):
    monkeypatch.setattr(kafka_pages, bound, 1)

    assert check_agreement(in_batches(drawn_cluster(random.Random(9), 2))) is not None


def test_a_broker_of_four_equal_bytes_is_not_taken_for_no_leader():
    records = [TOPIC, *partitions(40, leader=-1), partitions(41, leader=0x7F7F7F7F)[-1]]

    assert check_agreement(in_batches(records)) is not None
