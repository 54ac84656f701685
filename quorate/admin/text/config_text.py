"""Writes settings as the text of a .toml or a .properties file (pure).

Every key and value is read back unchanged, whatever characters it has.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final

import tomli_w

from quorate.metadata.command_errors import Refused

_SURROGATE: Final = re.compile("[\ud800-\udfff]")
"""Stands for a byte of a path or an argument that is not UTF-8."""
_PROPERTIES_ESCAPED_IN_KEY: Final = re.compile(r"[\\=:#!]|[^!-~]")
_PROPERTIES_ESCAPED_IN_VALUE: Final = re.compile(r"\\|[^ -~]|^ ")


def toml_text(settings: Mapping[str, str], comments: Iterable[str] = ()) -> str:
    """Formats settings as TOML, with one key per line. The text must be saved as UTF-8.

    Raises:
        Refused: a key or value is not Unicode text.
    """
    _check_unicode(settings)
    return _lines(comments, ()) + tomli_w.dumps(settings)


def properties_text(settings: Mapping[str, str], comments: Iterable[str] = ()) -> str:
    """Formats settings as a properties file. The text is ASCII, because Java reads these files as Latin-1.

    Raises:
        Refused: a key or value is not Unicode text.
    """
    _check_unicode(settings)
    lines = (
        _PROPERTIES_ESCAPED_IN_KEY.sub(_properties_escape, key)
        + "="
        + _PROPERTIES_ESCAPED_IN_VALUE.sub(_properties_escape, value)
        for key, value in settings.items()
    )
    return _lines(comments, lines)


def _check_unicode(settings: Mapping[str, str]) -> None:
    for key, value in settings.items():
        if _SURROGATE.search(key + value):
            raise Refused(
                f"The setting {key!a} cannot be written to a configuration file.",
                why="it contains a byte that is not UTF-8",
                remedy="use a path or value in UTF-8",
            )


def _lines(comments: Iterable[str], settings: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in (*(f"# {comment}" for comment in comments), *settings))


def _properties_escape(match: re.Match[str]) -> str:
    if " " <= match[0] <= "~":
        return f"\\{match[0]}"
    units = match[0].encode("utf-16-be")
    return "".join(f"\\u{units[at : at + 2].hex()}" for at in range(0, len(units), 2))
