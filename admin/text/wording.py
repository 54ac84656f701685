"""Counts and names inside a sentence."""

import json
from collections.abc import Sequence


def plural(count: int, one: str, many: str | None = None) -> str:
    """`1 topic`, `2 topics`."""
    return f"{count:,} {one if count == 1 else many or one + 's'}"


def first_names(names: Sequence[str], limit: int = 10) -> str:
    """`a, b and 3 more`."""
    left = len(names) - limit
    return ", ".join(names[:limit]) + (f" and {left:,} more" if left > 0 else "")


def printable(text: str) -> str:
    """A user's text for one line of a terminal: control characters and line breaks are escaped."""
    if text.isprintable():
        return text
    return "".join(
        one if one.isprintable() else json.dumps(one)[1:-1].replace("\x7f", "\\u007f") for one in text
    )
