"""Holds the ISRs that partitions had before a quorum's disaster recovery shrank each ISR to its leader (pure).

This part of the metadata image also tracks the followers that have yet to rejoin. The module replays and writes its
records.

`controller.handlers.former_isr` has the rules. Replay does not check that a partition exists, because the active
controller removes the entries of a deleted topic afterwards, in slices.
"""

import functools
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import Final, NamedTuple

import attrs
from immutables import Map

from quorate.metadata.records import NO_LEADER, FormerIsrRecord, PartitionFormerIsr

_CHUNK_PARTITIONS: Final = 64
"""This many consecutive partitions share a dict and a record, which bounds the cost of a change."""


class FormerIsr(NamedTuple):
    """The fields of `PartitionFormerIsr`, without the partition."""

    leader: int
    members: tuple[int, ...]
    missing: tuple[int, ...]

    @property
    def has_rejoined_follower(self) -> bool:
        return len(self.members) - len(self.missing) > 1


class PendingRejoin(NamedTuple):
    """A leader, and a follower that has yet to rejoin one of its ISRs."""

    leader: int
    follower: int
    is_leader_alone: bool


FORGOTTEN: Final = FormerIsr(NO_LEADER, (), ())
"""Writing this value removes a partition's entry."""

type Entry = tuple[uuid.UUID, int, FormerIsr]
"""A topic id, a partition index and its former ISR."""
type _ChunkKey = tuple[uuid.UUID, int]

_shared_former_isr: Final = functools.lru_cache(4_096)(FormerIsr)


@attrs.frozen(unsafe_hash=False)
class FormerIsrsImage:
    """The former ISR of each partition whose members have not all rejoined."""

    _chunks: Map[_ChunkKey, Mapping[int, FormerIsr]]
    pending_rejoins: Map[PendingRejoin, int]
    """The number of partitions for each pair of brokers, so that a heartbeat needs no scan."""
    _count: int

    def get(self, topic_id: uuid.UUID, index: int) -> FormerIsr | None:
        chunk = self._chunks.get((topic_id, index // _CHUNK_PARTITIONS))
        return None if chunk is None else chunk.get(index)

    def __len__(self) -> int:
        return self._count

    def __hash__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Entry]:
        """Yields the entries by topic id and partition index."""
        return self._entries(sorted(self._chunks, key=lambda key: (key[0].int, key[1])))

    def unsorted(self) -> Iterator[Entry]:
        """Yields the entries without first visiting all topics, for a scan in slices."""
        return self._entries(self._chunks)

    def _entries(self, keys: Iterable[_ChunkKey]) -> Iterator[Entry]:
        for key in keys:
            for index, former in sorted(self._chunks[key].items()):
                yield key[0], index, former

    def after(self, record: FormerIsrRecord) -> FormerIsrsImage:
        """Returns the image after a record."""
        changed: dict[_ChunkKey, dict[int, FormerIsr]] = {}
        added = Counter[FormerIsr]()
        for partition in record.partitions:
            key = (record.topic_id, partition.partition_id // _CHUNK_PARTITIONS)
            if key not in changed:
                changed[key] = dict(self._chunks.get(key) or {})
            if (replaced := changed[key].pop(partition.partition_id, None)) is not None:
                added[replaced] -= 1
            if partition.members:
                former = _shared_former_isr(partition.leader, partition.members, partition.missing)
                changed[key][partition.partition_id] = former
                added[former] += 1
        chunks = self._chunks
        for key, chunk in changed.items():
            if chunk:
                chunks = chunks.set(key, chunk)
            elif key in chunks:
                chunks = chunks.delete(key)
        return FormerIsrsImage(chunks, self._rejoins_after(added), self._count + added.total())

    def _rejoins_after(self, added: Mapping[FormerIsr, int]) -> Map[PendingRejoin, int]:
        rejoins = self.pending_rejoins
        for former, difference in added.items():
            for follower in former.missing if difference else ():
                rejoin = PendingRejoin(former.leader, follower, not former.has_rejoined_follower)
                count = rejoins.get(rejoin, 0) + difference
                rejoins = rejoins.set(rejoin, count) if count else rejoins.delete(rejoin)
        return rejoins


NO_FORMER_ISRS: Final = FormerIsrsImage(Map(), Map(), 0)


def former_isr_records(entries: Iterable[Entry]) -> Iterator[FormerIsrRecord]:
    """Yields the records that write these entries."""
    for (topic_id, _), chunk in groupby(entries, key=lambda entry: (entry[0], entry[1] // _CHUNK_PARTITIONS)):
        partitions = tuple(
            PartitionFormerIsr(
                partition_id=index, leader=former.leader, members=former.members, missing=former.missing
            )
            for _, index, former in chunk
        )
        yield FormerIsrRecord(topic_id=topic_id, partitions=partitions)
