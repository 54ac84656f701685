"""Which lines this process writes to its own log, by the name of who says them: what Kafka calls a BROKER_LOGGER.

`quorate.log.level` is where it begins; what is changed at a living controller is forgotten when the process ends. The
log itself is set up in `admin/cli/logs.py`, which asks here.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

ROOT: Final = "root"
"""All that have no level of their own."""
LEVELS: Final[Mapping[str, int]] = MappingProxyType(
    {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "ERROR": 40, "FATAL": 50}
)
"""Kafka's words, and how much each lets pass."""


class LogLevels:
    """The levels of one process; its nodes share them."""

    def __init__(self) -> None:
        self._own = {ROOT: "INFO"}
        self._speakers: set[str] = set()

    def reset(self, level: str) -> None:
        """Everybody has this level."""
        self._own = {ROOT: level}

    def register(self, name: str) -> None:
        """Somebody who writes to the log."""
        self._speakers.add(name)

    def set(self, name: str, level: str | None) -> None:
        """None: that of the root again."""
        if level is None:
            self._own.pop(name, None)
        else:
            self._own[name] = level

    def all(self) -> dict[str, str]:
        """The level of each that is known."""
        return {name: self._own.get(name, self._own[ROOT]) for name in sorted({ROOT, *self._speakers})}

    def is_enabled(self, name: str, weight: int) -> bool:
        """Whether a line is written."""
        return weight >= LEVELS[self._own.get(name) or self._own[ROOT]]


LOG_LEVELS: Final = LogLevels()
"""Of this process, as its log is."""
