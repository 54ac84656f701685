"""The JSON files of kafka-reassign-partitions and kafka-leader-election, read and written.

Assignments: `{"version": 1, "partitions": [{"topic": …, "partition": …, "replicas": […], "log_dirs": […]}]}`; topics to
move: `{"version": 1, "topics": [{"topic": …}]}`; elections: `{"partitions": [{"topic": …, "partition": …}]}`.

The whole output of `reassign generate` and `execute`, ours and Kafka's, is accepted too: of `generate` the proposed
assignment is used, of `execute` the one to roll back to.
"""

import json
import pathlib
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from quorate.admin.cli.errors import WrongUsage
from quorate.metadata.server.config.files import read_text
from quorate.metadata.server.config.settings import InvalidSettings

Place: TypeAlias = tuple[str, int]
"""Topic, partition."""
Assignments: TypeAlias = Mapping[Place, tuple[int, ...]]

_PRINTED: Final = "Current partition replica assignment"
"""The first words of what `generate` and `execute` print."""
_VERSION: Final = 1
_ANY_DIRECTORY: Final = "any"
_HIGHEST_NUMBER: Final = 2**31 - 1


def read_assignments(path: pathlib.Path) -> dict[Place, tuple[int, ...]]:
    """The wanted assignments.

    Raises:
        WrongUsage: no such file, or malformed; or it names log directories, which controllers do not reassign.
    """
    found: dict[Place, tuple[int, ...]] = {}
    for one in _items(path, "partitions"):
        place = _place(path, one)
        replicas = one.get("replicas")
        if not isinstance(replicas, list) or not replicas or not all(map(_is_number, replicas)):
            raise _unusable(path, f'{_name(place)} has no list of broker ids in "replicas"')
        if len(set(replicas)) < len(replicas):
            raise _unusable(path, f"{_name(place)} names a broker twice")
        directories = one.get("log_dirs", [_ANY_DIRECTORY] * len(replicas))
        if not isinstance(directories, list) or len(directories) != len(replicas):
            raise _unusable(path, f"{_name(place)} needs one entry of log_dirs for each replica")
        if any(directory != _ANY_DIRECTORY for directory in directories):
            raise _unusable(
                path,
                f"{_name(place)} names log directories; use kafka-reassign-partitions to move replicas between them",
            )
        if place in found:
            raise _unusable(path, f"{_name(place)} is listed twice")
        found[place] = tuple(replicas)
    return found


def read_topics(path: pathlib.Path) -> list[str]:
    """The topics to move, each once.

    Raises:
        WrongUsage: see `read_assignments`.
    """
    names: dict[str, None] = {}
    for one in _items(path, "topics"):
        name = one.get("topic")
        if not isinstance(name, str) or not name:
            raise _unusable(path, 'an entry of "topics" has no "topic"')
        names[name] = None
    return list(names)


def read_places(path: pathlib.Path) -> list[Place]:
    """The partitions to elect leaders for, each once.

    Raises:
        WrongUsage: see `read_assignments`.
    """
    return list(dict.fromkeys(_place(path, one) for one in _items(path, "partitions", versioned=False)))


def assignments_document(assignments: Assignments) -> dict[str, Any]:
    """In the form of the file."""
    return {
        "version": _VERSION,
        "partitions": [
            {
                "topic": topic,
                "partition": partition,
                "replicas": list(replicas),
                "log_dirs": [_ANY_DIRECTORY] * len(replicas),
            }
            for (topic, partition), replicas in sorted(assignments.items())
        ],
    }


def _document(path: pathlib.Path) -> Any:
    try:
        text = read_text(path)
    except InvalidSettings as error:
        raise _unusable(path, error.problems[0].why) from None
    printed = [line for line in text.splitlines() if line.startswith("{")]
    if printed and text.lstrip().startswith(_PRINTED):
        text = printed[-1]
    try:
        document = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise _unusable(path, f"it is not valid JSON: {error}") from error
    if isinstance(document, dict):
        return next((document[one] for one in ("proposed", "previous") if one in document), document)
    return document


def _items(path: pathlib.Path, member: str, *, versioned: bool = True) -> Iterator[dict[str, Any]]:
    document = _document(path)
    if not isinstance(document, dict) or not isinstance(document.get(member), list):
        raise _unusable(path, f'it has no list "{member}"')
    if versioned and document.get("version", _VERSION) != _VERSION:
        raise _unusable(path, f"it has version {document['version']}; only {_VERSION} is supported")
    for item in document[member]:
        if not isinstance(item, dict):
            raise _unusable(path, f'an entry of "{member}" is not an object')
        yield item


def _place(path: pathlib.Path, item: dict[str, Any]) -> Place:
    topic, partition = item.get("topic"), item.get("partition")
    if not isinstance(topic, str) or not topic or partition is None or not _is_number(partition):
        raise _unusable(path, 'an entry of "partitions" has no "topic" and "partition"')
    return topic, int(partition)


def _is_number(value: Any) -> bool:
    return type(value) is int and 0 <= value <= _HIGHEST_NUMBER


def _name(place: Place) -> str:
    return f"{place[0]}-{place[1]}"


def _unusable(path: pathlib.Path, why: str) -> WrongUsage:
    return WrongUsage("The JSON file cannot be used.", where=str(path), why=why)
