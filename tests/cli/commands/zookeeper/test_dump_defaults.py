"""By default, `zookeeper dump` and `load` refuse rather than open a protected znode or keep a wrong tree."""

import pytest
from kazoo.exceptions import NoAuthError

from quorate.zookeeper.acls import OPEN, Acl, Permission, digest_identity
from quorate.zookeeper.client.session import KazooZooKeeper, kazoo_acl
from quorate.zookeeper.tree_dump import Dump, dump_lines, load_lines
from quorate.zookeeper.znodes import ErrorCode, Stat, Znode, ZooKeeperError
from tests.cli.commands.zookeeper.server_process import server
from tests.ensemble.storage.artefacts import client
from tests.rigs.commands import call_main

pytestmark = pytest.mark.e2e

ANN = (Acl(Permission.READ, "digest", digest_identity(b"ann:red").id),)
ACLS = {"/": ANN, "/a": ANN, "/a/secret": ANN}


def tree(*, cversion=0):
    stat = Stat(1, 1, 1, 1, 2, cversion, 0, 0, 4, 0, 1)
    return {path: Znode(path, b"hush", stat) for path in ("/", "/a", "/a/open", "/a/secret")}


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    with server(tmp_path_factory.mktemp("member")) as ready:
        yield ready["address"]


@pytest.fixture
def zk(address):
    with client(int(address.rpartition(":")[2])) as anonymous:
        yield anonymous


@pytest.fixture
def load(address, tmp_path):
    def run(dump, chroot, *options):
        (tmp_path / "dump").write_text("\n".join(dump_lines(dump)))
        return call_main("zookeeper", "load", tmp_path / "dump", *options, "--zookeeper", address + chroot)

    return run


def test_load_restores_acls_that_lock_its_own_client_out(load, zk):
    load(Dump(tree(), ACLS), "/a/copy").checked()

    with pytest.raises(NoAuthError):
        zk.get("/a/copy/a/secret")
    assert zk.get_acls("/a")[0] == zk.get_acls("/a/copy/a/open")[0] == kazoo_acl(OPEN)
    zk.add_auth("digest", "ann:red")
    for path in ("/a/copy", "/a/copy/a", "/a/copy/a/secret"):
        data, stat = zk.get(path)
        assert (data, [acl.perms for acl in zk.get_acls(path)[0]]) == (b"hush", [Permission.READ])
    assert stat.version == 2


@pytest.mark.parametrize("protected", ["/", "/a/secret"])
def test_an_interrupted_load_leaves_no_protected_znode_open(load, zk, monkeypatch, protected):
    set_acls = KazooZooKeeper.set_acls

    async def failing_at_the_end(zookeeper, acls):
        if ANN in acls.values():
            raise ZooKeeperError(ErrorCode.CONNECTION_LOSS)
        await set_acls(zookeeper, acls)

    monkeypatch.setattr(KazooZooKeeper, "set_acls", failing_at_the_end)
    chroot = f"/interrupted-{len(protected)}"
    assert load(Dump(tree(), {protected: ANN}), chroot).code

    with pytest.raises(NoAuthError):
        zk.get(chroot + protected)


@pytest.mark.parametrize("error", [KeyboardInterrupt(), ZooKeeperError(ErrorCode.QUOTA_EXCEEDED)])
def test_the_owner_can_delete_what_a_failed_load_has_left(load, zk, monkeypatch, error):
    async def failing(target, *_, **__):
        await target.create("/a")
        raise error

    monkeypatch.setattr("quorate.cli.commands.zookeeper.tree.load_tree", failing)
    owner = (Acl(Permission.ALL, "digest", ANN[0].id),)
    assert load(Dump(tree(), dict.fromkeys(ACLS, owner)), "/failed").code

    with pytest.raises(NoAuthError):
        zk.get("/failed/a")
    zk.add_auth("digest", "ann:red")
    zk.delete("/failed", recursive=True)


@pytest.mark.parametrize(
    ("name", "dump", "options"),
    [
        ("unknown", Dump(tree()), ["--no-acls"]),
        ("masked", Dump(tree(), {"/a": (Acl(Permission.ALL, "digest", "ann:x"),)}), ["--no-acls"]),
        ("scheme", Dump(tree(), {"/a": (Acl(Permission.ALL, "custom", "ann"),)}), ["--no-acls"]),
        ("changed", Dump(tree(), {}, changed=("/a",)), ["--allow-changes"]),
        ("counters", Dump(tree(cversion=3_000_000), {}), ["--counter-steps", "0"]),
    ],
)
def test_load_refuses_before_it_creates_a_znode_and_names_the_option(load, zk, name, dump, options):
    zk.create(f"/{name}")
    refused = load(dump, f"/{name}")
    assert (refused.code, zk.exists(f"/{name}").cversion) == (1, 0)
    assert options[0] in refused.err

    load(dump, f"/{name}", *options).checked()
    assert zk.get(f"/{name}/a/secret")[0] == b"hush"


def test_a_dump_of_a_changing_tree_fails_and_keeps_the_former_file(address, zk, tmp_path, monkeypatch):
    zk.create("/busy/n", makepath=True)
    sync = KazooZooKeeper.sync

    async def sync_after_a_write(zookeeper):
        zk.set("/busy/n", b"")
        await sync(zookeeper)

    monkeypatch.setattr(KazooZooKeeper, "sync", sync_after_a_write)
    file = tmp_path / "dump"
    file.write_text("former")
    words = ("zookeeper", "dump", file, "--zookeeper", f"{address}/busy")

    refused = call_main(*words)
    assert (refused.code, file.read_text()) == (1, "former")
    assert "--directory" in refused.err
    call_main(*words, "--allow-changes").checked()
    assert load_lines(file.read_text().splitlines()).changed == ("/n",)
