"""The batches that a leader of Apache Kafka sends, and batch format 2, in which they are stored."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import Run, encode_run, read_in_steps
from quorate.metadata.records import FeatureLevelRecord, kafka_format
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord, encode_records
from quorate.metadata.records.kafka_records import encode_entries, encode_record
from quorate.metadata.steps import finish
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.kafka_controllers.dialect import wrapped_batches
from tests.fuzz.target import SEPARATOR, Parser, Target, outcome
from tests.fuzz.targets import samples
from tests.metadata.image.sample_records import TOPIC, change, varied

_LEVEL: Final = FeatureLevelRecord(name="metadata.version", feature_level=25)
_PLACE: Final = samples.sealed([_LEVEL])
"""It gives a batch its offset, epoch and time."""


def fetch_response(data: bytes, _: Path) -> None:
    raw_fetch_response(samples.with_kafka_checksums(data), _)


def raw_fetch_response(data: bytes, _: Path) -> None:
    """What is accepted can be read from the log again, and Kafka's nodes get their own bytes back."""
    batches = wrapped_batches(data)
    assert data.startswith(b"".join(map(in_kafka_format, batches)))
    for batch in batches:
        assert RecordBatch.decode(batch.data) == batch
        with contextlib.suppress(MalformedRecord):
            _read(batch)


def stored_batch(data: bytes, _: Path) -> None:
    _read(RecordBatch.decode(samples.with_checksums(data)[0]))


def values(data: bytes, _: Path) -> None:
    """Each piece is the value of a record, so that a mutation may change its size."""
    pieces = data.split(SEPARATOR)
    kafkas = kafka_format.seal_entries(_PLACE, len(pieces), encode_entries(0, pieces))
    _read(RecordBatch.wrap(kafka_format.read_batch(kafkas)))


def _read(batch: RecordBatch) -> None:
    """The shortcut for runs must agree with the plain decoder, in the records and in their replay."""
    parts = outcome(lambda: finish(read_in_steps(batch)), MalformedRecord)
    if parts is MalformedRecord:
        batch.records()
        raise AssertionError("only the shortcut rejects the batch")
    records = outcome(batch.records, MalformedRecord)
    assert records is not MalformedRecord
    encoded = [encode_run(part).data if isinstance(part, Run) else encode_records([part]) for part in parts]
    assert b"".join(encoded) == encode_records(records)
    fast = outcome(lambda: samples.replayed([_LEVEL, TOPIC, *parts]), ReplayError)
    assert fast == outcome(lambda: samples.replayed([_LEVEL, TOPIC, *records]), ReplayError)


def _logs() -> Iterator[list[RecordBatch]]:
    for directory in samples.KAFKA_LOGS:
        with min(directory.glob("*.log")).open("rb") as file:
            yield [*kafka_format.read_batches(file.read(3_000), may_be_truncated=True)]


def _stored_seeds() -> Iterator[bytes]:
    for log in _logs():
        for batch in log:
            yield samples.without_checksums([RecordBatch.wrap(batch)])


def _value_seeds() -> Iterator[bytes]:
    plain = attrs.evolve(
        varied(0, (1, 2)),
        removing_replicas=(),
        adding_replicas=(),
        leader_recovery_state=0,
        eligible_leader_replicas=(),
        last_known_elr=(),
    )
    for records in (
        [plain],
        [attrs.evolve(plain, partition_id=index) for index in range(4)],
        [attrs.evolve(plain, version=1), change(0, (2,), 1, leader=2)],
        [plain, change(0, (), leader=-1, eligible_leader_replicas=(1,), last_known_elr=(2,)), varied(1)],
    ):
        yield SEPARATOR.join(map(encode_record, records))


TARGET: Final = Target(
    (
        Parser(fetch_response, (RemoteProtocolError,), lambda: [*map(samples.kafka_pieces, _logs())]),
        Parser(
            raw_fetch_response,
            (RemoteProtocolError,),
            lambda: [b"".join(batch.data for batch in log[:3]) for log in _logs()],
        ),
        Parser(stored_batch, (CorruptBatch, MalformedRecord), _stored_seeds),
        Parser(values, (MalformedRecord,), _value_seeds),
    ),
    (
        "metadata/records/kafka_",
        "metadata/records/batch.py",
        "metadata/image/kafka_flats.py",
        "metadata/image/runs.py",
        "server/kafka_controllers/",
    ),
)
