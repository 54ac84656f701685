"""Batches in Kafka's form, with their partitions converted straight from runs (pure).

`records.kafka_format` defines the format, and the bytes here are the same. It gets every record without a shortcut.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from struct import Struct
from typing import Final

from quorate.metadata.image.runs import CHANGE, NO_ELR, ONLY_ISRS, PARTITION, Flat, Run, as_record
from quorate.metadata.records import AnyRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import (
    FRAME_VERSION,
    encode_entries,
    encode_entry,
    encode_record,
    seal_entries,
)
from quorate.metadata.steps import Steps

LARGE_BATCH_RECORDS: Final = 64
_RECENT_BYTES: Final = 3 * 1024 * 1024
"""Of the batches whose records are kept."""
_SHORT_LIST: Final = 31
"""The length and the size of such a list of brokers are varints of one byte."""
_BEFORE_TAGS: Final = Struct(">BBBi16sB").pack
"""frame · api key · version · partition · topic id · number of tags"""
_TAGGED_NUMBER: Final = Struct(">BBi").pack
_TAGGED_LISTS: Final = [Struct(f">BBB{count}i").pack for count in range(_SHORT_LIST + 1)]
_ISR, _LEADER, _ELIGIBLE, _LAST_KNOWN = 0, 1, 6, 7
_NO_OTHER_TAGS: Final = ((*ONLY_ISRS, None, None), ONLY_ISRS)


class RecentBatches:
    """The records of the leader's last large batches, as its handlers made them. They need no decoding."""

    def __init__(self) -> None:
        self._kept: dict[tuple[int, int], tuple[int, Sequence[AnyRecord | Run]]] = {}
        self._bytes = 0

    def add(self, batch: RecordBatch, records: Sequence[AnyRecord | Run]) -> None:
        self._kept[batch.base_offset, batch.epoch] = len(batch.data), records
        self._bytes += len(batch.data)
        while self._bytes > _RECENT_BYTES:
            self._bytes -= self._kept.pop(next(iter(self._kept)))[0]

    def take(self, batch: RecordBatch) -> Sequence[AnyRecord | Run] | None:
        """None if it is not kept. Offset and epoch identify a batch for ever (Raft's log matching)."""
        size, records = self._kept.pop((batch.base_offset, batch.epoch), (0, None))
        self._bytes -= size
        return records


def encode_in_steps(batch: RecordBatch, records: Iterable[AnyRecord | Run]) -> Steps[bytes]:
    """These records as one batch with the offset, epoch and time of `batch`. A step converts a record or a run."""
    count, pieces = 0, []
    for record in records:
        if isinstance(record, Run):
            pieces.append(encode_entries(count, kafka_values(record)))
            count += len(record.flats)
        else:
            pieces.append(encode_entry(count, record))
            count += 1
        yield
    return seal_entries(batch, count, b"".join(pieces))


def kafka_values(run: Run) -> list[bytes]:
    """As `encode_record` for each record."""
    shortcut = _change if run.flats[0][0] == CHANGE else _partition
    return [shortcut(flat) or encode_record(as_record(flat)) for flat in run.flats]


def _change(flat: Flat) -> bytes | None:
    isr, leader, count, tags = flat[4], flat[5], 0, b""
    try:
        if isr is not None:
            count, tags = 1, _TAGGED_LISTS[size := len(isr)](_ISR, 1 + 4 * size, 1 + size, *isr)
        if leader is not None:
            count, tags = count + 1, tags + _TAGGED_NUMBER(_LEADER, 4, leader)
        if flat[6:] not in _NO_OTHER_TAGS:
            if flat[6:11] != ONLY_ISRS:
                return None
            for tag, brokers in (_ELIGIBLE, flat[11]), (_LAST_KNOWN, flat[12]):
                if brokers is not None:
                    count += 1
                    tags += _TAGGED_LISTS[size := len(brokers)](tag, 1 + 4 * size, 1 + size, *brokers)
    except IndexError:  # a list is not short
        return None
    return _BEFORE_TAGS(FRAME_VERSION, CHANGE, flat[1], flat[2], flat[3], count) + tags


def _partition(flat: Flat) -> bytes | None:
    """For a partition without a reassignment, and without the fields that need tags."""
    replicas, isr, directories = flat[4], flat[5], flat[12]
    size, in_sync = len(replicas), len(isr)
    if (
        flat[6]
        or flat[7]
        or flat[9]
        or flat[13:] not in NO_ELR
        or not in_sync <= size == len(directories) <= _SHORT_LIST
    ):
        return None
    return _partition_layout(size, in_sync)(
        FRAME_VERSION, PARTITION, flat[1], flat[2], flat[3], size + 1, *replicas, in_sync + 1, *isr, 1, 1,
        flat[8], flat[10], flat[11], size + 1, *directories,
    )  # fmt: skip


@cache
def _partition_layout(size: int, in_sync: int) -> Callable[..., bytes]:
    return Struct(f">BBBi16sB{size}iB{in_sync}iBBiiiB{'16s' * size}x").pack
