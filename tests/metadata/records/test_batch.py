"""Record batches round trip, and every flipped bit, truncation or shift is detected."""

import pytest
from crc32c import crc32c
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records import AnyRecord, ConfigRecord, KRaftVersionRecord, NoOpRecord
from quorate.metadata.records.batch import (
    HEADER_BYTES,
    MAX_BATCH_BYTES,
    MAX_BATCH_RECORDS,
    MAX_STORED_BATCH_BYTES,
    CorruptBatch,
    RecordBatch,
    decode_batches,
)
from quorate.metadata.records.codec import MalformedRecord, encode_payload

NO_OP = NoOpRecord()


def seal(*records: AnyRecord, base: int = 7, epoch: int = 3, control: bool = False) -> RecordBatch:
    return RecordBatch.seal(
        records, base_offset=Offset(base), epoch=Epoch(epoch), append_time_ms=1234, is_control=control
    )


SMALL = seal(ConfigRecord(resource_type=2, resource_name="t", name="n", value="v"), NO_OP)


def test_a_sealed_batch_has_the_golden_bytes() -> None:
    """Golden: every replica and every later release must find these."""
    assert seal(NO_OP).data.hex(" ", -4) == (
        "00000022 209b3069 01000000 00000000 00070000 00030000 00010000 00000000 04d28182 1400"
    )


@given(
    base=st.integers(0, 2**62),
    epoch=st.integers(0, 2**31 - 1),
    time_ms=st.integers(-(2**63), 2**63 - 1),
    values=st.lists(st.text(max_size=20), min_size=1, max_size=5),
    control=st.booleans(),
    before=st.binary(max_size=50),
    behind=st.binary(max_size=50),
)
def test_a_sealed_batch_round_trips(
    base: int, epoch: int, time_ms: int, values: list[str], control: bool, before: bytes, behind: bytes
) -> None:
    records: list[AnyRecord] = [
        KRaftVersionRecord(k_raft_version=len(value))
        if control
        else ConfigRecord(resource_type=2, resource_name="t", name="n", value=value)
        for value in values
    ]
    sealed = RecordBatch.seal(
        records,
        base_offset=Offset(base),
        epoch=Epoch(epoch),
        append_time_ms=time_ms,
        is_control=control,
    )
    found = RecordBatch.decode(before + sealed.data + behind, len(before))

    assert found == sealed
    assert found.records() == tuple(records)
    assert found.end == OffsetAndEpoch(Offset(base + len(values)), Epoch(epoch))


def test_decode_batches_reads_consecutive_batches() -> None:
    batches = [
        seal(NO_OP, base=0),
        seal(NO_OP, NO_OP, base=1),
        seal(KRaftVersionRecord(k_raft_version=1), control=True),
    ]

    assert list(decode_batches(b"".join(one.data for one in batches))) == batches
    assert list(decode_batches(b"")) == []


@pytest.mark.sampled(25)
@pytest.mark.parametrize("bit", range(8 * len(SMALL.data)))
def test_decode_detects_every_flipped_bit(bit: int) -> None:
    data = bytearray(SMALL.data)
    data[bit // 8] ^= 1 << bit % 8
    with pytest.raises(CorruptBatch):
        RecordBatch.decode(bytes(data))
    with pytest.raises(CorruptBatch):
        RecordBatch.decode(bytes(data) + SMALL.data)  # a larger length reaches into the next batch


@pytest.mark.parametrize("size", range(len(SMALL.data)))
def test_decode_rejects_a_truncated_batch(size: int) -> None:
    with pytest.raises(CorruptBatch):
        RecordBatch.decode(SMALL.data[:size])


def test_decode_rejects_zeros() -> None:
    with pytest.raises(CorruptBatch):
        RecordBatch.decode(bytes(4096))


def forged(position: int, new: bytes, data: bytes = SMALL.data) -> bytes:
    """A batch with changed bytes and a matching CRC."""
    changed = bytearray(data)
    changed[position : position + len(new)] = new
    changed[4:8] = crc32c(bytes(changed[8:])).to_bytes(4, "big")
    return bytes(changed)


@pytest.mark.parametrize(
    ("position", "new"),
    [
        (8, b"\0"),  # format
        (8, b"\2"),
        (9, b"\2"),  # attributes
        (9, b"\x80"),
        (10, b"\xff" * 8),  # base offset
        (18, b"\xff" * 4),  # epoch
        (22, bytes(4)),  # record count
        (22, (MAX_BATCH_RECORDS + 1).to_bytes(4, "big")),
    ],
)
def test_decode_rejects_an_invalid_header_with_a_matching_crc(position: int, new: bytes) -> None:
    assert RecordBatch.decode(forged(0, b"")) == SMALL
    with pytest.raises(CorruptBatch, match="impossible batch header"):
        RecordBatch.decode(forged(position, new))


@pytest.mark.parametrize("size", [0, HEADER_BYTES - 4, MAX_STORED_BATCH_BYTES - 3, 2**32 - 1])
def test_decode_rejects_an_invalid_length_before_reading_the_batch(size: int) -> None:
    with pytest.raises(CorruptBatch, match="impossible batch length"):
        RecordBatch.decode(size.to_bytes(4, "big") + SMALL.data[4:])


def test_reading_records_detects_a_wrong_record_count() -> None:
    found = RecordBatch.decode(forged(22, (3).to_bytes(4, "big")))
    with pytest.raises(MalformedRecord, match="holds 2 records, its header says 3"):
        found.records()


@pytest.mark.parametrize(
    ("records", "is_control", "text"),
    [
        (
            (NO_OP, KRaftVersionRecord(k_raft_version=1)),
            False,
            "data batch at 7 holds a KRaftVersionRecord at offset 8",
        ),
        (
            (KRaftVersionRecord(k_raft_version=1), NO_OP),
            True,
            "control batch at 7 holds a NoOpRecord at offset 8",
        ),
    ],
    ids=["control record among data", "data record among control records"],
)
def test_reading_records_rejects_a_record_in_the_wrong_kind_of_batch(
    records: tuple[AnyRecord, ...], is_control: bool, text: str
) -> None:
    """The core reads only control batches and the image only data batches, so a record in the wrong kind of batch would
    be missed."""
    found = seal(*records, control=is_control)
    with pytest.raises(MalformedRecord, match=text):
        found.records()


def test_a_batch_holds_one_record_to_ten_thousand() -> None:
    assert seal(*[NO_OP] * MAX_BATCH_RECORDS).record_count == MAX_BATCH_RECORDS
    for count in (0, MAX_BATCH_RECORDS + 1):
        with pytest.raises(InvariantViolated, match="a batch holds 1 to"):
            seal(*[NO_OP] * count)


def test_a_batch_has_eight_mebibytes_at_most() -> None:
    one = len(encode_payload([NO_OP]))
    room = MAX_BATCH_BYTES - HEADER_BYTES
    assert one < room

    def of(size: int) -> RecordBatch:
        return RecordBatch.seal_payload(
            bytes(size), record_count=1, base_offset=Offset(0), epoch=Epoch(1), append_time_ms=0
        )

    assert RecordBatch.decode(of(room).data) == of(room)
    with pytest.raises(InvariantViolated, match="a batch has at most"):
        of(room + 1)
