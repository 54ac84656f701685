"""The fixture that runs today's command."""

from typing import Any

import pytest

from quorate.admin.entry import main
from tests.compatibility.printed import Run
from tests.compatibility.record_directories import documents


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def run(line: str) -> list[Any]:
        code = main([*line.split(), "-o", "json"])
        printed = capsys.readouterr()
        assert code == 0, (line, printed)
        return documents(printed.out)

    return run
