"""Converts Quorate's stored metadata snapshots to Kafka's record format, for Kafka brokers and controllers that
send FetchSnapshot (shell).
"""

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import cast

import attrs

from quorate.metadata.ids import Offset, uuid_from_bytes
from quorate.metadata.image.byte_templates import RowTemplates, topic_template
from quorate.metadata.image.kafka_runs import kafka_value, kafka_values
from quorate.metadata.image.packed import RECORDS_FORMAT, Block
from quorate.metadata.image.patterns import Pattern
from quorate.metadata.image.runs import Run, in_version
from quorate.metadata.image.table import Page
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.records import AnyDataRecord, PartitionRecord, TopicRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import SNAPSHOT_BATCH, split_snapshot_batch
from quorate.metadata.records.features import record_version
from quorate.metadata.records.kafka_format import seal_entries
from quorate.metadata.records.kafka_records import encode_entries, encode_record
from quorate.raft.core.log_interface import Log
from quorate.raft.disk.free_space import FreeSpace
from quorate.server.converted_snapshots import ConvertedSnapshots
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.snapshot_formats import PackedContent, stored_format


class KafkaSnapshots(ConvertedSnapshots):
    """The stored snapshots in Kafka's format."""

    def __init__(self, log: Log, directory: Path, space: FreeSpace) -> None:
        super().__init__(log, directory, space, snapshot_in_kafka_format)


def snapshot_in_kafka_format(batches: Iterable[RecordBatch]) -> Iterator[bytes]:
    """The batches of a snapshot in Kafka's format. Formats 2 and 3 are converted straight from their rows."""
    rest = iter(batches)
    first = [*islice(rest, 2)]
    if stored_format(first) == RECORDS_FORMAT:
        yield from (
            in_kafka_format(part) for batch in chain(first, rest) for part in split_snapshot_batch(batch)
        )
        return
    header, data = first
    yield in_kafka_format(header)
    content, offset = PackedContent(stored_format(first)), header.end_offset
    for values in _in_batches(map(_RecordValueEncoder(content).of, chain([data], rest))):
        yield seal_entries(attrs.evolve(data, base_offset=offset), len(values), encode_entries(0, values))
        offset = Offset(offset + len(values))
    if content.footer is not None:
        yield in_kafka_format(attrs.evolve(content.footer, base_offset=offset))


class _RecordValueEncoder:
    """Converts a snapshot's stored batches to Kafka record values. Topics use `image.byte_templates`."""

    def __init__(self, content: PackedContent) -> None:
        self._content = content
        self._topic: str | None = None
        self._row_templates = RowTemplates[Pattern](has_directories=True)
        self._topic_templates = Memo(partial(topic_template, encode=_encode_topic), small_entry)

    def of(self, batch: RecordBatch) -> Iterator[bytes]:
        """The values of the next batch. Each is encoded when it is taken."""
        return chain.from_iterable(self._groups(batch))

    def _groups(self, batch: RecordBatch) -> Iterator[Iterable[bytes]]:
        for entry in self._content.records_and_blocks(batch):
            if not isinstance(entry, Block):
                yield (kafka_value(cast(AnyDataRecord, entry)),)
                continue
            rows = self._rows(entry.page)
            for name, key, _, size in entry.parts:
                if name != self._topic:
                    self._topic = name
                    text = name.encode()
                    before, _, between, _ = self._topic_templates[len(text)]
                    yield (before + text + key + between,)
                yield islice(rows, size)

    def _rows(self, page: Page) -> Iterator[bytes]:
        encode = partial(_encode_row, record_version(PartitionRecord, self._content.metadata_version))
        return self._row_templates.write(
            page, page.patterns, encode, lambda sample_page, _: encode(sample_page, 0)
        )


def _encode_topic(name: str, key: bytes, rows: bytes) -> bytes:
    return encode_record(TopicRecord(name=name, topic_id=uuid_from_bytes(key))) + rows


def _encode_row(version: int, page: Page, slot: int) -> bytes:
    (record,) = in_version([page.flat(slot)], version)
    return kafka_values(record)[0] if isinstance(record, Run) else kafka_value(record)


def _in_batches(groups: Iterable[Iterator[bytes]]) -> Iterator[list[bytes]]:
    """Splits record values into batches, reading at most one group ahead. An oversized value gets its own batch."""
    values: list[bytes] = []
    for group in groups:
        while True:
            values += islice(group, SNAPSHOT_BATCH.max_records + 1 - len(values))
            count = _count_admitted(values)
            if count == len(values):
                break
            yield values[:count]
            del values[:count]
    if values:
        yield values


def _count_admitted(values: list[bytes]) -> int:
    """Returns how many of the leading values fit in one batch."""
    count = len(values)
    size = sum(map(len, values))
    while count > 1 and not SNAPSHOT_BATCH.admits(count, size):
        count -= 1
        size -= len(values[count])
    return count
