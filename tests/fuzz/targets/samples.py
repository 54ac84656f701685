"""Valid records and files for seeds, and batches with repaired lengths and checksums."""

import functools
import struct
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from crc32c import crc32c

from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import digest
from quorate.metadata.records import AnyRecord, ControlRecord, kafka_format
from quorate.metadata.records.batch import RecordBatch
from tests import ROOT
from tests.fuzz.target import SEPARATOR

ARTEFACTS: Final = ROOT / "tests" / "artefacts"
KAFKA_LOGS: Final = (ARTEFACTS / "kafka" / "log-3.9.2", ARTEFACTS / "kafka" / "log-4.3.1")


@functools.cache
def released_files() -> dict[str, bytes]:
    """What an earlier release wrote, without most of the preallocated zeros."""
    with tarfile.open(ARTEFACTS / "quorate" / "release-0.1.0-first.tar.xz") as archive:
        files = {one.name: archive.extractfile(one).read() for one in archive if one.isfile()}
    return {name: data[: len(data.rstrip(b"\0")) + 64] for name, data in files.items()}


def kafka_histories() -> Iterator[list[AnyRecord]]:
    """The data records of Kafka's snapshots, and of the beginnings of its logs."""
    for directory in KAFKA_LOGS:
        for path in sorted([*directory.glob("0*.checkpoint"), *directory.glob("*.log")]):
            batches = kafka_format.decode_batches(path.read_bytes())
            yield [record for batch in batches if not batch.is_control for record in batch.records][:60]


def replayed(records: Iterable[object]) -> bytes:
    """The digest of their image, which writes every record again. Raises: ReplayError."""
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(records)
    return digest(delta.apply(MetadataImage.EMPTY.provenance))


def sealed(records: Sequence[AnyRecord]) -> RecordBatch:
    is_control = isinstance(records[0], ControlRecord)
    return RecordBatch.seal(
        records, base_offset=Offset(0), epoch=Epoch(1), append_time_ms=5, is_control=is_control
    )


def without_checksums(batches: Iterable[RecordBatch]) -> bytes:
    """The input from which `with_checksums` makes these batches."""
    return SEPARATOR.join(batch.data[8:] for batch in batches)


def with_checksums(data: bytes) -> list[bytes]:
    return [struct.pack(">II", len(tail) + 4, crc32c(tail)) + tail for tail in data.split(SEPARATOR)]


def with_kafka_checksums(data: bytes) -> bytes:
    """Each piece is a batch, whose length and CRC are replaced."""
    return b"".join(
        one[:8]
        + struct.pack(">i", len(one) - 12)
        + one[12:17]
        + struct.pack(">I", crc32c(one[21:]))
        + one[21:]
        for one in data.split(SEPARATOR)
    )


def kafka_pieces(batches: Iterable[RecordBatch]) -> bytes:
    """The input from which `with_kafka_checksums` makes these batches of Kafka's form."""
    return SEPARATOR.join(batch.data for batch in batches)
