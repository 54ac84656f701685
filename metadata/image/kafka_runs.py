"""Encodes metadata log batches in Kafka's record format, for the Kafka nodes that fetch them (pure).

Partition records are converted directly from *runs*, which are sequences of records held as plain tuples.
`RecentBatches` caches the records of the leader's latest batches, so that they need not be decoded first.

This fast path produces the same bytes as `kafka_value`, which encodes all other records. Skipping the record objects
makes fencing a broker about 1.7 times as fast. `kafka_flats` is the inverse.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from struct import Struct
from typing import Final, NamedTuple

import attrs

from quorate.metadata.image.kafka_flats import (
    ELIGIBLE_TAG,
    EMPTY_LIST,
    ISR_TAG,
    LAST_KNOWN_TAG,
    LEADER_TAG,
    MAX_SHORT_LIST_LENGTH,
)
from quorate.metadata.image.layout import (
    ADDING,
    CHANGE,
    DIRECTORIES,
    ELIGIBLE,
    INDEX,
    ISR,
    LEADER,
    LEADER_EPOCH,
    NEW_ELIGIBLE,
    NEW_ISR,
    NEW_LEADER,
    NEW_REPLICAS,
    NO_ELR,
    NO_RARE_CHANGE,
    NOTHING_AFTER_LEADER,
    PARTITION,
    PARTITION_EPOCH,
    RECOVERY,
    REMOVING,
    REPLICAS,
    TOPIC_ID,
    VERSION,
    Brokers,
    FlatChange,
    FlatPartition,
)
from quorate.metadata.image.runs import Run, as_record, in_groups
from quorate.metadata.records import (
    RECOVERED,
    UNCHANGED,
    AnyRecord,
    ControlRecord,
    DataRecord,
    PartitionChangeRecord,
    PartitionRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import seal_entries
from quorate.metadata.records.kafka_records import FRAME_VERSION, encode_entries, encode_entry, encode_record
from quorate.metadata.steps import Steps

MIN_RECENT_RECORDS: Final = 4
"""The minimum number of records in a batch that the leader adds to `RecentBatches`."""
_CHANGES_PER_RECORD: Final = 24
"""So many kept partition changes are converted in the time of one record that has to be decoded first."""
_BYTES_PER_CHANGE: Final = 64
"""Converting a usual change costs about as much as converting this many bytes of long lists."""
_RECENT_BYTES: Final = 3 * 1024 * 1024
"""`RecentBatches` keeps the records of batches that together have at most this size."""
_RECENT_MS: Final = 10_000
"""How long `RecentBatches` keeps records. No Kafka node may ever fetch them, and decoded records are large."""

_pack_change_head: Final = Struct(">BBBi16sB").pack
"""Packs the frame version, the API key, the version, the partition, the topic id and the number of tags."""
_pack_tagged_number: Final = Struct(">BBi").pack
_PACK_TAGGED_LIST: Final = [Struct(f">BBB{length}i").pack for length in range(MAX_SHORT_LIST_LENGTH + 1)]
"""A packer for each length of a short list."""


class _CachedBatch(NamedTuple):
    batch_bytes: int
    append_time_ms: int
    records: Sequence[AnyRecord | Run]
    usual_changes: int
    """The partition changes that have no field for the general encoder, such as new replicas."""


class RecentBatches:
    """A cache of the record objects of the leader's most recent batches.

    Cached batches are converted to Kafka's record format without being decoded first. Without the cache,
    creating topics takes about 1.3 times the leader's CPU time.
    """

    def __init__(self) -> None:
        self._batches: dict[tuple[int, int], _CachedBatch] = {}
        """The batches by offset and epoch, which identify one for ever (Raft's log matching). The oldest is first."""
        self._bytes = 0
        """The total size of the kept batches, which is at most `_RECENT_BYTES`."""

    def add(self, batch: RecordBatch, records: Sequence[AnyRecord | Run]) -> None:
        """Keeps the records of a batch."""
        changes = (flat for record in records if type(record) is Run for flat in record.changes)
        usual_changes = sum([flat[NEW_REPLICAS:NEW_ELIGIBLE] == NO_RARE_CHANGE for flat in changes])
        self._batches[batch.base_offset, batch.epoch] = _CachedBatch(
            len(batch.data), batch.append_time_ms, records, usual_changes
        )
        self._bytes += len(batch.data)
        self.evict(batch.append_time_ms)

    def evict(self, wall_ms: int) -> None:
        """Evicts the oldest batches until the cache is within its size and age limits."""
        while self._batches:
            oldest = next(iter(self._batches))
            if (
                self._bytes <= _RECENT_BYTES
                and abs(wall_ms - self._batches[oldest].append_time_ms) < _RECENT_MS
            ):
                return
            self._bytes -= self._batches.pop(oldest).batch_bytes

    def cost(self, batch: RecordBatch) -> int | None:
        """Returns the work of converting a batch, in records that have to be decoded first.

        It returns None unless the batch is kept, and has only usual partition changes.
        """
        cached = self._batches.get((batch.base_offset, batch.epoch))
        if cached is None or cached.usual_changes < batch.record_count:
            return None
        return 1 + max(cached.usual_changes, cached.batch_bytes // _BYTES_PER_CHANGE) // _CHANGES_PER_RECORD

    def take(self, batch: RecordBatch) -> Sequence[AnyRecord | Run] | None:
        """Returns the records of a batch and forgets them, or returns None if they are not kept."""
        cached = self._batches.pop((batch.base_offset, batch.epoch), None)
        if cached is None:
            return None
        self._bytes -= cached.batch_bytes
        return cached.records


def encode_in_steps(batch: RecordBatch, records: Iterable[AnyRecord | Run]) -> Steps[bytes]:
    """Encodes the records as one Kafka batch with the offset, epoch and time of `batch`, one group per step."""
    count = 0
    pieces = []
    for group in in_groups(records):
        values: list[bytes] = []
        for record in group:
            if isinstance(record, Run):
                values += kafka_values(record)
            elif isinstance(record, ControlRecord):  # its entry has a key, and it is alone in its group
                pieces.append(encode_entry(count, record))
                count += 1
            else:
                values.append(kafka_value(record))
        pieces.append(encode_entries(count, values))
        count += len(values)
        yield
    return seal_entries(batch, count, b"".join(pieces))


def kafka_value(record: DataRecord) -> bytes:
    """Encodes a record for a Kafka node, which gets only the first of the last known replicas.

    A Kafka controller elects nobody from a longer list, so the partition would stay offline with all brokers running.
    """
    if isinstance(record, PartitionRecord | PartitionChangeRecord):
        last_known = record.last_known_elr
        if last_known is not UNCHANGED and len(last_known) > 1:
            return encode_record(attrs.evolve(record, last_known_elr=last_known[:1]))
    return encode_record(record)


def kafka_values(run: Run) -> list[bytes]:
    """Returns the bytes that `kafka_value` would give for each record of a run."""
    changes = run.changes
    if changes:
        return [*map(_encode_change, changes)]
    return [*map(_encode_partition, run.partitions)]


def _encode_change(flat: FlatChange) -> bytes:
    """Encodes a change. All fields after the topic id are tagged, and are left out if they stay unchanged."""
    isr = flat[NEW_ISR]
    leader = flat[NEW_LEADER]
    tag_count = 0
    tags = b""
    try:
        if isr is not None:
            length = len(isr)
            tags = _PACK_TAGGED_LIST[length](ISR_TAG, 1 + 4 * length, 1 + length, *isr)
            tag_count += 1
        if leader is not None:
            tags += _pack_tagged_number(LEADER_TAG, 4, leader)
            tag_count += 1
        if flat[NEW_REPLICAS:] not in NOTHING_AFTER_LEADER:
            if flat[NEW_REPLICAS:NEW_ELIGIBLE] != NO_RARE_CHANGE:
                return kafka_value(as_record(flat))
            # Then it sets one of the two last lists, so it is of version 2 and has both.
            elr_lists: Sequence[Brokers | None] = flat[NEW_ELIGIBLE:]
            eligible, last_known = elr_lists
            for tag, brokers in (ELIGIBLE_TAG, eligible), (LAST_KNOWN_TAG, last_known and last_known[:1]):
                if brokers is not None:
                    length = len(brokers)
                    tags += _PACK_TAGGED_LIST[length](tag, 1 + 4 * length, 1 + length, *brokers)
                    tag_count += 1
    except IndexError:  # a list is not short
        return kafka_value(as_record(flat))
    return (
        _pack_change_head(FRAME_VERSION, CHANGE, flat[VERSION], flat[INDEX], flat[TOPIC_ID], tag_count) + tags
    )


def _encode_partition(flat: FlatPartition) -> bytes:
    """Encodes a partition. The shortcut covers those with short lists, no reassignment and no tagged field."""
    replicas = flat[REPLICAS]
    isr = flat[ISR]
    directories = flat[DIRECTORIES]
    replica_count = len(replicas)
    isr_count = len(isr)
    is_reassigning = flat[REMOVING] or flat[ADDING]
    has_tags = flat[RECOVERY] != RECOVERED or flat[ELIGIBLE:] not in NO_ELR
    if (
        is_reassigning
        or has_tags
        or not isr_count <= replica_count == len(directories) <= MAX_SHORT_LIST_LENGTH
    ):
        return kafka_value(as_record(flat))
    return _partition_packer(replica_count, isr_count)(
        FRAME_VERSION, PARTITION, flat[VERSION], flat[INDEX], flat[TOPIC_ID],
        1 + replica_count, *replicas,
        1 + isr_count, *isr,
        EMPTY_LIST, EMPTY_LIST,  # removing, adding
        flat[LEADER], flat[LEADER_EPOCH], flat[PARTITION_EPOCH],
        1 + replica_count, *directories,
    )  # fmt: skip


@cache
def _partition_packer(replica_count: int, isr_count: int) -> Callable[..., bytes]:
    """Returns the packer for the arguments above. Its last byte is 0, the number of tags."""
    return Struct(f">BBBi16s B{replica_count}i B{isr_count}i BB iii B{'16s' * replica_count} x").pack
