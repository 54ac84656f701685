"""Validates, splits and joins znode paths (pure).

The rules are those of ZooKeeper's PathUtils.validatePath. Java checks UTF-16 units, where a character beyond U+FFFF is
two forbidden surrogates, so it is forbidden here too.
"""

import re
from typing import Final

ROOT: Final = "/"
RESERVED: Final = "/zookeeper"
"""ZooKeeper's own znodes; not application data."""
CONFIG: Final = "/zookeeper/config"
QUOTA: Final = "/zookeeper/quota"
UNDELETABLE: Final = frozenset({ROOT, RESERVED, CONFIG, QUOTA})
MAX_PATH_BYTES: Final = 256 * 1024
"""The limit for a new znode's path. Kafka's longest, a percent-encoded user and client id, has 192 KiB."""
MAX_PATH_NAMES: Final = 1024
MAX_PATH_BYTES_TIMES_NAMES: Final = 64 * 1024 * 1024
"""The limit on a path's size times its depth, because recursive watches look up each ancestor of a znode."""

FORBIDDEN: Final = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\uffff\U00010000-\U0010ffff]")


def why_invalid(path: str) -> str | None:
    """Returns why a path is invalid, or None if it is valid."""
    if not path.startswith("/"):
        return "a path must start with /"
    if path == ROOT:
        return None
    if path.endswith("/"):
        return "a path must not end with /"
    if "//" in path:
        return "a name is empty"
    if "/." in path and any(name in (".", "..") for name in path.split("/")):
        return "relative paths are not allowed"
    if forbidden := FORBIDDEN.search(path):
        return f"character U+{ord(forbidden.group()):04X} is not allowed"
    return None


def parent_of(path: str) -> str:
    """Returns the parent of a path, which must contain a /. The root's parent is the root."""
    return path.rpartition("/")[0] or ROOT


def name_of(path: str) -> str:
    return path.rpartition("/")[2]


def child_of(parent: str, name: str) -> str:
    return f"/{name}" if parent == ROOT else f"{parent}/{name}"


def is_reserved(path: str) -> bool:
    return path == RESERVED or path.startswith(RESERVED + "/")
