"""Detects the wrong broker-to-partition index that Quorate 0.2.0 could store in a metadata snapshot of format 2. It
rebuilds the index from the partitions, and compares the two (pure).

This release reads no index. But a controller of 0.2.0 does, so `log verify` tells the operator. An entry of the index
is a key i64, a page u32, and a bit for each of the page's 1,024 chunks that has a partition with that key.
"""

from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Final

from quorate.metadata.image.chunks import ChunkReader
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch

_PAGE_BITS: Final = 1024
_ENTRY: Final = Struct(f">qI{_PAGE_BITS // 8}s")
_IN_SYNC, _OUT_OF_SYNC, _ELIGIBLE, _LEADERLESS, _NOT_PREFERRED, _HAS_ELR = (
    kind << 32 for kind in range(1, 7)
)


def has_wrong_index(batches: Iterable[RecordBatch]) -> bool:
    """Returns whether the stored replica index differs from a rebuilt one. The snapshot must be valid format 2."""
    reader, stored = ChunkReader(), b""
    rebuilt: dict[tuple[int, int], int] = {}
    blocks = (
        record.data for batch in batches for record in batch.records() if isinstance(record, OpaqueRecord)
    )
    next(blocks)  # the format
    for block in blocks:
        if block[:1] == b"I":
            stored += block[1:]
        for _, rows in reader.read(block):
            page, bit = divmod(reader.chunk_number, _PAGE_BITS)
            for key in {key for slot in range(len(rows.patterns)) for key in _keys(rows.partition(slot))}:
                rebuilt[key, page] = rebuilt.get((key, page), 0) | 1 << bit
    return stored != b"".join(
        [_ENTRY.pack(*at, rebuilt[at].to_bytes(_PAGE_BITS // 8)) for at in sorted(rebuilt)]
    )


def _keys(partition: PartitionRegistration) -> Iterator[int]:
    yield from (
        broker + (_IN_SYNC if broker in partition.isr else _OUT_OF_SYNC) for broker in partition.replicas
    )
    yield from (broker + _ELIGIBLE for broker in partition.eligible_leader_replicas)
    if partition.eligible_leader_replicas or partition.last_known_elr:
        yield _HAS_ELR
    if partition.leader < 0:
        yield _LEADERLESS
    elif partition.leader != partition.preferred_replica and partition.preferred_replica in partition.isr:
        yield _NOT_PREFERRED
