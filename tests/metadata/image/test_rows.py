"""Packed partitions: rows, chunks and the index of replicas, at the edges that histories rarely reach."""

import uuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.image.replica_index import ReplicaIndex, ReplicaIndexEdit
from quorate.metadata.image.rows import (
    IsrChange,
    PartitionRegistration,
    chunk_content,
    chunk_number,
    index_keys_of,
    index_keys_of_new,
    join_chunk,
    new_row,
    pack_row,
    row_at,
    row_replicas,
    rows_of,
    rows_with,
    split_chunk,
    unpack_row,
    with_isr,
    with_rows,
)
from tests.metadata.records.building import A, B, image_of, partition, topic


def registration(replicas: tuple[int, ...], isr: tuple[int, ...] = ()) -> PartitionRegistration:
    return PartitionRegistration(
        replicas=replicas,
        directories=tuple(uuid.UUID(int=1000 + r) for r in replicas),
        isr=isr,
        removing_replicas=(),
        adding_replicas=(9,),
        eligible_leader_replicas=(),
        last_known_elr=(7, 8),
        leader=-1,
        leader_recovery_state=1,
        leader_epoch=2**31 - 1,
        partition_epoch=0,
    )


@pytest.mark.parametrize("replicas", [0, 1, 3, 254, 255, 256, 1000])
@pytest.mark.parametrize("in_sync", [0, 254, 255])
def test_a_row_of_any_size_round_trips(replicas: int, in_sync: int) -> None:
    one = registration(tuple(range(replicas)), tuple(range(in_sync)))
    row = pack_row(one)
    assert unpack_row(row) == one
    assert row_replicas(row) == one.replicas
    assert unpack_row(b"xx" + row + b"yy", 2) == one


def test_a_row_with_three_replicas_takes_91_bytes() -> None:
    """Memory planning relies on this size: 2,000,000 partitions take 190 MB, plus the chunks' offsets."""
    plain = image_of([topic(), partition()]).topics.by_id(A)
    found = plain.partition(0) if plain is not None else None
    assert found is not None
    assert len(pack_row(found)) == 91


ROWS_BY_SLOT = st.dictionaries(st.integers(0, 63), st.binary(min_size=1, max_size=300), min_size=1)


@given(ROWS_BY_SLOT, ROWS_BY_SLOT)
def test_replacing_rows_gives_the_chunk_that_joining_them_gives(old: dict, new: dict) -> None:
    def joined(rows: dict) -> bytes:
        return join_chunk(7, [rows.get(slot, b"") for slot in range(max(rows) + 1)])

    assert with_rows(joined(old), new) == (joined(old | new), [old.get(slot, b"") for slot in sorted(new)])


FEW = st.lists(st.sampled_from([-1, 0, 1, 10, 2**31 - 1]), min_size=1, max_size=7).map(tuple)


@given(st.lists(st.tuples(FEW, st.none() | FEW, st.booleans()), max_size=4))
def test_keys_of_new_rows_equal_the_keys_of_any_rows(drawn: list) -> None:
    rows = [new_row(replicas, isr or replicas, [bytes(16 * len(replicas))]) for replicas, isr, _ in drawn]
    rows = [
        with_isr(row, IsrChange(None, 1)) if moved else row
        for row, (*_, moved) in zip(rows, drawn, strict=True)
    ]

    assert index_keys_of_new(rows) == index_keys_of(rows)


def test_a_chunk_keeps_its_rows_and_gaps() -> None:
    rows = [pack_row(registration((slot, 5))) if slot in (0, 3, 63) else b"" for slot in range(64)]
    chunk = join_chunk(77, rows)
    assert (chunk_number(chunk), split_chunk(chunk)) == (77, rows)
    assert {slot: unpack_row(chunk, at).replicas for slot, at in rows_of(chunk)} == {
        0: (0, 5),
        3: (3, 5),
        63: (63, 5),
    }
    assert row_at(chunk, 1) == b""
    assert row_at(chunk, 64) == b""


def test_chunk_content_excludes_the_chunk_number() -> None:
    one, other = (join_chunk(number, [b"", pack_row(registration((1,)))]) for number in (1, 2))
    assert one != other
    assert chunk_content(one) == chunk_content(other)


@pytest.mark.parametrize("broker", [0, 1, 9, 255, 65536, 2**24, -1])
def test_rows_with_ignores_bytes_that_only_look_like_the_broker_id(broker: int) -> None:
    """The search goes by bytes: it must not stop at an ISR, an epoch, an offset, or across two numbers."""
    lists = [(), (broker,), (1, 2, 3), (broker + 1, broker), (0, 0), (256, 1, 65536), (2**24, 9)]
    registrations = [registration(replicas, (broker, 1)) for replicas in lists]
    chunk = join_chunk(broker & 0xFFFF, [*map(pack_row, registrations)])
    found = [slot for slot, row in rows_with(chunk, broker) if unpack_row(row) == registrations[slot]]
    assert found == [i for i, replicas in enumerate(lists) if broker in replicas]
    assert list(rows_with(b"", broker)) == []


def test_the_index_drops_deleted_chunks_and_never_reuses_their_numbers() -> None:
    edit = ReplicaIndexEdit(ReplicaIndex.EMPTY)
    numbers = [edit.new_chunk(A) for _ in range(1500)]
    for number in numbers:
        edit.add(number, (1, 2))
    index = edit.finish()
    assert [*index.chunks_of([1])] == numbers
    assert [*index.chunks_of([3])] == []

    edit = ReplicaIndexEdit(index)
    for number in numbers[1:]:
        edit.forget_chunk(number)
    edit.drop(0, (2,))
    assert edit.new_chunk(B) == 1500
    edit.add(1500, (2,))
    after = edit.finish()
    assert ([*after.chunks_of([1])], [*after.chunks_of([2])]) == ([0], [1500])
    assert dict(after.topics) == {0: A, 1500: B}
    assert [*index.chunks_of([2])] == numbers
