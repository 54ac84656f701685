"""The image knows without a scan whether partitions lack a leader or an in-sync replica."""

from collections import defaultdict
from collections.abc import Iterator
from uuid import UUID

from hypothesis import given, settings

from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.rows import (
    ELIGIBLE,
    HAS_ELR,
    IN_SYNC,
    LEADERLESS,
    NOT_PREFERRED,
    OUT_OF_SYNC,
    PartitionRegistration,
)
from quorate.metadata.records import AnyDataRecord
from tests.properties.strategies import histories


@settings(max_examples=40)
@given(histories())
def test_the_index_agrees_with_a_scan_after_every_record(history: list[AnyDataRecord]) -> None:
    image = MetadataImage.EMPTY
    for record in history:
        delta = MetadataDelta(image)
        delta.replay(record)
        image = delta.apply(image.provenance)
        topics = image.topics
        scanned: dict[int, set[tuple[UUID, int]]] = defaultdict(set)
        for topic in topics:
            for index, partition in topic.partitions():
                for key in keys_of(partition):
                    scanned[key].add((topic.id, index))
        found = {key: [*topics.rows_with_key(key)] for key in topics.index.pages}
        assert {
            key: {(topic.id, index) for topic, rows in found[key] for index, _ in rows} for key in found
        } == scanned
        assert all(rows for chunks in found.values() for _, rows in chunks), (
            "a chunk keeps a key that it has lost"
        )
        for broker in topics.brokers_with_replicas():
            lagging = topics.partitions_with_replica(broker, OUT_OF_SYNC + broker)
            assert {(topic.id, index) for topic, index, _ in lagging} == scanned[OUT_OF_SYNC + broker]


def keys_of(one: PartitionRegistration) -> Iterator[int]:
    yield from (broker + (IN_SYNC if broker in one.isr else OUT_OF_SYNC) for broker in one.replicas)
    yield from (broker + ELIGIBLE for broker in one.eligible_leader_replicas)
    if one.eligible_leader_replicas or one.last_known_elr:
        yield HAS_ELR
    if one.leader < 0:
        yield LEADERLESS
    elif one.preferred_replica in one.isr and one.leader != one.preferred_replica:
        yield NOT_PREFERRED
