"""The image knows without a scan whether partitions lack a leader or an in-sync replica."""

from collections import defaultdict
from collections.abc import Iterator
from itertools import product, starmap
from uuid import UUID

from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.packed import is_index_exact
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.rows import (
    ELIGIBLE,
    HAS_ELR,
    IN_SYNC,
    LEADERLESS,
    NOT_PREFERRED,
    OUT_OF_SYNC,
    IsrChange,
    PartitionRegistration,
)
from quorate.metadata.image.topics import PartitionRows
from quorate.metadata.records import AnyDataRecord, PartitionRecord, TopicRecord
from tests.metadata.records.building import image_of
from tests.properties.strategies import histories
from tests.sizes import size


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


BROKER = st.sampled_from([-1, 0, 1, 2, 256, 2**31 - 1])
BROKERS = st.lists(BROKER, max_size=4).map(tuple)
INDEX = st.sampled_from([0, 1, 2, 63, 64, 130])
CHANGES = st.dictionaries(INDEX, st.builds(IsrChange, st.none() | BROKERS, st.none() | BROKER), min_size=1)
STATES = st.fixed_dictionaries({
    "replicas": BROKERS,
    "isr": BROKERS,
    "leader": BROKER,
    "eligible_leader_replicas": st.just(()) | BROKERS,
    "leader_epoch": st.sampled_from([0] * 30 + [-1, 2**31 - 1]),
    "partition_epoch": st.sampled_from([1] * 30 + [-1, 2**31 - 1]),
})  # fmt: skip


@settings(max_examples=size(150, full=1_000))
@given(
    st.lists(STATES, min_size=6, max_size=6), st.lists(CHANGES, min_size=1, max_size=3), st.integers(0, 20)
)
def test_runs_of_changes_give_the_image_and_the_index_of_their_records(states, changes, gap) -> None:
    topic = TopicRecord(name="t", topic_id=UUID(int=1000))
    created = [
        PartitionRecord(version=2, partition_id=index, topic_id=topic.topic_id, **state)
        for place, (index, state) in enumerate(zip([0, 1, 2, 63, 64, 130], states, strict=True))
        if place != gap
    ]
    image = image_of([topic, *created])
    runs = [PartitionRows(topic.topic_id, dict(sorted(one.items())) if gap % 3 else one) for one in changes]

    def outcome(records):
        delta = MetadataDelta(image)
        try:
            delta.replay_all(records)
        except ReplayError as error:
            return str(error)
        topics = delta.apply(image.provenance).topics
        assert is_index_exact(topics)
        return topics, delta.changed_topics

    assert outcome(runs) == outcome([record for run in runs for record in run.records()])


def test_the_index_keeps_a_key_that_one_row_of_a_run_loses_and_another_keeps() -> None:
    """Every pair of changes to every pair of partitions: drawn runs seldom change all rows that have a key."""
    topic = TopicRecord(name="t", topic_id=UUID(int=1000))
    same = {"topic_id": topic.topic_id, "replicas": (1, 2, 3), "leader_epoch": 0, "partition_epoch": 0}
    states = [((1, 2, 3), 1), ((1, 2, 3), 2), ((1, 2), 1), ((2, 3), 3), ((2,), 2), ((2,), -1)]
    for before in product(states, repeat=2):
        created = [
            PartitionRecord(partition_id=index, isr=isr, leader=leader, **same)
            for index, (isr, leader) in enumerate(before)
        ]
        image = image_of([topic, *created])
        for after in product(states, repeat=2):
            delta = MetadataDelta(image)
            delta.replay(PartitionRows(topic.topic_id, dict(enumerate(starmap(IsrChange, after)))))
            assert is_index_exact(delta.apply(image.provenance).topics), (before, after)


def keys_of(one: PartitionRegistration) -> Iterator[int]:
    yield from (broker + (IN_SYNC if broker in one.isr else OUT_OF_SYNC) for broker in one.replicas)
    yield from (broker + ELIGIBLE for broker in one.eligible_leader_replicas)
    if one.eligible_leader_replicas or one.last_known_elr:
        yield HAS_ELR
    if one.leader < 0:
        yield LEADERLESS
    elif one.preferred_replica in one.isr and one.leader != one.preferred_replica:
        yield NOT_PREFERRED
