"""Writes snapshots as release 0.2.0 did. `test_packed.py` holds the bytes to a hash of that release's own."""

import struct
from collections import defaultdict
from itertools import count

from quorate.metadata.image.chunks import CHUNK_SLOTS, chunk_contents
from quorate.metadata.image.packed import BLOCK_BYTES, format_block
from quorate.metadata.image.writer import packed_snapshot_records
from quorate.metadata.records import OpaqueRecord

_IN_SYNC, _OUT_OF_SYNC, _ELIGIBLE, _LEADERLESS, _NOT_PREFERRED, _HAS_ELR = (
    kind << 32 for kind in range(1, 7)
)


def _keys(partition):
    """The keys under which the index of format 2 lists a partition."""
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


def blocks_of_format_2(topics, block_bytes=BLOCK_BYTES):
    """For fewer than 1,024 chunks."""
    entries, data, index, numbers = b"", b"", defaultdict(int), count()
    for topic in topics:
        chunks = [content and next(numbers).to_bytes(4) + content for content in chunk_contents(topic)]
        name = topic.name.encode()
        entries += struct.pack(
            f">16sHH{len(name)}s{len(chunks)}I", topic.key, len(name), len(chunks), name, *map(len, chunks)
        )
        data += b"".join(chunks)
        for number, partition in topic.partitions():
            for key in _keys(partition):
                index[key] |= 1 << int.from_bytes(chunks[number // CHUNK_SLOTS][:4])
    yield b"T" + entries
    yield from (b"C" + data[at : at + block_bytes] for at in range(0, len(data), block_bytes))
    yield b"I" + b"".join(struct.pack(">qI", key, 0) + index[key].to_bytes(128) for key in sorted(index))
    yield b"N" + next(numbers).to_bytes(8)


def in_format_2(image, block_bytes=BLOCK_BYTES):
    yield format_block(2)
    for record in packed_snapshot_records(image):
        if not isinstance(record, OpaqueRecord):
            yield record
        elif record.data == b"E":
            yield from (OpaqueRecord(data=one) for one in blocks_of_format_2(image.topics, block_bytes))
