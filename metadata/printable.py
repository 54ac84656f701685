"""Escapes text for a terminal or a log, so that a name cannot run commands there, reorder a line or begin one (pure).

The code that writes the text calls these functions; the code that builds a message needs none. A backslash is not
escaped, so escaping twice changes nothing. JSON output has the exact names.
"""

import json
import re
from typing import Final, Self

_INDENTATION: Final = re.compile(r"\n {2,}")
_LAYOUT: Final = "\n\t\xa0\u1680\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
"""The line feed, the tab, and Unicode's space separators."""


class Lines(str):
    """Text whose line breaks and tabs are its layout. In any other text they may belong to a name, and are escaped.

    An operation on it returns a plain `str`, so it must be the last step before the text is printed.
    """

    __slots__ = ()

    def __str__(self) -> str:
        return self

    @classmethod
    def of(cls, *lines: str) -> Self:
        """Joins lines. A line break within one of them is escaped."""
        return cls("\n".join(map(printable, lines)))


def concatenated(*texts: str) -> str:
    """Joins texts without a separator. Unlike `+` or an f-string, it keeps the layout of those that are `Lines`."""
    if not any(isinstance(text, Lines) for text in texts):
        return "".join(texts)
    return Lines("".join(text if isinstance(text, Lines) else printable(text) for text in texts))


def printable(text: str) -> str:
    """Escapes control characters, line breaks and invisible characters as JSON does. The result is one line."""
    return text if text.isprintable() else _escaped(text, kept="")


def printable_lines(text: str) -> Lines:
    """Escapes like `printable`, but keeps line breaks, tabs and spaces of any kind."""
    return Lines(text if text.replace("\n", "").isprintable() else _escaped(text, kept=_LAYOUT))


def printable_message(text: str) -> str:
    """Returns a message as one printable line, unless it is `Lines`. The parts of a quoted error join that line."""
    return printable_lines(text) if isinstance(text, Lines) else printable(_INDENTATION.sub(" ", text))


def _escaped(text: str, kept: str) -> str:
    return "".join(
        character if character.isprintable() or character in kept else json.dumps(character)[1:-1]
        for character in text
    )
