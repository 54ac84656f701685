"""Reads and writes the JSON files of kafka-reassign-partitions and kafka-leader-election.

Assignments: `{"version": 1, "partitions": [{"topic": …, "partition": …, "replicas": […], "log_dirs": […]}]}`; topics to
move: `{"version": 1, "topics": [{"topic": …}]}`; elections: `{"partitions": [{"topic": …, "partition": …}]}`.

The whole output of `reassign generate` and `execute`, also from Kafka, is accepted too: of `generate` the proposed
assignment is used, of `execute` the one to roll back to.
A file with any further plan, or with a repeated JSON key, is rejected instead of being read in part.
"""

import itertools
import json
import pathlib
import re
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final

import attrs

from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.spelling import closest
from quorate.server.config.files import PLAN_LIMITS, read_text
from quorate.server.config.settings import InvalidSettings

type TopicPartition = tuple[str, int]
"""A topic name and a partition index."""
type Assignments = Mapping[TopicPartition, tuple[int, ...]]

_CURRENT: Final = "Current partition replica assignment"
"""The first words of what `generate` and `execute` print."""
_PROPOSED: Final = "Proposed partition reassignment configuration"
_JSON_FRAGMENT: Final = re.compile(r'[{}]|"(?:topic|partitions?|replicas)"')
_ONE_PLAN: Final = 'merge the plans into one list "partitions", or use one file for each'
_VERSION: Final = 1
_ANY_DIRECTORY: Final = "any"
_HIGHEST_NUMBER: Final = 2**31 - 1
_MAX_SHOWN: Final = 80
_SYNTAX_HINTS: Final = {
    "#/": "JSON has no comments",
    "`": "remove the lines with backticks",
    "'“”‘’": 'JSON needs straight double quotation marks (")',
    "$": "a variable was not replaced",
}
"""Hints for JSON syntax errors, by the character at which the parser stops."""


@attrs.frozen(kw_only=True)
class PlanFile:
    """The content of a reassignment file."""

    assignments: Assignments
    directories: Mapping[tuple[TopicPartition, int], str]
    """The log directories other than "any", by partition and broker."""


def read_plan(path: pathlib.Path) -> PlanFile:
    """Reads a reassignment file.

    Raises:
        WrongUsage: the file is missing or malformed.
    """
    assignments: dict[TopicPartition, tuple[int, ...]] = {}
    named_directories: dict[tuple[TopicPartition, int], str] = {}
    for entry in _items(path, "partitions"):
        partition = _topic_partition(path, entry)
        replicas = entry.get("replicas")
        if not isinstance(replicas, list) or not replicas:
            raise _unusable(
                path,
                f'{_name(partition)} has no list of broker ids in "replicas"{_member_hint(entry, "replicas")}',
            )
        for replica in replicas:
            _number(path, f'a broker id in "replicas" of {_name(partition)}', replica)
        if len(set(replicas)) < len(replicas):
            raise _unusable(path, f"{_name(partition)} names a broker twice")
        directories = entry.get("log_dirs", [_ANY_DIRECTORY] * len(replicas))
        if not isinstance(directories, list) or len(directories) != len(replicas):
            raise _unusable(path, f"{_name(partition)} needs one entry of log_dirs for each replica")
        for replica, directory in zip(replicas, directories, strict=True):
            if directory == _ANY_DIRECTORY:
                continue
            if (
                not isinstance(directory, str) or not pathlib.PureWindowsPath(directory).root
            ):  # accepts both slashes
                raise _unusable(
                    path,
                    f'log_dirs of {_name(partition)} has {_shown(directory)}; it must be "any" or an absolute path',
                )
            named_directories[partition, replica] = directory
        if partition in assignments:
            raise _unusable(path, f"{_name(partition)} is listed twice")
        assignments[partition] = tuple(replicas)
    return PlanFile(assignments=assignments, directories=named_directories)


