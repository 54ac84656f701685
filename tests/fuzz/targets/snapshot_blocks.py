"""The blocks of snapshots in formats 2 and 3. What loads must be readable, and convert to equal records."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.image.packed import format_block, topic_blocks
from quorate.metadata.image.writer import digest, packed_snapshot_records
from quorate.metadata.records import OpaqueRecord
from quorate.server.snapshot_formats import in_format_1
from tests.fuzz.target import SEPARATOR, Parser, Target
from tests.metadata.image.format_2 import blocks_of_format_2
from tests.metadata.image.snapshots import LEVEL, in_kafka_format, loaded, snapshot, topic
from tests.metadata.records.building import image_of


def blocks(data: bytes, _: Path) -> None:
    batches = snapshot(
        [
            format_block(3 if data[:1] in b"PE" else 2),
            LEVEL,
            *(OpaqueRecord(data=one) for one in data.split(SEPARATOR)),
        ]
    )
    image = loaded(batches).image()
    try:
        plain = [*in_format_1(batches)]
        converted = loaded(plain).image()
        assert (converted.topics, digest(converted)) == (image.topics, digest(image))
        assert loaded(snapshot(packed_snapshot_records(image))).image() == image
        assert in_kafka_format(batches) == in_kafka_format(plain)
    except InvariantViolated as error:
        raise AssertionError("the loader accepted what it rejects in another form") from error


def _seeds() -> Iterator[bytes]:
    for topics, block_bytes in (
        ([], 1_000),
        ([{}, {0: 1}], 1_000),
        ([{0: 3, 1: 2}, {2: 0, 130: 1}], 1_000),
        ([{0: 3, 1: 3, 64: 1}], 150),
        ([{0: 255}], 100_000),
    ):
        image = image_of([LEVEL, *(one for number, rows in enumerate(topics) for one in topic(number, rows))])
        yield SEPARATOR.join(block.data for block in topic_blocks(image.topics, block_bytes))
        yield SEPARATOR.join(one for one in blocks_of_format_2(image.topics, block_bytes) if one[:1] != b"I")


TARGET: Final = Target(
    (Parser(blocks, (InvariantViolated,), _seeds),),
    ("metadata/image/", "server/snapshot_formats.py"),
)
