"""Filters, sorts and pages the partitions of a cluster, a topic or a broker for the web console (pure).

A list may have a million partitions. So it is an array of row numbers of the image's partition table, and only the
partitions of the requested page become objects. A request needs some 15 bytes per partition, and keeps nothing.
"""

import functools
import itertools
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.console.query import Document, Query
from quorate.history.state import (
    Health,
    State,
    depends_on_min_isr,
    members,
    pattern_health,
    without_min_isr,
)
from quorate.history.subjects import FIELDS, partition_fields
from quorate.metadata.configs.java_values import MAX_INT
from quorate.metadata.image.patterns import Pattern, Trait
from quorate.metadata.image.table import NO_ROW, PAGE_ROWS, Page, Table
from quorate.metadata.image.topics import Topic
from quorate.procedures.replicas.waits import logged_wait

_Key = tuple[int, ...]

_SORTED_AT_ONCE: Final = 1_024
_MAX_KEY_LENGTH: Final = 16
_HEALTHS: Final = tuple(itertools.starmap(Health, itertools.product((0, 1), repeat=len(Health._fields))))
"""Every health that one partition can have, from best to worst. Its position here is its *rank*."""

_ROLES: Final[Mapping[str, Callable[[Pattern, int], bool]]] = {
    "": lambda _pattern, _position: True,
    "leader": lambda pattern, position: position == pattern.leader,
    "follower": lambda pattern, position: position != pattern.leader,
    "out_of_sync": lambda pattern, position: position not in pattern.isr,
}


def _broker_list(number: int) -> Callable[[Page, int], _Key]:
    return lambda page, slot: page.patterns[slot].pickers[number](members(page, slot))


_COLUMNS: Final[Mapping[str, Callable[[Page, int], _Key]]] = {
    "partition": lambda page, slot: divmod(page.indexes[slot], _SORTED_AT_ONCE),
    "leader": lambda page, slot: (members(page, slot)[page.patterns[slot].leader],),
    "replicas": lambda page, slot: members(page, slot)[: page.patterns[slot].size],
    "recovery": lambda page, slot: (page.patterns[slot].positions.recovery,),
    **{
        title: _broker_list(number)
        for number, title in enumerate(("ISR", "removing", "adding", "ELR", "last known ELR"))
    },
}
"""The sort key of each column. Each part of a key has few distinct values, as `_sorted_slice` needs."""


def partitions(query: Query) -> Document:
    """Returns one page of the cluster's partitions, filtered by topic name, health, broker and the broker's role."""
    topics = query.state.image.topics.stored()
    for keyword in query.keywords:
        topics = [topic for topic in topics if keyword in topic.name.lower()]
    return partitions_of(query, topics)


def partitions_of(query: Query, topics: Sequence[Topic]) -> Document:
    """Returns one page of these topics' partitions. By default, the least healthy come first."""
    state = query.state
    table = state.image.topics.table
    if condition := query.choice("health", Health._fields):
        topics = [topic for topic in topics if topic.name in state.unhealthy]
    rows = array("i", filter(_selector(query), itertools.chain.from_iterable(topic.rows for topic in topics)))
    column, descending = query.order(("topic", "health", *_COLUMNS)) or ("health", True)
    ranks = _health_ranks(state, rows if condition or column == "health" else ())
    if condition:
        matches = [getattr(health, condition) for health in _HEALTHS]
        rows = array("i", (row for row in rows if matches[ranks[row]]))
    _, page = query.page(rows, 25)
    start, stop = page["start"], page["start"] + page["size"]

    def key(row: int) -> _Key:
        if column == "health":
            return (ranks[row],)
        return _COLUMNS[column](table.pages[row // PAGE_ROWS], row % PAGE_ROWS)

    if column == "topic":
        shown = list((rows[::-1] if descending else rows)[start:stop])
    else:
        shown = list(_sorted_slice(rows, key, start, stop, descending=descending))
    return {"rows": [_document(state, row) for row in shown], "page": page}


def _byte_per_row(table: Table) -> bytearray:
    return bytearray(len(table.pages) * PAGE_ROWS + 1)  # NO_ROW selects the last byte


def _selector(query: Query) -> Callable[[int], object]:
    """Returns a predicate for the rows in which the requested broker has the requested role."""
    table, broker = query.state.image.topics.table, query.number("broker")
    if broker is None:
        return NO_ROW.__ne__
    selected, has_role = _byte_per_row(table), _ROLES[query.choice("role", _ROLES)]
    for number, page in enumerate(table.pages if table.count(Trait.REPLICA, broker) else ()):
        for slot, pattern, position in page.replicas_on(broker):
            selected[number * PAGE_ROWS + slot] = has_role(pattern, position)
    return selected.__getitem__


def _health_ranks(state: State, rows: Sequence[int]) -> bytearray:
    """Returns the rank of each of these rows, by row number. An unknown min ISR counts as the worst case."""
    topics = state.image.topics
    ranks, pages = _byte_per_row(topics.table), topics.table.pages

    @functools.lru_cache(maxsize=1)  # a topic's rows follow each other
    def required(topic_id: bytes) -> int | None:
        name = topics.by_key[topic_id].name
        return state.known_min_isr(name) or MAX_INT if name in state.unhealthy else None

    @functools.lru_cache(maxsize=1_024)
    def rank(pattern: Pattern, required: int | None) -> int:
        return 0 if required is None else _HEALTHS.index(pattern_health(pattern, required))

    for row in rows if state.unhealthy else ():
        page, slot = pages[row // PAGE_ROWS], row % PAGE_ROWS
        ranks[row] = rank(page.patterns[slot], required(page.topic_ids[slot]))
    return ranks


def _sorted_slice(
    rows: Sequence[int],
    key: Callable[[int], _Key],
    start: int,
    stop: int,
    *,
    descending: bool,
    depth: int = 0,
) -> Iterator[int]:
    """Yields `sorted(rows)[start:stop]`, without holding a key for each row.

    It groups the rows by one part of their keys, and sorts further only the groups that reach into the slice.
    """
    if len(rows) <= _SORTED_AT_ONCE:
        yield from sorted(rows, key=key, reverse=descending)[start:stop]
        return
    groups: defaultdict[tuple[_Key, bool], array[int]] = defaultdict(lambda: array("i"))
    for row in rows:
        rest = key(row)[depth:_MAX_KEY_LENGTH]
        groups[rest[:1], len(rest) > 1].append(row)
    for (_, continues), group in sorted(groups.items(), reverse=descending):
        if not continues:
            yield from group[start:stop]
        elif start < min(stop, len(group)):
            yield from _sorted_slice(group, key, start, stop, descending=descending, depth=depth + 1)
        start, stop = max(0, start - len(group)), max(0, stop - len(group))


def _document(state: State, row: int) -> Document:
    topics = state.image.topics
    page, slot = topics.table.pages[row // PAGE_ROWS], row % PAGE_ROWS
    name = topics.by_key[page.topic_ids[slot]].name
    partition, pattern, required = page.partition(slot), page.patterns[slot], state.known_min_isr(name)
    health = pattern_health(pattern, required or 1)
    return {
        "topic": name,
        "partition": page.indexes[slot],
        "topic_id": FIELDS["topic"](state, name)["id"],
        "health": without_min_isr(health) if required is None and depends_on_min_isr(pattern) else health,
        **partition_fields(partition),
        **({"wait": attrs.asdict(logged_wait(state.image, partition))} if partition.is_reassigning else {}),
    }
