"""The verdict on a recovery, from what Kafka's Java client was told before it and reads after it (pure).

The invariant: no acknowledged message is lost unless the operator has explicitly accepted that loss, by confirming
a report that names it or by unregistering a broker. A generic warning excuses nothing. Only messages whose last copy
was on a destroyed disk can be excused, so a report gains nothing by naming every partition.

Every message has a value of its own, so a value tells which message was read, and whether a disk holds it.
"""

import collections
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

RISKS: Final = frozenset({"no_complete_replica", "missing_disk", "on_no_disk", "lost_broker", "former_isr"})
"""The kinds of remarks which say that messages may be gone with a disk."""
OTHER_DECISIONS: Final = frozenset({"set_aside", "truncated", "taken_back", "retention", "compaction"})
"""The kinds of remarks that `check-recovery` may also list as accepted. They excuse no loss."""
_OUTDATED_METADATA: Final = "Changes of configs, credentials and ACLs after"
"""The operator accepts this by confirming an outdated source. It concerns no messages."""
_AWAITED_BROKER: Final = re.compile(r"waits for broker (\d+)")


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
    """The partitions, topics and brokers for which the operator has accepted a loss."""
    decided: set[str] = attrs.field(factory=set)
    """The subjects of the operator's other decisions."""
    awaited_brokers: dict[str, int] = attrs.field(factory=dict)
    """The absent broker for which each partition waits, according to a report."""
    librdkafka_values: set[str] = attrs.field(factory=set)
    """The values that were acknowledged to librdkafka."""
    are_duplicates_announced: bool = False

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
        for remark in remarks:
            kind, subject = remark["kind"], remark["subject"]
            if kind in RISKS:
                self.named.add(subject)
            elif kind in OTHER_DECISIONS:
                self.decided.add(subject)
            elif kind == "waits":
                self.awaited_brokers[subject] = int(_AWAITED_BROKER.findall(remark["text"])[0])
            elif (kind, subject) == ("leader_alone", "duplicates"):
                self.are_duplicates_announced = True

    def note_given_up(self, broker: int) -> None:
        """Unregistering an absent broker accepts a loss in the partitions that the report has listed for it."""
        self.named.add(f"broker {broker}")
        self.named |= {partition for partition, awaited in self.awaited_brokers.items() if awaited == broker}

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

    def judge_librdkafka(self, read: Sequence[Message]) -> list[str]:
        """Compares only values, because a retry can change the offset. Two disks had each, so no loss is excused."""
        copies = collections.Counter(message.value for message in read)
        faults: list[str] = []
        if lost := self.librdkafka_values - copies.keys():
            faults.append(f"{len(lost)} acknowledged messages of librdkafka are lost, such as {min(lost)}")
        if not self.are_duplicates_announced:
            duplicates = (message for message in read if copies[message.value] > 1)
            faults += _fault("messages are duplicates that the report has not announced", duplicates)
        return faults

    def judge_accepted(self, accepted: Sequence[str], *, must_name_loss: bool) -> list[str]:
        """Checks the list "accepted" of a passing `check-recovery` against the operator's decisions."""
        faults = [
            f"check-recovery lists a risk that the operator has not accepted: {risk}"
            for risk in accepted
            if not _mentions(risk, self.named | self.decided) and not risk.startswith(_OUTDATED_METADATA)
        ]
        if must_name_loss and not any(_mentions(risk, self.named) for risk in accepted):
            faults.append("check-recovery passes and names no accepted loss, but messages are gone")
        return faults

    def _is_announced(self, message: Message) -> bool:
        return not self.named.isdisjoint((message.place, message.topic, self.destroyed[message.value]))


def _mentions(text: str, subjects: Iterable[str]) -> bool:
    return any(re.search(rf"(?<!\w){re.escape(subject)}(?!\w)", text, re.IGNORECASE) for subject in subjects)


def _fault(what: str, messages: Iterable[Message]) -> list[str]:
    found = sorted(messages)
    if not found:
        return []
    partitions = sorted({one.place for one in found})
    return [f"{len(found)} {what}, in {', '.join(partitions)}; the first is {found[0].text()}"]
