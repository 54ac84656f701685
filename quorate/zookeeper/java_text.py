"""Encodes and decodes UTF-8 and parses integers as Apache ZooKeeper's Java code does (pure)."""

import re
from typing import Final

_SURROGATE: Final = re.compile(rb"\xed[\xa0-\xbf][\x80-\xbf]?")
"""An encoded surrogate. Java replaces it with one character, and Python with one per byte."""
_NUMBERS: Final = {10: re.compile(r"[+-]?\d+"), 16: re.compile(r"[+-]?[\da-fA-F]+")}
_MAX_NUMBER_CHARACTERS: Final = 10
"""The longest number. Java accepts any number of leading zeros, but earlier releases could not read thousands."""


def decoded(data: bytes) -> str:
    """Decodes UTF-8 as Java does, replacing invalid sequences with U+FFFD."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return _SURROGATE.sub(b"\xff", data).decode(errors="replace")


def encoded(text: str) -> bytes:
    """Encodes a string as jute does: in UTF-8, but a character above U+FFFF becomes two encoded surrogates."""
    units = memoryview(text.encode("utf-16")).cast("H")[1:]  # without the byte order mark
    return (text if len(units) == len(text) else "".join(map(chr, units))).encode(errors="surrogatepass")


def number(text: str, base: int = 10) -> int | None:
    """Parses an integer with the syntax of `Integer.parseInt`, but without its range check.

    Returns None if the text is not a number, or has more than ten characters.
    """
    is_number = len(text) <= _MAX_NUMBER_CHARACTERS and _NUMBERS[base].fullmatch(text)
    return int(text, base) if is_number else None
