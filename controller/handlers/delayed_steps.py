"""Remembers the steps that Kafka takes at once, but that have waited for a replacement. This state is not in the log.

Another fault can come first then, and cost more than under Kafka. So `isr_shrinks` follows these partitions too:

- Those that change while a request of their leader is held. The leader may have queued their shrinks behind that
  request. Kafka would have written these first, and the order decides who stays in the ISR or becomes eligible.
- Those that go offline with their leader just after a long hold. Under Kafka, a follower might have rejoined by then.

A replacement overtakes a shrink too: the one that the replaced leader has asked for. So does an election that passes
over a replaced broker, because that broker might have dropped hung followers.
"""

from collections import OrderedDict, deque
from itertools import islice, takewhile
from typing import Final, NamedTuple

from quorate.controller.handlers.replaced_leaders import MEMORY_MS, PartitionKey, find_partition
from quorate.metadata.image.topics import TopicsImage
from quorate.metadata.records import NO_LEADER

QUEUED_REQUEST_MS: Final = 500
"""The time that a leader may take to send its next AlterPartition request. A hold that exceeds it counts as long."""
REPEATED_SHRINK_MS: Final = 60_000
"""The time that a leader may take to drop hung followers. By default, a new one needs up to 45 s."""
_REPORT_MS: Final = 1_000
_EXPIRED_PER_HEARTBEAT: Final = 500


class _Hold(NamedTuple):
    end_ms: int
    is_long: bool
    was_heard: bool = False
    """A contact has followed. That alone does not show that responses reach the leader."""
    due_ms: int | None = None
    """When the queued changes will have arrived. It is known from the leader's second contact after the hold."""


class _Overtaken(NamedTuple):
    leader: int | None
    """The leader whose shrink may have been overtaken. NO_LEADER: there were several. None: it was only passed over."""
    time_ms: int
    offset: int
    """The offset of that change, or of the last one since that the leader has not asked for."""
    is_replacement: bool
    """Whether nothing but replacements has overtaken it."""
    was_passed_over: bool = False
    """Whether an election, or one that was left out, might have had another result under Kafka."""
    skipped: frozenset[int] = frozenset()
    """The replaced brokers that balancing has not elected since the last election, which would show a hung leader."""


_NONE: Final = _Overtaken(None, time_ms=0, offset=-1, is_replacement=True)


class _Report(NamedTuple):
    time_ms: int
    offset: int