def read_topics(path: pathlib.Path) -> list[str]:
    """Reads a topics-to-move file, and returns its distinct topics.

    Raises:
        WrongUsage: see `read_plan`.
    """
    names: dict[str, None] = {}
    for entry in _items(path, "topics"):
        names[_topic(path, "topics", entry)] = None
    return list(names)


def read_partitions_file(path: pathlib.Path) -> list[TopicPartition]:
    """Reads a leader election file, and returns its distinct partitions.

    Raises:
        WrongUsage: see `read_plan`.
    """
    return list(
        dict.fromkeys(_topic_partition(path, entry) for entry in _items(path, "partitions", versioned=False))
    )


def assignments_document(assignments: Assignments, *, with_log_dirs: bool = True) -> dict[str, Any]:
    """Returns the assignments as the JSON document of a reassignment file.

    Kafka's tool prints `log_dirs`, but does not need it. Whoever edits the replicas must keep that list equally long.
    """
    return {
        "version": _VERSION,
        "partitions": [
            {
                "topic": topic,
                "partition": partition,
                "replicas": list(replicas),
                **({"log_dirs": [_ANY_DIRECTORY] * len(replicas)} if with_log_dirs else {}),
            }
            for (topic, partition), replicas in sorted(assignments.items())
        ],
    }


def _document(path: pathlib.Path) -> Any:
    try:
        text = read_text(path, limits=PLAN_LIMITS)
    except InvalidSettings as error:
        raise _unusable(path, error.problems[0].why) from None
    decoder = json.JSONDecoder(object_pairs_hook=partial(_object, path))
    try:
        is_printed = text.lstrip().startswith(_CURRENT)
        document = _printed_plan(path, text, decoder) if is_printed else decoder.decode(text)
    except (ValueError, RecursionError) as error:
        raise _unusable(path, f"it is not valid JSON: {error}{_syntax_hint(error)}") from error
    if not isinstance(document, dict):
        return document
    if "proposed" in document and ("previous" in document or "partitions" in document):
        raise _unusable(path, f'it has another plan beside "proposed"; {_ONE_PLAN}')
    # In the output of `execute`, "partitions" has only the results.
    results = document.get("partitions") if "previous" in document else None
    if isinstance(results, list) and any(
        isinstance(entry, dict) and "replicas" in entry for entry in results
    ):
        raise _unusable(path, f'it has another plan beside "previous"; {_ONE_PLAN}')
    return next((document[key] for key in ("proposed", "previous") if key in document), document)


def _object(path: pathlib.Path, members: list[tuple[str, Any]]) -> dict[str, Any]:
    unique: dict[str, Any] = {}
    for key, value in members:
        if key in unique:
            raise _unusable(path, f"an object has the key {_shown(key)} twice")
        unique[key] = value
    return unique


def _printed_plan(path: pathlib.Path, text: str, decoder: json.JSONDecoder) -> Any:
    """Returns the plan in the output of one `generate` or `execute`, where each heading has one JSON document."""
    if text.count(_CURRENT) > 1 or text.count(_PROPOSED) > 1:
        raise _unusable(path, f"it has the output of several commands; {_ONE_PLAN}")
    last_line = text.rstrip().rpartition("\n")[2].strip()
    if _PROPOSED.startswith(last_line):
        raise _unusable(path, f'no assignment follows "{last_line}"')
    headings = [heading for heading in (_CURRENT, _PROPOSED) if heading in text]
    bounds = itertools.pairwise([*map(text.index, headings), len(text)])
    document = None
    for heading, (start, stop) in zip(headings, bounds, strict=True):
        opening = _JSON_FRAGMENT.search(text, start, stop)
        if opening is None:
            raise _unusable(path, f'no assignment follows "{heading}"')
        document, end = decoder.raw_decode(text, opening.start())
        if extra := _JSON_FRAGMENT.search(text, end, stop):
            line = text.count("\n", 0, extra.start()) + 1
            raise _unusable(path, f"line {line} has more JSON after the end of an assignment; {_ONE_PLAN}")
    return document


