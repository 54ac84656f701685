"""Turns a command's output into a part of the report, and finds what it lacks (pure)."""

import enum
import json
from collections.abc import Collection, Iterator
from typing import Any, Final

import attrs

from quorate.admin.text.wording import plural
from quorate.cli.commands.cluster.bug_report.redaction import redacted, without_urls
from quorate.cli.terminal.exit_codes import TIMED_OUT, UNHEALTHY
from quorate.network.sides import Side

_WARNING: Final = "warning: "
_MAX_GAPS: Final = 20
_MAX_GAP_CHARACTERS: Final = 1_000


class State(enum.StrEnum):
    """How much of its subject a command has read."""

    COMPLETE = "complete"
    PARTIAL = "partial"
    MISSING = "missing"


@attrs.frozen
class Query:
    """A command line without its connection options, and the name of its part."""

    name: str
    line: str
    at: tuple[Side, str] | None = None
    """The side and the addresses of the nodes to ask, instead of the bootstrap servers."""


@attrs.frozen
class Part:
    """The outcome of a query. `gaps` says what was not read, and why."""

    query: Query
    state: State
    gaps: tuple[str, ...]
    exit_code: int | None = None
    has_file: bool = False

    @property
    def file(self) -> str:
        return f"{self.query.name}.json"

    @property
    def has_result(self) -> bool:
        """Whether a node has responded. The status of an unreachable quorum is a document too."""
        return self.state is not State.MISSING and self.exit_code != TIMED_OUT

    def document(self) -> dict[str, Any]:
        return {
            "name": self.query.name,
            "command": f"quorate {self.query.line}",
            "file": self.file if self.has_file else None,
            "exit_code": self.exit_code,
            "state": self.state.value,
            "not_read": list(self.gaps),
        }


def missing(query: Query, why: str) -> Part:
    return Part(query, State.MISSING, (why,))


def part_of(
    query: Query, exit_code: int, stdout: bytes, stderr: str, settings_warnings: Collection[str]
) -> tuple[Part, dict[str, Any]]:
    """Returns the part and its redacted document.

    Of stderr, only the warnings are kept, because commands use them to say that they have seen only a part. Those about
    the client's settings are left out: a misplaced line break turns a password into an unknown key.
    """
    try:
        document = redacted(json.loads(stdout))
    except ValueError:
        return Part(query, State.MISSING, ("the command ended without a result",), exit_code), {}
    gaps = [*_errors(document), *document.get("not_checked", ()), *_history_gaps(document)]
    if "warnings" not in document:  # otherwise they are findings, and the document has them
        gaps += (
            without_urls(line.removeprefix(_WARNING))
            for line in stderr.splitlines()
            if line.startswith(_WARNING) and line not in settings_warnings
        )
    if not gaps and exit_code not in (0, UNHEALTHY):
        gaps.append(f"the command exited with {exit_code}")
    state = State.MISSING if _has_only_errors(document) else State.PARTIAL if gaps else State.COMPLETE
    return Part(query, state, _shortened(gaps), exit_code, has_file=True), document


def _has_only_errors(document: dict[str, Any]) -> bool:
    return all(item.get("error") for item in document.get("resources") or [document])


def _errors(value: Any) -> Iterator[str]:
    """Yields the error of the command, and those of its nodes and other items."""
    if isinstance(value, list):
        for item in value:
            yield from _errors(item)
    elif isinstance(value, dict):
        if error := value.get("error") or value.get("not_asked"):
            names = (value.get(key) for key in ("role", "type", "id", "name", "address"))
            subject = " ".join(str(name) for name in names if name is not None)
            yield f"{subject}: {_error_text(error)}" if subject else _error_text(error)
        for member in value.values():
            yield from _errors(member)


def _error_text(error: Any) -> str:
    if not isinstance(error, dict):
        return str(error)
    keys = ("what", "why", "what_to_do", "code", "message")
    return "; ".join(str(error[key]).rstrip(".") for key in keys if error.get(key))


def _history_gaps(document: dict[str, Any]) -> Iterator[str]:
    if (start := document.get("history_start")) is None:
        return
    if earlier := document["omitted"]["earlier"]:
        yield f"left out {plural(earlier, 'earlier change')}"
    if start["offset"] and (start["time_ms"] or 0) > document["since"]["time_ms"]:
        yield "the retained log begins less than an hour ago"


def _shortened(gaps: list[str]) -> tuple[str, ...]:
    kept = [gap[:_MAX_GAP_CHARACTERS] for gap in gaps[:_MAX_GAPS]]
    if omitted := len(gaps) - len(kept):
        kept.append(f"and {omitted:,} more")
    return tuple(kept)
