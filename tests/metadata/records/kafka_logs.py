"""The logs and snapshots that Kafka's controllers wrote, and the images that they give."""

import pathlib

from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.kafka_format import decode_batches
from tests import ROOT

ARTEFACTS = ROOT / "tests" / "artefacts" / "kafka"
CASES = [("3.9.2", 255, 4, 21), ("4.3.1", 272, 2, 30)]


def load(path: pathlib.Path, end: int) -> MetadataImage:
    """The image of a log or snapshot below an offset, batch by batch as a broker would see it."""
    builder = ImageBuilder()
    for batch in decode_batches(path.read_bytes()):
        if not batch.is_control and batch.base_offset < end:
            builder.add_records(batch, batch.records)
    return builder.image()
