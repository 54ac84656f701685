"""Formats the metadata changes of one request as JSON lines for the audit log (pure).

A line is printable ASCII. JSON escapes everything else, so no name can end a line, close a string or control a
terminal. Strings, lists, lines and the number of lines per request are bounded, and every truncation is marked.
"""

import datetime
import json
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final

import attrs

from quorate.controller.audit.changes import Change
from quorate.metadata.image.guardrails import Violation

MAX_TEXT: Final = 500
"""The maximum length of a string, in characters. An escaped character has at most 12 bytes."""
MAX_ITEMS: Final = 32
"""The maximum number of items in a list."""
MAX_CHANGES_BYTES: Final = 32 * 1024
"""The changes of one line have at most this size. With its other members, it stays below `LINE_BYTES`."""
MAX_REQUEST_BYTES: Final = 4 * 1024 * 1024
"""The description of a request ends at this size, which suffices for 10,000 changes with names of usual lengths."""
CHANGES_PER_LINE: Final = 100
"""The maximum number of changes in a line, so that formatting a line is a short step."""


@attrs.frozen(kw_only=True)
class Origin:
    """The request behind a change. Its fields are None for a change that no client asked for."""

    operation: str
    principal: str | None = None
    by_token: bool = False
    client_address: str | None = None
    client_id: str | None = None
    forwarded: bool = False
    """Whether a broker forwarded the request. The other fields still describe the client."""


@attrs.frozen(kw_only=True)
class Entry:
    """The committed records of one request."""

    origin: Origin
    wall_ms: int
    epoch: int
    offset: int
    last_offset: int
    changes: Iterable[Change | None] = attrs.field(repr=False)
    """The changes, which are iterated only once. None stands for a record that needs no description."""


def lines_of(entry: Entry, node_id: int) -> Iterator[str]:
    """Yields the entry's lines, or nothing if no record needs a description. Each line repeats the origin, so that
    a search finds it.
    """
    head = {
        "time": time_text(entry.wall_ms),
        "node": node_id,
        "epoch": entry.epoch,
        "offset": entry.offset,
        "last_offset": entry.last_offset,
        **_bounded(attrs.asdict(entry.origin)),
    }
    request_bytes = 0
    for part, (changes, size, has_more) in enumerate(_in_parts(entry.changes), start=1):
        request_bytes += size
        is_truncated = has_more and request_bytes >= MAX_REQUEST_BYTES
        yield _json({**head, "part": part, "truncated": is_truncated, "changes": changes})
        if is_truncated:
            return


def refusal_line(origin: Origin, violations: Sequence[Violation], node_id: int, wall_ms: int) -> str:
    """Returns the line for a request that guardrails refused, with its first items."""
    refused = [{"guardrail": key, "reason": what} for key, what in violations[:MAX_ITEMS]]
    head = {"time": time_text(wall_ms), "node": node_id, **attrs.asdict(origin)}
    return _json(_bounded({**head, "changes": [], "refused_count": len(violations), "refused": refused}))


def dropped_line(count: int, wall_ms: int) -> str:
    """Returns the line that reports how many lines were dropped."""
    return _json({"time": time_text(wall_ms), "dropped": count})


def time_text(wall_ms: int) -> str:
    return datetime.datetime.fromtimestamp(wall_ms / 1000, datetime.UTC).isoformat(timespec="milliseconds")


def _in_parts(changes: Iterable[Change | None]) -> Iterator[tuple[list[Change], int, bool]]:
    """Yields the changes of each line, their size in bytes, and whether another line follows."""
    part: list[Change] = []
    part_bytes = 0
    for change in filter(None, changes):
        bounded_change = _bounded(change)
        size = len(_json(bounded_change))
        if size > MAX_CHANGES_BYTES:
            bounded_change = {"change": change["change"], "truncated": True}
            size = len(_json(bounded_change))
        if part and (len(part) == CHANGES_PER_LINE or part_bytes + size > MAX_CHANGES_BYTES):
            yield part, part_bytes, True
            part = []
            part_bytes = 0
        part.append(bounded_change)
        part_bytes += size
    if part:
        yield part, part_bytes, False


def _bounded(value: Any) -> Any:
    """Returns the value with its long strings and lists truncated, ready for JSON."""
    match value:
        case str() if len(value) > MAX_TEXT:
            return f"{value[:MAX_TEXT]}[{len(value) - MAX_TEXT} more characters]"
        case float() if not math.isfinite(value):
            return str(value)  # JSON has no such number
        case tuple() | list():
            items = [_bounded(item) for item in islice(value, MAX_ITEMS)]
            if len(value) > MAX_ITEMS:
                items.append(f"[{len(value) - MAX_ITEMS} more items]")
            return items
        case dict():
            return {key: _bounded(item) for key, item in value.items()}
        case _:
            return value


def _json(value: Mapping[str, Any]) -> str:
    return json.dumps(value, ensure_ascii=True, separators=(",", ":"))
