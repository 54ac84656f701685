"""A snapshot that a leader of Apache Kafka sends: converted in chunks, installed, loaded, and served again."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.errors import CannotReplay
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.writer import digest
from quorate.metadata.records import kafka_format
from quorate.metadata.records.batch import CorruptBatch
from quorate.raft.log.memory import MemoryLog
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.kafka_controllers.snapshots import SnapshotFromKafka
from tests.fuzz.target import Parser, Target
from tests.fuzz.targets import samples
from tests.metadata.image import snapshots

_ID: Final = OffsetAndEpoch(Offset(500), Epoch(7))
_CHUNK_BYTES: Final = 97


def snapshot(data: bytes, _: Path) -> None:
    raw_snapshot(samples.with_kafka_checksums(data), _)


def raw_snapshot(data: bytes, _: Path) -> None:
    """The converter raises nothing. What the log installs has the image of Kafka's own records."""
    converter = SnapshotFromKafka(_ID)
    chunks = [data[position : position + _CHUNK_BYTES] for position in range(0, len(data), _CHUNK_BYTES)]
    log = MemoryLog()
    log.write_snapshot_chunk(_ID, 0, b"".join(map(converter.convert, chunks)))
    log.install_snapshot(_ID)
    assert b"".join(snapshot_in_kafka_format(log.snapshot_records(_ID)))
    load = SnapshotLoad(_ID)
    list(load.steps(log.snapshot_records(_ID)))
    batches = kafka_format.decode_batches(data)
    records = [record for batch in batches if not batch.is_control for record in batch.records]
    assert digest(load.image()) == samples.replayed(records)


def _snapshots() -> Iterator[bytes]:
    for directory in samples.KAFKA_LOGS:
        for path in sorted(directory.glob("*.checkpoint")):
            yield path.read_bytes()
    yield b"".join(
        snapshot_in_kafka_format(snapshots.snapshot([snapshots.LEVEL, *snapshots.topic(1, {0: 1})]))
    )
    topic, partition = snapshots.topic(1, {0: 2})
    alike = [attrs.evolve(partition, partition_id=index) for index in range(40)]  # enough to get a layout
    yield b"".join(snapshot_in_kafka_format(snapshots.snapshot([snapshots.LEVEL, topic, *alike])))


def _pieces() -> list[bytes]:
    return [samples.kafka_pieces(kafka_format.read_batches(data)) for data in _snapshots()]


TARGET: Final = Target(
    (
        Parser(snapshot, (CorruptBatch, CannotReplay), _pieces),
        Parser(raw_snapshot, (CorruptBatch, CannotReplay), _snapshots),
    ),
    (
        "metadata/records/kafka_",
        "metadata/image/kafka_flats.py",
        "metadata/image/kafka_pages.py",
        "metadata/image/loading.py",
        "raft/log/snapshot_format.py",
        "server/kafka_controllers/",
    ),
)
