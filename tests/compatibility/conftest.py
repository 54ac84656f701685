"""The fixture that runs today's command, and the releases whose end-to-end tests CI leaves out."""

from typing import Any, Final

import pytest

from quorate.cli.entry import main
from tests.compatibility.printed import Run
from tests.compatibility.record_directories import documents

_ONLY_IN_FULL_RUNS: Final = ("0.6.0",)
"""The next release's archives have the same formats, so CI starts nodes only on those. It still reads both offline."""


def pytest_itemcollected(item: pytest.Item) -> None:
    parameters = item.name.partition("[")[2]
    if item.get_closest_marker("e2e") and any(release in parameters for release in _ONLY_IN_FULL_RUNS):
        item.add_marker(pytest.mark.full)


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def run(line: str) -> list[Any]:
        code = main([*line.split(), "-o", "json"])
        printed = capsys.readouterr()
        assert code == 0, (line, printed)
        return documents(printed.out)

    return run
