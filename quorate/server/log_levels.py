"""The log levels of this process by logger name: Kafka's BROKER_LOGGER resource.

`quorate.log.level` sets the initial level. Changes at a running controller last until the process exits.
`server/logs.py` sets up logging and reads the levels here.
"""

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Final

ROOT: Final = "root"
"""Its level applies to every logger without a level of its own."""
LEVELS: Final[Mapping[str, int]] = MappingProxyType(
    {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "ERROR": 40, "FATAL": 50}
)
"""Kafka's names of the levels, and their severities."""
LOGGERS: Final = (
    *("authorizer", "broker", "controller", "kerberos", "metrics", "migration", "network", "node"),
    *("process", "queries", "quorum", "raft", "tls", "zookeeper"),
)
"""The known loggers. structlog creates a logger at its first line, but an operator may set its level earlier."""


class LogLevels:
    """The log level of each logger in a process. All nodes in the process share them."""

    def __init__(self, loggers: Iterable[str] = ()) -> None:
        self._levels = {ROOT: "INFO"}
        self._loggers = set(loggers)

    def reset(self, level: str) -> None:
        """Sets all loggers to this level."""
        self._levels = {ROOT: level}

    def register(self, name: str) -> None:
        """Makes a logger known, so that it is listed and its level can be changed."""
        self._loggers.add(name)

    def set(self, name: str, level: str | None) -> None:
        """Sets a logger's level; None restores the level of the root."""
        if level is None:
            self._levels.pop(name, None)
        else:
            self._levels[name] = level

    def all(self) -> dict[str, str]:
        """The level of every known logger."""
        return {name: self._levels.get(name, self._levels[ROOT]) for name in sorted({ROOT, *self._loggers})}

    def is_enabled(self, name: str, severity: int) -> bool:
        """Whether this logger writes a line of this severity."""
        return severity >= LEVELS[self._levels.get(name) or self._levels[ROOT]]


LOG_LEVELS: Final = LogLevels(LOGGERS)
"""The log levels of this process. They are global, because the process has one log."""
