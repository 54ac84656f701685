"""Commands print the same JSON for a release's stored files as that release did; new members are allowed."""

import json
import pathlib
import random
import shutil
import tarfile
from collections.abc import Iterator
from typing import Any, Final

import pytest

from quorate.local.cluster_files import ClusterSpec, lay_out
from tests.cli.command import dev_cluster
from tests.cli.commands.zookeeper.server_process import server
from tests.compatibility.printed import Run, without_new_members
from tests.compatibility.record_directories import SETTINGS
from tests.compatibility.releases import archive, since
from tests.rigs.archives import unpack
from tests.rigs.ports import PORTS


def _recorded(release: str) -> dict[str, Any]:
    with tarfile.open(archive("release", release)) as opened:
        # A lookup by name would decompress the whole archive, in each worker's collection.
        member = next(member for member in opened if member.name == "command-lines.json")
        return json.load(opened.extractfile(member))


RECORDED: Final = {release: _recorded(release) for release in since("0.1.0")}
pytestmark = pytest.mark.parametrize("release", RECORDED)


def _cluster(release: str) -> ClusterSpec:
    (info,) = RECORDED[release]["offline"]["storage info controller-1"]
    return ClusterSpec(
        controllers=1,
        brokers=1,
        controller_settings=SETTINGS,
        broker_settings=SETTINGS,
        cluster_id=info["cluster_id"],
        metadata_version=21,  # the recorded lines upgrade it
    )


@pytest.fixture
def stored(release: str, tmp_path: pathlib.Path) -> pathlib.Path:
    unpack(archive("release", release), tmp_path / "stored")
    return tmp_path / "stored"


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[pathlib.Path]:
    """A directory in which tests that only read share the unpacked releases."""
    directory = tmp_path_factory.mktemp("releases")
    yield directory
    shutil.rmtree(directory)


def test_the_recorded_log_has_the_records_of_metadata_versions_31_to_33(release: str) -> None:
    records = RECORDED[release]["offline"]["log dump controller-1"]
    data = [record["data"] for record in records]

    assert {31, 32, 33} <= {one["featureLevel"] for one in data if one.get("name") == "metadata.version"}
    assert "10.0.0.0/8" in {one.get("host") for one in data}
    assert "UNREGISTER_CONTROLLER_RECORD" in {record["type"] for record in records}


@pytest.mark.sampled(6)
@pytest.mark.parametrize("line", RECORDED["0.1.0"]["offline"])
def test_offline_commands_print_the_same_for_released_files(
    release: str, line: str, shared: pathlib.Path, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not (shared / release).exists():
        unpack(archive("release", release), shared / release)
    monkeypatch.chdir(shared / release)
    recorded = RECORDED[release]["offline"][line]

    assert without_new_members(run(line), recorded) == recorded


@pytest.mark.sampled(1)
@pytest.mark.e2e
def test_reads_print_the_same_on_released_directories(
    release: str, stored: pathlib.Path, tmp_path: pathlib.Path, run: Run
) -> None:
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), _cluster(release))
    for node in files.nodes:
        shutil.rmtree(node.data)
        (stored / node.name).rename(node.data)

    with dev_cluster(files.directory, _cluster(release)) as ready:
        found = {
            line: run(f"{line} --bootstrap {ready['bootstrap']} --timeout 60")
            for line in RECORDED[release]["reads"]
        }

    assert without_new_members(found, RECORDED[release]["reads"]) == RECORDED[release]["reads"]


@pytest.mark.sampled(1)
@pytest.mark.e2e
def test_zookeeper_get_prints_the_same_on_a_released_journal(
    release: str, stored: pathlib.Path, run: Run
) -> None:
    with server(stored / "zookeeper-mode" / "zookeeper") as ready:
        found = {
            line: run(f"{line} --zookeeper {ready['address']}/kafka")
            for line in RECORDED[release]["zookeeper"]
        }

    assert without_new_members(found, RECORDED[release]["zookeeper"]) == RECORDED[release]["zookeeper"]
