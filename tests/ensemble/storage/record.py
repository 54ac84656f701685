"""Writes an archive of tests/artefacts/ensemble with a real server, which is killed after a client has read its tree.

python -m tests.ensemble.storage.record 3.8.4-gz                    needs Java and Maven
python -m tests.ensemble.storage.record 2c718cc PATH/bin/quorate    an installation of that release
"""

import contextlib
import json
import random
import sys
import tarfile
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import READ_ACL_UNSAFE, make_acl, make_digest_acl

from quorate.network.ports import HeldPorts
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.jute import Writer
from tests.ensemble.storage.artefacts import DIRECTORY, client, served_by
from tests.rigs.zookeeper_servers import Server, apache_release

_ALICE = make_digest_acl("alice", "secret", all=True)
_ACLS = ([_ALICE], [_ALICE, *READ_ACL_UNSAFE], [_ALICE, make_acl("ip", "10.0.0.1", read=True)])
_DAY_MS = 86_400_000


class _WithLifetime(NamedTuple):
    """kazoo has neither containers nor TTL nodes."""

    path: str
    ttl_ms: int = 0

    @property
    def type(self) -> int:
        return 21 if self.ttl_ms else 19

    def serialize(self) -> bytearray:
        writer = Writer().text(self.path).buffer(b"for now").acl(OPEN)
        return bytearray((writer.i32(5).i64(self.ttl_ms) if self.ttl_ms else writer.i32(4)).done())

    def deserialize(self, _data: bytes, _offset: int) -> None:
        return None


def _send(zk: KazooClient, request: _WithLifetime) -> None:
    result = zk.handler.async_result()
    zk._call(request, result)
    result.get()


def write_every_kind(zk: KazooClient, port: int, root: str, *, with_lifetimes: bool) -> None:
    zk.create(root, b"")
    zk.create(f"{root}/null", None)
    zk.create(f"{root}/größe", bytes(range(256)), include_data=with_lifetimes)
    zk.create(f"{root}/held", b"mine", ephemeral=True)
    for number, acl in enumerate(_ACLS):
        zk.create(f"{root}/acl{number}", b"secret", acl=acl)
    zk.set_acls(f"{root}/null", _ACLS[1])
    zk.set(root, b"changed")
    zk.delete([zk.create(f"{root}/queue/n-", sequence=True, makepath=True) for _ in range(3)][1])
    with zk.transaction() as multi:
        multi.check(root, 1)
        multi.create(f"{root}/twice", b"first")
        multi.delete(f"{root}/twice")
        multi.create(f"{root}/twice", b"second")
        multi.set_data(f"{root}/twice", b"third")
    with zk.transaction() as refused:
        refused.create(f"{root}/never")
        refused.check(root, 99)
    with contextlib.suppress(KazooException):
        zk.delete(root)
    with client(port) as other:
        other.create(f"{root}/queue/left", ephemeral=True)
    if with_lifetimes:
        _send(zk, _WithLifetime(f"{root}/ttl", 10_000 * _DAY_MS))
        for name in ("container", "emptied"):
            _send(zk, _WithLifetime(f"{root}/{name}"))
            zk.create(f"{root}/{name}/child")
        zk.delete(f"{root}/emptied/child")
        while zk.exists(f"{root}/emptied"):
            time.sleep(0.1)


def write_without_pause(zk: KazooClient, count: int) -> None:
    """Apache's server takes snapshots meanwhile. Many of these writes are refused."""
    rng, results = random.Random(1), []
    zk.create("/busy")
    for number in range(count):
        path = "/busy/" + "/".join(rng.choices("abcde", k=rng.choice((1, 2, 2, 3, 3))))
        match rng.randrange(8):
            case 0 | 1 | 2:
                results.append(zk.create_async(path, b"%d" % number))
            case 3:
                results.append(zk.delete_async(path))
            case 4 | 5:
                results.append(zk.set_async(path, b"%d" % number))
            case 6:
                results.append(zk.set_acls_async(path, rng.choice(_ACLS)))
            case _:
                multi = zk.transaction()
                multi.delete(path)
                multi.create(path, b"again")
                results.append(multi.commit_async())
    for result in results:
        result.wait()


