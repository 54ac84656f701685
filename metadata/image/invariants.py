"""Checks that the image's partition table is well formed, and agrees with its topics and its cached counts (pure).

The simulator and the tests call `check_state`. A node does not, because it makes an object for every partition. The
checks read partitions as objects, and never ask a pattern for its traits, so that a mistake there cannot hide itself.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import pairwise

from quorate.metadata.errors import check
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import FREE, Trait
from quorate.metadata.image.table import BROKER_BYTES, NO_ROW, PAGE_ROWS, Page, Table
from quorate.metadata.image.topics import TopicsImage
from quorate.metadata.records import NO_LEADER


def check_state(topics: TopicsImage) -> None:
    """Checks that the table is well formed, and that all derived data equals a rebuild from the partitions.

    Raises:
        InvariantViolated: its message names the first invariant that does not hold.
    """
    for page in topics.table.pages:
        _check_columns(page)
        _check_starts(page)
    _check_free_space(topics.table)
    _check_topics(topics)
    _check_owners(topics)
    _check_counts(topics)


def _check_columns(page: Page) -> None:
    rows = len(page.patterns)
    check(rows <= PAGE_ROWS, "a page has too many rows")
    check(len(page.topic_ids) == rows, "a page lacks one topic id for each row")
    check(len(page.indexes) == rows, "a page lacks one index for each row")
    check(len(page.epochs) == 2 * rows, "a page lacks two epochs for each row")
    check(len(page.starts) == rows + 1, "a page lacks one start for each row, and an end")
    replicas = page.starts[-1]
    check(len(page.brokers) == BROKER_BYTES * replicas, "a page lacks one broker for each replica")
    check(len(page.directories) == replicas, "a page lacks one directory for each replica")


def _check_starts(page: Page) -> None:
    """Checks that `starts` ascends, even through free rows, because the search for a broker bisects it."""
    check(page.starts[0] == 0, "the starts of a page do not begin at 0")
    for pattern, (start, end) in zip(page.patterns, pairwise(page.starts), strict=True):
        check(start <= end, "the starts of a page descend")
        check(pattern is FREE or end - start == pattern.size, "a row is not as wide as its pattern")


def _check_free_space(table: Table) -> None:
    """Checks that empty pages are released and that exactly the full pages are marked as full.

    A page that is wrongly marked is never used again, and a full page without the mark overflows.
    """
    partition_counts = [len(page.patterns) - page.patterns.count(FREE) for page in table.pages]
    for page, partition_count in zip(table.pages, partition_counts, strict=True):
        check(partition_count > 0 or not page.patterns, "a page without partitions keeps its rows")
    check(not partition_counts or partition_counts[-1] > 0, "the last page is empty")
    full = bytes(partition_count == PAGE_ROWS for partition_count in partition_counts)
    check(table.full == full, "the wrong pages are marked as full")


def _check_topics(topics: TopicsImage) -> None:
    stored = topics.by_key.values()
    listed = [(name, topics.key_of(name)) for name in topics.names()]
    check(
        listed == sorted((topic.name, topic.key) for topic in stored), "the names are not those of the topics"
    )
    for topic in stored:
        check(topic.count == sum(row != NO_ROW for row in topic.rows), "a topic miscounts its partitions")
    check(
        topics.partition_count == sum(topic.count for topic in stored), "the image miscounts its partitions"
    )


def _check_owners(topics: TopicsImage) -> None:
    """Checks that every partition has a row that names it, and that every used row belongs to a topic."""
    claimed = [(topic.row(index), topic.key, index) for topic in topics for index in topic.indexes()]
    stored = [
        (page_number * PAGE_ROWS + slot, page.topic_ids[slot], page.indexes[slot])
        for page_number, page in enumerate(topics.table.pages)
        for slot, pattern in enumerate(page.patterns)
        if pattern is not FREE
    ]
    check(sorted(claimed) == stored, "the topics and the rows disagree about which row has which partition")


def _check_counts(topics: TopicsImage) -> None:
    """Checks the trait counts against a recount.

    If a count is too low, the controller skips the search that would remove a dead broker from an ISR.
    """
    counts = Counter[tuple[Trait, int]]()
    for topic in topics:
        for _, partition in topic.partitions():
            counts.update(_traits(partition))
    check(dict(topics.table.counts) == dict(counts), "the counts of traits differ from a rebuild")


def _traits(partition: PartitionRegistration) -> Iterator[tuple[Trait, int]]:
    seen: set[int] = set()
    for broker_id in partition.replicas:
        is_repeated = broker_id in seen  # see `Table.counts`
        seen.add(broker_id)
        yield Trait.REPLICA, broker_id
        if is_repeated or broker_id not in partition.isr:
            yield Trait.OUT_OF_SYNC, broker_id
        if not is_repeated and broker_id in partition.eligible_leader_replicas:
            yield Trait.ELIGIBLE, broker_id
    if partition.leader < 0:
        yield Trait.LEADERLESS, NO_LEADER
    elif partition.leader != partition.preferred_replica:
        yield Trait.NOT_PREFERRED, NO_LEADER
        if partition.replicas and partition.preferred_replica in partition.isr:
            yield Trait.PREFERRED_WAITS, NO_LEADER
    if partition.eligible_leader_replicas or partition.last_known_elr:
        yield Trait.HAS_ELR, NO_LEADER
    if partition.is_reassigning:
        yield Trait.REASSIGNING, NO_LEADER
