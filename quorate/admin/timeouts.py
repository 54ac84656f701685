"""Chooses an admin client's timeout: the command line's, else the settings file's, else the default."""

from typing import Final

DEFAULT_TIMEOUT_S: Final = 10
DEFAULT_WAIT_S: Final = 3600
"""For how long a command waits for nodes to catch up, unless it is given a timeout."""
POLL_S: Final = 1.0


def timeout_ms(given_s: float | None, configured_ms: int | None) -> int:
    """Returns the timeout that the caller gave, else that of its settings file, else the default."""
    if given_s is not None:
        return int(given_s * 1000)
    return DEFAULT_TIMEOUT_S * 1000 if configured_ms is None else configured_ms