def _apache(name: str, root: Path, ports: Sequence[int]) -> Server:
    release, _, kind = name.partition("-")
    settings = {"dataDir": root / "data", "forceSync": "no", "tickTime": 2000, "clientPort": ports[0]}
    properties = {
        "znode.container.checkIntervalMs": 200,
        "zookeeper.snapCount": 500,
        "zookeeper.extendedTypesEnabled": "true",
        "zookeeper.preAllocSize": 64,
    }
    if kind == "ensemble":
        (root / "data" / "myid").write_text("1\n")
        settings |= {"initLimit": 5, "syncLimit": 5, "standaloneEnabled": "false", "reconfigEnabled": "true"}
        settings["server.1"] = f"127.0.0.1:{ports[1]}:{ports[2]};127.0.0.1:{ports[0]}"
        properties["zookeeper.skipACL"] = "yes"
    if kind in ("gz", "snappy"):
        properties["zookeeper.snapshot.compression.method"] = kind
        settings["dataLogDir"] = root / "logs"
    if kind == "snappy":
        properties["zookeeper.closeSessionTxn.enabled"] = "false"
    return Server(root, settings, apache_release(release), properties)


def _finish(root: Path, zk: KazooClient) -> None:
    session, password = zk.client_id
    served = {"session": [session, password.hex()], "tree": served_by(zk)}
    (root / "served.json").write_text(json.dumps(served, sort_keys=True))


def record(name: str, root: Path, ports: Sequence[int], quorate: str | None) -> None:
    port, data = ports[0], root / "data"
    data.mkdir()
    with_lifetimes = quorate is None and not name.startswith("3.4")
    if quorate is None:
        server = _apache(name, root, ports)
    else:
        command = [quorate, "zookeeper", "start", "--directory", str(data), "--listen", f"127.0.0.1:{port}"]
        server = Server(root, {"clientPort": port}, lambda _config, _properties: command)
    if name.endswith("ensemble"):
        with server.serving(), client(port) as zk:
            zk.create("/first-epoch")
    with contextlib.ExitStack() as after_the_kill, server.serving():
        zk = after_the_kill.enter_context(client(port))
        write_every_kind(zk, port, "/early", with_lifetimes=with_lifetimes)
        write_without_pause(zk, 200 if quorate else 1500)
        while quorate and not any(data.glob("snapshot.0*")):
            zk.set("/busy", bytes(1_000_000 if len([*data.glob("journal.*")]) == 1 else 1))
        zk.set("/busy", b"done")
        if quorate is None:
            zk.create("/zookeeper/quota/busy/zookeeper_limits", b"count=1000,bytes=-1", makepath=True)
            zk.create("/zookeeper/quota/busy/zookeeper_stats", b"count=0,bytes=0")
        if name.endswith("ensemble"):
            zk.reconfig(f"server.2=127.0.0.1:{ports[3]}:{ports[4]}:observer;127.0.0.1:{ports[5]}", None, None)
        write_every_kind(zk, port, "/late", with_lifetimes=with_lifetimes)
        _finish(root, zk)


def _anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def main(name: str, quorate: str | None = None) -> None:
    with tempfile.TemporaryDirectory() as temporary, HeldPorts() as held:
        root = Path(temporary)
        record(name, root, [held.reserve(random.Random()) for _ in range(6)], quorate)
        with tarfile.open(DIRECTORY / f"{name}.tar.xz", "w:xz") as archive:
            for path in (root / "data", root / "logs", root / "served.json"):
                if path.exists():
                    archive.add(path, path.name, filter=_anonymous)


if __name__ == "__main__":
    main(*sys.argv[1:])
