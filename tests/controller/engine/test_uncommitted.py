"""Batches and images ahead of the commit."""

import uuid
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.controller.engine.uncommitted import UncommittedState
from quorate.controller.handlers.result import Records
from quorate.metadata.errors import ErrorCode, InvariantViolated, RequestRejected
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.kafka_runs import RecentBatches
from quorate.metadata.image.layout import CHANGE, PARTITION
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import Run
from quorate.metadata.records import AnyDataRecord, ConfigRecord, NoOpRecord, RemoveTopicRecord, TopicRecord
from quorate.metadata.records.batch import MAX_BATCH_BYTES, MAX_BATCH_RECORDS, RecordBatch
from quorate.metadata.records.kafka_format import decoded, encode_batch
from quorate.server.kafka_brokers import fetch
from tests.controller.stepped_controller import control_batch, data_batch

BASE = Offset(100)


def uncommitted_state() -> UncommittedState:
    return UncommittedState(MetadataImage.EMPTY, Epoch(3), BASE)


def setting(number: int, value: str = "v") -> ConfigRecord:
    return ConfigRecord(resource_type=2, resource_name=f"t{number}", name="k", value=value)


def sealed(made: UncommittedState) -> tuple[RecordBatch, ...]:
    made.seal(wall_ms=5)
    return made.take_sealed()


def test_adding_no_records_makes_no_batch() -> None:
    made = uncommitted_state()

    assert made.add([], atomic=True, wall_ms=1) == ()
    assert sealed(made) == ()
    assert not made.is_pending


def test_consecutive_operations_share_one_batch() -> None:
    made = uncommitted_state()
    made.add([setting(1), setting(2)], atomic=True, wall_ms=5)
    made.add([setting(3)], atomic=False, wall_ms=5)
    assert made.is_pending
    assert made.next_offset == BASE + 3

    batches = sealed(made)

    assert len(batches) == 1
    assert batches[0].records() == (setting(1), setting(2), setting(3))
    assert (batches[0].base_offset, batches[0].epoch, batches[0].append_time_ms) == (BASE, 3, 5)
    assert made.take_sealed() == ()


def test_committed_batch_returns_its_image_and_deltas() -> None:
    made = uncommitted_state()
    first = made.add([setting(1)], atomic=True, wall_ms=5)
    second = made.add([setting(2)], atomic=True, wall_ms=5)
    (batch,) = sealed(made)

    pending = made.pop_committed(batch)

    assert pending is not None
    assert pending.image is made.image
    assert pending.image.provenance.offset == batch.end_offset - 1
    assert pending.image.provenance.append_time_ms == batch.append_time_ms
    assert pending.deltas == (*first, *second)
    assert not made.is_pending


def test_committed_returns_none_for_a_batch_of_another_writer() -> None:
    made = uncommitted_state()
    made.add([setting(1)], atomic=True, wall_ms=5)
    sealed(made)

    assert made.pop_committed(control_batch(99, 3)) is None
    assert uncommitted_state().pop_committed(control_batch(100, 3)) is None
    with pytest.raises(InvariantViolated):
        made.pop_committed(data_batch(100, 4, [setting(1)]))


def test_failed_operation_leaves_the_state_unchanged() -> None:
    made = uncommitted_state()
    made.add([setting(1)], atomic=True, wall_ms=5)
    image, offset = made.image, made.next_offset
    impossible: Sequence[AnyDataRecord] = [setting(2), RemoveTopicRecord(topic_id=uuid.UUID(int=5))]

    with pytest.raises(ReplayError):
        made.add(impossible, atomic=True, wall_ms=5)
    with pytest.raises(ReplayError):
        made.add([*(setting(i) for i in range(2_000)), *impossible], atomic=False, wall_ms=5)

    assert (made.image, made.next_offset) == (image, offset)
    assert [batch.record_count for batch in sealed(made)] == [1]


@pytest.mark.parametrize(
    "records",
    [
        [NoOpRecord()] * (MAX_BATCH_RECORDS + 1),
        [setting(number, "v" * 30_000) for number in range(300)],
    ],
    ids=["records", "bytes"],
)
def test_atomic_operation_larger_than_a_batch_is_rejected(records: list[AnyDataRecord]) -> None:
    made = uncommitted_state()

    with pytest.raises(RequestRejected) as refusal:
        made.add(records, atomic=True, wall_ms=5)

    assert refusal.value.code is ErrorCode.policy_violation
    assert not made.is_pending


def test_non_atomic_operation_is_also_split_by_bytes() -> None:
    made = uncommitted_state()
    records = [setting(number, "v" * 30_000) for number in range(600)]

    made.add(records, atomic=False, wall_ms=5)
    batches = sealed(made)

    assert [r for batch in batches for r in batch.records()] == records
    assert len(batches) in (3, 4)
    assert all(len(batch.data) <= MAX_BATCH_BYTES for batch in batches)


