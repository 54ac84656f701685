"""Runs agree with the general codec, also on corrupt bytes."""

import random
import uuid
from collections.abc import Callable, Sequence
from typing import Any

import attrs
import pytest
from hypothesis import given, settings

from quorate.controller.handlers.result import Records
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import UNASSIGNED_DIRECTORY, Epoch, Offset
from quorate.metadata.image.committed import CommittedImage
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.kafka_runs import encode_in_steps
from quorate.metadata.image.partition import merge
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import (
    RUN_RECORDS,
    Run,
    encode_run,
    flat_partition,
    in_groups,
    in_version,
    read_in_steps,
    records_and_runs,
)
from quorate.metadata.image.writer import image_records, snapshot_records
from quorate.metadata.records import (
    UNCHANGED,
    AnyDataRecord,
    ConfigRecord,
    FeatureLevelRecord,
    PartitionChangeRecord,
    PartitionRecord,
    TopicRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import (
    EncodedRecords,
    MalformedRecord,
    encode_payload,
    encode_records,
    join_payload,
)
from quorate.metadata.records.kafka_format import decoded, encode_batch
from quorate.metadata.steps import finish
from tests.metadata.image.sample_records import TOPIC, change, varied
from tests.metadata.records.building import image_of, run_of
from tests.properties.strategies import histories
from tests.rigs.sizes import size


def sealed(payload: bytes, count: int) -> RecordBatch:
    return RecordBatch.seal_payload(
        payload, record_count=count, base_offset=Offset(0), epoch=Epoch(1), append_time_ms=0
    )


def outcome(read: Callable[[RecordBatch], Sequence[Any]], batch: RecordBatch) -> object:
    delta = MetadataDelta(MetadataImage.EMPTY)
    try:
        delta.replay_all(read(batch))
    except (MalformedRecord, ReplayError, InvariantViolated) as error:
        return type(error)
    return delta.apply(MetadataImage.EMPTY.provenance)


def check_both_ways(history: Sequence[AnyDataRecord]) -> None:
    image = image_of(history)
    records = [*image_records(image)]
    pieces = [
        one.data if isinstance(one, EncodedRecords) else encode_records([one])
        for one in snapshot_records(image)
    ]
    assert b"".join(pieces) == encode_records(records)
    for written in (records, history):
        batch = sealed(encode_payload(written), len(written))
        assert outcome(records_and_runs, batch) == outcome(RecordBatch.records, batch)
        check_runs(records_and_runs(batch), written)


def with_one_last_known(record):
    last_known = getattr(record, "last_known_elr", None)
    return attrs.evolve(record, last_known_elr=last_known[:1]) if isinstance(last_known, tuple) else record


def check_runs(parts: Sequence[Any], records: Sequence[AnyDataRecord]) -> None:
    """The parts stand for these records: as objects, in our form and in Kafka's."""
    runs = [one for one in parts if isinstance(one, Run)]
    assert [*Records(parts)] == [*records]
    assert [encode_run(one).data for one in runs] == [encode_records([*one.records()]) for one in runs]
    batch = sealed(encode_payload(records), len(records))
    for_kafka = attrs.evolve(decoded(batch), records=tuple(map(with_one_last_known, batch.records())))
    assert finish(encode_in_steps(batch, parts)) == encode_batch(for_kafka)


@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize("count", [0, 1, 3, 23, 24, 31, 32, 127, 300])
def test_a_run_of_a_handler_has_the_bytes_of_its_records(version: int, count: int) -> None:
    brokers = tuple(range(70_000, 70_000 + count))
    changes = [change(0, brokers, version), change(30, UNCHANGED, version, leader=-1)]
    changes += [change(999_999, brokers, version, leader=7), change(1, (), version, leader_recovery_state=0)]
    if version == 2:
        changes += [
            change(2, (1,), eligible_leader_replicas=brokers),
            change(3, (), leader=-1, last_known_elr=brokers),
        ]
    same = {
        "version": version,
        "topic_id": TOPIC.topic_id,
        "replicas": brokers,
        "leader": 70_000,
        "leader_epoch": 0,
    }
    same["directories"] = (UNASSIGNED_DIRECTORY,) * count if version else ()
    created = [
        PartitionRecord(partition_id=index, isr=isr, partition_epoch=epoch, **same)
        for index, isr, epoch in [(1, brokers[-1:], 0), (300, brokers, 0), (301, brokers, 30)]
    ]
    runs = in_version([flat_partition(one.topic_id.bytes, one.partition_id, one) for one in created], version)

    check_runs([TOPIC, run_of(changes), *runs], [TOPIC, *changes, *created])


@settings(max_examples=size(15, full=40))
@given(histories())
def test_runs_agree_with_the_codec_on_any_history(history: list[AnyDataRecord]) -> None:
    check_both_ways(history)


@pytest.mark.parametrize("replicas", [1, 3, 5, 6, 300])
def test_runs_agree_with_the_codec_on_wide_rows_and_gaps(replicas: int) -> None:
    partitions = [varied(index, tuple(range(replicas))) for index in (0, 5, 200)]
    check_both_ways(
        [
            FeatureLevelRecord(name="metadata.version", feature_level=25),
            TOPIC,
            *partitions,
            varied(1),
            change(5, (0,), leader=0),
            change(200, ()),
        ]
    )


def small_topics(seed: int) -> list[AnyDataRecord]:
    """Draws small topics and a few large ones, with configs and other records between them."""
    rng = random.Random(seed)
    records: list[AnyDataRecord] = []
    for number in range(60):
        topic = TopicRecord(name=f"t{number}", topic_id=uuid.UUID(int=rng.getrandbits(128)))
        config = ConfigRecord(resource_type=2, resource_name=topic.name, name="k", value="v")
        records += [topic, *[config] * rng.randrange(3)]
        count = rng.randrange(13) if number % 50 else RUN_RECORDS + rng.randint(-1, 1)
        records += [attrs.evolve(varied(index), topic_id=topic.topic_id) for index in range(count)]
        if number % 25 == 0:
            records.append(FeatureLevelRecord(name="a.feature", feature_level=1 + number))
    return records


@pytest.mark.parametrize("seed", range(size(2, full=30)))
def test_groups_of_small_topics_give_the_bytes_and_the_image_of_single_records(seed: int) -> None:
    records = small_topics(seed)
    batch = sealed(encode_payload(records), len(records))
    in_steps, plain = CommittedImage(), CommittedImage()

    list(in_steps.prepare(batch))
    list(in_steps.take([batch]))
    list(plain.replay(batch, records))
    list(plain.flush())

    assert in_steps.image == plain.image
    check_runs(records_and_runs(batch), records)


def test_a_step_takes_several_small_topics_and_no_more_than_a_full_run() -> None:
    records = small_topics(0)
    batch = sealed(encode_payload(records), len(records))

    groups = [*in_groups(records_and_runs(batch))]

    assert len(groups) < 20
    assert max(len(Records(group)) for group in groups) <= RUN_RECORDS
    assert {len(group) for group in groups if FeatureLevelRecord in map(type, group)} == {1}
    assert len(records) // RUN_RECORDS <= len([*read_in_steps(batch)]) < 20


def test_a_config_with_a_long_value_has_a_step_of_its_own() -> None:
    values = ["v", None, "v" * 32_767, "v" * 32_767, "v"]
    records = [ConfigRecord(resource_type=2, resource_name="t", name="k", value=value) for value in values]

    assert [*map(len, in_groups(records))] == [2, 1, 1, 1]


def test_partitions_become_runs_of_one_type_and_version() -> None:
    records = [TOPIC, varied(0), varied(1, (1,)), varied(1), change(0, (1,)), change(0, (), 1, leader=-1)]
    first, *runs = records_and_runs(sealed(encode_payload(records), len(records)))
    assert first == TOPIC
    assert [[flat[2] for flat in run.flats] for run in runs if isinstance(run, Run)] == [[0, 1, 1], [0], [0]]


@pytest.mark.parametrize("leader", [UNCHANGED, -1, 300])
@pytest.mark.parametrize("isr", [UNCHANGED, (), (70_000, 1)])
@pytest.mark.parametrize("more", [{}, {"last_known_elr": ()}, {"leader_recovery_state": 0}])
def test_changing_a_row_equals_changing_the_partition(isr: Any, leader: Any, more: dict[str, Any]) -> None:
    changed = change(0, isr, leader=leader, **more)
    records = [TOPIC, varied(0), varied(1), changed]
    batch = sealed(encode_payload(records), len(records))
    assert isinstance(records_and_runs(batch)[-1], Run) == ("leader_recovery_state" not in more)
    for read in (records_and_runs, RecordBatch.records):
        image = outcome(read, batch)
        assert isinstance(image, MetadataImage)
        (topic,) = image.topics
        assert topic.partition(0) == merge(topic.partition(1), changed)


@pytest.mark.parametrize("cut", [0, 1, 30])
def test_record_bytes_inside_another_record_are_not_decoded_as_a_record(cut: int) -> None:
    hidden = encode_records([varied(2)])
    credential = UserScramCredentialRecord(
        name="u",
        mechanism=1,
        salt=hidden[: len(hidden) - cut],
        stored_key=b"k",
        server_key=b"k",
        iterations=4096,
    )
    records = [TOPIC, varied(0), credential, varied(1)]
    batch = sealed(encode_payload(records), len(records))
    image = outcome(records_and_runs, batch)
    assert isinstance(image, MetadataImage)
    assert image == outcome(RecordBatch.records, batch)


@pytest.mark.parametrize("count", [4, 6])
def test_a_payload_with_a_wrong_record_count_is_rejected(count: int) -> None:
    payload = join_payload(count, [encode_records([TOPIC, *map(varied, range(4))])])
    assert outcome(records_and_runs, sealed(payload, count)) is MalformedRecord


@pytest.mark.slow
def test_both_codecs_give_the_same_outcome_for_every_flipped_bit() -> None:
    records = [
        TOPIC,
        varied(0),
        varied(30),
        change(0, (1, 300), leader=300),
        change(30, (70_000,), version=1),
        PartitionChangeRecord(version=2, partition_id=30, topic_id=TOPIC.topic_id, leader=1),
        ConfigRecord(resource_type=2, resource_name="t", name="k", value=None),
    ]
    payload = encode_payload(records)
    damaged = [payload + b"\0", payload[:-1]]
    damaged += [
        payload[:at] + bytes([byte ^ 1 << bit]) + payload[at + 1 :]
        for at, byte in enumerate(payload)
        for bit in range(8)
    ]
    for data in damaged:
        batch = sealed(data, len(records))
        assert outcome(records_and_runs, batch) == outcome(RecordBatch.records, batch), data.hex()
