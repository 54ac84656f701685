"""A transaction becomes visible completely or not at all."""

import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.image.committed import CommittedImage
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import (
    AbortTransactionRecord,
    AnyRecord,
    BeginTransactionRecord,
    EndTransactionRecord,
    NoOpRecord,
)
from quorate.metadata.records.batch import RecordBatch
from tests.metadata.records.building import config

BEGIN, END, ABORT, NO_OP = (
    BeginTransactionRecord(name="b"),
    EndTransactionRecord(),
    AbortTransactionRecord(),
    NoOpRecord(),
)
R = [config(f"k{i}", "v") for i in range(4)]


def read(*batches: list[AnyRecord], committed: CommittedImage | None = None) -> list[tuple[int, str]]:
    """After each batch that follows a snapshot at 100: the last visible offset, and which of `R` are visible."""
    committed = committed or CommittedImage()
    committed.load(MetadataImage.EMPTY, Offset(100))
    found = []
    for records in batches:
        batch = RecordBatch.seal(records, base_offset=committed.end, epoch=Epoch(1), append_time_ms=0)
        list(committed.take([batch]))
        keys = sorted(key for _, values in committed.image.configs.resources() for key in values)
        found.append((committed.image.offset, "".join(key[1] for key in keys)))
    return found


@pytest.mark.parametrize(
    ("batches", "expected"),
    [
        ([[R[0], R[1]]], [(101, "01")]),
        ([[NO_OP]], [(100, "")]),
        ([[BEGIN, R[0], END]], [(102, "0")]),
        ([[BEGIN], [R[0]], [END]], [(-1, ""), (-1, ""), (102, "0")]),
        ([[BEGIN], [R[0]], [ABORT]], [(-1, ""), (-1, ""), (102, "")]),
        ([[R[0], BEGIN, R[1]], [R[2], END, R[3]]], [(100, "0"), (105, "0123")]),
        ([[R[0], BEGIN, R[1]], [R[2], ABORT, R[3]]], [(100, "0"), (105, "03")]),
        ([[BEGIN, R[0], END, R[1], BEGIN, R[2]], [END]], [(103, "01"), (106, "012")]),
        ([[BEGIN, END]], [(101, "")]),
    ],
)
def test_records_are_visible_at_the_end_of_their_transaction(
    batches: list[list[AnyRecord]], expected: list[tuple[int, str]]
) -> None:
    assert read(*batches) == expected


def test_a_nested_transaction_is_fatal() -> None:
    with pytest.raises(InvariantViolated, match=r"offset 102: .* inside the transaction that began at 100"):
        read([BEGIN, R[0], BEGIN])


@pytest.mark.parametrize("closing", [END, ABORT])
def test_an_end_record_without_a_begin_record_is_fatal(closing: AnyRecord) -> None:
    with pytest.raises(InvariantViolated, match=r"offset 101: .* outside of any transaction"):
        read([R[0], closing])


def test_loading_a_snapshot_discards_an_open_transaction() -> None:
    committed = CommittedImage()
    read([BEGIN, R[0]], committed=committed)
    assert committed.transaction_open
    assert read([R[1]], [BEGIN, END], committed=committed) == [(100, "1"), (102, "1")]
