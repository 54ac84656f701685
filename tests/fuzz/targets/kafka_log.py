"""Apache Kafka's metadata log: records, batches, segments, checkpoints and the files beside them."""

import contextlib
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records import ControlRecord, kafka_format, kafka_records
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord, encode_payload
from quorate.raft.log import layout
from quorate.raft.log.errors import StorageRefused
from tests.fuzz.target import Parser, Target
from tests.fuzz.targets.log_files import records_may_contradict
from tests.fuzz.targets.samples import KAFKA_LOGS, kafka_pieces, with_kafka_checksums
from tests.metadata.records.examples import examples

_SEGMENT: Final = layout.segment_name(Offset(0))
_SNAPSHOT: Final = layout.snapshot_name(OffsetAndEpoch(255, 4))
_META: Final = (KAFKA_LOGS[0] / layout.META_PROPERTIES).read_bytes()
_ERRORS: Final = (StorageRefused, Refused, MalformedRecord, CorruptBatch)


def record(data: bytes, _: Path) -> None:
    found = kafka_records.decode_record(data)
    written = kafka_records.encode_record(found)
    assert _in_our_form(kafka_records.decode_record(written)) == _in_our_form(found)


def control_record(data: bytes, _: Path) -> None:
    found = kafka_records.decode_control(data[:4], data[4:])
    assert _in_our_form(kafka_records.decode_control(*kafka_records.encode_control(found))) == _in_our_form(
        found
    )


def fetched(data: bytes, _: Path) -> None:
    for batch in kafka_format.read_batches(data, may_be_truncated=True):
        batch.records()


def segment(data: bytes, directory: Path) -> None:
    raw_segment(with_kafka_checksums(data), directory)


def raw_segment(data: bytes, directory: Path) -> None:
    _read(directory, {_SEGMENT: data})


def checkpoint(data: bytes, directory: Path) -> None:
    _read(directory, {_SNAPSHOT: with_kafka_checksums(data)})


def offset_index(data: bytes, directory: Path) -> None:
    (directory / _SEGMENT).write_bytes(_log(KAFKA_LOGS[0])[0].data)
    (directory / _SEGMENT).with_suffix(".index").write_bytes(data)
    assert kraft_log.position_before(directory / _SEGMENT, 100) == 0


def quorum_state(data: bytes, directory: Path) -> None:
    """An import continues from its epoch."""
    (directory / layout.META_PROPERTIES).write_bytes(_META)
    (directory / layout.QUORUM_STATE).write_bytes(data)
    info = kraft_log.describe(directory)
    kraft_log.check_votes(directory, info)
    struct.pack(">i", info.election.epoch)


def meta_properties(data: bytes, directory: Path) -> None:
    (directory / layout.META_PROPERTIES).write_bytes(data)
    kraft_log.read_identity(directory).encode()


def _in_our_form(found: object) -> bytes:
    """An import writes every record that it has read."""
    try:
        return encode_payload([found])
    except MalformedRecord as error:
        raise AssertionError(f"a record was read that cannot be written: {error}") from error


def _read(directory: Path, files: dict[str, bytes]) -> None:
    for name, content in {layout.META_PROPERTIES: _META, **files}.items():
        (directory / name).write_bytes(content)
    kraft_log.describe(directory)
    with records_may_contradict(), contextlib.suppress(Refused):
        LogFiles.at(directory).image()


def _log(directory: Path) -> list[RecordBatch]:
    with (directory / _SEGMENT).open("rb") as file:
        return [*kafka_format.read_batches(file.read(3000), may_be_truncated=True)]


def _raw_seeds() -> list[bytes]:
    return [b"".join(batch.data for batch in _log(directory)[:4]) for directory in KAFKA_LOGS]


def _checkpoint_seeds() -> Iterator[bytes]:
    for directory in KAFKA_LOGS:
        for path in sorted(directory.glob("*.checkpoint")):
            yield kafka_pieces(kafka_format.read_batches(path.read_bytes()))


def _record_seeds() -> list[bytes]:
    return [kafka_records.encode_record(one) for _, one in examples() if not isinstance(one, ControlRecord)]


def _control_seeds() -> list[bytes]:
    return [
        b"".join(kafka_records.encode_control(one)) for _, one in examples() if isinstance(one, ControlRecord)
    ]


def _of_both_logs(name: str) -> list[bytes]:
    return [(directory / name).read_bytes() for directory in KAFKA_LOGS]


TARGET: Final = Target(
    (
        Parser(record, (MalformedRecord,), _record_seeds),
        Parser(control_record, (MalformedRecord,), _control_seeds),
        Parser(fetched, (MalformedRecord,), _raw_seeds),
        Parser(
            segment, _ERRORS, lambda: [kafka_pieces(_log(one)[:n]) for one in KAFKA_LOGS for n in (2, 99)]
        ),
        Parser(raw_segment, _ERRORS, _raw_seeds),
        Parser(checkpoint, _ERRORS, _checkpoint_seeds),
        Parser(offset_index, (), lambda: [struct.pack(">IIII", 1, 0, 50, 30)]),
        Parser(quorum_state, (StorageRefused,), lambda: _of_both_logs(layout.QUORUM_STATE)),
        Parser(meta_properties, (StorageRefused,), lambda: _of_both_logs(layout.META_PROPERTIES)),
    ),
    (
        "metadata/records/kafka_",
        "raft/core/voters.py",
        *(f"metadata/image/{name}.py" for name in ("loading", "committed", "transactions", "delta")),
        *(f"disks/metadata_logs/{name}.py" for name in ("kraft_log", "offline_log")),
    ),
)
