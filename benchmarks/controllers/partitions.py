"""The partitions as a broker knows them, from records in Kafka's format (pure).

Decoding a million records would take longer than creating them. So records are found by their first bytes, and only
the partitions of some brokers are kept. The patterns fit metadata.version 25, three replicas and at most 65,536
partitions in a topic.
"""

import functools
import re
import struct
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

PARTITION: Final = b"\x01\x03\x02\0\0"
PARTITION_CHANGE: Final = b"\x01\x05\x02\0\0"
"""Frame version, record type, record version, and the high bytes of the partition's index."""
REMOVE_TOPIC: Final = b"\x01\x28\x01\x09\x00"
"""No key, the value's size, frame version, record type and record version."""

_TOPIC: Final = re.compile(rb"\x01\x02\x00.(benchmark-[\w-]+)\.(.{16})", re.DOTALL)
_BROKERS: Final = rb"(\x04.{12}|\x03.{8}|\x02.{4}|\x01)"
_PARTITION: Final = re.compile(
    re.escape(PARTITION)
    + rb"(.{18})\x04(.{12})%b\x01\x01(.{12})\x04.{48}." % _BROKERS
    + rb"(?:\x01.%b)?" % _BROKERS,  # tag 1: eligible leader replicas
    re.DOTALL,
)
_CHANGE: Final = re.compile(
    re.escape(PARTITION_CHANGE)
    + rb"(.{18}).(?:\x00.%b)?(?:\x01\x04(.{4}))?" % _BROKERS  # tag 0: ISR; tag 1: leader
    + rb"(?:\x06.%b)?" % _BROKERS,  # tag 6: eligible leader replicas
    re.DOTALL,
)
_REMOVAL: Final = re.compile(re.escape(REMOVE_TOPIC) + rb"(.{16})", re.DOTALL)
_LEADER_AND_EPOCHS: Final = struct.Struct(">iii")


def topic_name(label: str) -> str:
    """A name that `Partitions` recognizes. The dot separates it from the topic's id."""
    return f"benchmark-{label}."


class State(NamedTuple):
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    eligible: tuple[int, ...] = ()


class Partition(NamedTuple):
    topic_id: bytes
    number: int
    state: State
    leader_epoch: int
    partition_epoch: int


class Partitions:
    """All topics, and the partitions with a replica on a watched broker."""

    def __init__(self, watched: Collection[int]) -> None:
        self._watched = _any_of(watched)
        self._applied: list[bytes] = []
        self.names: dict[bytes, str] = {}
        """By topic id."""
        self._sizes: Counter[bytes] = Counter()
        self._kept: dict[bytes, tuple[State, int, int]] = {}
        """The key is the partition's index and the topic's id."""
        self._states: Counter[State] | None = None
        self.leaderships: Counter[int] = Counter()
        """How many of the kept partitions each broker leads."""

    @property
    def total(self) -> int:
        """The number of all partitions."""
        return self._sizes.total()

    def sizes(self) -> dict[str, int]:
        """Returns the number of partitions of each topic, by its name."""
        return {name: self._sizes[id] for id, name in self.names.items()}

    def __iter__(self) -> Iterator[Partition]:
        return (Partition(key[2:], int.from_bytes(key[:2]), *value) for key, value in self._kept.items())

    def states(self) -> Counter[State]:
        """How many of the kept partitions have each state."""
        if self._states is None:
            self._states = Counter([value[0] for value in self._kept.values()])
        return self._states

    def watch(self, brokers: Collection[int]) -> None:
        """Replaces the watched brokers, and replays all records again to find their partitions."""
        self._watched, applied = _any_of(brokers), self._applied.copy()
        self.clear()
        for records in applied:
            self.apply(records)

    def clear(self) -> None:
        self._states = None
        for known in (self._applied, self.names, self._sizes, self._kept, self.leaderships):
            known.clear()

    def apply(self, records: bytes) -> None:
        """Replays the records of whole batches."""
        if not self.names and not self._sizes:
            self._applied.clear()  # `watch` needs no records of deleted topics
        self._applied.append(records)
        self._states = None
        self.names.update((id, f"{name.decode()}.") for name, id in _TOPIC.findall(records))
        self._add(_PARTITION.findall(records))
        self._change(_CHANGE.findall(records))
        for topic_id in _REMOVAL.findall(records):
            self.names.pop(topic_id, None)
            for number in range(self._sizes.pop(topic_id, 0)):
                if removed := self._kept.pop(number.to_bytes(2) + topic_id, None):
                    self.leaderships[removed[0].leader] -= 1

    def _add(self, rows: list[tuple[bytes, ...]]) -> None:
        self._sizes.update([row[0][2:] for row in rows])
        is_watched = self._watched.search
        for key, replicas, isr, rest, eligible in rows:
            if is_watched(replicas):
                leader, leader_epoch, partition_epoch = _LEADER_AND_EPOCHS.unpack(rest)
                state = _state(_ids(replicas), _ids(isr[1:]), leader, _ids(eligible[1:]))
                self._kept[key] = state, leader_epoch, partition_epoch
                self.leaderships[leader] += 1

    def _change(self, rows: list[tuple[bytes, ...]]) -> None:
        for key, new_isr, new_leader, new_eligible in rows:
            if key not in self._kept:
                continue
            (replicas, isr, leader, eligible), leader_epoch, partition_epoch = self._kept[key]
            if new_leader:
                self.leaderships[leader] -= 1
                (leader,) = _ids(new_leader)
                self.leaderships[leader] += 1
                leader_epoch += 1
            if new_eligible:
                eligible = _ids(new_eligible[1:])
            state = _state(replicas, _ids(new_isr[1:]) if new_isr else isr, leader, eligible)
            self._kept[key] = state, leader_epoch, partition_epoch + 1


def _any_of(brokers: Collection[int]) -> re.Pattern[bytes]:
    return re.compile(b"|".join(re.escape(id.to_bytes(4)) for id in brokers))


_state: Final = functools.lru_cache(maxsize=2**16)(State)


@functools.lru_cache(maxsize=2**16)
def _ids(data: bytes) -> tuple[int, ...]:
    return struct.unpack(f">{len(data) // 4}i", data)
