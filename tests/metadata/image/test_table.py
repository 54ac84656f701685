"""The table against a plain model: a dict of partitions, changed by `merge`."""

import copy
import gc
import random
import struct
from collections import Counter
from itertools import compress, groupby
from unittest import mock
from uuid import UUID

import attrs
import pytest

from quorate.metadata import memo
from quorate.metadata.image.counting import count_brokers
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.invariants import check_state
from quorate.metadata.image.packed import topic_blocks
from quorate.metadata.image.partition import LAST_EPOCH, PartitionRegistration, merge, partition_record
from quorate.metadata.image.patterns import _HEALTHY, MAX_LIST, PATTERNS, SUCCESSORS, Pattern, Trait
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.table import (
    PAGE_ROWS,
    Page,
    TableEdit,
    in_pages,
)
from quorate.metadata.image.writer import image_records, packed_snapshot_records
from quorate.metadata.records import (
    ClearElrRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from tests.metadata.image.snapshots import LEVEL, loaded, snapshot
from tests.metadata.records.building import image_of, run_of
from tests.rigs.sizes import size

BROKERS = [0, 1, 2, 256, 65_536, 2**24, 2**31 - 1]
"""Several of these have the bytes of another, shifted."""


class Model:
    """Draws records, and applies them to `topics`: id -> number -> partition."""

    def __init__(self, seed):
        self.rng, self.topics = random.Random(seed), {}

    def some(self, replicas, chance=1.0):
        among = BROKERS if self.rng.random() < 0.05 else replicas
        return (
            tuple(self.rng.sample(among, self.rng.randint(0, len(among))))
            if self.rng.random() < chance
            else ()
        )

    def partition(self):
        rng = self.rng
        replicas = tuple(rng.sample(BROKERS, rng.choice([0, 1, 2, 3, 3, 3, 7])))
        isr = replicas if rng.random() < 0.6 else self.some(replicas)
        directories = tuple(UUID(int=100 + rng.randrange(4)) for _ in replicas)
        lists = [self.some(replicas, 0.08) for _ in range(4)]
        leader = (*isr, -1)[0] if rng.random() < 0.8 else rng.choice([*BROKERS, -1])
        return PartitionRegistration(
            replicas, directories, isr, *lists, leader, int(rng.random() < 0.1), rng.randrange(9), 9
        )

    def records(self):
        rng = self.rng
        topic_id, step = (
            UUID(int=1_000 + rng.randrange(8)),
            rng.choice(["write", "change", "change", "clear", "remove"]),
        )
        if topic_id not in self.topics:
            self.topics[topic_id], step = {}, "write"
            yield TopicRecord(name=topic_id.hex, topic_id=topic_id)
        own = self.topics[topic_id]
        if step == "write":
            first = max(0, max(own, default=-1) + rng.choice([1, 1, 1, 3, -5]))
            for index in range(first, first + rng.choice([0, 1, 5, 40, PAGE_ROWS + 9])):
                own[index] = self.partition()
                has_elr = own[index].eligible_leader_replicas or own[index].last_known_elr
                yield partition_record(topic_id, index, own[index], 2 if has_elr or index % 9 else 1)
        elif step == "change":
            for index in rng.choices([*own], k=20) if own else ():
                record = PartitionChangeRecord(
                    version=2, topic_id=topic_id, partition_id=index, **self.fields(own[index])
                )
                own[index] = merge(own[index], record)
                yield record
        elif step == "clear":
            yield self.clear(rng.choice([topic_id, None]))
        else:
            del self.topics[topic_id]
            yield RemoveTopicRecord(topic_id=topic_id)

    def fields(self, before):
        other = self.partition()
        chances = [
            (0.7, {"isr": self.some(before.replicas)}),
            (0.5, {"leader": (*self.some(before.replicas), -1)[0]}),
            (0.3, {"eligible_leader_replicas": self.some(before.replicas)}),
            (0.2, {"last_known_elr": self.some(before.replicas)}),
            (0.05, {"leader_recovery_state": other.leader_recovery_state}),
            (0.05, {"adding_replicas": self.some(before.replicas)}),
            (0.1, {"replicas": other.replicas, "directories": other.directories}),
        ]
        return {
            name: new for chance, one in chances if self.rng.random() < chance for name, new in one.items()
        }

    def clear(self, topic_id):
        for own in [self.topics[topic_id]] if topic_id else self.topics.values():
            for index, one in own.items():
                if one.eligible_leader_replicas or one.last_known_elr:
                    own[index] = attrs.evolve(
                        one,
                        eligible_leader_replicas=(),
                        last_known_elr=(),
                        partition_epoch=one.partition_epoch + 1,
                    )
        return ClearElrRecord(topic_name=topic_id.hex if topic_id else "")


def in_runs(records):
    for (kind, _), same in groupby(records, lambda one: (type(one), one.version)):
        group = [*same]
        yield from [run_of(group)] if kind in (PartitionRecord, PartitionChangeRecord) else group


def content(image):
    return {topic.id: dict(topic.partitions()) for topic in image.topics}


def check_searches(image, expected):
    every = {(topic.bytes, index): one for topic, own in expected.items() for index, one in own.items()}
    pages = image.topics.table.pages
    for broker in BROKERS:
        found = [
            (p.topic_ids[slot], p.indexes[slot], at) for p in pages for slot, _, at in p.replicas_on(broker)
        ]
        assert sorted(found) == sorted(
            (*key, one.replicas.index(broker)) for key, one in every.items() if broker in one.replicas
        )
    leaderless = {key for key, one in every.items() if one.leader < 0}
    assert {
        (p.topic_ids[at], p.indexes[at]) for p in pages for at in p.slots_with(Trait.LEADERLESS)
    } == leaderless
    assert {
        (one.key, index) for one in image.topics for index in one.indexes_with(Trait.LEADERLESS)
    } == leaderless


def check_differences(delta, image, before, after):
    written = delta.changed_topics
    for topic in image.topics:
        old, new = before.get(topic.id, {}), after[topic.id]
        differing = sorted(index for index in old | new if old.get(index) != new.get(index))
        assert (
            {(at, new[at]) for at in differing if at in new}
            <= written.get(topic.id, {}).items()
            <= new.items()
        )
        if earlier := delta.image.topics.by_id(topic.id):
            assert ([*topic.differences(earlier)], topic == earlier) == (differing, not differing)


@pytest.fixture(autouse=True)
def no_cached_copies():
    """Other tests compare stored bytes, in which two objects of one pattern would show."""
    yield
    for cache in PATTERNS, SUCCESSORS, _HEALTHY:
        cache.clear()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(size(10, full=250)))
