"""Builds the web console's JSON views of the cluster at one offset: the overview, a topic, a broker, and searchable
tables of topics, brokers, configs, ACLs, users, quotas and features (pure).
"""

import functools
import itertools
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from quorate.admin.text.broker_state import NOT_REGISTERED
from quorate.admin.text.guardrails import guardrail_rows
from quorate.console.config_views import broker_configs, description, topic_configs
from quorate.console.guardrail_view import LEADER_STATES, guardrails
from quorate.console.history_views import Filter, newest_steps
from quorate.console.onsets import onsets
from quorate.console.partition_list import partitions_of
from quorate.console.query import Document, Query
from quorate.history.state import State
from quorate.history.subjects import (
    FIELDS,
    Fields,
    acl_covers,
    acl_fields,
    listed,
    name_of,
)
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.guardrails import BROKER_KINDS
from quorate.metadata.image.patterns import Trait
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records.control import KRAFT_VERSION

_TOPIC_COLUMNS: Final[Mapping[str, Callable[[State, str], Any]]] = {
    "topic": lambda _, name: name,
    "health": State.health_of,
    "partitions": lambda state, name: (
        topic.partition_count if (topic := state.image.topics.by_name(name)) else 0
    ),
    "replicas": lambda state, name: (
        _replica_counts(topic) if (topic := state.image.topics.by_name(name)) else (0, 0)
    ),
    "min ISR": lambda state, name: state.known_min_isr(name) or 0,
}
"""The sort key of each column of a topic list."""


class Search:
    """Serves the searchable topic list and tables.

    Each sorted list is cached until the part of the state that it came from changes, or leaves the history.
    """

    def __init__(self) -> None:
        self._lists: dict[str, tuple[weakref.ref[object], Any]] = {}

    def _cached[T](self, name: str, origin: object, make: Callable[[], T]) -> T:
        entry: tuple[weakref.ref[object], T] | None = self._lists.get(name)
        if entry is None or entry[0]() is not origin:
            entry = self._lists[name] = weakref.ref(origin, lambda _: self._lists.pop(name, None)), make()
        return entry[1]

    def topics(self, query: Query) -> Document:
        state = query.state
        names = by_name = self._cached("names", state.topic_set, state.image.topics.names)
        if (order := query.order(_TOPIC_COLUMNS)) or state.unhealthy:
            names = self._cached(f"topics by {order}", state, lambda: _sorted_topics(query, by_name))
        if query.text("unhealthy"):
            names = [name for name in names if name in state.unhealthy]
        for keyword in query.keywords:
            names = [name for name in names if keyword in name.lower()]
        shown, page = query.page(names)
        return {"topics": [_topic_row(state, name) for name in shown], "page": page}

    def table(self, query: Query) -> Document:
        name, state = query.text("view"), query.state
        if name == "guardrails":
            leader = query.choice("leader", LEADER_STATES)
            rows = self._cached(f"{name} {leader}", state, lambda: list(guardrails(state.image, leader)))
        elif name in _TABLES:
            origin = {"configs": state.image.configs, "acls": state.image.acls}.get(name, state)
            rows = self._cached(name, origin, lambda: list(_TABLES[name](state)))
        else:
            raise WrongUsage(f"There is no table named {name!r}.")
        if keywords := query.keywords:
            rows = [row for row in rows if all(map(" ".join(row.values()).lower().__contains__, keywords))]
        if wanted := query.text("state"):
            rows = [row for row in rows if row.get("state") == wanted]
        shown, page = query.page(query.sorted_rows(rows))
        if name == "configs":
            shown = [row | {"description": description(row["key"])} for row in shown]
        return {"rows": shown, "page": page}


def overview(query: Query) -> Document:
    """Returns the overview page: totals, brokers, the least healthy topics and the latest changes."""
    state = query.state
    worst = _sorted_topics(query, sorted(state.unhealthy))[:8]
    return {
        "topic_count": state.image.topics.topic_count,
        "partition_count": state.image.topics.partition_count,
        "health": state.shown(state.health, state.unhealthy),
        "leader": state.quorum.leader,
        "brokers": list(_brokers(state)),
        "unhealthy_count": len(state.unhealthy),
        "unhealthy": [_topic_row(state, name) for name in worst],
        "steps": list(itertools.islice(newest_steps(query, query.index, Filter()), 8)),
    }


def _sorted_topics(query: Query, names: Iterable[str]) -> list[str]:
    column, descending = query.order(_TOPIC_COLUMNS) or ("health", True)
    key: Callable[[str], Any] = functools.partial(_TOPIC_COLUMNS[column], query.state)
    return sorted(names, key=key, reverse=descending)


def _topic_row(state: State, name: str) -> Document:
    topic_image = state.image.topics.by_name(name)
    fewest, most = _replica_counts(topic_image) if topic_image else (0, 0)
    return {
        "name": name,
        "partitions": topic_image.partition_count if topic_image else 0,
        "replicas": most,
        "fewest_replicas": fewest,
        "min_isr": state.known_min_isr(name),
        "health": state.shown(state.health_of(name), [name]),
    }