class DelayedSteps:
    """The recent delayed steps. A worker thread may read them while heartbeats make them expire."""

    def __init__(self) -> None:
        self._holds: dict[int, _Hold] = {}
        """Each leader's last hold, from its end until that leader has had the time to send its queued changes."""
        self._overtaken: OrderedDict[PartitionKey, _Overtaken] = OrderedDict()
        self._reports: dict[int, deque[_Report]] = {}
        self._old_offsets: dict[int, int] = {}
        """The metadata offset that each broker had reported a minute before its last heartbeat."""

    def __bool__(self) -> bool:
        return bool(self._holds or self._overtaken)

    def note_end_of_hold(self, broker_id: int, began_ms: int, now_ms: int) -> None:
        is_long = now_ms - began_ms >= QUEUED_REQUEST_MS or self.is_after_long_hold(broker_id)
        self._holds[broker_id] = _Hold(now_ms, is_long)

    def note_unfenced(self, broker_id: int) -> None:
        """Forgets the broker's last hold. Its fence has outdated whatever it had queued."""
        self._holds.pop(broker_id, None)

    def note_overtaken(
        self, key: PartitionKey, leader: int, now_ms: int, offset: int, *, is_replacement: bool = False
    ) -> None:
        earlier = self._overtaken.pop(key, _NONE)
        leader = leader if earlier.leader in (leader, None) else NO_LEADER
        is_replacement &= earlier.is_replacement
        self._overtaken[key] = earlier._replace(
            leader=leader, time_ms=now_ms, offset=offset, is_replacement=is_replacement
        )

    def note_skipped(self, key: PartitionKey, broker_id: int, now_ms: int) -> None:
        """Takes a preferred election that balancing has left out, because this broker was replaced."""
        earlier = self._overtaken.pop(key, _NONE)
        self._overtaken[key] = earlier._replace(
            time_ms=now_ms, was_passed_over=True, skipped=earlier.skipped | {broker_id}
        )

    def note_election(self, key: PartitionKey, now_ms: int, offset: int, *, differs: bool) -> None:
        """Takes a new leader epoch. `differs`: the partition might have had another leader under Kafka."""
        if differs:
            self._overtaken[key] = self._overtaken.pop(key, _NONE)._replace(
                time_ms=now_ms, was_passed_over=True
            )
        if (overtaken := self._overtaken.get(key)) is not None:
            self._overtaken[key] = overtaken._replace(offset=offset, skipped=frozenset())

    def note_last_member(self, key: PartitionKey, broker_id: int) -> None:
        """Forgets a replacement once the shrink that the replaced leader had asked for is written."""
        overtaken = self._overtaken.get(key)
        if overtaken is not None and overtaken.is_replacement and overtaken.leader == broker_id:
            del self._overtaken[key]

    def note_change(self, key: PartitionKey, offset: int) -> None:
        """Takes a change that outdates the shrink which the leader may be repeating."""
        if (overtaken := self._overtaken.get(key)) is not None:
            self._overtaken[key] = overtaken._replace(offset=offset)

    def note_loaded_offset(self, broker_id: int, offset: int, now_ms: int) -> None:
        """Takes the metadata offset of a heartbeat. It keeps one report per second, for a minute."""
        if not self._overtaken:
            self._reports.clear()
            self._old_offsets.clear()
            return
        reports = self._reports.setdefault(broker_id, deque())
        if not reports or (offset > reports[-1].offset and now_ms >= reports[-1].time_ms + _REPORT_MS):
            reports.append(_Report(now_ms, offset))
        while reports and now_ms >= reports[0].time_ms + REPEATED_SHRINK_MS:
            self._old_offsets[broker_id] = reports.popleft().offset

    def note_contact(self, broker_id: int, now_ms: int) -> None:
        """Takes a heartbeat or a registration, and forgets the holds that are older than an hour."""
        if not self._holds:
            return
        since_ms = now_ms - MEMORY_MS
        self._holds = {id: hold for id, hold in self._holds.items() if hold.end_ms > since_ms}
        if (hold := self._holds.get(broker_id)) is not None and now_ms > hold.end_ms:
            if not hold.was_heard:
                self._holds[broker_id] = hold._replace(was_heard=True)
            elif hold.due_ms is None:
                # It may have been paused or cut off until now, and TCP's backoff can take as long again.
                due_ms = now_ms + (now_ms - hold.end_ms) + QUEUED_REQUEST_MS
                self._holds[broker_id] = hold._replace(due_ms=due_ms)
            elif now_ms >= hold.due_ms:
                del self._holds[broker_id]

    def expire_overtaken(self, topics: TopicsImage, now_ms: int) -> None:
        """Forgets some shrinks that were overtaken an hour ago. For an unrepeated one, the hour starts again."""
        if not self._overtaken:
            return
        oldest = islice(self._overtaken.items(), _EXPIRED_PER_HEARTBEAT)
        for key, overtaken in list(takewhile(lambda item: now_ms >= item[1].time_ms + MEMORY_MS, oldest)):
            _, partition = find_partition(topics, key) or (None, None)
            if partition and self.is_unrepeated(key, partition.leader):
                self._overtaken[key] = overtaken._replace(time_ms=now_ms)
                self._overtaken.move_to_end(key)
            else:
                del self._overtaken[key]

    def leaders_after_hold(self) -> set[int]:
        """Returns the brokers that may not have sent the shrinks that they had queued behind a held request."""
        return set(self._holds)

    def is_unrepeated(self, key: PartitionKey, leader: int) -> bool:
        """Tells whether a shrink of this partition was overtaken, and this leader may not have repeated it yet.

        A leader that hangs never does. So its time counts from when it has applied the last change.
        """
        overtaken = self._overtaken.get(key)
        return overtaken is not None and self._old_offsets.get(leader, -1) < overtaken.offset

    def was_passed_over(self, key: PartitionKey) -> bool:
        """Tells whether Kafka might have elected a replaced broker here. This outlasts that broker's own hour."""
        return self._overtaken.get(key, _NONE).was_passed_over

    def skipped_brokers(self, key: PartitionKey) -> frozenset[int]:
        """Returns the replaced brokers that would lead under Kafka instead of a leader that may hang unnoticed."""
        return self._overtaken.get(key, _NONE).skipped

    def is_after_long_hold(self, broker_id: int) -> bool:
        return broker_id in self._holds and self._holds[broker_id].is_long

    def overtaken_leader(self, key: PartitionKey) -> int | None:
        """Returns the leader that Kafka might have left alone in this ISR, if any. NO_LEADER: it is unknown which."""
        return self._overtaken.get(key, _NONE).leader