def test_the_table_has_the_partitions_of_the_model_and_earlier_images_stay(seed, monkeypatch):
    if seed % 4 == 3:  # equal patterns are then seldom one object
        monkeypatch.setattr(PATTERNS, "_function", Pattern)
        monkeypatch.setattr(memo, "MAX_BYTES", 20_000)
    if seed % 3 == 1:  # rows are then counted before an edit ends
        monkeypatch.setattr("quorate.metadata.image.table._COUNTED_AT_ONCE", 50)
        monkeypatch.setattr("quorate.metadata.image.table._FREED_AT_ONCE", PAGE_ROWS)
    if seed % 10 >= 8:  # ids that differ only in their last byte are counted in another way
        monkeypatch.setitem(globals(), "BROKERS", [256 * (seed % 2) + id for id in (0, 1, 2, 3, 4, 128, 255)])
    model, image = Model(seed), image_of([LEVEL])
    kept = [(image, {})]
    for _ in range(12):
        delta = MetadataDelta(image)
        for _ in range(model.rng.randint(1, 6)):
            delta.replay_all(model.rng.choice([list, in_runs])(model.records()))
            if model.rng.random() < 0.1:  # a delta may go on after `apply`
                kept.insert(
                    0,
                    (delta.apply(image.provenance), {id: copy.copy(own) for id, own in model.topics.items()}),
                )
        image = delta.apply(image.provenance)
        assert content(image) == model.topics
        check_state(image.topics)
        check_searches(image, model.topics)
        check_differences(delta, image, kept[-1][1], model.topics)
        kept.append((image, {id: copy.copy(own) for id, own in model.topics.items()}))

    assert all(content(earlier) == expected for earlier, expected in kept)
    for other in (
        loaded(snapshot(packed_snapshot_records(image, 5_000))).image(),
        image_of(image_records(image)),
    ):
        assert (content(other), other.topics) == (model.topics, image.topics)
        check_state(other.topics)


def created(number, count, replicas=(1, 2, 3), **more):
    topic = TopicRecord(name=f"t{number:06}", topic_id=UUID(int=1_000 + number))
    same = {
        "replicas": replicas,
        "isr": replicas,
        "leader": 1,
        "leader_epoch": 0,
        "partition_epoch": 0,
    } | more
    return [
        topic,
        *(PartitionRecord(topic_id=topic.topic_id, partition_id=index, **same) for index in range(count)),
    ]


