"""Records in CBOR, and the batches around them."""

import contextlib
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cbor2 import loads

from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import ControlRecord, kafka_records
from quorate.metadata.records.batch import CorruptBatch, decode_batches
from quorate.metadata.records.cbor_rows import FORMS
from quorate.metadata.records.codec import MalformedRecord, decode_payload, encode_payload
from tests.fuzz.target import Parser, Target
from tests.fuzz.targets.cbor_mutation import mutated_rows
from tests.fuzz.targets.samples import kafka_histories, replayed, sealed, with_checksums, without_checksums
from tests.metadata.records.examples import examples


def payload(data: bytes, _: Path) -> None:
    """The codec accepts only what it writes, and only what Kafka's form can hold."""
    records = decode_payload(data)
    assert encode_payload(records) == data
    for record, row in zip(records, loads(data, immutable=True), strict=True):
        for (name, converter), value in zip(FORMS[row[:2]].fields, row[2:], strict=True):
            # The generated code has its checks inline; the converters are their general form.
            assert repr(converter.unpack(value)) == repr(getattr(record, name))
        is_control = isinstance(record, ControlRecord)
        (kafka_records.encode_control if is_control else kafka_records.encode_record)(record)
    with contextlib.suppress(ReplayError):
        replayed(records)


def batches(data: bytes, _: Path) -> None:
    for batch in decode_batches(b"".join(with_checksums(data))):
        batch.records()


def raw_batches(data: bytes, _: Path) -> None:
    assert b"".join(batch.data for batch in decode_batches(data)) == data


def _mutate(data: bytes, rng: random.Random) -> bytes | None:
    found = mutated_rows(data[1:], rng)
    return found and data[:1] + found[1]


def _payload_seeds() -> Iterator[bytes]:
    yield from (encode_payload([record]) for _, record in examples())
    yield from map(encode_payload, kafka_histories())


def _batch_seeds() -> list[bytes]:
    """The full example of a VotersRecord names a voter twice, so it makes no valid batch."""
    records = [record for name, record in examples() if name != "VotersRecord version 0, full"]
    return [without_checksums([sealed([record])]) for record in records[::8]]


TARGET: Final = Target(
    (
        Parser(payload, (MalformedRecord,), _payload_seeds),
        Parser(batches, (CorruptBatch, MalformedRecord), _batch_seeds),
        Parser(raw_batches, (CorruptBatch,), lambda: [sealed([next(examples())[1]]).data * 2]),
    ),
    ("metadata/records/", "metadata/image/"),
    _mutate,
)
