"""Batches in Kafka's form, with their partitions converted straight from runs (pure).

`records.kafka_format` defines the format, and the bytes here are the same. It gets every record without a shortcut.
"""

from collections.abc import Iterable, Sequence
from struct import Struct, pack
from typing import Final

from quorate.metadata.image.rows import CHUNK_SLOTS, HEAD_BYTES, IsrChange
from quorate.metadata.image.steps import Steps
from quorate.metadata.image.topics import PartitionRows
from quorate.metadata.memo import Memo, by_value_length
from quorate.metadata.records import AnyRecord, PartitionChangeRecord, PartitionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import (
    FRAME_VERSION,
    encode_entries,
    encode_entry,
    encode_record,
    seal_entries,
)

LARGE_BATCH_RECORDS: Final = 64
_RECENT_BYTES: Final = 3 * 1024 * 1024
"""Of the batches whose records are kept."""
_BEGINNING: Final = Struct(">BBBi16s")
"""frame · api key · version · partition id · topic id"""
_SHORT_LIST: Final = 31
"""The length and the size of such a list of brokers are varints of one byte."""
_LENGTHS: Final = [bytes((count + 1,)) for count in range(_SHORT_LIST + 1)]
_PLAIN: Final = bytes(5)
"""Bytes 2 to 6 of a row without a reassignment, eligible replicas or a recovering leader: it needs no tags."""


def _change_tags(change: IsrChange) -> bytes:
    isr, leader = change
    tags = [] if isr is None else [pack(f">BBB{len(isr)}i", 0, 1 + 4 * len(isr), 1 + len(isr), *isr)]
    if leader is not None:
        tags.append(pack(">BBi", 1, 4, leader))
    return bytes((len(tags),)) + b"".join(tags)


_CHANGE_TAGS: Final = Memo(_change_tags, by_value_length)


class RecentBatches:
    """The records of the leader's last large batches, as its handlers made them. They need no decoding."""

    def __init__(self) -> None:
        self._kept: dict[tuple[int, int], tuple[int, Sequence[AnyRecord | PartitionRows]]] = {}
        self._bytes = 0

    def add(self, batch: RecordBatch, records: Sequence[AnyRecord | PartitionRows]) -> None:
        self._kept[batch.base_offset, batch.epoch] = len(batch.data), records
        self._bytes += len(batch.data)
        while self._bytes > _RECENT_BYTES:
            self._bytes -= self._kept.pop(next(iter(self._kept)))[0]

    def take(self, batch: RecordBatch) -> Sequence[AnyRecord | PartitionRows] | None:
        """None if it is not kept. Offset and epoch identify a batch for ever (Raft's log matching)."""
        size, records = self._kept.pop((batch.base_offset, batch.epoch), (0, None))
        self._bytes -= size
        return records


def encode_in_steps(batch: RecordBatch, records: Iterable[AnyRecord | PartitionRows]) -> Steps[bytes]:
    """These records as one batch with the offset, epoch and time of `batch`.

    A step converts one record, or runs of about a chunk of records.
    """
    count, paused_at, pieces = 0, 0, []
    for record in records:
        if isinstance(record, PartitionRows):
            pieces.append(encode_entries(count, _values(record)))
            count += len(record.rows)
            if count - paused_at < CHUNK_SLOTS:
                continue
        else:
            pieces.append(encode_entry(count, record))
            count += 1
        paused_at = count
        yield
    return seal_entries(batch, count, b"".join(pieces))


def _values(run: PartitionRows) -> list[bytes]:
    topic, version, begin, values = run.topic_id.bytes, run.version, _BEGINNING.pack, []
    for index, row in run.rows.items():
        if not isinstance(row, bytes):
            if row.isr is None or len(row.isr) <= _SHORT_LIST:
                beginning = begin(FRAME_VERSION, PartitionChangeRecord.api_key, version, index, topic)
                values.append(beginning + _CHANGE_TAGS[row])
                continue
        elif version and row[2:7] == _PLAIN and row[0] <= _SHORT_LIST and row[1] <= _SHORT_LIST:
            replicas, isr_at = _LENGTHS[row[0]], HEAD_BYTES + 4 * row[0]
            directories_at = isr_at + 4 * row[1]
            fields = (
                begin(FRAME_VERSION, PartitionRecord.api_key, version, index, topic),
                replicas, row[HEAD_BYTES:isr_at],
                _LENGTHS[row[1]], row[isr_at:directories_at],
                b"\1\1",  # no removing and no adding replicas
                row[7:HEAD_BYTES],  # the leader and both epochs
                replicas, row[directories_at:],
                b"\0",  # no tags
            )  # fmt: skip
            values.append(b"".join(fields))
            continue
        values.append(encode_record(run.record(index)))
    return values
