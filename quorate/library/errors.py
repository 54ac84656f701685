"""Defines the exceptions of the public Python APIs for locks, leader elections and the metadata feed, and converts
internal errors to them. The classes are stable, but the messages may change.
"""

from typing import Final

from quorate.metadata.explained import ErrorKind, ExplainedError


class Error(ExplainedError):
    """The base class of the library's exceptions. The classes are stable, but messages may change in any release.

    Like a built-in exception, it accepts any positional arguments, so your own code can raise it too.
    """

    def __init__(
        self,
        *args: object,
        where: str | None = None,
        why: str | None = None,
        remedy: str | None = None,
        kind: ErrorKind | None = None,
    ) -> None:
        builtin = OSError if isinstance(self, OSError) else Exception
        super().__init__(str(builtin(*args)), where=where, why=why, remedy=remedy, kind=kind)
        if not (where or why or remedy):
            super(ExplainedError, self).__init__(*args)  # sets `args`, and an OSError's `errno`


class InvalidArgument(Error, ValueError):
    """An address, a path, a setting or another argument is invalid. No request was sent."""

    kind = ErrorKind.USAGE


class Unreachable(Error, ConnectionError):
    """No server responded in time. Trying again may help."""

    kind = ErrorKind.NO_ANSWER


class Rejected(Error):
    """A server rejected the credentials, a certificate or a request. Retrying fails until an operator has acted.

    This error also ends an election. A full ensemble raises it only for a lock with a timeout; other waits continue and
    log a warning.
    """


class Closed(Error):
    """The connection is not open, because it was closed or never opened, or because the process was forked."""


class LockTimeout(Error, TimeoutError):
    """Another contender still held the lock when the timeout had passed."""

    kind = ErrorKind.NO_ANSWER


class LockLost(Error):
    """The tenure has ended, so another process may hold the lock."""


_CLASSES: Final[dict[ErrorKind, type[Error]]] = {
    ErrorKind.REFUSED: Rejected,
    ErrorKind.SETTINGS: InvalidArgument,
    ErrorKind.USAGE: InvalidArgument,
    ErrorKind.NO_ANSWER: Unreachable,
}


def public_error(error: ExplainedError) -> Error:
    """Returns the library's exception for the kind of an internal error, with its parts."""
    public_class = _CLASSES.get(error.kind, Error)
    remedy = error.library_remedy or error.remedy
    return public_class(error.what, where=error.where, why=error.why, remedy=remedy, kind=error.kind)
