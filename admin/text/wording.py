"""Counts and names inside a sentence."""

import json


def plural(count: int, one: str, many: str | None = None) -> str:
    """`1 topic`, `2 topics`."""
    return f"{count:,} {one if count == 1 else many or one + 's'}"


def printable(text: str) -> str:
    """A user's text for one line of a terminal: control characters and line breaks are escaped."""
    if text.isprintable():
        return text
    return "".join(
        one if one.isprintable() else json.dumps(one)[1:-1].replace("\x7f", "\\u007f") for one in text
    )
