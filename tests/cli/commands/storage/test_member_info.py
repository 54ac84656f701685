"""`storage info zoo.cfg` tells whether a member would start, with the start's own error, and changes no file."""

import json

import pytest
import trio

from quorate.ensemble.main import running_server
from tests.rigs.commands import quorate

pytestmark = pytest.mark.e2e


@pytest.fixture
def zoo_cfg(tmp_path, capsys):
    async def run_once():
        async with running_server(tmp_path / "data"):
            pass

    trio.run(run_once)
    capsys.readouterr()
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}/data\nclientPort=0\n")
    return tmp_path / "zoo.cfg"


def files(directory):
    return {path: path.is_file() and path.read_bytes() for path in directory.rglob("[!.]*")}  # not .lock


@pytest.mark.parametrize(
    ("file", "text", "message"),
    [
        ("zoo.cfg", "quorum.auth.enableSASL=true", "There is no such key"),
        ("java.env", "KAFKA_OPTS=-Dzookeeper.requireClientAuthScheme=sasl", "is not in effect"),
        ("data/myid", "2", "belongs to member 1"),
        ("data/recovering", "", "has not finished"),
    ],
)
def test_info_reports_the_error_of_the_start(run, zoo_cfg, tmp_path, file, text, message):
    passed = run("storage", "info", str(zoo_cfg), "--check", "-o", "json")
    assert (passed.code, json.loads(passed.out)["start"]) == (0, {"refused": False, "error": None})
    with (tmp_path / file).open("a") as opened:
        opened.write(text)
    before = files(tmp_path)

    reported = run("storage", "info", str(zoo_cfg), "-o", "json")
    started = quorate("zookeeper", "start", str(zoo_cfg), "-o", "json")

    assert (reported.code, started.code) == (0, 1)
    assert json.loads(reported.out)["start"]["error"] == json.loads(started.out)["error"]
    checked = run("storage", "info", str(zoo_cfg), "--check")
    assert checked.code == 10
    assert message in checked.out
    assert files(tmp_path) == before


def test_a_member_that_has_never_run_passes_and_gets_no_directory(run, tmp_path):
    (tmp_path / "member.cfg").write_text(f"dataDir={tmp_path}/data\nclientPort=0\nserver.1=a:2888:3888\n")

    ran = run("storage", "info", str(tmp_path / "member.cfg"), "--check")

    assert (ran.code, ran.out.split()) == (0, ["Start", "passes", "its", "checks"])
    assert "quorum port stays closed" in ran.err
    assert not (tmp_path / "data").exists()
