"""Reads audit logs, and finds the request that wrote an offset of the metadata log."""

import bisect
import datetime
import functools
import json
import pathlib
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate.admin.text.wording import plural
from quorate.metadata.command_errors import Refused
from quorate.metadata.reporting import Warn

_MAX_LINE_BYTES: Final = 1 << 20
_MAX_SKIPPED_BYTES: Final = 32 << 20
"""With more in damaged or blank lines, a file is no audit log. A short line counts as `_USUAL_LINE_BYTES`."""
_USUAL_LINE_BYTES: Final = 256
_MAX_COMMIT_MS: Final = 600_000
"""A line whose time is further from a record's is about another log, which had the same epoch and offset."""


class Author(NamedTuple):
    """The request behind a change. Only `operation` is set if no client asked for it."""

    operation: str
    principal: str | None
    client_address: str | None
    client_id: str | None

    def __str__(self) -> str:
        return f"{self.principal} from {self.client_address}" if self.principal else "the controller"


class Authors:
    """The committed requests in audit logs, in any order. It keeps about 200 bytes for each request."""

    def __init__(self, paths: Iterable[pathlib.Path], warn: Warn) -> None:
        """Reads the files. Raises `Refused` if one is not an audit log."""
        self._requests: dict[tuple[int, int], tuple[int, int, Author]] = {}
        """The last offset, the time and the author of each request, by its epoch and first offset."""
        self._authors: dict[Author, Author] = {}
        for path in paths:
            with path.open("rb") as file:
                lines = iter(functools.partial(file.readline, _MAX_LINE_BYTES), b"")
                valid = damaged = skipped_bytes = 0
                while skipped_bytes <= _MAX_SKIPPED_BYTES and (line := next(lines, None)):
                    if self._add(line):
                        valid += 1
                    else:
                        damaged += bool(line.strip())
                        skipped_bytes += max(len(line), _USUAL_LINE_BYTES)
            if (damaged and not valid) or skipped_bytes > _MAX_SKIPPED_BYTES:
                remedy = "name a controller's audit log, uncompressed and in UTF-8"
                raise Refused("This file is not an audit log.", where=str(path), remedy=remedy)
            if damaged:
                warn([f"Left out {plural(damaged, 'damaged line')} of {path}."])
        self._starts = sorted(self._requests)
        self.boundaries = {
            offset for (_, first), (last, _, _) in self._requests.items() for offset in (first, last + 1)
        }
        """The offsets at which the author changes. One batch may hold the records of several requests."""

    def _add(self, text: bytes) -> bool:
        try:
            line = json.loads(text.decode("utf-8-sig"))
            time_ms = round(datetime.datetime.fromisoformat(line["time"]).timestamp() * 1000)
            if "dropped" in line or "refused" in line or line["operation"] == "MoveLeader":
                return True  # these wrote no record
            author = Author._make(None if line[name] is None else str(line[name]) for name in Author._fields)
            request = int(line["last_offset"]), time_ms, self._authors.setdefault(author, author)
            self._requests[int(line["epoch"]), int(line["offset"])] = request
        except ValueError, TypeError, KeyError, OverflowError, RecursionError:
            return False
        return True

    def of(self, epoch: int, offset: int, time_ms: int) -> Author | None:
        """Returns the author of the record with this epoch, offset and append time, or None if no file tells."""
        position = bisect.bisect_right(self._starts, (epoch, offset))
        if not position or (start := self._starts[position - 1])[0] != epoch:
            return None
        last, logged_ms, author = self._requests[start]
        return author if offset <= last and abs(logged_ms - time_ms) <= _MAX_COMMIT_MS else None
