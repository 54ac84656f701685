"""Has a release write the directories of three members and of a standalone server, and a backup."""

import contextlib
import json
import pathlib
import random
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Mapping
from typing import Any, Final

import trio
from kazoo.security import make_acl, make_digest_acl

from quorate.network.ports import HeldPorts
from quorate.zookeeper.znodes import MAX_TTL_MS
from tests.compatibility.releases import check_out, command_of, member_command
from tests.ensemble.storage.artefacts import LOGIN, client, served_by
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_client import Port
from tests.rigs.zookeeper_requests import (
    EPHEMERAL,
    create,
    create_container,
    create_with_ttl,
    delete,
    set_data,
)
from tests.rigs.zookeeper_servers import Server, ensemble

SEQUENTIAL: Final = 2
SESSION_TIMEOUT_MS: Final = 600_000
KEYS: Final = {"maxSessionTimeout": SESSION_TIMEOUT_MS, "quorate.snapshot.after.bytes": 32 * 1024}
PARTS: Final = ("/in-snapshot", "/in-log")
"""Each has one znode of every kind."""


async def _write_part(port: int, top: str) -> list[Any]:
    """Returns the session that owns its ephemeral znode."""
    acl = [make_digest_acl(*LOGIN[1].split(":"), all=True), make_acl("ip", "10.0.0.0/8", read=True)]
    async with contextlib.AsyncExitStack() as stack:
        one = await Port(port, stack).connected(timeout_ms=SESSION_TIMEOUT_MS)
        await one.do(create(top), set_data(top, "größer".encode()), create(f"{top}/secret", 0, acl))
        await one.do(create(f"{top}/queue"), *[create(f"{top}/queue/item-", SEQUENTIAL)] * 3)
        await one.do(delete(f"{top}/queue/item-0000000002"), create(f"{top}/lock", EPHEMERAL))
        await one.do(create_container(f"{top}/container"), create(f"{top}/container/child"))
        await one.do(create_with_ttl(f"{top}/ttl", MAX_TTL_MS))
        return [one.session, one.password.hex()]


def _write(servers: list[Server], into: pathlib.Path) -> None:
    """The servers are killed at the end."""
    directories, port = [one.log.with_name("data") for one in servers], servers[0].port
    sessions = {PARTS[0]: trio.run(_write_part, port, PARTS[0])}
    with client(port) as zk:
        zk.create("/filler", bytes(40 * 1024))
        for one in directories:
            wait_until(
                lambda one=one: any(b"/filler" in _snapshot(path) for path in one.iterdir()), "no snapshot"
            )
        zk.delete("/filler")
    sessions[PARTS[1]] = trio.run(_write_part, port, PARTS[1])
    for server in servers:
        with client(server.port) as zk:
            tree = served_by(zk)
    for server in servers:
        server.kill()
    for member_id, directory in enumerate(directories, 1):
        assert not any(PARTS[1].encode() in _snapshot(path) for path in directory.iterdir())
        shutil.copytree(directory, into / str(member_id))
    (into / "served.json").write_text(json.dumps({"tree": tree, "sessions": sessions}))


def _snapshot(path: pathlib.Path) -> bytes:
    return path.read_bytes() if path.suffix == ".checkpoint" else b""


def main(release: str, archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder, HeldPorts() as ports:
        home = pathlib.Path(folder)
        source = check_out(release, home / "source")

        def command(config: pathlib.Path, _properties: Mapping[str, object]) -> list[str]:
            return member_command(source, config)

        with ensemble(home, command, lambda _: KEYS) as members:
            _write(members, home / "three")
        save = ("snapshot", "save", "tree.backup", "--directory", "1")
        subprocess.run(command_of(source, *save), cwd=home / "three", check=True)
        own = {"dataDir": home / "alone" / "data", "clientPort": ports.reserve(random.Random())}
        alone = Server(home / "alone", {**own, **KEYS}, command)
        try:
            alone.start()
            alone.wait_until_serving()
            _write([alone], home / "standalone")
        finally:
            alone.kill()
        with tarfile.open(archive, "w:xz") as opened:
            for name in ("three", "standalone"):
                opened.add(home / name, name, filter=_without_owner)


def _without_owner(one: tarfile.TarInfo) -> tarfile.TarInfo:
    one.uid, one.gid, one.uname, one.gname = 0, 0, "", ""
    return one


if __name__ == "__main__":
    main(sys.argv[1], pathlib.Path(sys.argv[2]))
