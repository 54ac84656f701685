"""Snapshots in Kafka's format, for Kafka brokers that are too far behind (shell)."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import cast

import attrs

from quorate.metadata.ids import Offset
from quorate.metadata.image.kafka_runs import kafka_values
from quorate.metadata.image.packed import RECORDS_FORMAT
from quorate.metadata.image.runs import Run
from quorate.metadata.raft.core.log_interface import Log
from quorate.metadata.raft.disk.free_space import FreeSpace
from quorate.metadata.records import AnyDataRecord, AnyRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import SNAPSHOT_BATCH, cut_snapshot_batch
from quorate.metadata.records.kafka_format import seal_entries
from quorate.metadata.records.kafka_records import encode_entries, encode_record
from quorate.metadata.server.converted_snapshots import ConvertedSnapshots
from quorate.metadata.server.kafka_brokers.fetch import in_kafkas_form
from quorate.metadata.server.snapshot_formats import PackedContent, stored_format


class KafkaSnapshots(ConvertedSnapshots):
    """The stored snapshots in Kafka's format."""

    def __init__(self, log: Log, directory: Path, space: FreeSpace) -> None:
        super().__init__(log, directory, space, snapshot_in_kafkas_form, "Kafka's brokers")


def snapshot_in_kafkas_form(batches: Iterable[RecordBatch]) -> Iterator[bytes]:
    """The batches of a snapshot in Kafka's format. Formats 2 and 3 are converted straight from their rows."""
    rest = iter(batches)
    first = [*islice(rest, 2)]
    if stored_format(first) == RECORDS_FORMAT:
        yield from (
            in_kafkas_form(part) for batch in chain(first, rest) for part in cut_snapshot_batch(batch)
        )
        return
    header, data = first
    yield in_kafkas_form(header)
    content, offset = PackedContent(stored_format(first)), header.end_offset
    for values in _in_batches(content.read(chain([data], rest))):
        yield seal_entries(attrs.evolve(data, base_offset=offset), len(values), encode_entries(0, values))
        offset = Offset(offset + len(values))
    if content.footer is not None:
        yield in_kafkas_form(attrs.evolve(content.footer, base_offset=offset))


def _in_batches(records: Iterable[AnyRecord | Run]) -> Iterator[list[bytes]]:
    """The records of each batch, in Kafka's form. A record above the limit is a batch of its own."""
    values: list[bytes] = []
    size = 0
    for one in records:
        for value in kafka_values(one) if isinstance(one, Run) else [encode_record(cast(AnyDataRecord, one))]:
            if values and not SNAPSHOT_BATCH.admits(len(values) + 1, size + len(value)):
                yield values
                values, size = [], 0
            values.append(value)
            size += len(value)
    if values:
        yield values
