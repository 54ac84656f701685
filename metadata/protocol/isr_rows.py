"""Reads the partitions of an AlterPartition request as plain tuples (pure). `isr_results` writes the response.

The listener only validates a usual request, and the handler unpacks each topic when it gets to it. So a queued request
is one `bytes` object, needs no decoder thread, and gives the garbage collector nothing to visit. Together with
`isr_results`, that makes a large storm of ISR changes about twice as fast as with an object for each structure.

The general decoder reads version 2, tagged fields and very long ISRs, and it alone rejects malformed bytes.
tests/metadata/protocol/test_isr_rows.py compares the two in every version.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from struct import Struct
from typing import Any, Final

from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.protocol.reading import Skimmed
from quorate.metadata.protocol.sizes import ElementCount
from quorate.metadata.varints import read_varint

type Proposal = tuple[int, int, int, int, tuple[int, ...], tuple[int, ...]]
"""A partition's index, leader epoch, partition epoch and recovery state, its new ISR, and those brokers' epochs."""

SKIMMED_VERSION: Final = 3

_ID_BYTES: Final = 16
_ISR_LENGTH_AT: Final = 8
_MEMBER_BYTES: Final = 13
_MAX_MEMBERS: Final = 12
_MAX_ONE_BYTE_VARINT: Final = 127
_LAYOUTS: Final = {size + 1: Struct(f">iix{'iqx' * size}bix") for size in range(_MAX_MEMBERS + 1)}
"""The layout of a partition without tagged fields, by the byte that has the length of its ISR."""
_SKIPPED_AT_ONCE: Final = 16


def _matcher(count: int) -> Callable[[bytes, int], re.Match[bytes] | None]:
    """Returns a function that matches so many partitions in any of the `_LAYOUTS`."""
    isrs = b"|".join(rb"\x%02x" % length + rb".{12}\0" * (length - 1) for length in _LAYOUTS)
    return re.compile(rb"(?:.{8}(?:%b).{5}\0){%d}+" % (isrs, count), re.DOTALL).match


_MATCHERS: Final = Memo(_matcher, small_entry)


def skip_usual_topics(buffer: bytes, position: int, limit: int, elements: ElementCount) -> tuple[int, int]:
    """Skips the topics that have no tagged fields and no very long ISR, so that their list is `Skimmed`."""
    skipped = partitions = partition_bytes = 0
    while skipped < limit:
        length, begin = buffer[position + _ID_BYTES], position + _ID_BYTES + 1
        if length > _MAX_ONE_BYTE_VARINT:
            length, begin = read_varint(buffer, begin - 1)
        left, end = length - 1, begin
        while left > 0:
            at_once = left if left < _SKIPPED_AT_ONCE else _SKIPPED_AT_ONCE
            match = _MATCHERS[at_once](buffer, end)
            if match is None:
                break
            left, end = left - at_once, match.end()
        if left or buffer[end]:  # a null list, an unusual partition, or tagged fields
            break
        position = end + 1
        skipped += 1
        partitions += length - 1
        partition_bytes += end - begin
    members = (partition_bytes - partitions * _LAYOUTS[1].size) // _MEMBER_BYTES
    elements.add(partitions + members)
    return skipped, position


def proposals(topics: Sequence[Any]) -> Iterator[tuple[bytes, list[Proposal]]]:
    """Yields the id of each topic of a request, with its partitions."""
    if type(topics) is Skimmed and not topics.unusual:
        return _unpacked(topics.data, len(topics))
    return ((topic.topic_id.bytes, [*map(_as_proposal, topic.partitions)]) for topic in topics)


def _unpacked(data: bytes, topic_count: int) -> Iterator[tuple[bytes, list[Proposal]]]:
    position = 0
    for _ in range(topic_count):
        topic_id = data[position : position + _ID_BYTES]
        length = data[position + _ID_BYTES]
        position += _ID_BYTES + 1
        if length > _MAX_ONE_BYTE_VARINT:
            length, position = read_varint(data, position - 1)
        rows = []
        while length > 1:
            layout = _LAYOUTS[data[position + _ISR_LENGTH_AT]]
            fields = layout.unpack_from(data, position)
            rows.append((fields[0], fields[1], fields[-1], fields[-2], fields[2:-2:2], fields[3:-2:2]))
            position += layout.size
            length -= 1
        position += 1  # the topic's tagged fields
        yield topic_id, rows


def _as_proposal(partition: Any) -> Proposal:
    return (
        partition.partition_index,
        partition.leader_epoch,
        partition.partition_epoch,
        partition.leader_recovery_state,
        tuple([member.broker_id for member in partition.new_isr_with_epochs]),
        tuple([member.broker_epoch for member in partition.new_isr_with_epochs]),
    )
