"""`quorate zookeeper`: a server as a process, and the commands that ask it."""

import gzip
import json
import pathlib

import pytest
from kazoo.client import KazooClient

from quorate.zookeeper.tree_dump import load_lines
from tests import ROOT
from tests.cli.command import check_golden
from tests.cli.commands.documented_json import EXAMPLES
from tests.cli.commands.zookeeper.server_process import json_of, server
from tests.rigs.commands import Ran, quorate
from tests.rigs.json_examples import members

pytestmark = pytest.mark.e2e

_ARTEFACT = ROOT / "tests" / "artefacts" / "zookeeper"


def check_output(
    name: str, address: str, ran: Ran, *paths: pathlib.Path, shown: str = "127.0.0.1:2181"
) -> None:
    replaced = {address: shown} | {str(path): f"DIR{index or ''}" for index, path in enumerate(paths)}
    check_golden(f"zookeeper-{name}", f"exit code {ran.code}\n{ran.out}{ran.err}", replaced)


WHOLE = ("--no-acls", "--ephemeral", "persistent")
"""Loads all of a dump that has no ACLs."""


def small() -> pathlib.Path:
    (found,) = _ARTEFACT.glob("small.jsonl")
    return found


@pytest.mark.slow
def test_real_tree_survives_load_ls_get_and_dump(tmp_path: pathlib.Path) -> None:
    tree = load_lines(small().read_text().splitlines()).tree
    with server(tmp_path / "zk") as ready:
        assert members({key: ready[key] for key in ready if key != "process"}) == members(
            json.loads(EXAMPLES["zookeeper start"])
        )
        address = ready["address"]
        loaded = json_of(address, "load", str(small()), *WHOLE)
        assert (loaded["file"], loaded["znodes"]) == (str(small()), len(tree) - 1)
        assert members(loaded) == members(json.loads(EXAMPLES["zookeeper load"]))

        listed = json_of(address, "ls", "/brokers/ids")
        assert members(listed) == members(json.loads(EXAMPLES["zookeeper ls"]))
        assert [child["name"] for child in listed["children"]] == ["1", "2", "3"]
        got = json_of(address, "get", "/controller_epoch")
        assert members(got) == members(json.loads(EXAMPLES["zookeeper get"]))
        assert got["data"].encode() == tree["/controller_epoch"].data
        assert got["stat"]["version"] == tree["/controller_epoch"].stat.version
        assert json_of(address, "get", "/brokers")["data_b64"] is None

        out = tmp_path / "out.jsonl.gz"
        dumped = json_of(address, "dump", str(out))
        assert members(dumped) == members(json.loads(EXAMPLES["zookeeper dump"]))
        again = load_lines(gzip.decompress(out.read_bytes()).decode().splitlines()).tree
        assert {path: (node.data, node.stat.version) for path, node in again.items()} == {
            path: (node.data, node.stat.version) for path, node in tree.items()
        }

        ran = quorate("zookeeper", "ls", "/config", "--zookeeper", address)
        assert ran.code == 0
        assert ran.out.splitlines()[0].split() == ["NAME", "BYTES", "VERSION", "CHILDREN", "OWNER", "MZXID"]
        check_output(
            "load-not-empty",
            address,
            quorate("zookeeper", "load", str(small()), *WHOLE, "--zookeeper", address),
        )
        check_output("no-node", address, quorate("zookeeper", "get", "/no", "--zookeeper", address))
        check_output(
            "no-chroot",
            address,
            quorate("zookeeper", "dump", str(out), "--zookeeper", f"{address}/no"),
            tmp_path,
        )
        check_output(
            "json-error", address, quorate("zookeeper", "get", "/no", "-o", "json", "--zookeeper", address)
        )
        assert json_of(f"{address}/a/chroot", "load", str(small()), *WHOLE)["znodes"] == len(tree) - 1
        assert json_of(f"{address}/a", "ls")["children"][0]["name"] == "chroot"


def test_killed_server_keeps_acknowledged_writes(tmp_path: pathlib.Path) -> None:
    with server(tmp_path / "zk") as ready:
        client = KazooClient(hosts=ready["address"])
        client.start()
        made = [client.create_async(f"/{index}", b"x") for index in range(500)]
        acknowledged = [one.get() for one in made[:300]]
        ready["process"].kill()
        client.stop()
        client.close()
    with server(tmp_path / "zk") as ready:
        there = {f"/{child['name']}" for child in json_of(ready["address"], "ls", "/")["children"]}
        assert set(acknowledged) <= there
        assert ready["replayed"] > 300


def test_load_skips_ephemerals_and_can_skip_versions(tmp_path: pathlib.Path) -> None:
    tree = load_lines(small().read_text().splitlines()).tree
    ephemerals = {path for path, node in tree.items() if node.stat.ephemeral_owner}
    assert ephemerals
    with server(tmp_path / "zk") as ready:
        options = ("--no-acls", "--no-versions")
        loaded = json_of(ready["address"], "load", str(small()), *options)
        assert loaded["znodes"] == len(tree) - 1 - len(ephemerals)
        assert json_of(ready["address"], "get", "/controller_epoch")["stat"]["version"] == 0


def test_errors_match_their_golden_texts(tmp_path: pathlib.Path) -> None:
    broken = tmp_path / "broken.jsonl"
    broken.write_text('{"path": "/a"}\n')
    settings = tmp_path / "client.properties"
    settings.write_text(
        "zookeeper.ssl.client.enable=perhaps\n"
        "zookeeper.sesion.timeout.ms=1\nquorate.zookeeper.digest=secret\n"
    )
    nobody = "127.0.0.1:1"
    lines = {
        "unreachable": f"ls --zookeeper {nobody} --timeout 0.3",
        "no-ensemble": "ls",
        "no-port": f"ls --zookeeper {nobody}/a/",
        "bad-settings": f"ls --zookeeper {nobody} --command-config {settings}",
        "bad-listen": f"start -d {tmp_path} --listen nowhere",
    }
    for name, line in lines.items():
        check_output(name, nobody, quorate("zookeeper", *line.split()), tmp_path)
    with server(tmp_path / "zk") as ready:
        check_output(
            "bad-dump",
            ready["address"],
            quorate("zookeeper", "load", str(broken), "--zookeeper", ready["address"]),
        )
        ran = quorate("zookeeper", "start", "-d", str(tmp_path / "zk"), "--listen", "127.0.0.1:0")
        check_output("locked", str(ready["process"].pid), ran, tmp_path, shown="PID")
