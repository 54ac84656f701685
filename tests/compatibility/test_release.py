"""What commit 0491d6f offered, and what it stored, works with today's code.

`record.py` says how a release is recorded.
"""

import json
import pathlib
import random
import shutil
from typing import Any, Final

import pytest
import trio
import typer

from quorate.admin.app import root
from quorate.admin.cli.node_files import load_either
from quorate.admin.cli.ports import HeldPorts
from quorate.admin.clusters.cluster import running
from quorate.admin.clusters.cluster_files import ClusterSpec, lay_out
from tests import ROOT, unpack
from tests.admin.command import quorate
from tests.admin.commands.test_documented_shapes import EXAMPLES
from tests.admin.commands.zookeeper.test_commands import asked, server
from tests.compatibility.record import members, metrics

PROMISED: Final = json.loads(pathlib.Path(__file__).with_name("0491d6f.json").read_text())
_STORED: Final = ROOT / "tests/artefacts/quorate/release-0491d6f.tar.xz"
_IMAGE_DIGEST: Final = "0184abf13dd88f963072576798f76cf30915158037602379d091463464de631ac4"
"""Of its backup, as it said itself."""
_WITHIN_S: Final = 60.0


@pytest.fixture
def stored(tmp_path: pathlib.Path) -> pathlib.Path:
    """Its example configurations, and directories of a controller, a broker and a ZooKeeper server."""
    unpack(_STORED, tmp_path / "stored")
    return tmp_path / "stored"


def _options(command: Any, words: list[str]) -> set[str]:
    """Hidden ones too."""
    for word in words:
        command = command.load(word, command.get_command(typer.Context(command), word))
    return {name for one in command.params for name in (*one.opts, *one.secondary_opts)} | {"--help", "-h"}


@pytest.mark.parametrize("command", PROMISED["commands"])
def test_a_command_takes_its_options(command: str) -> None:
    assert set(PROMISED["commands"][command]) <= _options(root(), command.split())


@pytest.mark.parametrize("command", PROMISED["documents"])
def test_a_document_has_its_members(command: str) -> None:
    assert set(PROMISED["documents"][command]) <= members(json.loads(EXAMPLES[command]))


def test_metrics_have_their_names_and_labels() -> None:
    assert set(PROMISED["metrics"]) <= set(metrics((ROOT / "docs/metrics.md").read_text()))


def _every_key(text: str) -> str:
    """With the defaults that stand there behind a #."""
    lines = (line[1:] if line.startswith("#") and line[1:2].isalpha() else line for line in text.splitlines())
    return "\n".join(lines)


def test_configuration_files_are_understood(
    stored: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(stored)
    paths = list((stored / "configs").glob("*.toml"))
    for path in paths:
        load_either(path)
        path.write_text(_every_key(path.read_text()))
        load_either(path)

    assert len(paths) == 6
    assert capsys.readouterr().err == ""


def test_a_backup_and_a_metadata_directory_are_read_whole(stored: pathlib.Path) -> None:
    verified = quorate("snapshot", "verify", str(stored / "backup.snapshot"), "-o", "json")
    image = quorate("image", "tree", "-d", str(stored / "controller-1"), "-o", "json")

    assert json.loads(verified.out)["image_digest"] == _IMAGE_DIGEST, verified
    assert json.loads(image.out) == json.loads((stored / "image.json").read_text()), image.err


@pytest.mark.e2e
async def test_its_nodes_go_on(stored: pathlib.Path, tmp_path: pathlib.Path) -> None:
    said = (stored / "controller-1" / "meta.properties").read_text().splitlines()
    cluster_id = next(line.partition("=")[2] for line in said if line.startswith("cluster.id="))
    wanted = ClusterSpec(controllers=1, brokers=1, cluster_id=cluster_id)
    with HeldPorts() as ports:
        files = lay_out(tmp_path / "cluster", ports, random.Random(), wanted)
        for node in files.nodes:
            shutil.rmtree(node.data)
            (stored / node.name).rename(node.data)
        async with running(files) as cluster:
            await cluster.ready(within_s=_WITHIN_S)
            words = ("topics", "describe", "-o", "json", "--bootstrap", files.bootstrap)
            found = await trio.to_thread.run_sync(quorate, *words)

    topics = {one["name"]: len(one["partitions"]) for one in json.loads(found.out)["topics"]}
    assert topics == {"orders": 4, "payments": 1}


@pytest.mark.e2e
def test_its_zookeeper_server_goes_on(stored: pathlib.Path) -> None:
    with server(stored / "zookeeper-mode" / "zookeeper") as ready:
        topics = asked(f"{ready['address']}/kafka", "ls", "/brokers/topics")

    assert {one["name"] for one in topics["children"]} == {"orders", "payments"}