def _syntax_hint(error: Exception) -> str:
    """Returns a suffix for the error message that names the usual cause of this syntax error."""
    if not isinstance(error, json.JSONDecodeError):
        return ""
    if not error.doc.strip():
        return "; the file is empty"
    before, character = error.doc[: error.pos].rstrip()[-1:], error.doc[error.pos : error.pos + 1]
    if error.msg == "Extra data" and character == "{":
        return f"; {_ONE_PLAN}"
    if (before == "," and character in ("]", "}")) or "trailing comma" in error.msg:
        return "; remove the comma before the closing bracket"
    return next(
        (f"; {hint}" for starts, hint in _SYNTAX_HINTS.items() if character and character in starts), ""
    )


def _items(path: pathlib.Path, member: str, *, versioned: bool = True) -> Iterator[dict[str, Any]]:
    document = _document(path)
    if not isinstance(document, dict) or not isinstance(document.get(member), list):
        raise _unusable(path, f'it has no list "{member}"{_member_hint(document, member)}')
    if versioned and document.get("version", _VERSION) != _VERSION:
        version = _number(path, '"version"', document["version"])
        raise _unusable(path, f"it has version {version}; only {_VERSION} is supported")
    for item in document[member]:
        if not isinstance(item, dict):
            raise _unusable(path, f'an entry of "{member}" is not an object: {_shown(item)}')
        yield item


def _topic_partition(path: pathlib.Path, item: dict[str, Any]) -> TopicPartition:
    topic = _topic(path, "partitions", item)
    if "partition" not in item:
        raise _unusable(
            path, f'an entry of topic {_shown(topic)} has no "partition"{_member_hint(item, "partition")}'
        )
    return topic, _number(path, f'"partition" of topic {_shown(topic)}', item["partition"])


def _topic(path: pathlib.Path, member: str, item: dict[str, Any]) -> str:
    topic = item.get("topic")
    if isinstance(topic, str) and topic:
        return topic
    if "topic" in item:
        raise _unusable(path, f'"topic" is {_shown(topic)}; it must be a name in quotation marks')
    raise _unusable(path, f'an entry of "{member}" has no "topic"{_member_hint(item, "topic")}')


def _number(path: pathlib.Path, what: str, value: Any) -> int:
    if type(value) is int and 0 <= value <= _HIGHEST_NUMBER:
        return value
    expected = (
        "a number, without quotation marks"
        if isinstance(value, str)
        else f"a whole number from 0 to {_HIGHEST_NUMBER}"
    )
    raise _unusable(path, f"{what} is {_shown(value)}; it must be {expected}")


def _member_hint(parent: Any, member: str) -> str:
    """Returns a suffix for the error message that says what the file has instead of the expected member."""
    if not isinstance(parent, dict):
        return f"; the file must be an object with this member, not {_shown(parent)}"
    if member in parent:
        return f"; it is {_shown(parent[member])}"
    close = closest(
        member, (name for name in itertools.islice(parent, _MAX_SHOWN) if len(name) <= _MAX_SHOWN)
    )
    return "" if close is None else f"; it has {_shown(close)}"


def _shown(value: Any) -> str:
    """Formats a JSON value for an error message, and truncates it if it is long."""
    if isinstance(value, list | dict) and value:
        return "a list" if isinstance(value, list) else "an object"
    text = json.dumps(value)
    return text if len(text) <= _MAX_SHOWN else f"{text[:_MAX_SHOWN]}…"


def _name(partition: TopicPartition) -> str:
    return f"{partition[0]}-{partition[1]}"


def _unusable(path: pathlib.Path, why: str) -> WrongUsage:
    return WrongUsage("The JSON file cannot be used.", where=str(path), why=why)
