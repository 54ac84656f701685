"""An image as blocks of bytes, with its chunks and its index as they are in memory (pure).

This is the content of the image cache (`server.image_cache`). No partition is decoded, and nothing is validated: the
reader must know that the blocks are intact and of this `FORM`. The first byte of a block is its kind:

    T  the next topics by name, in CBOR: their names, their ids, their numbers of partitions, their chunks
    I  one key of the index and its pages, in CBOR
    N  the next chunk number; it completes the topics
    R  records of the rest of the image, as the payload of a batch
"""

import uuid
from collections.abc import Iterable, Iterator
from typing import Final

import attrs
from cbor2 import dumps, loads
from immutables import Map

from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.replica_index import ReplicaIndex
from quorate.metadata.image.rows import chunk_number
from quorate.metadata.image.sorted_keys import SortedKeys
from quorate.metadata.image.steps import Steps
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.metadata.image.writer import image_records
from quorate.metadata.records.batching import SNAPSHOT_BATCH, cut_into_batches
from quorate.metadata.records.codec import decode_payload

FORM: Final = 2
"""Rises with each change of the blocks, of the layout of rows, or of the keys of the index."""

_BLOCK_BYTES: Final = 256 * 1024
_BLOCK_TOPICS: Final = 128


def pack_image(image: MetadataImage) -> Iterator[bytes]:
    """The blocks of an image. Each takes about a millisecond, unless one topic is larger than a block."""
    topics: list[TopicImage] = []
    size = 0
    for topic in image.topics:
        topics.append(topic)
        size += sum(map(len, topic.chunks))
        if size >= _BLOCK_BYTES or len(topics) == _BLOCK_TOPICS:
            yield _pack_topics(topics)
            topics, size = [], 0
    if topics:
        yield _pack_topics(topics)
    index = image.topics.index
    for key in sorted(index.pages):
        yield b"I" + dumps((key, dict(index.pages[key])))
    yield b"N" + dumps(index.next_number)
    records = image_records(attrs.evolve(image, topics=TopicsImage.EMPTY))
    for part in cut_into_batches(records, SNAPSHOT_BATCH):
        yield b"R" + part.payload


def unpack_image(blocks: Iterable[bytes], provenance: Provenance) -> Steps[MetadataImage]:
    """Reads one block per step, and returns the image."""
    image, count = attrs.evolve(MetadataImage.EMPTY, provenance=provenance), 0
    topics = Map[int, TopicImage]().mutate()
    ids = Map[str, uuid.UUID]().mutate()
    owners = Map[int, uuid.UUID]().mutate()
    names = SortedKeys[str]()
    pages: dict[int, Map[int, int]] = {}
    for block in blocks:
        match block[:1]:
            case b"T":
                named, raw_ids, counts, chunks = loads(block[1:], immutable=True)
                topic_ids = [uuid.UUID(bytes=raw) for raw in raw_ids]
                names, count = names.extended(named), count + sum(counts)
                for topic in map(TopicImage, named, topic_ids, counts, chunks):
                    topics[topic.id.int], ids[topic.name] = topic, topic.id
                    for chunk in filter(None, topic.chunks):
                        owners[chunk_number(chunk)] = topic.id
            case b"I":
                key, bits = loads(block[1:])
                pages[key] = Map(bits)
            case b"N":
                index = ReplicaIndex(Map(pages), owners.finish(), loads(block[1:]))
                image = attrs.evolve(
                    image, topics=TopicsImage(topics.finish(), ids.finish(), names, index, count)
                )
            case _:
                delta = MetadataDelta(image)
                delta.replay_all(decode_payload(block[1:]))
                image = delta.apply(provenance)
        yield
    return image


def _pack_topics(topics: list[TopicImage]) -> bytes:
    rows = [(one.name, one.id.bytes, one.partition_count, one.chunks) for one in topics]
    return b"T" + dumps([*zip(*rows, strict=True)])
