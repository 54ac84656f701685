"""Formats lists and client-supplied text for the controller's messages, with bounded length (pure)."""

from collections.abc import Sequence
from typing import Final

MAX_LISTED: Final = 10
_MAX_CHARACTERS: Final = 300


def listed(items: Sequence[object]) -> str:
    """The first items, and the number of the others."""
    more = f" and {len(items) - MAX_LISTED} more" if len(items) > MAX_LISTED else ""
    return ", ".join(map(str, items[:MAX_LISTED])) + more


def one_line(text: str) -> str:
    """A client's text in printable ASCII, shortened."""
    escaped = text[: _MAX_CHARACTERS + 1].encode("unicode_escape").decode("ascii")
    return escaped if len(escaped) <= _MAX_CHARACTERS else escaped[:_MAX_CHARACTERS] + "..."
