"""The images of trees, and the options with which tests write them back."""

from functools import cache

import attrs

from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.writer import image_records
from quorate.metadata.records import PartitionRecord
from quorate.zookeeper.kafka_znodes.layout import WriteOptions
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings
from quorate.zookeeper.znodes import Tree
from tests.zookeeper.kafka_znodes.trees import SECRET, entropy, real

OPTIONS = WriteOptions(
    controller_epoch=60, secret=SECRET, encoder=EncoderSettings(iterations=10), entropy=entropy()
)


def image_of(tree: Tree) -> MetadataImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(read(tree, ReadOptions(secrets=(SECRET,))).records())
    return delta.apply(Provenance(offset=0, epoch=1, append_time_ms=0))


@cache
def real_image(name: str) -> MetadataImage:
    """Of one of the real trees."""
    return image_of(real(name))


def without_epochs(image: MetadataImage) -> MetadataImage:
    """Partition epochs are versions of znodes: those of znodes that were made just now are another matter."""
    delta = MetadataDelta(attrs.evolve(MetadataImage.EMPTY, features=image.features))
    for record in image_records(image):
        known = isinstance(record, PartitionRecord)
        delta.replay(attrs.evolve(record, partition_epoch=0) if known else record)
    return delta.apply(image.provenance)
