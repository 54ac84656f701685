"""The verdict on a recovery, from what Kafka's Java client was told before it and reads after it (pure).

The law: no acknowledged message is lost unless a command has named that risk before. A report excuses only those
messages whose last copy was on a disk that is gone, so it gains nothing by naming every partition.

Every message has a value of its own, so a value tells which message was read, and whether a disk holds it.
"""

import collections
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

RISKS: Final = frozenset(
    {"no_complete_replica", "missing_disk", "on_no_disk", "lost_broker", "former_isr", "waits"}
)
"""The kinds of remarks which say that messages may be gone with a disk."""


@attrs.frozen(kw_only=True, order=True)
class Message:
    topic: str
    partition: int
    offset: int
    value: str

    @property
    def place(self) -> str:
        return f"{self.topic}-{self.partition}"

    def text(self) -> str:
        return f"{self.value} at offset {self.offset} of {self.place}"


@attrs.define(kw_only=True)
class Promises:
    """What the cluster owes its clients. Messages of a transaction count only once it is committed."""

    old: set[Message] = attrs.field(factory=set)
    """Acknowledged before the last disaster."""
    new: set[Message] = attrs.field(factory=set)
    """Acknowledged since."""
    consumed: set[Message] = attrs.field(factory=set)
    """The group has read these, and committed its offsets."""
    destroyed: dict[str, str | None] = attrs.field(factory=dict)
    """The values whose last copy was on a disk that is gone, each with the subject that may stand for its partition."""
    named: set[str] = attrs.field(factory=set)
    """The partitions, topics and brokers for which a report has named a risk."""

    def forget_topic(self, topic: str) -> None:
        self.old = {one for one in self.old if one.topic != topic}
        self.new = {one for one in self.new if one.topic != topic}

    def note_disaster(self) -> None:
        self.old |= self.new
        self.new = set()

    def note_destroyed(self, values: Collection[str], *, broker: int | None = None) -> None:
        """Outdated metadata cannot know what a disk held. Then it is enough that a report names the `broker`."""
        self.destroyed |= dict.fromkeys(values, None if broker is None else f"broker {broker}")

    def note_report(self, remarks: Iterable[Mapping[str, str]]) -> None:
        self.named |= {one["subject"] for one in remarks if one["kind"] in RISKS}

    @property
    def gone(self) -> set[Message]:
        return {one for one in self.old | self.new if one.value in self.destroyed}

    def judge_topics(self, read: Sequence[Message]) -> list[str]:
        """`read`: what a consumer with read_committed gets from the beginning of every partition."""
        unannounced = (one for one in self.gone.difference(read) if not self._is_announced(one))
        return [
            *_fault("acknowledged messages that a disk held are lost", self.old.difference(read, self.gone)),
            *_fault("messages are gone with a disk, and no command has named that risk", unannounced),
            *_fault("new messages were acknowledged and not stored", self.new.difference(read, self.gone)),
            *_fault("messages are aborted, deleted, repeated or misplaced", set(read) - self.old - self.new),
        ]

    def judge_group(self, read: Sequence[Message]) -> list[str]:
        """`read`: what a new member of the group gets from its committed offsets."""
        # Where the group had read messages that are gone, its offset is ahead of the partition.
        ahead = {one.place for one in self.gone & self.consumed}
        due = {one for one in (self.old | self.new) - self.consumed - self.gone if one.place not in ahead}
        times = collections.Counter(one for one in (*self.consumed, *read) if one.place not in ahead)
        return [
            *_fault("messages did not reach the group", due.difference(read)),
            *_fault("messages reached the group again", (one for one in times if times[one] > 1)),
        ]

    def _is_announced(self, message: Message) -> bool:
        return not self.named.isdisjoint((message.place, message.topic, self.destroyed[message.value]))


def _fault(what: str, messages: Iterable[Message]) -> list[str]:
    found = sorted(messages)
    if not found:
        return []
    partitions = sorted({one.place for one in found})
    return [f"{len(found)} {what}, in {', '.join(partitions)}; the first is {found[0].text()}"]
