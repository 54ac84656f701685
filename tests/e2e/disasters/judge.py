"""The verdict on a recovery, from what Kafka's Java client was told before it and reads after it (pure).

Every message has a value of its own, so a value tells which message was read, and whether a disk holds it.
"""

import collections
from collections.abc import Collection, Iterable, Sequence

import attrs


@attrs.frozen(kw_only=True, order=True)
class Message:
    topic: str
    partition: int
    offset: int
    value: str

    def text(self) -> str:
        return f"{self.value} at offset {self.offset} of {self.topic}-{self.partition}"


@attrs.define(kw_only=True)
class Promises:
    """What the cluster owes its clients. Messages of a transaction count only once it is committed."""

    old: set[Message] = attrs.field(factory=set)
    """Acknowledged before the last disaster."""
    new: set[Message] = attrs.field(factory=set)
    """Acknowledged since."""
    consumed: set[Message] = attrs.field(factory=set)
    """The group has read these, and committed its offsets."""

    def forget_topic(self, topic: str) -> None:
        self.old = {one for one in self.old if one.topic != topic}
        self.new = {one for one in self.new if one.topic != topic}

    def survive(self, values_on_disks: Collection[str]) -> set[Message]:
        """Notes a disaster. Returns the messages that no surviving disk holds; they are no longer owed."""
        owed = self.old | self.new
        self.old = {one for one in owed if one.value in values_on_disks}
        self.new = set()
        return owed - self.old

    def judge_topics(self, read: Sequence[Message]) -> list[str]:
        """`read`: what a consumer with read_committed gets from the beginning of every partition."""
        return [
            *_fault("acknowledged messages that a disk held are lost", self.old.difference(read)),
            *_fault("new messages were acknowledged and not stored", self.new.difference(read)),
            *_fault("messages are aborted, deleted, repeated or misplaced", set(read) - self.old - self.new),
        ]

    def judge_group(self, read: Sequence[Message]) -> list[str]:
        """`read`: what a new member of the group gets from its committed offsets."""
        due = (self.old | self.new) - self.consumed
        times = collections.Counter([*self.consumed, *read])
        return [
            *_fault("messages did not reach the group", due.difference(read)),
            *_fault("messages reached the group again", (one for one in times if times[one] > 1)),
        ]


def _fault(what: str, messages: Iterable[Message]) -> list[str]:
    found = sorted(messages)
    if not found:
        return []
    partitions = sorted({f"{one.topic}-{one.partition}" for one in found})
    return [f"{len(found)} {what}, in {', '.join(partitions)}; the first is {found[0].text()}"]
