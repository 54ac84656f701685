"""Partitions packed as rows of bytes, and chunks of rows.

Two million partitions as objects would take gigabytes, and slow the garbage collector. A row takes about a hundred
bytes, which the collector does not track. A topic keeps its rows in chunks of 64. A change rewrites one chunk and
shares the others with the previous image.

    row    counts of (replicas, isr, removing, adding, eligible, last known) u8 each · recovery state i8 · leader i32
           · leader epoch i32 · partition epoch i32 · the brokers, i32 each, in that order · a directory id per replica
    chunk  number u32 · slots u16 · (slots + 1) offsets u32 · rows; slot i holds partition 64 * (chunk's place) + i,
           an empty row is a partition that does not exist

Both are big-endian and canonical: equal partitions are equal bytes, except for the chunk's number, which only the
index of replicas knows (`replica_index`). Digests hash these bytes, so a change of the layout is a new digest form.
"""

import re
import uuid
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache, partial
from itertools import accumulate, compress, pairwise, repeat
from operator import not_
from struct import Struct
from typing import Final, NamedTuple, TypeAlias

from quorate.metadata.ids import MIGRATING_DIRECTORY, uuid_from_bytes
from quorate.metadata.memo import ENTRY_BYTES, Memo, by_key_length, small_entry
from quorate.metadata.records import RECOVERED, PartitionRecord
from quorate.metadata.values import value_class

CHUNK_SLOTS: Final = 64
LISTS: Final = 6
"""A row starts with the lengths of this many lists of brokers."""

# The keys of the index of replicas: the first three are added to the id of the replica's broker.
IN_SYNC: Final = 1 << 32
OUT_OF_SYNC: Final = 2 << 32
ELIGIBLE: Final = 3 << 32
LEADERLESS: Final = 4 << 32
NOT_PREFERRED: Final = 5 << 32
"""The preferred replica is in the ISR, and another one leads."""
HAS_ELR: Final = 6 << 32
"""It has eligible leader replicas, or last known ones."""

_HEAD: Final = Struct(">BBBBBBbiii")
_WIDE_HEAD: Final = Struct(">BHHHHHHbiii")
"""For a partition with more than 254 replicas in a list: the mark 255, then the counts as u16."""
_LEADERS: Final = Struct(">7xi8xi")
"""Of a row with `_HEAD`: its leader, and its first broker behind the head."""
_EPOCHS_AT: Final = 11
_BEFORE_EPOCHS: Final = Struct(">BBBBBBbi")
_EPOCHS: Final = Struct(">ii")
_LEADER_AT: Final = _EPOCHS_AT - 4
_WIDE_LEADER_AT: Final = _WIDE_HEAD.size - 12
HEAD_BYTES: Final = _HEAD.size
_ORDINARY: Final = re.compile(rb"[\x01-\xfe]...\0\0.([\0-\x7f]...).{8}\1", re.DOTALL)
"""Matches a row that its preferred replica leads, without eligible replicas: it has only the keys of its brokers."""
_ALL_IN_SYNC: Final = re.compile(
    b"|".join(
        rb"%c%c\0{4}.([\0-\x7f]...).{8}(\%d.{%d})\%d"
        % (count, count, 2 * count - 1, 4 * count - 4, 2 * count)
        for count in range(1, 6)
    ),
    re.DOTALL,
)
"""Matches an ordinary row of at most five replicas whose ISR equals them. The last group has the replicas."""
LAST_EPOCH: Final = 2**31 - 1
_WIDE: Final = 255
_REMOVING_AT: Final = 2
"""The place of the count of removing replicas among the counts; that of the adding ones follows."""
_CHUNK_HEAD: Final = Struct(">IH")
_OFFSETS_AT: Final = _CHUNK_HEAD.size
_SLOTS_AT: Final = _OFFSETS_AT - 1
"""The low byte of the number of slots; the high one is 0."""
_TWO_OFFSETS: Final = Struct(">II")
_OFFSET_BYTES: Final = 4
_INT_BYTES: Final = 4
_UUID_BYTES: Final = 16
_NUMBER_BYTES: Final = 4


