"""The dump format of trees: one JSON object per line, sorted by path (pure).

`{"path", "data_b64", "stat": {...}}`; `data_b64` is null for null data and "" for empty data; the keys of `stat` are
ZooKeeper's field names.
"""

import base64
import binascii
import json
from collections.abc import Iterable, Iterator
from typing import Final

from quorate.metadata.zookeeper.znodes import Stat, Tree, Znode

STAT_KEYS: Final = {
    "czxid": "czxid",
    "mzxid": "mzxid",
    "ctime": "ctime",
    "mtime": "mtime",
    "version": "version",
    "cversion": "cversion",
    "aversion": "aversion",
    "ephemeralOwner": "ephemeral_owner",
    "dataLength": "data_length",
    "numChildren": "num_children",
    "pzxid": "pzxid",
}


class DumpUnreadable(Exception):
    """An invalid line."""

    def __init__(self, line: int, why: str) -> None:
        super().__init__(f"line {line}: {why}")
        self.line: Final = line


def dump_lines(tree: Tree) -> Iterator[str]:
    """Lines without line breaks."""
    for path in sorted(tree):
        node = tree[path]
        data = None if node.data is None else base64.b64encode(node.data).decode()
        stat = {key: getattr(node.stat, name) for key, name in STAT_KEYS.items()}
        yield json.dumps(
            {"path": path, "data_b64": data, "stat": stat}, separators=(",", ":"), ensure_ascii=False
        )


def load_lines(lines: Iterable[str]) -> dict[str, Znode]:
    """
    Raises:
        DumpUnreadable: at the first invalid line or duplicate path.
    """
    tree: dict[str, Znode] = {}
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        node = _znode(number, line)
        if node.path in tree:
            raise DumpUnreadable(number, f"duplicate path {node.path}")
        tree[node.path] = node
    return tree


def _znode(number: int, line: str) -> Znode:
    try:
        row = json.loads(line)
        path, data, stat = row["path"], row["data_b64"], row["stat"]
        numbers = {name: stat[key] for key, name in STAT_KEYS.items()}
        if not isinstance(path, str) or not path.startswith("/"):
            raise DumpUnreadable(number, f"the path {path!r} does not begin with /")
        if any(type(value) is not int for value in numbers.values()):
            raise DumpUnreadable(number, f"{path}: all values of stat must be integers")
        return Znode(path, None if data is None else base64.b64decode(data, validate=True), Stat(**numbers))
    except (ValueError, KeyError, TypeError, RecursionError, binascii.Error) as e:
        raise DumpUnreadable(number, f"not a znode of a dump ({type(e).__name__}: {e})") from None
