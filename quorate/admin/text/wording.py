"""Formats counts and names for use in messages."""

import html
import re
from collections.abc import Iterable, Sequence

from quorate.metadata.printable import printable as printable


def plural(count: int, singular: str, many: str | None = None) -> str:
    """Returns a count with its noun, as in `1 topic` or `2 topics`."""
    return f"{count:,} {singular if count == 1 else many or singular + 's'}"


def byte_size(count: int) -> str:
    """Returns a number of bytes in a readable unit, as in `700 B` or `1.5 GiB`."""
    if abs(count) < 1024:
        return f"{count} B"
    units = ("KiB", "MiB", "GiB", "TiB", "PiB")
    sizes = [(round(count / 1024**power, 1), unit) for power, unit in enumerate(units, start=1)]
    size, unit = next((pair for pair in sizes if abs(pair[0]) < 1024), sizes[-1])
    return f"{size:,.1f} {unit}"


def percent(share: float, digits: int = 1) -> str:
    return f"{100 * share:.{digits}f} %"


def first_names(names: Sequence[str], limit: int = 10) -> str:
    """Lists the first names and counts the rest, as in `a, b and 3 more`."""
    omitted = len(names) - limit
    return ", ".join(names[:limit]) + (f" and {omitted:,} more" if omitted > 0 else "")


def node_names(noun: str, ids: Iterable[int], limit: int = 7) -> str:
    """Names up to `limit` nodes, as in `broker 1` or `brokers 1, 2`."""
    names = [str(id) for id in sorted(ids)]
    return f"{noun}{'' if len(names) == 1 else 's'} {first_names(names, limit)}"


def without_html(documentation: str) -> str:
    """Returns Kafka's documentation of a config as one line of plain text. A placeholder such as `<host>` stays."""
    text = re.sub(r"</?(?:p|br|pre|ul|ol|li)/?>", " ", documentation)
    text = re.sub(r"</?(?:a|b|i|em|code)>|<a href[^<>]*>", "", text)
    return " ".join(html.unescape(text).split())
