"""Treats text and numbers as Java does, where a client of ZooKeeper can tell (pure)."""

import re
from typing import Final

_SURROGATE: Final = re.compile(rb"\xed[\xa0-\xbf][\x80-\xbf]?")
"""Java replaces it by one character, Python each of its bytes."""
_NUMBERS: Final = {10: re.compile(r"[+-]?\d+"), 16: re.compile(r"[+-]?[\da-fA-F]+")}
_MAX_NUMBER_CHARACTERS: Final = 10
"""Java takes any number of leading zeros. Earlier releases could not read an ACL with thousands."""


def decoded(data: bytes) -> str:
    """UTF-8; what is invalid becomes U+FFFD."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return _SURROGATE.sub(b"\xff", data).decode(errors="replace")


def encoded(text: str) -> bytes:
    """As jute writes a string: UTF-8, but a character above U+FFFF becomes two encoded surrogates."""
    units = memoryview(text.encode("utf-16")).cast("H")[1:]  # without the byte order mark
    return (text if len(units) == len(text) else "".join(map(chr, units))).encode(errors="surrogatepass")


def number(text: str, base: int = 10) -> int | None:
    """Like `Integer.parseInt`; None: it is no number."""
    is_number = len(text) <= _MAX_NUMBER_CHARACTERS and _NUMBERS[base].fullmatch(text)
    return int(text, base) if is_number else None
