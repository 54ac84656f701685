"""Defines the exceptions of the admin commands, such as a refusal, a usage error or a timeout. Each is an
`ExplainedError`, whose kind determines the exit code.
"""

import contextlib
from collections.abc import Iterator

from quorate.metadata.explained import ErrorKind, ExplainedError


class Refused(ExplainedError):
    """The command refused to run, or failed, or its request was rejected."""


class Fault(ExplainedError):
    """An unexpected exception: a bug in quorate."""

    kind = ErrorKind.FAULT


class WrongUsage(ExplainedError):
    """The command line is contradictory or invalid."""

    kind = ErrorKind.USAGE


class TimedOut(ExplainedError):
    """There was no response in time. Whether the request took effect is unknown unless the text says so."""

    kind = ErrorKind.NO_ANSWER


class Interrupted(ExplainedError):
    """The command was interrupted by Ctrl-C or another signal. An empty message is not printed."""

    kind = ErrorKind.INTERRUPTED


class Unhealthy(ExplainedError):
    """The result was printed, and it reports a problem."""

    kind = ErrorKind.UNHEALTHY


@contextlib.contextmanager
def option_value(option: str, remedy: str | None = None) -> Iterator[None]:
    """Converts a `ValueError` in the block, which parses this option's value, to `WrongUsage`."""
    try:
        yield
    except ValueError as error:
        raise WrongUsage(f"Invalid {option}.", why=str(error), remedy=remedy) from error
