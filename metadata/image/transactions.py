"""Splits log batches at the Begin, End and Abort records of metadata transactions (KIP-868), and checks their
order.

A transaction's records may span several batches, and become visible together. `CommittedImage` uses the parts to
decide which records to publish and which to keep back.
"""

from collections.abc import Iterator, Sequence
from typing import Final, Literal

from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import Run
from quorate.metadata.records import AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord

Part = Literal["visible", "begin", "held", "end", "abort"]
"""The kind of a part of a batch. "held" records become visible when their transaction ends, unless it aborts."""

_MARKERS: Final[dict[type, Part]] = {
    BeginTransactionRecord: "begin",
    EndTransactionRecord: "end",
    AbortTransactionRecord: "abort",
}


def is_marker(record: object) -> bool:
    """Tells whether a record begins, ends or aborts a transaction."""
    return type(record) in _MARKERS


class TransactionReader:
    """Tracks the metadata transactions in one log, from its start or from a snapshot."""

    def __init__(self) -> None:
        self.began_at: int | None = None
        """The offset at which the open transaction began."""

    def split[R](
        self, base_offset: int, records: Sequence[R]
    ) -> Iterator[tuple[Part, int, int, Sequence[R]]]:
        """Splits a batch at its transaction markers. Yields each part's kind, first and last offset, and data
        records.

        Raises:
            ReplayError: a transaction inside a transaction, or an end without a beginning.
        """
        offset = base_offset
        first = base_offset
        data_records: list[R] = []
        for record in records:
            marker = _MARKERS.get(type(record))
            if marker is None:
                data_records.append(record)
                offset += len(record.flats) if isinstance(record, Run) else 1
                continue
            if marker == "begin" and self.began_at is not None:
                raise ReplayError(
                    f"offset {offset}: {record} inside the transaction that began at {self.began_at}",
                    record_type=type(record).__name__,
                )
            if marker != "begin" and self.began_at is None:
                raise ReplayError(
                    f"offset {offset}: {record} outside of any transaction", record_type=type(record).__name__
                )
            if data_records:
                yield "visible" if marker == "begin" else "held", first, offset - 1, data_records
            self.began_at = offset if marker == "begin" else None
            yield marker, offset, offset, ()
            offset += 1
            first = offset
            data_records = []
        if data_records:
            yield "visible" if self.began_at is None else "held", first, offset - 1, data_records
