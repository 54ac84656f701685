"""Snapshots in Kafka's format, for Kafka brokers that are too far behind (shell)."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple

import attrs

from quorate.metadata.ids import Offset
from quorate.metadata.image.kafka_rows import encode_in_steps
from quorate.metadata.image.packed import TopicPart
from quorate.metadata.image.rows import CHUNK_SLOTS, split_chunk
from quorate.metadata.image.steps import at_once
from quorate.metadata.image.topics import PartitionRows
from quorate.metadata.raft.core.log_interface import Log
from quorate.metadata.raft.disk.free_space import FreeSpace
from quorate.metadata.records import AnyRecord, PartitionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import SNAPSHOT_BATCH, cut_snapshot_batch
from quorate.metadata.records.codec import encode_records
from quorate.metadata.records.features import record_version
from quorate.metadata.server.converted_snapshots import ConvertedSnapshots
from quorate.metadata.server.kafka_brokers.fetch import in_kafkas_form
from quorate.metadata.server.snapshot_formats import PackedContent, is_packed


class _Piece(NamedTuple):
    """Records that share a batch. `size`: in CBOR or as rows; Kafka's form grows no more from rows than from CBOR."""

    record_count: int
    size: int
    records: AnyRecord | PartitionRows


class KafkaSnapshots(ConvertedSnapshots):
    """The stored snapshots in Kafka's format."""

    def __init__(self, log: Log, directory: Path, space: FreeSpace) -> None:
        super().__init__(log, directory, space, snapshot_in_kafkas_form, "Kafka's brokers")


def snapshot_in_kafkas_form(batches: Iterable[RecordBatch]) -> Iterator[bytes]:
    """The batches of a snapshot in Kafka's format. Format 2 is converted straight from its rows."""
    rest = iter(batches)
    first = [*islice(rest, 2)]
    if not is_packed(first):
        yield from (
            in_kafkas_form(part) for batch in chain(first, rest) for part in cut_snapshot_batch(batch)
        )
        return
    header, data = first
    yield in_kafkas_form(header)
    content, offset = PackedContent(), header.end_offset
    for count, records in _in_batches(_pieces(content, chain([data], rest))):
        yield at_once(encode_in_steps(attrs.evolve(data, base_offset=offset), records))
        offset = Offset(offset + count)
    if content.footer is not None:
        yield in_kafkas_form(attrs.evolve(content.footer, base_offset=offset))


def _pieces(content: PackedContent, batches: Iterable[RecordBatch]) -> Iterator[_Piece]:
    for one in content.read(batches):
        if not isinstance(one, TopicPart):
            yield _Piece(1, len(encode_records([one])), one)
            continue
        version = record_version(PartitionRecord, content.metadata_version)
        for place, chunk in enumerate(one.chunks, one.first_place):
            rows = {index: row for index, row in enumerate(split_chunk(chunk), place * CHUNK_SLOTS) if row}
            if rows and SNAPSHOT_BATCH.admits(len(rows), len(chunk)):
                yield _Piece(len(rows), len(chunk), PartitionRows(one.id, rows, version))
            else:
                for index, row in rows.items():
                    yield _Piece(1, len(row), PartitionRows(one.id, {index: row}, version))


def _in_batches(pieces: Iterable[_Piece]) -> Iterator[tuple[int, list[AnyRecord | PartitionRows]]]:
    """(number of records, records) of each batch. A piece above the limit is a batch of its own."""
    count = size = 0
    records: list[AnyRecord | PartitionRows] = []
    for piece in pieces:
        if count and not SNAPSHOT_BATCH.admits(count + piece.record_count, size + piece.size):
            yield count, records
            count, size, records = 0, 0, []
        count, size = count + piece.record_count, size + piece.size
        records.append(piece.records)
    if count:
        yield count, records
