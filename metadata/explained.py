"""Defines `ExplainedError`, the base class of user-facing errors, and formats such errors as text and JSON (pure).

An error gets its kind and its parts (what, where, why and remedy) where it is raised. Its text, its JSON, the
command's exit code and the library's exception all follow from them. Every command imports this module, so it
imports only `printable`.
"""

import enum
from typing import Any, Self

from quorate.metadata.printable import Lines, printable, printable_lines, printable_message


class ErrorKind(enum.StrEnum):
    """The category of a failure, for programs that handle it."""

    REFUSED = "refused"
    """The operation was rejected or failed. This includes rejected credentials and certificates."""
    SETTINGS = "settings"
    """A setting, or a file that it names, cannot be used. The command reports it as REFUSED."""
    USAGE = "usage"
    """The command line or an argument is invalid."""
    NO_ANSWER = "no-answer"
    """The operation timed out. A retry may help."""
    UNHEALTHY = "unhealthy"
    """The result was printed, and it reports a problem."""
    INTERRUPTED = "interrupted"
    FAULT = "fault"
    """A bug in Quorate."""


class ExplainedError(Exception):
    """An error that says what happened, where, why, and what to do. Parts that add nothing are omitted.

    `str()` gives the whole text. An error that log lines and other errors quote passes a `brief` form for it instead.
    """

    kind: ErrorKind = ErrorKind.REFUSED
    is_denial = False
    """Whether a node has denied the request because the principal lacks a permission."""
    library_remedy: str | None = None
    """The remedy for a caller of the library, if the usual one names the command's options."""

    def __init__(
        self,
        what: str = "",
        *,
        where: str | None = None,
        why: str | None = None,
        remedy: str | None = None,
        kind: ErrorKind | None = None,
        brief: str | None = None,
    ) -> None:
        self.kind = kind or self.kind
        self.what = what
        self.where = where
        self.why = why
        self.remedy = remedy
        self.brief = brief
        super().__init__(brief or self.text())

    def __str__(self) -> str:
        return self.text() if self.brief is None else self.brief

    @classmethod
    def like(cls, error: ExplainedError) -> Self:
        """Returns an error of this class with the kind and the parts of another."""
        return cls(error.what, where=error.where, why=error.why, remedy=error.remedy, kind=error.kind)

    def text(self) -> str:
        """Returns the text for stderr."""
        return error_text(printable_message(self.what), where=self.where, why=self.why, remedy=self.remedy)

    def document(self) -> dict[str, Any]:
        """Returns the "error" object of a command's JSON output."""
        kind = ErrorKind.REFUSED if self.kind is ErrorKind.SETTINGS else self.kind
        return {
            "kind": kind.value,
            "what": self.what,
            "where": self.where,
            "why": self.why,
            "what_to_do": self.remedy,
        }


def error_text(
    what: str, *, where: str | None = None, why: str | None = None, remedy: str | None = None
) -> Lines:
    """Lays out an error or a finding for a terminal: `what`, and each further part below it with its label.

    `why` and `remedy` may have several lines. These are indented further, so that none can pass for another part.
    """
    parts = {"where": where and printable(where), "why": why, "what to do": remedy}
    lines = [f"\n  {label}: " + text.replace("\n", "\n    ") for label, text in parts.items() if text]
    return printable_lines(f"{what}{''.join(lines)}")


def one_line(what: str, why: str | None, remedy: str | None) -> str:
    """Formats the parts of a failure as one line, for a log or a list of nodes."""
    reason = what if why is None else f"{what}: {why}"
    return reason if remedy is None else f"{reason}. {remedy}"
