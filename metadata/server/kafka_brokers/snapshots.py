"""Snapshots in Kafka's format, for Kafka brokers that are too far behind (shell)."""

from collections.abc import Iterable, Iterator
from pathlib import Path

from quorate.metadata.raft.core.log_interface import Log
from quorate.metadata.raft.disk.free_space import FreeSpace
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import cut_snapshot_batch
from quorate.metadata.server.converted_snapshots import ConvertedSnapshots
from quorate.metadata.server.kafka_brokers.fetch import in_kafkas_form
from quorate.metadata.server.snapshot_formats import in_format_1


class KafkaSnapshots(ConvertedSnapshots):
    """The stored snapshots in Kafka's format."""

    def __init__(self, log: Log, directory: Path, space: FreeSpace) -> None:
        super().__init__(log, directory, space, snapshot_in_kafkas_form, "Kafka's brokers")


def snapshot_in_kafkas_form(batches: Iterable[RecordBatch]) -> Iterator[bytes]:
    """The batches of a snapshot in Kafka's format."""
    return (in_kafkas_form(part) for batch in in_format_1(batches) for part in cut_snapshot_batch(batch))
