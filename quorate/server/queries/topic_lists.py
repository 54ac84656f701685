"""Builds the list of topics in a response to Metadata or DescribeTopicPartitions (pure).

A short list is a tuple of structures. A long one is written with byte templates (`image.byte_templates`) that are
derived from the encoder of those structures. Its rows are gathered in list order, a few hundred at a time, and are
encoded when the writer takes them. So nothing encoded waits in memory, and writing stops early if the list exceeds
the response size limit.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any, Final, cast

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image.byte_templates import (
    RowTemplates,
    TopicTemplate,
    by_row,
    can_use_template,
    topic_template,
)
from quorate.metadata.image.gathering import gathered
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Pattern
from quorate.metadata.image.table import NO_ROW, PAGE_ROWS, Page, Table
from quorate.metadata.image.topics import Topic
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.protocol.convert import StructPlan, message_plan
from quorate.metadata.protocol.writing import Encoded, write_data
from quorate.server.queries.partitions import INTERNAL_TOPICS, PartitionView

LONG_LIST_PARTITIONS: Final = 200
"""A list with more partitions is written with byte templates."""

type _RowKind = tuple[Pattern, bytes]
"""A pattern, and the status of each replica."""
type _TopicKind = tuple[int, bool, int, int]
"""The bytes of a name, whether the topic is internal, its number of partitions, and the authorized operations."""


class TopicListFormat[T]:
    """Builds topic lists for one response version.

    All responses share its byte templates, which do not depend on any image.
    """

    def __init__(
        self,
        response: type,
        version: int,
        make_topic: Callable[..., T],
        make_partition: Callable[[PartitionView, int, PartitionRegistration], Any],
    ) -> None:
        self._make_topic = make_topic
        self._make_partition = make_partition
        self._topic_plan = _nested(message_plan(response, version, is_request=False), "topics")
        self._partition_plan = _nested(self._topic_plan, "partitions")
        self._row_templates = RowTemplates[_RowKind](has_directories=False)
        self._topic_templates = Memo(self._derive_topic_template, small_entry)

    def listed(
        self,
        entries: Sequence[Topic | T],
        table: Table,
        view: PartitionView,
        operations: Callable[[str], int],
    ) -> tuple[T, ...]:
        """Returns the response's field `topics`. If the list is long, only the writer of this version can read it.

        An entry is a topic with the rows to show, or the finished structure of an error. `operations` takes the name of
        a topic, and returns the client's authorized operations.
        """
        if sum([entry.count for entry in entries if isinstance(entry, Topic)]) > LONG_LIST_PARTITIONS:
            encoded = Encoded(len(entries), partial(self._pieces, entries, table, view, operations))
            return cast("tuple[T, ...]", encoded)
        return tuple([
            self._structure(entry, table, view, operations(entry.name)) if isinstance(entry, Topic) else entry
            for entry in entries
        ])  # fmt: skip

    def _structure(self, topic: Topic, table: Table, view: PartitionView, operations: int) -> T:
        partitions = [
            self._partition(view, table.pages[row // PAGE_ROWS], row % PAGE_ROWS)
            for row in topic.rows
            if row != NO_ROW
        ]
        return self._topic(
            topic.name, topic.key, topic.name in INTERNAL_TOPICS, tuple(partitions), operations
        )

    def _topic(self, name: str, key: bytes, is_internal: bool, partitions: object, operations: int) -> T:
        return self._make_topic(
            name=name,
            topic_id=uuid_from_bytes(key),
            is_internal=is_internal,
            partitions=partitions,
            topic_authorized_operations=operations,
        )

    def _partition(self, view: PartitionView, page: Page, slot: int) -> Any:
        return self._make_partition(view, page.indexes[slot], page.partition(slot))

    def _pieces(
        self,
        entries: Sequence[Topic | T],
        table: Table,
        view: PartitionView,
        operations: Callable[[str], int],
    ) -> Iterator[bytes]:
        pages = gathered(table, (entry.rows for entry in entries if isinstance(entry, Topic)))
        rows = chain.from_iterable(self._rows(view, page) for page in pages)
        for entry in entries:
            if not isinstance(entry, Topic):
                yield _encode(self._topic_plan, entry)
                continue
            name = entry.name.encode()
            kind = len(name), entry.name in INTERNAL_TOPICS, entry.count, operations(entry.name)
            before, id_bytes, between, after = self._topic_templates[kind]
            yield before + name + entry.key[:id_bytes] + between
            rows_left = entry.count
            while rows_left > PAGE_ROWS:
                yield b"".join(islice(rows, PAGE_ROWS))
                rows_left -= PAGE_ROWS
            yield b"".join(islice(rows, rows_left)) + after

    def _rows(self, view: PartitionView, page: Page) -> Iterator[bytes]:
        def encode_sample(sample_page: Page, kind: _RowKind) -> bytes:
            _, statuses = kind
            return self._encode_row(view.assuming(sample_page.partition(0), statuses), sample_page, 0)

        encode = partial(self._encode_row, view)
        if not any(map(can_use_template, page.patterns)):  # the statuses of wide rows would only cost time
            return map(partial(encode, page), range(len(page.patterns)))
        kinds = [*zip(page.patterns, by_row(page, view.statuses(page), 1), strict=True)]
        return self._row_templates.write(page, kinds, encode, encode_sample)

    def _encode_row(self, view: PartitionView, page: Page, slot: int) -> bytes:
        return _encode(self._partition_plan, self._partition(view, page, slot))

    def _derive_topic_template(self, kind: _TopicKind) -> TopicTemplate:
        name_bytes, is_internal, count, operations = kind

        def encode(name: str, key: bytes, rows: bytes) -> bytes:
            partitions = Encoded(count, lambda: [rows])
            return _encode(self._topic_plan, self._topic(name, key, is_internal, partitions, operations))

        return topic_template(name_bytes, encode)


def _nested(plan: StructPlan, name: str) -> StructPlan:
    return next(field.nested for field in plan.fields if field.name == name and field.nested is not None)


def _encode(plan: StructPlan, value: object) -> bytes:
    out = bytearray()
    write_data(out, plan, value)
    return bytes(out)
