"""The exit code of each kind of error. This module imports no other, because `quorate --version` loads it."""

from typing import Final

REFUSED: Final = 1
USAGE: Final = 2
TIMED_OUT: Final = 3
UNHEALTHY: Final = 10
INTERRUPTED: Final = 130
"""128 plus the signal's number, as in shells."""

EXIT_CODES: Final = {
    "refused": REFUSED,
    "settings": REFUSED,
    "fault": REFUSED,
    "usage": USAGE,
    "no-answer": TIMED_OUT,
    "unhealthy": UNHEALTHY,
    "interrupted": INTERRUPTED,
}
"""The exit code for each value of `metadata.explained.ErrorKind`."""
