"""Reads the JSON files that commands save, in bounded time and memory, whatever file a user names instead (shell)."""

import json
import pathlib
from typing import Any, Final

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
    if len(data) > MAX_BYTES:
        raise ValueError(f"it is larger than {MAX_BYTES // 2**20} MiB")
    if 2 * len(data) > MAX_WEIGHT and sum(map(data.count, b",:[[{{")) > MAX_WEIGHT:
        raise ValueError("it has too many values")
    try:
        return json.loads(data, **options)
    except RecursionError:
        raise ValueError("its lists or objects are nested too deeply") from None
    except MemoryError:
        raise ValueError("it needs more memory than this process may use") from None