def _replica_counts(topic: TopicImage) -> tuple[int, int]:
    """The lowest and highest number of replicas of a partition, without those that are being added."""
    counts = {pattern.size - len(pattern.positions.adding) for pattern in set(topic.patterns())}
    return min(counts, default=0), max(counts, default=0)


def topic(query: Query) -> Document:
    """Returns a topic's page: its partitions, configs and ACLs, or else its deletion, and its latest changes."""
    name, state = query.text("topic"), query.state
    topic_image = state.image.topics.by_name(name)
    steps = list(itertools.islice(newest_steps(query, query.index, Filter(name)), 8))
    if topic_image is None:
        deletion = next(newest_steps(query, query.index, Filter(name, kind="topic")), None)
        return {"name": name, "id": None, "deletion": deletion, "steps": steps}
    acls = _sorted(acl_fields(acl) for acl in state.image.acls.ids if acl_covers(acl, name))
    return {
        **_topic_row(state, name),
        "id": FIELDS["topic"](state, name)["id"],
        **partitions_of(query, [state.image.topics.by_key[topic_image.key]]),
        "configs": topic_configs(state.image, name),
        "protection": state.image.configs.guardrails.protection(name),
        "acls": query.sorted_rows(acls, "sort.acls")[:100],
        "acl_count": len(acls),
        "steps": steps,
        "onsets": list(onsets(query, topic_image)),
    }


def broker(query: Query) -> Document:
    """Returns a broker's page without its partitions: its registration, marks, counts, configs and latest changes."""
    id, state = query.number("broker"), query.state
    if id is None:
        raise WrongUsage("The address names no broker.", remedy="choose one under Brokers")
    defaults = state.image.configs.of(BROKER, "")
    marks = {key: defaults[key] for kind in BROKER_KINDS if (key := kind.key(id)) in defaults}
    return {
        "facts": _broker_row(state, id),
        "marks": [row._asdict() for row in guardrail_rows(marks, None, None) if row.state == "active"],
        "configs": broker_configs(state.image, id),
        "steps": list(itertools.islice(newest_steps(query, query.index, Filter(broker=id)), 5)),
    }


def _sorted(rows: Iterable[Fields]) -> list[Fields]:
    return sorted(rows, key=lambda row: tuple(row.values()))


def _brokers(state: State) -> Iterator[Fields]:
    cluster = state.image.cluster
    ids = {*cluster.brokers, *state.image.topics.brokers_with_replicas()}
    return (_broker_row(state, id) for id in sorted(ids, key=lambda id: (cluster.is_active(id), id)))


def _broker_row(state: State, id: int) -> Fields:
    table = state.image.topics.table
    rules = state.image.configs.guardrails
    return {
        "broker": str(id),
        "state": NOT_REGISTERED,
        "marks": listed(kind for kind in BROKER_KINDS if str(id) in rules.subjects(kind)),
        "leaders": f"{state.leaders.get(id, 0):,}",
        "replicas": f"{table.count(Trait.REPLICA, id):,}",
        "out of sync": f"{table.count(Trait.OUT_OF_SYNC, id):,}",
        **FIELDS["broker"](state, id),
    }


def _configs(state: State) -> Iterator[Fields]:
    for resource, _ in sorted(state.image.configs.resources(), key=lambda entry: entry[0][0] == TOPIC):
        for key, value in FIELDS["config"](state, resource).items():
            yield {"set on": name_of("config", resource), "key": key, "value": value}


def _users(state: State) -> Iterator[Fields]:
    for name in state.image.credentials.users():
        for mechanism, text in FIELDS["user"](state, name).items():
            yield {"user": name, "mechanism": mechanism, "credential": text}
    for id, token in state.image.tokens.sorted():
        expires = FIELDS["token"](state, id)["expires"]
        yield {"user": token.owner, "mechanism": "delegation token", "credential": f"{id}, expires {expires}"}


def _quotas(state: State) -> Iterator[Fields]:
    for entity, _ in state.image.quotas.entities():
        for key, value in FIELDS["quota"](state, entity).items():
            yield {"entity": name_of("quota", entity), "key": key, "value": value}


def _features(state: State) -> Iterator[Fields]:
    for name in sorted(state.image.features.levels):
        yield {"feature": name, **FIELDS["feature"](state, name)}
    yield {"feature": KRAFT_VERSION, "level": str(state.quorum.kraft_version)}


_TABLES: Final[Mapping[str, Callable[[State], Iterable[Fields]]]] = {
    "brokers": _brokers,
    "configs": _configs,
    "acls": lambda state: _sorted(map(acl_fields, state.image.acls.ids)),
    "users": _users,
    "quotas": _quotas,
    "features": _features,
}
