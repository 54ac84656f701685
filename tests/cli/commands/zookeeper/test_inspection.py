"""`quorate zookeeper`, `log` and Kafka's commands on the files of a member; `dump` and `load` with their losses."""

import json
import pathlib
import shutil
from collections.abc import Iterator
from typing import Any

import attrs
import pytest
import trio
from kazoo.exceptions import NoAuthError
from kazoo.security import READ_ACL_UNSAFE, make_digest_acl

from quorate.disks.metadata_logs.backup_file import backup_content
from quorate.disks.metadata_logs.member_log import salvaged_tree
from quorate.disks.metadata_logs.salvage import salvage
from quorate.ensemble.snapshot import SnapshotEncoder
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.zookeeper.acls import digest_identity
from tests.cli.commands.zookeeper.server_process import json_of, server
from tests.ensemble.cluster import members
from tests.ensemble.storage.artefacts import client
from tests.rigs.commands import quorate

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

ODD = "/a\u2028b"
HASH = digest_identity(b"ann:red").id.partition(":")[2]


@attrs.frozen
class Filled:
    directory: pathlib.Path
    address: str


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def counts(document: dict[str, Any]) -> dict[str, int | None]:
    return {one["kind"]: one["count"] for one in document["losses"]}


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Filled]:
    directory = tmp_path_factory.mktemp("member")
    with server(directory) as ready, client(port_of(ready["address"])) as zk:
        for _ in range(10):
            zk.Queue("/queue").put(b"job")
        for _ in range(5):
            zk.Queue("/queue").get()
        own = make_digest_acl("ann", "red", all=True)
        zk.create(ODD, b"hush", acl=[own, *READ_ACL_UNSAFE])
        zk.create("/private", b"hush", acl=[own])
        zk.create("/lock", ephemeral=True)
        yield Filled(directory, ready["address"])


def test_a_dump_of_a_directory_loads_with_counters_and_acls(filled: Filled, tmp_path: pathlib.Path) -> None:
    file = str(tmp_path / "dump")
    dumped = json_of("127.0.0.1:1", "dump", file, "--directory", str(filled.directory))
    assert dumped["consistent"]
    assert counts(dumped) == {"ephemerals": 1, "zxids": 10}

    with server(tmp_path / "new") as ready, client(port_of(ready["address"])) as zk:
        loaded = json_of(ready["address"], "load", file)
        assert counts(loaded) == {"ephemerals": 1, "zxids": 10}
        assert zk.create("/queue/entry-", sequence=True) == "/queue/entry-0000000010"
        assert zk.get(ODD)[0] == b"hush"
        assert not zk.exists("/lock")
        with pytest.raises(NoAuthError):
            zk.set(ODD, b"")
        zk.add_auth("digest", "ann:red")
        zk.set("/private", b"")

        lossy = json_of(f"{ready['address']}/other", "load", file, "--no-acls", "--counter-steps", "4")
        assert counts(lossy) == {"acls": 2, "ephemerals": 1, "sequence_counters": 1, "zxids": 10}


def test_a_dump_names_what_its_client_may_not_see(filled: Filled, tmp_path: pathlib.Path) -> None:
    file = str(tmp_path / "dump")
    assert "1 znode (/private)" in json_of(filled.address, "dump", file, code=1)["error"]["what"]

    found = counts(json_of(filled.address, "dump", file, "--skip-unreadable"))
    assert found == {
        "unreadable": 1,
        "digest_ids": 1,
        "ephemerals": 1,
        "lifetimes": None,
        "zxids": 9,
    }
    refused = json_of(f"{filled.address}/other", "load", file, code=1)
    assert refused["error"]["why"] == "the server hid the digest ids of 1 znode (/a\\u2028b)"


def test_ls_and_get_read_the_directory_of_a_running_member(filled: Filled) -> None:
    where = ("--directory", str(filled.directory))
    assert json_of("127.0.0.1:1", "ls", "/queue", *where) == json_of(filled.address, "ls", "/queue")
    assert json_of("127.0.0.1:1", "get", "/private", *where)["data"] == "hush"


def test_log_commands_show_operations_without_secrets(filled: Filled, tmp_path: pathlib.Path) -> None:
    directory = str(filled.directory)
    plain = quorate("log", "dump", directory).out
    assert 'CREATE  path="/a\\u2028b" bytes=4 acl=digest:[redacted]:cdrwa,world:anyone:r zxid=' in plain
    exported = quorate("log", "export", directory).out
    assert json.loads(exported.split("\n")[-2])["kind"] == "end"
    assert not [secret for secret in ("hush", "aHVzaA", HASH, "password") if secret in plain + exported]

    shown = quorate("log", "dump", directory, "--show-data", "--type", "create,open_session").out
    assert all(secret in shown for secret in ("data=hush", HASH, "password_b64="))
    assert "DELETE" not in shown
    assert quorate("log", "diff", directory, directory).out.startswith("Equal from offset 0")


@pytest.mark.parametrize("line", ["image ls -d {0}", "image ls -d {1}", "storage downgrade {0}"])
def test_commands_for_kafkas_metadata_name_the_right_one(
    filled: Filled, tmp_path: pathlib.Path, line: str
) -> None:
    segment = shutil.copy(next(filled.directory.glob("*.log")), tmp_path)
    ran = quorate(*line.format(filled.directory, segment).split())

    assert ran.code == 1
    assert "belongs to a ZooKeeper ensemble" in ran.err
    assert "`quorate zookeeper ls`" in ran.err


def test_a_backup_is_read_as_a_tree_and_as_blocks(filled: Filled, tmp_path: pathlib.Path) -> None:
    tree = salvaged_tree(salvage(filled.directory))
    composer = SnapshotComposer(tree.end, wall_ms=0)
    header = composer.header(last_contained_log_timestamp=0, kraft_version=None, voters=None)
    batches = [header, *composer.data(SnapshotEncoder(tree.state).records()), composer.footer()]
    backup = tmp_path / "backup"
    backup.write_bytes(backup_content("id", tree.end, batches, tree.digest(), is_of_ensemble=True))

    assert json_of("127.0.0.1:1", "get", "/private", "--directory", str(backup))["data"] == "hush"
    blocks = quorate("log", "dump", str(backup)).out
    assert "ZNODE  path=/private bytes=4 acl=digest:[redacted]:cdrwa czxid=" in blocks
    assert "SESSION  session=" in blocks
    assert "password" not in blocks
    assert "`quorate zookeeper ls`" in quorate("image", "ls", "--directory", str(backup)).err
    assert "`quorate log dump` read it" in quorate("log", "export", str(backup)).err


@pytest.mark.parametrize("line", ["image ls", "acls list"])
async def test_the_peers_port_is_refused_likewise(tmp_path: pathlib.Path, line: str) -> None:
    async with members(tmp_path) as ensemble:
        await ensemble.start_all(ensemble.lines([1]), 1)
        await ensemble.until_serving(1)
        words = (*line.split(), "--bootstrap", ensemble.address(1), "--timeout", "40")
        ran = await trio.to_thread.run_sync(quorate, *words)

    assert (ran.code, ran.err.splitlines()[0]) == (1, "This port belongs to a ZooKeeper ensemble.")
