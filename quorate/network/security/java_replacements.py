"""Parses the replacement text of a principal mapping rule, as Kafka and Java's Matcher do (pure)."""

import re
from collections.abc import Iterator
from typing import Final

from quorate.network.security.java_patterns import JavaPattern

type Replacement = tuple[str | int, ...]
"""A parsed replacement: literal texts and group numbers, in order."""

_NUMBER: Final = re.compile(r"\$([1-9][0-9]*)")
_PART: Final = re.compile(r"\\(.)|([^\\$]+)|\$([0-9]{1,9})(?![0-9])|\$\{(\w+)\}|.", re.DOTALL)


def parse_replacement(text: str, java: JavaPattern, pattern: str, *, is_strict: bool = False) -> Replacement:
    """Splits a replacement into literal texts and group numbers. `pattern` is the source of `java`, for errors.

    Unless `is_strict`, a reference to a missing group is literal text, as in Kafka's rules for certificates.

    Raises:
        ValueError: Java would fail on every name that matches, or a group has another value there.
    """
    groups = java.compiled.groups
    parts = tuple(
        _parts(_escaped(text, groups) if groups and not is_strict else text, java.compiled, pattern)
    )
    if unsure := java.unsure_groups.intersection(parts):
        raise ValueError(
            f"The replacement uses group {min(unsure)} of {pattern!r}, whose value in Java depends on failed "
            "attempts; move it out of the lookaround or atomic group"
        )
    return parts


def _escaped(text: str, groups: int) -> str:
    """Escapes references to missing groups as Kafka does, which does not adjust later positions for its insertions."""
    for match in _NUMBER.finditer(text):
        if int(match[1][0]) > groups:
            text = f"{text[: match.start()]}\\{text[match.start() :]}"
    return text


def _parts(text: str, compiled: re.Pattern[str], pattern: str) -> Iterator[str | int]:
    for match in _PART.finditer(text):
        escaped, plain, digits, name = match.groups()
        if escaped or plain:
            yield escaped or plain
        elif name in compiled.groupindex:
            yield compiled.groupindex[name]
        elif digits and int(digits[0]) <= compiled.groups:  # `$12` is the longest number that is a group
            length = max(at for at in range(1, len(digits) + 1) if int(digits[:at]) <= compiled.groups)
            yield from (int(digits[:length]), digits[length:])
        elif name or digits:
            raise ValueError(f"The replacement uses {match[0]}, and {pattern!r} has no such group")
        else:
            raise ValueError(
                rf"The replacement has a {match[0]} without a meaning; write \{match[0]} for that character"
            )
