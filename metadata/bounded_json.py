"""Reads the JSON files that commands save, in bounded time and memory, whatever file a user names instead (shell)."""

import json
import pathlib
from typing import Any, Final

from quorate.metadata.command_errors import Refused

MAX_BYTES: Final = 128 * 2**20
MAX_WEIGHT: Final = 10_000_000
"""The limit on values and keys, where a list or an object counts three times. Parsed, each takes up to 60 bytes."""


def read_json(path: pathlib.Path, **options: Any) -> Any:
    """Reads a file. `options` are those of `json.loads`, which detects UTF-16 and byte order marks.

    Raises:
        OSError: it cannot be read.
        ValueError: it is too large, too deep, or not JSON.
    """
    with path.open("rb") as file:
        return parse_json(file.read(MAX_BYTES + 1), **options)


def parse_json(data: bytes, **options: Any) -> Any:
    """Parses a document. Raises ValueError if it is too large, too deep, or not JSON."""
    if why := _exceeded_limit(data):
        raise ValueError(why)
    try:
        return json.loads(data, **options)
    except RecursionError:
        raise ValueError("its lists or objects are nested too deeply") from None
    except MemoryError:
        raise ValueError("it needs more memory than this process may use") from None


def check_readable(path: pathlib.Path, data: bytes, remedy: str) -> None:
    """Raises Refused if `read_json` would refuse a file with this content for its size."""
    if why := _exceeded_limit(data):
        raise Refused(
            "The file was not written, because it could not be read again.",
            where=str(path),
            why=why,
            remedy=remedy,
        )


def _exceeded_limit(data: bytes) -> str | None:
    if len(data) > MAX_BYTES:
        return f"it is larger than {MAX_BYTES // 2**20} MiB"
    if 2 * len(data) > MAX_WEIGHT and sum(map(data.count, b",:[[{{")) > MAX_WEIGHT:
        return "it has too many values"
    return None