@value_class
class PartitionRegistration:
    """The state of one partition.

    Invariants: one directory per replica; `leader` is -1 or a broker.
    """

    replicas: tuple[int, ...]
    directories: tuple[uuid.UUID, ...]
    isr: tuple[int, ...]
    removing_replicas: tuple[int, ...]
    adding_replicas: tuple[int, ...]
    eligible_leader_replicas: tuple[int, ...]
    last_known_elr: tuple[int, ...]
    leader: int
    leader_recovery_state: int
    leader_epoch: int
    partition_epoch: int

    @property
    def preferred_replica(self) -> int:
        """The preferred leader; -1 if there are no replicas."""
        return self.replicas[0] if self.replicas else -1

    @property
    def is_reassigning(self) -> bool:
        return bool(self.removing_replicas or self.adding_replicas)

    def directory(self, broker_id: int) -> uuid.UUID | None:
        """The log directory of a broker's replica, or None if it holds none."""
        return self.directories[self.replicas.index(broker_id)] if broker_id in self.replicas else None


class IsrChange(NamedTuple):
    """A PartitionChange record that sets the ISR, the leader or both, and nothing else. None: unchanged."""

    isr: tuple[int, ...] | None
    leader: int | None


def directories_for(directories: tuple[uuid.UUID, ...], replicas: int) -> tuple[uuid.UUID, ...]:
    """As in Kafka, a record without directories means MIGRATING_DIRECTORY for every replica."""
    return directories or (MIGRATING_DIRECTORY,) * replicas


@lru_cache(1024)
def _ints(count: int) -> Struct:
    return Struct(f">{count}i")


def row_layout(counts: bytes) -> Struct:
    """The layout of a row after these counts: recovery state, leader, both epochs, brokers, directories."""
    return Struct(f">biii{sum(counts)}i" + "16s" * counts[0])


def pack_row(partition: PartitionRegistration | PartitionRecord) -> bytes:
    """Packs a registration, or a Partition record with the same fields, into a row."""
    p = partition
    brokers = (
        *p.replicas,
        *p.isr,
        *p.removing_replicas,
        *p.adding_replicas,
        *p.eligible_leader_replicas,
        *p.last_known_elr,
    )
    counts = (
        len(p.replicas),
        len(p.isr),
        len(p.removing_replicas),
        len(p.adding_replicas),
        len(p.eligible_leader_replicas),
        len(p.last_known_elr),
    )
    state = (p.leader_recovery_state, p.leader, p.leader_epoch, p.partition_epoch)
    head = _HEAD.pack(*counts, *state) if max(counts) < _WIDE else _WIDE_HEAD.pack(_WIDE, *counts, *state)
    directories = directories_for(p.directories, len(p.replicas))
    return b"".join(
        (head, _ints(len(brokers)).pack(*brokers), *[d.int.to_bytes(_UUID_BYTES) for d in directories])
    )


def _directories(ids: bytes) -> tuple[uuid.UUID, ...]:
    return tuple([uuid_from_bytes(ids[at : at + _UUID_BYTES]) for at in range(0, len(ids), _UUID_BYTES)])


_DIRECTORIES: Final = Memo(_directories, by_key_length)