def test_rows_of_deleted_topics_are_used_again_and_snapshots_do_not_grow():
    rng, sizes, counts = random.Random(1), set(), [1 + number % 12 for number in range(100)]
    image = image_of([one for number in range(200) for one in created(number, counts[number // 2])])
    passing = range(0, 200, 2)
    for first in range(1_000, 11_000, 1_000):
        image = image_of([RemoveTopicRecord(topic_id=UUID(int=1_000 + one)) for one in passing], image)
        passing = rng.sample(range(first, first + 100), 100)
        image = image_of(
            [one for number in passing for one in created(number, counts[number - first])], image
        )
        rows = sum(len(page.patterns) for page in image.topics.table.pages)
        sizes.add((rows, sum(len(block.data) for block in topic_blocks(image.topics, 10**6))))

    ((rows, _),) = sizes
    assert rows == image.topics.partition_count
    assert not image_of(
        [RemoveTopicRecord(topic_id=one.id) for one in image.topics], image
    ).topics.table.pages


def test_a_wide_row_does_not_widen_its_page():
    (page,) = image_of(
        [*created(1, 50), *created(2, 1, tuple(range(4_000))), *created(3, 50)]
    ).topics.table.pages

    assert len(page.directories) == 4_300


def test_patterns_without_a_row_are_freed(monkeypatch):
    monkeypatch.setattr(memo, "MAX_BYTES", 100_000)
    rng, replicas = random.Random(1), tuple(range(19))
    image = image_of(created(1, 1, replicas))
    for _ in range(500):
        isr = tuple(rng.sample(replicas, 9))
        image = image_of([PartitionChangeRecord(topic_id=UUID(int=1_001), partition_id=0, isr=isr)], image)

    assert 0 < sum(type(one) is Pattern and one.size == 19 for one in gc.get_objects()) < 50


@pytest.mark.parametrize("form", [list, in_runs])
@pytest.mark.parametrize("epoch", ["leader_epoch", "partition_epoch"])
def test_an_epoch_wraps_around_as_in_kafka(epoch, form):
    image = image_of(created(1, 1, **{epoch: LAST_EPOCH}))
    change = PartitionChangeRecord(version=2, topic_id=UUID(int=1_001), partition_id=0, leader=2)

    for expected in (-(2**31), 1 - 2**31):
        image = image_of(form([change]), image)
        assert getattr(image.topics.by_id(change.topic_id).partition(0), epoch) == expected


def test_clearing_an_elr_wraps_the_partition_epoch_around():
    image = image_of(created(1, 1, version=2, last_known_elr=(2,), partition_epoch=LAST_EPOCH))

    image = image_of([ClearElrRecord(topic_name="")], image)

    assert image.topics.by_id(UUID(int=1_001)).partition(0).partition_epoch == -(2**31)


def test_replay_rejects_a_list_that_no_snapshot_could_store():
    with pytest.raises(ReplayError, match="lists more than 65535 brokers"):
        image_of(created(1, 1, isr=(1,) * (MAX_LIST + 1)), MetadataImage.EMPTY)
    change = PartitionChangeRecord(topic_id=UUID(int=1_001), partition_id=0, isr=(1,) * (MAX_LIST + 1))
    with pytest.raises(ReplayError, match="lists more than 65535 brokers"):
        image_of([*created(1, 1), change])


def test_a_topic_takes_the_rows_of_those_removed_in_the_same_batch():
    image = image_of([*created(0, 2), *created(1, 3), *created(2, 1)])
    removals = [RemoveTopicRecord(topic_id=UUID(int=1_000 + number)) for number in (0, 1)]

    topics = image_of([*removals, *created(3, 5)], image).topics

    assert [[*topic.rows] for topic in topics] == [[5], [0, 1, 2, 3, 4]]
    check_state(topics)


def test_clearing_all_elrs_skips_a_topic_removed_in_the_same_batch():
    state = {"version": 2, "isr": (1,), "eligible_leader_replicas": (2,)}
    image = image_of([*created(0, 1, **state), *created(1, 1, **state)])

    (topic,) = image_of(
        [RemoveTopicRecord(topic_id=UUID(int=1_000)), ClearElrRecord(topic_name="")], image
    ).topics

    assert topic.partition(0).eligible_leader_replicas == ()


def test_a_page_that_one_delta_fills_empties_and_fills_again_leaves_other_empty_pages_empty():
    model, (one, two, three) = Model(0), (UUID(int=1_000 + number) for number in range(3))

    def created(topic_id, count):
        yield TopicRecord(name=topic_id.hex, topic_id=topic_id)
        yield from (partition_record(topic_id, index, model.partition(), 2) for index in range(count))

    delta = MetadataDelta(MetadataImage.EMPTY)
    for record in (
        *created(one, 2 * PAGE_ROWS),
        *created(two, 1),
        RemoveTopicRecord(topic_id=one),
        *created(three, 1),
    ):
        delta.replay(record)

    pages = delta.apply(delta.image.provenance).topics.table.pages
    assert [len(page.topic_ids) for page in pages] == [1, 0, 1]


def with_one_topic(partitions):
    topic_id, partition = UUID(int=1_000), Model(0).partition()
    records = [partition_record(topic_id, index, partition, 2) for index in range(partitions)]
    return image_of([TopicRecord(name="t", topic_id=topic_id), *records])


def test_removed_rows_are_freed_in_steps_of_eight_pages():
    edit = TableEdit(with_one_topic(3_000).topics.table)
    for end in range(50, 3_001, 50):
        edit.remove(range(end - 50, end))
        assert sum(not page.patterns for page in edit.pages) == end // (8 * PAGE_ROWS) * 8

    table = edit.finish()
    assert (table.pages, dict(table.counts)) == ([], {})


@pytest.fixture
def scattered():
    """An image whose first topic by name has every second row of four pages."""
    state = {"version": 2, "isr": (1,), "eligible_leader_replicas": (2,)}
    numbers = range(1, 4 * PAGE_ROWS + 1)
    image = image_of([one for number in numbers for one in created(number, 1, **state)])
    removals = [RemoveTopicRecord(topic_id=UUID(int=1_000 + number)) for number in numbers[::2]]
    image = image_of([*removals, *created(0, 2 * PAGE_ROWS, (1, 2), **state)], image)
    assert [*image.topics.by_name("t000000").rows] == [*range(0, 4 * PAGE_ROWS, 2)]
    return image


@pytest.mark.parametrize(
    ("record", "visit"),
    [
        (RemoveTopicRecord(topic_id=UUID(int=1_000)), (TableEdit, "_queue_for_counting")),
        (ClearElrRecord(topic_name="t000000"), (Page, "slots_with")),
        (ClearElrRecord(topic_name="t000000"), (TableEdit, "_with_own_states")),
    ],
    ids=["RemoveTopic", "ClearElr searches", "ClearElr writes"],
)
def test_a_record_about_a_scattered_topic_visits_each_page_once(scattered, record, visit):
    with mock.patch.object(*visit, autospec=True, side_effect=getattr(*visit)) as visits:
        topics = image_of([record], scattered).topics

    assert visits.call_count == 4
    assert [one for one in topics if [*one.indexes_with(Trait.HAS_ELR)]] == [*scattered.topics][1:]
    check_state(topics)


def test_a_snapshot_reads_the_rows_of_a_scattered_topic_block_by_block(scattered, monkeypatch):
    unread = in_pages(scattered.topics.by_name("t000000").rows)
    monkeypatch.setattr("quorate.metadata.image.topics.in_pages", lambda _: unread)

    next(topic_blocks(scattered.topics, 1_000))

    assert 0 < 2 * PAGE_ROWS - len([*unread]) < 10


def test_a_deleted_topic_keeps_its_partitions_after_the_delta_is_applied():
    delta = MetadataDelta(with_one_topic(3))
    [topic] = delta.image.topics
    delta.replay(RemoveTopicRecord(topic_id=topic.id))
    delta.apply(delta.image.provenance)

    assert [*delta.deleted_topics[topic.id].partitions()] == [*topic.partitions()]


@pytest.mark.parametrize(
    "among",
    [
        range(256),
        range(3),
        range(1001, 1013),
        range(250, 260),
        range(-5, 0),
        [1, 65_537],
        [1, 2**24 + 1],
        BROKERS,
    ],
)
@pytest.mark.parametrize("count", [0, 1, 3, 3000])
def test_brokers_are_counted_as_by_a_counter(among, count):
    rng = random.Random(count)
    brokers = rng.choices(among, k=count)
    masks = [bytes(rng.choices(values, k=count)) for values in ([0], [0, 0xFF], [0xFF])]
    ids = bytearray(struct.pack(f">{count}i", *brokers))

    assert count_brokers(ids, masks) == [
        Counter(brokers),
        *[Counter(compress(brokers, one)) for one in masks],
    ]
