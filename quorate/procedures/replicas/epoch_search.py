"""Finds a replica's last leader epoch, and the offset at which two replicas diverge (pure).

A broker only tells where a given epoch ends in its log. So each search is a generator that yields such queries and
receives the answers. `replica_queries` runs the searches of all partitions together.
"""

from collections.abc import Generator, Iterable
from typing import Final, NamedTuple

from quorate.metadata.protocol.raft import MAX_INT32

_MAX_DIVERGENT_EPOCHS: Final = 32


class EpochQuery(NamedTuple):
    broker: int
    epoch: int


class EpochEnd(NamedTuple):
    """The log's latest epoch up to the queried one, and where it ends. An epoch before the log ends at its start."""

    epoch: int
    end_offset: int


type Search = Generator[EpochQuery, EpochEnd | None, int | None]
"""It receives None if the queried epoch is later than all that the replica knows."""


def last_epoch(broker: int, end_offset: int, guesses: Iterable[int]) -> Search:
    """Finds the epoch of the last record, or None if the broker knows no epochs. Good guesses only save queries.

    That is the first epoch that reaches the end of the log. A later one in which the replica led without writing does
    not count: it would outrank a follower with more records.
    """
    low, high = 0, MAX_INT32
    has_epochs = False
    untried = iter(guesses)
    while low < high:
        epoch = next((guess for guess in untried if low <= guess < high), (low + high) // 2)
        answer = yield EpochQuery(broker, epoch)
        if answer is None:
            high = epoch
            continue
        has_epochs = True
        if answer.end_offset < end_offset:
            low = epoch + 1
        else:
            high = min(epoch, answer.epoch)
    return high if has_epochs else None


def divergence(first: int, second: int, epoch: int, end_offset: int) -> Search:
    """Finds the offset from which two brokers have different records, as a follower does before it truncates.

    `epoch` and `end_offset` are the lower ones of the two logs. The result is None if one log continues the other. It
    is an upper bound if the first different record has been deleted, or lies very many epochs back.
    """
    common_end = end_offset
    for _ in range(_MAX_DIVERGENT_EPOCHS):
        in_first = yield EpochQuery(first, epoch)
        in_second = yield EpochQuery(second, epoch)
        if in_first is None or in_second is None:
            break
        common_end = min(common_end, in_first.end_offset, in_second.end_offset)
        if in_first.epoch == in_second.epoch:
            break
        epoch = min(in_first.epoch, in_second.epoch)
    return common_end if common_end < end_offset else None
