"""Quorate: a Kafka-KRaft-style metadata controller quorum, with locks, elections and a feed of metadata for Python.

`__all__` lists the public names. Each is imported at its first use, because every command and node imports this file.

PYTEST_DONT_REWRITE: otherwise pytest, which loads our plugin, warns if this package was imported before it started.
"""

import importlib

__version__ = "0.11.0"

__all__ = [
    # locks and elections
    "Coordinator",
    "Election",
    "Leader",
    "Leaders",
    "Lock",
    "Tenure",
    # the feed of metadata
    "Acl",
    "Broker",
    "Changes",
    "Feed",
    "Partition",
    "Topic",
    "Update",
    "View",
    # errors
    "Closed",
    "Error",
    "InvalidArgument",
    "LockLost",
    "LockTimeout",
    "Rejected",
    "Unreachable",
]

_MODULES = {
    "coordination.coordinator": ("Coordinator",),
    "coordination.leaders": ("Leader", "Leaders"),
    "coordination.locks": ("Election", "Lock"),
    "coordination.tenure": ("Tenure",),
    "errors": ("Closed", "Error", "InvalidArgument", "LockLost", "LockTimeout", "Rejected", "Unreachable"),
    "feed.feed": ("Feed",),
    "feed.values": ("Acl", "Broker", "Changes", "Partition", "Topic", "Update", "View"),
}
"""Where in `quorate.library` the public names are defined."""

TYPE_CHECKING = False  # importing `typing` for it would delay every command
if TYPE_CHECKING:
    from quorate.library.coordination.coordinator import Coordinator
    from quorate.library.coordination.leaders import Leader, Leaders
    from quorate.library.coordination.locks import Election, Lock
    from quorate.library.coordination.tenure import Tenure
    from quorate.library.errors import (
        Closed,
        Error,
        InvalidArgument,
        LockLost,
        LockTimeout,
        Rejected,
        Unreachable,
    )
    from quorate.library.feed.feed import Feed
    from quorate.library.feed.values import Acl, Broker, Changes, Partition, Topic, Update, View
else:

    def __getattr__(name: str) -> object:
        if name == "testing":
            return importlib.import_module("quorate.testing")
        for module, names in _MODULES.items():
            if name in names:
                return getattr(importlib.import_module(f"quorate.library.{module}"), name)
        raise AttributeError(f"module 'quorate' has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted([*__all__, "__version__"])