def unpack_row(buffer: bytes, at: int = 0) -> PartitionRegistration:
    """The partition whose row starts at `at`."""
    if buffer[at] != _WIDE:
        a, b, c, d, e, f, recovery, leader, leader_epoch, partition_epoch = _HEAD.unpack_from(buffer, at)
        at += HEAD_BYTES
    else:
        _, a, b, c, d, e, f, recovery, leader, leader_epoch, partition_epoch = _WIDE_HEAD.unpack_from(
            buffer, at
        )
        at += _WIDE_HEAD.size
    end_isr = a + b
    end_removing = end_isr + c
    end_adding = end_removing + d
    end_elr = end_adding + e
    brokers = _ints(end_elr + f).unpack_from(buffer, at)
    at += (end_elr + f) * _INT_BYTES
    return PartitionRegistration(
        brokers[:a],
        _DIRECTORIES[buffer[at : at + a * _UUID_BYTES]],
        brokers[a:end_isr],
        brokers[end_isr:end_removing],
        brokers[end_removing:end_adding],
        brokers[end_adding:end_elr],
        brokers[end_elr:],
        leader,
        recovery,
        leader_epoch,
        partition_epoch,
    )


def row_replicas(buffer: bytes, at: int = 0) -> tuple[int, ...]:
    """The replicas of a row, without unpacking the rest."""
    if buffer[at] != _WIDE:
        return _ints(buffer[at]).unpack_from(buffer, at + HEAD_BYTES)
    return _ints(_WIDE_HEAD.unpack_from(buffer, at)[1]).unpack_from(buffer, at + _WIDE_HEAD.size)


def without_epochs(row: bytes) -> bytes:
    """A key that is equal for partitions which differ only in their epochs. A wide row keeps them."""
    return row if row[0] == _WIDE else row[:_EPOCHS_AT] + row[HEAD_BYTES:]


def with_isr(row: bytes, change: IsrChange) -> bytes | None:
    """The row after the change; None if it is too wide for this shortcut, or if an epoch would overflow."""
    isr, leader = change
    a, b, c, d, e, f, recovery, old_leader, leader_epoch, partition_epoch = _HEAD.unpack_from(row)
    if a == _WIDE or partition_epoch == LAST_EPOCH or leader_epoch == LAST_EPOCH:
        return None
    if leader is None:
        leader = old_leader
    else:
        leader_epoch += 1
    if isr is None:
        head = _HEAD.pack(a, b, c, d, e, f, recovery, leader, leader_epoch, partition_epoch + 1)
        return head + row[HEAD_BYTES:]
    count, at = len(isr), HEAD_BYTES + a * _INT_BYTES
    if count >= _WIDE:
        return None
    head = _HEAD.pack(a, count, c, d, e, f, recovery, leader, leader_epoch, partition_epoch + 1)
    return b"".join((head, row[HEAD_BYTES:at], _ints(count).pack(*isr), row[at + b * _INT_BYTES :]))


def new_row(replicas: tuple[int, ...], isr: tuple[int, ...], directories: Iterable[bytes]) -> bytes:
    """The row of a new partition, which the first member of its ISR leads."""
    a, b = len(replicas), len(isr)
    fields = (a, b, 0, 0, 0, 0, RECOVERED, isr[0], 0, 0)
    head = _HEAD.pack(*fields) if a < _WIDE else _WIDE_HEAD.pack(_WIDE, *fields)
    return b"".join((head, _ints(a + b).pack(*replicas, *isr), *directories))


def _index_keys(key: bytes) -> tuple[int, ...]:
    count, in_sync = key[0], key[1]
    if count == _WIDE or key[4] or key[5]:
        row = key if count == _WIDE else key[:_EPOCHS_AT] + bytes(HEAD_BYTES - _EPOCHS_AT) + key[_EPOCHS_AT:]
        partition = unpack_row(row)
        replicas, isr, leader = partition.replicas, partition.isr, partition.leader
        keys = [ELIGIBLE + broker for broker in partition.eligible_leader_replicas]
        if keys or partition.last_known_elr:
            keys.append(HAS_ELR)
    else:
        brokers = _ints(1 + count + in_sync).unpack_from(key, _LEADER_AT)
        leader, replicas, isr, keys = brokers[0], brokers[1 : 1 + count], brokers[1 + count :], []
    for broker in replicas:
        keys.append(broker + (IN_SYNC if broker in isr else OUT_OF_SYNC))
    return (*keys, *_leader_keys(leader, replicas, isr))


