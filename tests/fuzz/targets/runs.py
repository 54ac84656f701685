"""Runs of partition records, against the general codec."""

import random
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import read_in_steps
from quorate.metadata.image.writer import image_records, snapshot_records
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import EncodedRecords, MalformedRecord, encode_payload, encode_records
from quorate.metadata.steps import finish
from tests.fuzz.target import Parser, Target, outcome
from tests.fuzz.targets.cbor_mutation import mutated_rows
from tests.metadata.image.sample_records import TOPIC, change, varied

_ERRORS: Final = (MalformedRecord, ReplayError)


def partitions(data: bytes, _: Path) -> None:
    """The first byte is the record count of the batch's header."""
    count = max(1, int.from_bytes(data[:1]))
    batch = RecordBatch.seal_payload(
        data[1:], record_count=count, base_offset=Offset(0), epoch=Epoch(1), append_time_ms=0
    )
    fast = outcome(lambda: _image(finish(read_in_steps(batch))), *_ERRORS)
    general = outcome(lambda: _image(batch.records()), *_ERRORS)
    if general in _ERRORS:
        assert fast is general
        _image(batch.records())  # raises that error, by which the input counts as rejected
    assert isinstance(fast, MetadataImage)
    written = [
        one.data if isinstance(one, EncodedRecords) else encode_records([one])
        for one in snapshot_records(fast)
    ]
    assert b"".join(written) == encode_records([*image_records(general)])


def _image(records: object) -> MetadataImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(records)
    return delta.apply(MetadataImage.EMPTY.provenance)


def _mutate(data: bytes, rng: random.Random) -> bytes | None:
    found = mutated_rows(data[2:], rng)
    return found and bytes([0, found[0] % 256]) + found[1]


def _seeds() -> Iterator[bytes]:
    old = attrs.evolve(varied(0, (1, 2)), version=1, eligible_leader_replicas=(), last_known_elr=())
    config = ConfigRecord(resource_type=2, resource_name="t", name="retention.ms", value="1")
    for level, rest in (
        (25, [varied(0, (1,))]),
        (25, [varied(0), varied(1), change(0, (1, 300), leader=300), change(1, ())]),
        (25, [varied(0, (1, 2, 3, 4, 5, 6)), config, varied(200, (1,)), change(0, (2,), last_known_elr=())]),
        (21, [old, change(0, (2,), 1, leader=2), config]),
    ):
        records = [FeatureLevelRecord(name="metadata.version", feature_level=level), TOPIC, *rest]
        yield bytes([len(records)]) + encode_payload(records)


TARGET: Final = Target(
    (Parser(partitions, _ERRORS, _seeds),), ("metadata/image/", "metadata/records/codec.py"), _mutate
)
