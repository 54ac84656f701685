"""The two sizes of a test run: the default one, and that of `python -m tests.full` (TESTS_FULL=1)."""

import os
from typing import Final

FULL: Final = bool(os.environ.get("TESTS_FULL"))


def size[T](default: T, *, full: T) -> T:
    return full if FULL else default
