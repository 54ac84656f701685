"""Reads the monotonic clock and the wall clock, in milliseconds (shell).

Code that does no I/O gets these readings as arguments.
"""

import time

import trio


def now_ms() -> int:
    """Returns trio's monotonic clock in whole milliseconds."""
    return int(trio.current_time() * 1000)


def wall_ms() -> int:
    """Returns the wall clock in whole milliseconds since 1970, for times that operators and other hosts read."""
    return time.time_ns() // 1_000_000