def test_large_operation_fills_its_batches() -> None:
    made = uncommitted_state()

    made.add([NoOpRecord()] * 25_000, atomic=False, wall_ms=5)

    assert [batch.record_count for batch in sealed(made)] == [10_000, 10_000, 5_000]


def test_offsets_skip_records_that_raft_appended() -> None:
    made = uncommitted_state()
    made.add([setting(1)], atomic=True, wall_ms=5)
    sealed(made)

    made.follow_log_end(Offset(BASE + 3))
    made.add([setting(2)], atomic=True, wall_ms=5)

    assert sealed(made)[0].base_offset == BASE + 3
    with pytest.raises(InvariantViolated):
        made.follow_log_end(BASE)


@given(st.lists(st.tuples(st.integers(1, 40), st.booleans(), st.booleans()), min_size=1, max_size=12))
def test_every_split_into_batches_gives_the_same_image(operations: list[tuple[int, bool, bool]]) -> None:
    made = uncommitted_state()
    everything: list[AnyDataRecord] = []
    batches: list[RecordBatch] = []
    for number, (count, atomic, seal_after) in enumerate(operations):
        records = [setting(i % 7, f"{number}-{i}") for i in range(count)]
        made.add(records, atomic=atomic, wall_ms=5)
        everything += records
        if seal_after:
            batches += sealed(made)
    batches += sealed(made)

    assert [r for batch in batches for r in batch.records()] == everything
    offset = BASE
    for batch in batches:
        assert batch.base_offset == offset
        offset = batch.end_offset
    replayed = MetadataDelta(MetadataImage.EMPTY)
    replayed.replay_all(everything)
    assert replayed.apply(made.image.provenance) == made.image
    assert made.image.offset == offset - 1
    links = [made.pop_committed(batch) for batch in batches]
    assert links[-1] is not None
    assert links[-1].image is made.image
    assert not made.is_pending


def new_partitions(topic: TopicRecord, count: int, replicas: tuple[int, ...]) -> Run:
    state = (replicas, (1, 2), (), (), 1, 0, 0, 0, (bytes(16),) * len(replicas), (), ())
    return Run([(PARTITION, 2, index, topic.topic_id.bytes, *state) for index in range(count)])


@pytest.mark.parametrize("atomic", [False, True])
def test_runs_give_the_log_and_the_image_of_their_records(atomic: bool) -> None:
    topic = TopicRecord(name="t", topic_id=uuid.UUID(int=1000))
    created = new_partitions(topic, 2_500, (1, 2))
    changed = Run(
        [(CHANGE, 2, index, topic.topic_id.bytes, (2,), 2, *[None] * 7) for index in range(0, 2_500, 2)]
    )
    records = Records([topic, created, setting(1), changed])
    packed, plain = uncommitted_state(), uncommitted_state()

    groups = packed.prepare(records, atomic=atomic, wall_ms=5)
    packed.add_groups(groups, 5)
    plain.add([*records], atomic=atomic, wall_ms=5)

    assert max(group.count for group in groups) in ([3_752] if atomic else range(500, 1_001))
    assert (packed.image, packed.next_offset) == (plain.image, BASE + 3_752)
    assert [one.data for one in sealed(packed)] == [one.data for one in sealed(plain)]


def test_recent_batches_are_converted_without_decoding_and_are_bounded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    recent = RecentBatches()
    made = UncommittedState(MetadataImage.EMPTY, Epoch(3), BASE, recent=recent)
    for number in range(1, 9):
        topic = TopicRecord(name=f"t{number}", topic_id=uuid.UUID(int=1000 + number))
        made.add(Records([topic, new_partitions(topic, 6_000, (1, 2, 3))]), atomic=True, wall_ms=5)
        made.add([setting(number)], atomic=True, wall_ms=5)
    first, *_, last = sealed(made)
    expected = encode_batch(decoded(last))
    monkeypatch.delattr(fetch, "read_in_steps")

    assert fetch.KafkaBatches(recent=recent).bytes_of(last) == expected
    assert (recent.take(first), recent.take(last)) == (None, None)


@pytest.mark.parametrize(("age_ms", "is_kept"), [(9_999, True), (10_000, False)])
def test_a_recent_batch_that_nobody_fetches_is_forgotten(age_ms: int, is_kept: bool) -> None:
    recent = RecentBatches()
    made = UncommittedState(MetadataImage.EMPTY, Epoch(3), BASE, recent=recent)
    topic = TopicRecord(name="t", topic_id=uuid.UUID(int=1000))
    made.add(Records([topic, new_partitions(topic, 100, (1, 2, 3))]), atomic=True, wall_ms=0)
    made.seal(0)
    made.add([setting(1)], atomic=True, wall_ms=age_ms)
    made.seal(age_ms)

    assert (recent.take(made.take_sealed()[0]) is not None) is is_kept
