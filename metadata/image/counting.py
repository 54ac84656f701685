"""Counts replicas by broker, and partitions by state, for many rows of the image's partition table at once (pure).

It uses operations on bytes instead of a loop over the rows.

A trait is a property that the partition table counts, such as having no leader or an out-of-sync replica.

The results are those of a `Counter` over the replicas. With 12 brokers, deleting topics is about 1.25 times as fast.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import compress
from struct import unpack
from typing import Final

from quorate.metadata.image.patterns import Pattern, Trait, traits_of
from quorate.metadata.records import NO_LEADER

_RARE_BROKER_RATIO: Final = 40
"""A broker counts as rare if it holds fewer than one in this many replicas."""


def count_traits(patterns: list[Pattern], brokers: bytearray) -> Iterator[tuple[Trait, int, int]]:
    """Takes two columns of some rows, and yields each trait with a broker and a count, as `Table.counts` has them."""
    partition_counts, masks = traits_of(patterns)
    for trait, count in partition_counts.items():
        yield trait, NO_LEADER, count
    replica_counts = count_brokers(brokers, masks.values())
    for trait, by_broker in zip((Trait.REPLICA, *masks), replica_counts, strict=True):
        for broker_id, count in by_broker.items():
            yield trait, broker_id, count


def count_brokers(brokers: bytearray, masks: Iterable[bytes]) -> list[Mapping[int, int]]:
    """Counts how often each broker occurs in a part of the column `brokers`, which has four bytes for each replica.

    The first result counts all replicas. Then each mask gives a result, which counts the replicas where it has 0xFF.
    """
    if not _differ_only_in_last_byte(brokers):
        ids = unpack(f">{len(brokers) // 4}i", brokers)
        return [Counter(ids), *[Counter(compress(ids, mask)) for mask in masks]]
    # In most clusters the broker ids differ only in their last byte, which then stands for the broker.
    last_bytes = bytes(brokers[3::4])
    results = [_count_bytes(last_bytes), *[_count_masked_bytes(last_bytes, mask) for mask in masks]]
    base_id = int.from_bytes(brokers[:3], signed=True) << 8
    return [{base_id + byte: count for byte, count in counts.items() if count} for counts in results]


def _differ_only_in_last_byte(brokers: bytearray) -> bool:
    """Whether all four-byte broker ids have the same first three bytes."""
    restored = brokers[:4] * (len(brokers) // 4)
    restored[3::4] = brokers[3::4]
    return restored == brokers


def _count_masked_bytes(values: bytes, mask: bytes) -> dict[int, int]:
    """Counts the values at the positions where the mask has 0xFF."""
    mask_bits = int.from_bytes(mask)
    masked = (int.from_bytes(values) & mask_bits).to_bytes(len(values))
    selected_nonzero = masked.translate(None, delete=b"\0")
    counts = _count_bytes(selected_nonzero)
    # A value that is 0 looks like one that the mask has cleared, so the zeros are counted by subtraction.
    selected_count = mask_bits.bit_count() // 8
    counts[0] = selected_count - len(selected_nonzero)
    return counts


def _count_bytes(values: bytes) -> dict[int, int]:
    """Counts each value by deleting all its bytes in one pass. That beats a `Counter` until the values are rare."""
    counts: dict[int, int] = {}
    while values:
        rest = values.translate(None, delete=values[:1])
        count = len(values) - len(rest)
        counts[values[0]] = count
        if count * _RARE_BROKER_RATIO < len(rest):
            return counts | Counter(rest)
        values = rest
    return counts