def _leader_keys(leader: int, replicas: Sequence[int], isr: Sequence[int]) -> tuple[int, ...]:
    if leader < 0:
        return (LEADERLESS,)
    return (NOT_PREFERRED,) if replicas and leader != replicas[0] and replicas[0] in isr else ()


_INDEX_KEYS: Final = Memo(_index_keys, by_key_length)


def index_keys(row: bytes) -> tuple[int, ...]:
    """The keys of a row in the index of replicas."""
    return _INDEX_KEYS[without_epochs(row)]


def row_leaders(buffer: bytes, at: int = 0) -> tuple[int, int]:
    """(leader, preferred replica) of a row, without unpacking the rest; -1 if there is none."""
    if buffer[at] in (0, _WIDE):
        partition = unpack_row(buffer, at)
        return partition.leader, partition.preferred_replica
    leader, preferred = _LEADERS.unpack_from(buffer, at)
    return leader, preferred


def row_is_reassigning(buffer: bytes, at: int = 0) -> bool:
    """Whether a row has adding or removing replicas, without unpacking the rest."""
    if buffer[at] != _WIDE:
        return bool(buffer[at + _REMOVING_AT] or buffer[at + _REMOVING_AT + 1])
    counts = _WIDE_HEAD.unpack_from(buffer, at)
    return bool(counts[1 + _REMOVING_AT] or counts[2 + _REMOVING_AT])


def chunk_number(chunk: bytes) -> int:
    """The chunk's number in the index of replicas."""
    number: int = _CHUNK_HEAD.unpack_from(chunk)[0]
    return number


def chunk_content(chunk: bytes) -> bytes:
    """The chunk without its number, for comparisons."""
    return chunk[_NUMBER_BYTES:]


def row_at(chunk: bytes, slot: int) -> bytes:
    """The row in a slot; empty where there is none."""
    if not chunk or slot >= chunk[_SLOTS_AT]:
        return b""
    begin, end = _TWO_OFFSETS.unpack_from(chunk, _OFFSETS_AT + slot * _OFFSET_BYTES)
    return chunk[begin:end]


def rows_at(chunks: Sequence[bytes], indexes: Iterable[int]) -> list[tuple[int, bytes]]:
    """(partition, row) of those of these partitions that a topic's chunks have."""
    rows: list[tuple[int, bytes]] = []
    for index in indexes:
        place, slot = divmod(index, CHUNK_SLOTS)
        if 0 <= place < len(chunks) and (chunk := chunks[place]) and slot < chunk[_SLOTS_AT]:
            begin, end = _TWO_OFFSETS.unpack_from(chunk, _OFFSETS_AT + slot * _OFFSET_BYTES)
            if begin < end:
                rows.append((index, chunk[begin:end]))
    return rows


def row_offsets(chunk: bytes) -> tuple[int, ...]:
    """Where each row begins, and the chunk's end."""
    return _offsets(chunk[_SLOTS_AT] + 1).unpack_from(chunk, _OFFSETS_AT) if chunk else ()


@cache
def _offsets(count: int) -> Struct:
    return Struct(f">{count}I")


def rows_of(chunk: bytes) -> Iterator[tuple[int, int]]:
    """(slot, begin) of every row that exists."""
    offsets = row_offsets(chunk)
    for slot in range(len(offsets) - 1):
        if offsets[slot] != offsets[slot + 1]:
            yield slot, offsets[slot]


def rows_with(chunk: bytes, broker_id: int) -> list[tuple[int, bytes]]:
    """(slot, row) of every row with a replica on the broker."""
    offsets = row_offsets(chunk)
    slots = _slots_naming(chunk, offsets, broker_id)
    return [
        (slot, chunk[offsets[slot] : offsets[slot + 1]])
        for slot in slots
        if broker_id in row_replicas(chunk, offsets[slot])
    ]


