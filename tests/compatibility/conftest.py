"""Fixtures for today's command and the previous release, and the releases on whose data CI starts no nodes."""

import pathlib
from typing import Any, Final

import pytest

from quorate.cli.entry import main
from tests.compatibility.printed import Run
from tests.compatibility.record_directories import documents
from tests.compatibility.releases import COMMITS, PREVIOUS, extract
from tests.e2e.conftest import needs

_ONLY_IN_FULL_RUNS: Final = ("0.6.0", "0.7.0", "0.8.0", "0.9.0")
"""The archives of 0.10.0 have the same formats, so CI starts nodes only on those. It reads all of them offline."""


def pytest_itemcollected(item: pytest.Item) -> None:
    parameters = item.name.partition("[")[2]
    if item.get_closest_marker("e2e") and any(release in parameters for release in _ONLY_IN_FULL_RUNS):
        item.add_marker(pytest.mark.full)


@pytest.fixture(scope="session")
def previous(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    """The previous release's manual, examples, chart and package, from the git history."""
    needs("git")
    directory = tmp_path_factory.mktemp("previous")
    extract(COMMITS[PREVIOUS], directory, "README.md", "docs", "examples", "configs", "quorate")
    return directory


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def run(line: str) -> list[Any]:
        code = main([*line.split(), "-o", "json"])
        printed = capsys.readouterr()
        assert code == 0, (line, printed)
        return documents(printed.out)

    return run
