"""Converts the error codes of a response and of its items to JSON documents and command errors."""

from collections.abc import Sequence
from typing import Any, Final

import attrs

from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import DENIALS, ErrorCode
from quorate.metadata.explained import ExplainedError
from quorate.metadata.printable import Lines, printable

_REMEDIES: Final = {
    ErrorCode.delegation_token_auth_disabled: "set the same delegation.token.secret.key on all nodes",
    ErrorCode.delegation_token_request_not_allowed: "authenticate with a password or certificate (--command-config)",
}
"""Remedies by error code, for responses that have no field for an error message."""


@attrs.frozen(kw_only=True)
class ItemError:
    """The error of one item in a response.

    `item` names it, as in "topic orders". `many` is set if that name is a plural, as in "the quotas of user alice".
    """

    item: str
    code: ErrorCode
    message: str | None
    many: bool = False

    def text(self) -> str:
        return f"{self.code.name.upper()}: {self.message}" if self.message else self.code.name.upper()


def error_document(code: ErrorCode, message: str | None) -> dict[str, Any] | None:
    """Returns the "error" member of an item's JSON, or None if the item succeeded."""
    if code is ErrorCode.none:
        return None
    return {"code": code.name.upper(), "message": message}


def check_items(verb: str, errors: Sequence[ItemError], total: int, remedy: str | None = None) -> None:
    """Raises an error if items were rejected. `verb` is what did not happen, as in "created".

    Raises:
        Refused: some items were rejected.
        TimedOut: all of them timed out.
    """
    if not errors:
        return
    timed_out = all(error.code is ErrorCode.request_timed_out for error in errors)
    kind: type[ExplainedError] = TimedOut if timed_out else Refused
    if remedy is None and any("Not a number of type" in error.text() for error in errors):
        remedy = "give a plain number, without a unit: a day is 86400000 ms, and a MiB is 1048576 bytes"
    if total == 1:
        were = "were" if errors[0].many else "was"
        raise kind(
            f"{_capital(errors[0].item)} {were} not {verb}.", why=printable(errors[0].text()), remedy=remedy
        )
    raise kind(
        f"{len(errors)} of {total} items were not {verb}.",
        why=Lines.of(*(f"{error.item}: {error.text()}" for error in errors)),
        remedy=remedy,
    )


def check_response(what: str, code: ErrorCode, message: str | None, remedy: str | None = None) -> None:
    """Raises an error if the whole request was rejected.

    Raises:
        Refused: it was rejected.
        TimedOut: it timed out.
    """
    if code is not ErrorCode.none:
        kind: type[ExplainedError] = TimedOut if code is ErrorCode.request_timed_out else Refused
        why = printable(ItemError(item="", code=code, message=message).text())
        error = kind(what, why=why, remedy=remedy or _REMEDIES.get(code))
        error.is_denial = code in DENIALS
        raise error


def _capital(text: str) -> str:
    return text[:1].upper() + text[1:]