def rows_with_key(chunk: bytes, key: int) -> list[tuple[int, bytes]]:
    """(slot, row) of every row with this key in the index. Most other rows are skipped without being read."""
    offsets = row_offsets(chunk)
    rows = [(slot, chunk[offsets[slot] : offsets[slot + 1]]) for slot in _candidates(chunk, offsets, key)]
    return [one for one in rows if key in index_keys(one[1])]


def slots_in_sync(chunk: bytes, broker_id: int, first: int) -> tuple[list[int], list[int]]:
    """The partitions that the broker leads, and the others with it in their ISR; slot 0 is partition `first`.

    It searches bytes and reads no row, so the second list may have a few more.
    """
    led: list[int] = []
    followed: list[int] = []
    offsets, wanted = row_offsets(chunk), broker_id.to_bytes(_INT_BYTES, signed=True)
    for slot in _slots_naming(chunk, offsets, broker_id, twice=True):
        begin = offsets[slot]
        leader_at = begin + (_LEADER_AT if chunk[begin] != _WIDE else _WIDE_LEADER_AT)
        (led if chunk[leader_at : leader_at + _INT_BYTES] == wanted else followed).append(first + slot)
    return led, followed


def has_key(chunk: bytes, key: int) -> bool:
    """Whether any row has this key in the index."""
    offsets = row_offsets(chunk)
    broker_id = key - IN_SYNC
    for slot in _candidates(chunk, offsets, key):
        begin = offsets[slot]
        count = chunk[begin]
        if broker_id < 2**31 and count != _WIDE:  # a fence asks this of every chunk, and would miss the memo
            brokers = _ints(count + chunk[begin + 1]).unpack_from(chunk, begin + HEAD_BYTES)
            if broker_id in brokers[:count] and broker_id in brokers[count:]:
                return True
        elif key in index_keys(chunk[begin : offsets[slot + 1]]):
            return True
    return False


def _candidates(chunk: bytes, offsets: Sequence[int], key: int) -> Iterable[int]:
    """The slots of the rows that may have the key."""
    if key >= LEADERLESS:
        return _unusual_slots(chunk, offsets)
    broker_id = (key + 2**31) % 2**32 - 2**31
    is_in_sync = key - broker_id == IN_SYNC  # then it is named as a replica, and in the ISR
    return _slots_naming(chunk, offsets, broker_id, is_in_sync)


def _slots_naming(chunk: bytes, offsets: Sequence[int], broker_id: int, twice: bool = False) -> Iterator[int]:
    """The slots of the rows that have the broker's four bytes behind their head, once or twice at least."""
    if not offsets:
        return
    wanted, find = broker_id.to_bytes(_INT_BYTES, signed=True), chunk.find
    at = find(wanted, offsets[0] + HEAD_BYTES)
    while at >= 0:
        slot = bisect_right(offsets, at) - 1
        end = offsets[slot + 1]
        if at < offsets[slot] + HEAD_BYTES:
            at = find(wanted, offsets[slot] + HEAD_BYTES)
        elif not twice or 0 <= (at := find(wanted, at + _INT_BYTES)) < end:
            yield slot
            at = find(wanted, end + HEAD_BYTES)


def unusual_rows(chunk: bytes) -> list[bytes]:
    """All rows but those that their preferred replica leads and that have no eligible replicas."""
    offsets = row_offsets(chunk)
    return [chunk[offsets[slot] : offsets[slot + 1]] for slot in _unusual_slots(chunk, offsets)]


def _unusual_slots(chunk: bytes, offsets: Sequence[int]) -> list[int]:
    slots = compress(range(len(offsets) - 1), map(not_, map(_ORDINARY.match, repeat(chunk), offsets)))
    return [slot for slot in slots if offsets[slot] < offsets[slot + 1]]


def index_keys_of(rows: Iterable[bytes]) -> set[int]:
    """The keys of all these rows in the index of replicas. Empty rows have none."""
    keys: set[int] = set()
    for row in rows:
        if row:  # `without_epochs`, inline: this runs twice for each change on every node
            keys.update(_INDEX_KEYS[row if row[0] == _WIDE else row[:_EPOCHS_AT] + row[HEAD_BYTES:]])
    return keys


