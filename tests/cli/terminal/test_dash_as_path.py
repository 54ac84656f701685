"""No command takes `-` for the name of a file, because its caller means stdin or stdout."""

import pytest

from quorate.cli.entry import main
from tests.disks.directories import Disk


def test_save_refuses_a_dash_and_accepts_a_file_of_that_name(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Disk(tmp_path / "node")

    assert main(["snapshot", "save", "-", "--directory", "node"]) == 2
    assert "does not stand for stdin or stdout" in capsys.readouterr().err
    assert main(["snapshot", "save", str(tmp_path / "-"), "--directory", "node"]) == 0


@pytest.mark.parametrize(
    "line",
    [
        "zookeeper dump - --directory node",
        "migrate offline inspect server.properties --out -",
        "lab export -",
        "migrate demo --page -",
    ],
)
def test_other_commands_that_write_a_file_refuse_a_dash(line, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    assert main(line.split()) == 2
    assert "does not stand for stdin or stdout" in capsys.readouterr().err
