"""What the clients have experienced, and the verdict on it (pure). Traffic.java prints the events."""

import collections
import itertools
import statistics
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from tests.e2e.broker_faults.drawing import LEDGER

_OUTAGE_S: Final = 2.0
"""A longer gap between two successes is an outage. The clients try twice a second."""


class Message(NamedTuple):
    partition: str
    offset: int
    value: str


@attrs.define
class Journal:
    acknowledged: set[Message] = attrs.Factory(set)
    """The messages of the idempotent producer, and those of committed transactions."""
    committing: set[Message] = attrs.Factory(set)
    """The messages of transactions whose commit was requested. All others of `LEDGER` must stay invisible."""
    aborted: set[Message] = attrs.Factory(set)
    seen: set[Message] = attrs.Factory(set)
    """What the consumer that reads throughout has got."""
    stored: list[Message] = attrs.Factory(list)
    """The result of the latest read from the beginning."""
    writes: dict[str, list[float]] = attrs.Factory(dict)
    """The times of the acknowledgments, by partition."""
    reads: dict[str, list[float]] = attrs.Factory(dict)
    """The times at which an old message could be fetched, by partition."""

    def add(self, line: str) -> None:
        event, milliseconds, partition, offset, value = line.split()
        message = Message(partition, int(offset), value)
        match event:
            case "acknowledged":
                self.acknowledged.add(message)
                self.writes.setdefault(partition, []).append(int(milliseconds) / 1000)
            case "readable":
                self.reads.setdefault(partition, []).append(int(milliseconds) / 1000)
            case "committing":
                self.committing.add(message)
            case "aborting":
                self.aborted.add(message)
            case "seen":
                self.seen.add(message)
            case "stored":
                self.stored.append(message)
            case _:
                raise ValueError(line)

    def verdict(
        self, acknowledged: set[Message], seen: set[Message], unfinished: Collection[str] = ()
    ) -> list[str]:
        """Returns what is wrong with `stored`. That read has not reached the ends of the `unfinished` partitions.

        `acknowledged` and `seen` are copies from before it began.
        """
        stored = set(self.stored)
        copies = collections.Counter((message.partition, message.value) for message in self.stored)
        committing = {message.value for message in self.committing}
        missing = {
            message for message in (acknowledged | seen) - stored if message.partition not in unfinished
        }
        violations = {
            "acknowledged messages are lost": acknowledged & missing,
            "messages that the consumer saw have vanished": seen & missing,
            "messages are duplicates": {
                message for message in stored if copies[message.partition, message.value] > 1
            },
            "aborted messages are visible": {
                message
                for message in stored | self.seen
                if message.partition.startswith(LEDGER) and message.value not in committing
            },
        }
        problems = [f"{len(wrong)} {what}: {_where(wrong)}" for what, wrong in violations.items() if wrong]
        return problems + [f"{partition} cannot be read to its end" for partition in unfinished]


def _where(messages: Collection[Message]) -> str:
    offsets = collections.defaultdict(list)
    for message in sorted(messages):
        offsets[message.partition].append(message.offset)
    return ", ".join(f"{name} at offsets {run[0]} to {run[-1]}" for name, run in offsets.items())


def outage_s(successes: Mapping[str, Sequence[float]], began: float, ended: float, now: float) -> float:
    """Returns the seconds without a success during a fault, as the mean of the partitions.

    An outage counts from the fault's start at the earliest, and to its own end, which may be long after the fault's.
    """
    return statistics.fmean(
        sum(
            later - max(earlier, began)
            for earlier, later in itertools.pairwise([*times, now])
            if later - earlier > _OUTAGE_S and earlier < ended and later > began
        )
        for times in successes.values()
    )