def index_keys_of_new(rows: Iterable[bytes]) -> set[int]:
    """As `index_keys_of`, for rows that are mostly those of new partitions. With many brokers these rarely repeat."""
    in_sync, others = [], []
    for row in rows:
        if match := _ALL_IN_SYNC.match(row):
            in_sync.append(match[match.lastindex or 0])
        else:
            others.append(row)
    brokers = b"".join(in_sync)
    keys = {IN_SYNC + broker for broker in set(_ints(len(brokers) // _INT_BYTES).unpack(brokers))}
    return keys | index_keys_of(others) if others else keys


def split_chunk(chunk: bytes) -> list[bytes]:
    """The rows by slot; an empty chunk is `b""`."""
    return [chunk[begin:end] for begin, end in pairwise(row_offsets(chunk))]


def join_chunk(number: int, rows: Sequence[bytes]) -> bytes:
    """The chunk of these rows; the last one must exist."""
    starts = accumulate(map(len, rows), initial=_OFFSETS_AT + (len(rows) + 1) * _OFFSET_BYTES)
    return b"".join((_CHUNK_HEAD.pack(number, len(rows)), _offsets(len(rows) + 1).pack(*starts), *rows))


def _moves(growth: int) -> list[int]:
    return [*accumulate([growth << 32 * at for at in range(CHUNK_SLOTS)], initial=0)]


_MOVES: Final = Memo(_moves, lambda _growth, _moves: 48 * ENTRY_BYTES)
"""With a chunk's offsets as one number, adding `_MOVES[growth][n]` raises each of the last n offsets by `growth`."""


def with_rows(chunk: bytes, rows: Mapping[int, bytes]) -> tuple[bytes, list[bytes]]:
    """The chunk with these rows by slot, and the rows that they replace. The other rows are copied, not read."""
    slots, count = sorted(rows), chunk[_SLOTS_AT]
    if slots[-1] >= count:
        padded = split_chunk(chunk) + [b""] * (slots[-1] + 1 - count)
        return with_rows(join_chunk(chunk_number(chunk), padded), rows)
    at = table_end = _OFFSETS_AT + (count + 1) * _OFFSET_BYTES
    pieces, replaced, moved = [chunk[:_OFFSETS_AT], b""], [], 0
    for slot in slots:
        row = rows[slot]
        begin, end = _TWO_OFFSETS.unpack_from(chunk, _OFFSETS_AT + slot * _OFFSET_BYTES)
        replaced.append(chunk[begin:end])
        pieces += (chunk[at:begin], row)
        moved += _MOVES[len(row) - end + begin][count - slot]
        at = end
    table = chunk[_OFFSETS_AT:table_end]
    pieces[1] = (int.from_bytes(table) + moved).to_bytes(len(table)) if moved else table
    pieces.append(chunk[at:])
    return b"".join(pieces), replaced


_Keys: TypeAlias = tuple[tuple[int, ...], tuple[int, ...]]
"""The keys that a row gains, and those that it loses."""
_Transition: TypeAlias = tuple[bytes, Mapping[bytes, bytes], bytes, Sequence[int], _Keys]
"""What a change makes of any row that is equal but for its epochs: the bytes before the epochs, the new epochs by the
old ones, the bytes after them, an entry of `_MOVES`, and its keys."""


def _raised(by: int, epochs: bytes) -> bytes:
    """Raises: OverflowError: `with_isr` does not apply."""
    leader_epoch, partition_epoch = _EPOCHS.unpack(epochs)
    if LAST_EPOCH in (leader_epoch, partition_epoch):
        raise OverflowError
    return _EPOCHS.pack(leader_epoch + by, partition_epoch + 1)


_NEXT_EPOCHS: Final = [Memo[bytes, bytes](partial(_raised, by), small_entry) for by in (0, 1)]
"""By the rise of the leader epoch."""


_SHARED_KEYS: Final = Memo[_Keys, _Keys](lambda keys: keys, lambda keys, _: ENTRY_BYTES + 128 * len(keys[0]))
"""Equal keys are one object, so `with_isrs` compares them by identity."""


def _transition(key: tuple[bytes, bytes, IsrChange]) -> _Transition:
    """Raises: OverflowError: `with_isr` does not apply."""
    first, rest, (isr, leader) = key
    count, in_sync = first[0], first[1]
    if count == _WIDE or (isr is not None and len(isr) >= _WIDE):
        raise OverflowError
    *counts, old_leader = _BEFORE_EPOCHS.unpack(first)
    brokers = _ints(count + in_sync).unpack_from(rest)
    replicas, old_isr = brokers[:count], brokers[count:]
    gained: tuple[int, ...] = ()
    lost: tuple[int, ...] = ()
    if isr is None:
        isr = old_isr
    else:
        counts[1], at = len(isr), count * _INT_BYTES
        rest = b"".join((rest[:at], _ints(len(isr)).pack(*isr), rest[at + in_sync * _INT_BYTES :]))
        for broker in replicas:
            if (broker in isr) != (broker in old_isr):
                new, old = (IN_SYNC, OUT_OF_SYNC) if broker in isr else (OUT_OF_SYNC, IN_SYNC)
                gained, lost = (*gained, new + broker), (*lost, old + broker)
    new_leader = old_leader if leader is None else leader
    before, after = _leader_keys(old_leader, replicas, old_isr), _leader_keys(new_leader, replicas, isr)
    if before != after:
        gained, lost = gained + after, lost + before
    first, moves = _BEFORE_EPOCHS.pack(*counts, new_leader), _MOVES[(len(isr) - in_sync) * _INT_BYTES]
    return first, _NEXT_EPOCHS[leader is not None], rest, moves, _SHARED_KEYS[gained, lost]


_TRANSITIONS: Final = Memo(
    _transition, lambda key, _: 3 * ENTRY_BYTES + 2 * len(key[1]) + 64 * len(key[2].isr or ())
)


def with_isrs(chunk: bytes, changes: Mapping[int, IsrChange]) -> tuple[bytes, set[int], list[int]] | None:
    """As `with_isr` and `with_rows` together, for changes by slot in ascending order.

    Returns the chunk, the keys that its rows have gained, and those that no row has any more. None: a slot is out of
    order or has no row, a change is a row, or `with_isr` does not apply.
    """
    offsets = row_offsets(chunk)
    count, moved, last_keys = len(offsets) - 1, 0, None
    pieces, transitions = [chunk[:_OFFSETS_AT], b""], _TRANSITIONS
    gained: set[int] = set()
    lost: set[int] = set()
    try:
        at = offsets[0]
        for slot, change in changes.items():
            begin, end = offsets[slot], offsets[slot + 1]
            if not at <= begin < end:
                return None
            epochs_at, rest_at = begin + _EPOCHS_AT, begin + HEAD_BYTES
            first, epochs, rest, moves, keys = transitions[chunk[begin:epochs_at], chunk[rest_at:end], change]
            pieces += (chunk[at:begin], first, epochs[chunk[epochs_at:rest_at]], rest)
            moved += moves[count - slot]
            at = end
            if keys is not last_keys:
                last_keys = keys
                gained.update(keys[0])
                lost.update(keys[1])
    except (IndexError, OverflowError, ValueError):
        return None
    table = chunk[_OFFSETS_AT : offsets[0]]
    pieces[1] = (int.from_bytes(table) + moved).to_bytes(len(table)) if moved else table
    pieces.append(chunk[at:])
    changed = b"".join(pieces)
    # Any row may still have a key that one row has lost: an unchanged row, or one whose change keeps it.
    return changed, gained, [key for key in lost - gained if not has_key(changed, key)]
