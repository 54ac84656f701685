"""The directories in tests/artefacts/ensemble, and what a client sees of a server."""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import attrs
from kazoo.client import KazooClient

import tests
from quorate.zookeeper.state import ServerState
from tests.rigs import archives

DIRECTORY: Final = tests.ROOT / "tests" / "artefacts" / "ensemble"
RELEASES: Final = ("0491d6f", "2c718cc")
APACHE: Final = ("3.4.14", "3.5.10", "3.8.4-gz", "3.8.4-snappy", "3.9.3-ensemble")
LOGIN: Final = ("digest", "alice:secret")
"""It may read every znode."""

Picture = dict[str, list[Any]]
"""By path: data in hex, stat, ACL."""


def unpack(name: str, target: Path) -> dict[str, Any]:
    """The directory is `target`/data. Returns served.json, with `tree` and `session`."""
    archives.unpack(DIRECTORY / f"{name}.tar.xz", target)
    return json.loads((target / "served.json").read_text())


def logs_in(target: Path) -> Path:
    """The version-2/ of an unpacked archive that has Apache's logs."""
    return next(target.glob("*/version-2/log.*")).parent


@contextlib.contextmanager
def client(port: int, **options: Any) -> Iterator[KazooClient]:
    zk = KazooClient(f"127.0.0.1:{port}", timeout=40, auth_data=[LOGIN], **options)
    zk.start(60)
    try:
        yield zk
    finally:
        zk.stop()
        zk.close()


def served_by(zk: KazooClient) -> Picture:
    found: Picture = {}
    level = ["/"]
    while level:
        asked = [
            (one, zk.get_async(one), zk.get_acls_async(one), zk.get_children_async(one)) for one in level
        ]
        level = []
        for path, data, acl, children in asked:
            (value, stat), entries = data.get(), acl.get()[0]
            found[path] = [_hex(value), [*stat], [[one.perms, *one.id] for one in entries]]
            level += [f"{path.rstrip('/')}/{name}" for name in children.get()]
    return found


def picture(state: ServerState[Any]) -> Picture:
    return {
        path: [
            _hex(node.data),
            [*attrs.astuple(node.stat())],
            [[*attrs.astuple(one)] for one in node.stored_acl],
        ]
        for path, node in state.tree.nodes.items()
    }


def of_clients(tree: Picture) -> Picture:
    """Without the znodes that servers write themselves: the members, and the usage of quotas."""
    own = ("/zookeeper", "/zookeeper/config")
    return {
        path: one for path, one in tree.items() if path not in own and not path.endswith("/zookeeper_stats")
    }


def _hex(data: bytes | None) -> str | None:
    return None if data is None else data.hex()
