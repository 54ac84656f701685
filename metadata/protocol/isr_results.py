"""Encodes an AlterPartition response while its handler runs, without an object for a partition (pure).

The layout is the same in all versions. `isr_rows` has the gain, and names the test that compares it with the general
encoder.
"""

from collections.abc import Callable
from functools import cache
from struct import Struct
from typing import Final, cast

from quorate.metadata.errors import ErrorCode
from quorate.metadata.memo import ENTRY_BYTES, Memo, small_entry
from quorate.metadata.protocol.brokers import AlterPartitionResponse, AlterPartitionResponseTopicData
from quorate.metadata.protocol.convert import message_plan
from quorate.metadata.protocol.isr_rows import SKIMMED_VERSION
from quorate.metadata.protocol.reading import Packed, Read, plan_reader
from quorate.metadata.protocol.sizes import ElementCount
from quorate.metadata.varints import put_varint

_NO_TAGS: Final = b"\0"


def _list_length(count: int) -> bytes:
    out = bytearray()
    put_varint(out, count + 1)
    return bytes(out)


def _packer(isr_size: int) -> tuple[Callable[..., bytes], bytes]:
    """Returns the packer of a partition, and its argument for the length of the ISR."""
    length = _list_length(isr_size)
    return Struct(f">ihii{len(length)}s{isr_size}ibix").pack, length


_LIST_LENGTHS: Final = Memo(_list_length, small_entry)
_PACKERS: Final = Memo(_packer, lambda *_: 4 * ENTRY_BYTES)


@cache
def _topic_reader() -> Read:
    plan = message_plan(AlterPartitionResponse, SKIMMED_VERSION, is_request=False)
    (topics,) = (field.nested for field in plan.fields if field.nested is not None)
    return plan_reader(topics)


class Results:
    """Builds a response. Each topic must get as many partitions as it has announced."""

    __slots__ = ("_first_errors", "_pieces", "_topic_count", "_topic_id")

    def __init__(self) -> None:
        self._pieces: list[bytes] = []
        self._topic_count = 0
        self._topic_id = b""
        self._first_errors: dict[ErrorCode, bytes] = {}
        """A topic with one partition for each error code, which is all that `table.has_error` needs."""

    def begin_topic(self, topic_id: bytes, partition_count: int) -> None:
        self._pieces += (
            _NO_TAGS,
            topic_id,
            _LIST_LENGTHS[partition_count],
        )  # the first ends the previous topic
        self._topic_id = topic_id
        self._topic_count += 1

    def accept(
        self, index: int, leader: int, leader_epoch: int, isr: tuple[int, ...], recovery: int, epoch: int
    ) -> None:
        """Adds a partition with its new state. `epoch` is the partition epoch."""
        pack, length = _PACKERS[len(isr)]
        self._pieces.append(pack(index, 0, leader, leader_epoch, length, *isr, recovery, epoch))

    def reject(self, index: int, code: ErrorCode) -> None:
        pack, length = _PACKERS[0]
        partition = pack(index, code, -1, -1, length, 0, -1)
        self._pieces.append(partition)
        if code not in self._first_errors:
            self._first_errors[code] = self._topic_id + _LIST_LENGTHS[1] + partition + _NO_TAGS

    def response(self) -> AlterPartitionResponse:
        read = _topic_reader()
        errors = tuple([read(data, 0, ElementCount(1))[0] for data in self._first_errors.values()])
        data = b"".join([*self._pieces[1:], _NO_TAGS]) if self._pieces else b""
        topics = Packed(data, self._topic_count, errors, read)
        return AlterPartitionResponse(topics=cast("tuple[AlterPartitionResponseTopicData, ...]", topics))
