"""Provides helpers for a container's KAFKA_* and ZOO_* environment variables: drops those that Kubernetes sets for
Services, decodes `.properties` escapes, and builds the error for a rejected variable (pure).
"""

import re
from collections.abc import Mapping
from typing import Final

from quorate.server.config.files import java_value, unescaped
from quorate.server.config.settings import InvalidSettings, SettingProblem, Text, bare_value

ENVIRONMENT: Final = "the environment"
DEFAULT: Final = "the image's default"
_SERVICE_LINK: Final = re.compile(r"\w+_(SERVICE_(HOST|PORT\w*)|PORT_\d+_\w+)")
_CONTINUATION: Final = re.compile(r"(\\\\)|\\(?:\r\n?|\n)[ \t\f]*")
"""Matches a continued line's end. It also matches a doubled backslash, which continues nothing, as group 1."""


def without_service_links(environment: Mapping[str, str]) -> dict[str, str]:
    """Removes the variables that Kubernetes sets for each Service, such as KAFKA_PORT for one named kafka."""
    return {
        name: value
        for name, value in sorted(environment.items())
        if not _SERVICE_LINK.fullmatch(name) and not value.startswith("tcp://")
    }


def property_text(name: str, value: str) -> Text:
    """Decodes a variable's value. The official images paste it into a `.properties` file, so it has that escaping.

    Raises:
        InvalidSettings: an escape is malformed.
    """
    value = _joined(value).strip()
    bare = bare_value(value)
    try:
        return Text(
            unescaped(value),
            f"environment variable {name}",
            None if bare is None else unescaped(bare),
            in_java=java_value(value),
        )
    except ValueError as error:
        raise InvalidSettings([rejected(name, f"{error}.")]) from None


def has_line_break(value: str) -> bool:
    """Tells whether a part of a value follows a line break, at which a `.properties` file would end it."""
    return re.search(r"[\r\n]", _joined(value).rstrip()) is not None


def _joined(value: str) -> str:
    """Joins the lines that a backslash continues."""
    return _CONTINUATION.sub(r"\1", value)


def plain_value(environment: Mapping[str, str], name: str, default: str = "") -> str:
    """Returns a variable that the entry point itself reads, without the blanks and quotation marks of an env file."""
    value = environment.get(name, default).strip()
    bare = bare_value(value)
    return value if bare is None else bare


def rejected(name: str, why: str) -> SettingProblem:
    """Describes a variable that stops the start. Its value is left out, because it may be a secret."""
    return SettingProblem(origin=ENVIRONMENT, key=name, why=why)
