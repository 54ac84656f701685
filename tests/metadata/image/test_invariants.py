"""`check_state` accepts a sound table, and each of its checks fails for a table that breaks it."""

import ast
import inspect
from array import array
from uuid import UUID

import attrs
import pytest

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.image import invariants
from quorate.metadata.image.invariants import check_state
from quorate.metadata.image.patterns import FREE, Trait
from quorate.metadata.image.table import PAGE_ROWS, Page
from quorate.metadata.records import PartitionRecord, RemoveTopicRecord, TopicRecord
from tests.metadata.records.building import image_of

FIRST, GONE, LAST = (UUID(int=1_000 + number) for number in range(3))


def created(name, topic_id, count, replicas=(1, 2, 3)):
    yield TopicRecord(name=name, topic_id=topic_id)
    for index in range(count):
        yield PartitionRecord(
            topic_id=topic_id,
            partition_id=index,
            replicas=replicas,
            isr=replicas[:2],
            leader=replicas[0],
            leader_epoch=0,
            partition_epoch=0,
        )


@pytest.fixture
def topics():
    """The first page is full. The second has a free row, and then two partitions."""
    image = image_of([*created("a", FIRST, PAGE_ROWS), *created("b", GONE, 1), *created("c", LAST, 2)])
    return image_of([RemoveTopicRecord(topic_id=GONE)], image).topics


def with_table(topics, **fields):
    return attrs.evolve(topics, table=attrs.evolve(topics.table, **fields))


def with_page(topics, **columns):
    """Replaces columns of the second page."""
    first, second = topics.table.pages
    return with_table(topics, pages=[first, attrs.evolve(second, **columns)])


def with_topic(topics, **fields):
    topic = attrs.evolve(topics.by_key[LAST.bytes], **fields)
    return attrs.evolve(topics, by_key=topics.by_key.set(LAST.bytes, topic))


def ints(*numbers):
    return array("i", numbers)


DAMAGES = {
    "a page has too many rows": lambda topics: with_page(topics, patterns=[FREE] * (PAGE_ROWS + 1)),
    "a page lacks one topic id for each row": lambda topics: with_page(topics, topic_ids=[LAST.bytes]),
    "a page lacks one index for each row": lambda topics: with_page(topics, indexes=ints(0, 0)),
    "a page lacks two epochs for each row": lambda topics: with_page(topics, epochs=ints(0, 0, 0)),
    "a page lacks one start for each row, and an end": lambda topics: with_page(topics, starts=ints(0, 3, 9)),
    "a page lacks one broker for each replica": lambda topics: with_page(topics, brokers=bytearray(32)),
    "a page lacks one directory for each replica": lambda topics: with_page(topics, directories=[]),
    "the starts of a page do not begin at 0": lambda topics: with_page(topics, starts=ints(1, 3, 6, 9)),
    "the starts of a page descend": lambda topics: with_page(topics, starts=ints(0, -1, 6, 9)),
    "a row is not as wide as its pattern": lambda topics: with_page(topics, starts=ints(0, 3, 5, 9)),
    "a page without partitions keeps its rows": lambda topics: with_page(topics, patterns=[FREE] * 3),
    "the last page is empty": lambda topics: with_table(topics, pages=[*topics.table.pages, Page()]),
    "the wrong pages are marked as full": lambda topics: with_table(topics, full=b"\1\1"),
    "the names are not those of the topics": lambda topics: with_topic(topics, name="d"),
    "a topic miscounts its partitions": lambda topics: with_topic(topics, count=3),
    "the image miscounts its partitions": lambda topics: attrs.evolve(topics, partition_count=PAGE_ROWS),
    "the topics and the rows disagree about which row has which partition": lambda topics: with_topic(
        topics, rows=ints(PAGE_ROWS + 2, PAGE_ROWS + 1)
    ),
    "the counts of traits differ from a rebuild": lambda topics: with_table(
        topics, counts=topics.table.counts.delete((Trait.OUT_OF_SYNC, 3))
    ),
}


@pytest.mark.parametrize("message", DAMAGES)
def test_check_state_names_the_invariant_that_a_damaged_table_breaks(topics, message):
    check_state(topics)

    with pytest.raises(InvariantViolated, match=message):
        check_state(DAMAGES[message](topics))


def test_every_invariant_is_shown_to_fail():
    calls = [
        node for node in ast.walk(ast.parse(inspect.getsource(invariants))) if isinstance(node, ast.Call)
    ]
    messages = [call.args[-1].value for call in calls if ast.unparse(call.func) == "check"]

    assert sorted(messages) == sorted(DAMAGES)


def test_check_state_accepts_a_migrated_partition_that_lists_a_broker_twice():
    topics = image_of(created("a", FIRST, 1, replicas=(2, 1, 2))).topics

    check_state(topics)
    assert topics.table.count_in_sync(2) == 1
