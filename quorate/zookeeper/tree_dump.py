"""Writes and parses the files of `quorate zookeeper dump`: one JSON line per znode, sorted by path (pure).

`{"path", "data_b64", "stat": {...}}`; `data_b64` is null for null data and "" for empty data; the keys of `stat` are
ZooKeeper's field names. A znode has `acl` unless it is open to all, and `lifetime` if it is a container or has a TTL.
The first line may have `dump`: whether ACLs and lifetimes are known, and which znodes were changing or unreadable.
"""

import base64
import binascii
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.bounded_json import parse_json
from quorate.metadata.explained import ExplainedError
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.paths import is_reserved
from quorate.zookeeper.tree import ZnodeTree, all_znodes
from quorate.zookeeper.znodes import Stat, Tree, Znode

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
_LINE_BREAK: Final = re.compile("[\x85\u2028\u2029]")
"""JSON allows these in a string, but some readers end a line there."""


@attrs.frozen
class Dump:
    """A copy of a znode tree, with its ACLs and lifetimes if known, and what could not be read consistently."""

    tree: Tree
    acls: Mapping[str, tuple[Acl, ...]] | None = None
    """The ACLs of the znodes that are not open to all. None: unknown, as in the dumps of releases 0.2."""
    lifetimes: Mapping[str, int] | None = None
    """The lifetimes of containers and TTL nodes. None: unknown, because no request tells them from other znodes."""
    changed: tuple[str, ...] = ()
    """The znodes that differed between the last two reads. Without any, the tree is that of one moment."""
    unreadable: tuple[str, ...] = ()
    """The znodes that the client was not allowed to read. They are missing, with all below them."""


def dump_of(tree: ZnodeTree) -> Dump:
    nodes = {path: node for path, node in tree.nodes.items() if not is_reserved(path)}
    return Dump(
        {znode.path: znode for znode in all_znodes(tree)},
        acls={path: node.stored_acl for path, node in nodes.items() if node.stored_acl != OPEN},
        lifetimes={path: node.lifetime for path, node in nodes.items() if node.lifetime},
    )


class DumpUnreadable(ExplainedError):
    """A dump has an invalid line."""

    def __init__(self, line: int, why: str) -> None:
        reason = f"line {line}: {why}"
        super().__init__("The file is not a ZooKeeper dump.", why=reason, brief=reason)
        self.line: Final = line


def dump_lines(dump: Dump) -> Iterator[str]:
    """Formats a dump as JSON lines, without line breaks."""
    acls, lifetimes = dump.acls or {}, dump.lifetimes or {}
    for index, path in enumerate(sorted(dump.tree)):
        node = dump.tree[path]
        data = None if node.data is None else base64.b64encode(node.data).decode()
        stat = {key: getattr(node.stat, name) for key, name in STAT_KEYS.items()}
        row: dict[str, Any] = {"path": path, "data_b64": data, "stat": stat}
        if path in acls:
            row["acl"] = [[int(entry.permissions), entry.scheme, entry.id] for entry in acls[path]]
        if path in lifetimes:
            row["lifetime"] = lifetimes[path]
        if index == 0 and dump != Dump(dump.tree):
            row["dump"] = {
                "acls": dump.acls is not None,
                "lifetimes": dump.lifetimes is not None,
                "changed": dump.changed,
                "unreadable": dump.unreadable,
            }
        line = json.dumps(row, separators=(",", ":"), ensure_ascii=False)
        yield _LINE_BREAK.sub(lambda match: f"\\u{ord(match[0]):04x}", line)


def load_lines(lines: Iterable[str]) -> Dump:
    """Parses a dump. Raises DumpUnreadable at the first invalid line or duplicate path."""
    tree: dict[str, Znode] = {}
    acls: dict[str, tuple[Acl, ...]] = {}
    lifetimes: dict[str, int] = {}
    dump = Dump(tree)
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        try:
            row = parse_json(line.encode())
            node = _znode(number, row)
            if "acl" in row:
                acls[node.path] = tuple(
                    Acl(_typed(permissions, int), _typed(scheme, str), _typed(id, str))
                    for permissions, scheme, id in row["acl"]
                )
            if "lifetime" in row:
                lifetimes[node.path] = _typed(row["lifetime"], int)
            if (header := row.get("dump")) is not None:
                dump = Dump(
                    tree,
                    acls if header["acls"] else None,
                    lifetimes if header["lifetimes"] else None,
                    tuple(_typed(path, str) for path in header["changed"]),
                    tuple(_typed(path, str) for path in header["unreadable"]),
                )
        except (ValueError, KeyError, TypeError, binascii.Error) as e:
            raise DumpUnreadable(number, f"not a znode of a dump ({type(e).__name__}: {e})") from None
        if node.path in tree:
            raise DumpUnreadable(number, f"duplicate path {node.path}")
        tree[node.path] = node
    return dump


def _znode(number: int, row: Any) -> Znode:
    path, data, stat = row["path"], row["data_b64"], row["stat"]
    numbers = {name: stat[key] for key, name in STAT_KEYS.items()}
    if not isinstance(path, str) or not path.startswith("/"):
        raise DumpUnreadable(number, f"the path {path!r} does not begin with /")
    if any(type(value) is not int for value in numbers.values()):
        raise DumpUnreadable(number, f"{path}: all values of stat must be integers")
    return Znode(path, None if data is None else base64.b64decode(data, validate=True), Stat(**numbers))


def _typed(value: Any, kind: type) -> Any:
    if type(value) is not kind:
        raise TypeError(f"{value!r:.100} is not of the type {kind.__name__}")
    return value
