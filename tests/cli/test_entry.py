"""The entry point: the version, and Ctrl-C pressed once or twice."""

import pytest

from quorate.cli import app, entry
from quorate.cli.terminal import explain
from quorate.cli.terminal.exit_codes import INTERRUPTED


def interrupt(*_: object) -> int:
    raise KeyboardInterrupt


@pytest.mark.parametrize("word", ["--version", "version"])
def test_the_version_is_printed_by_option_and_by_command(
    word: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert entry.main([word]) == 0
    assert capsys.readouterr().out.startswith("quorate ")


def test_ctrl_c_exits_with_130_and_prints_nothing(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(app, "run", interrupt)

    assert entry.main(["topics", "list"]) == INTERRUPTED
    assert capsys.readouterr() == ("", "")


def test_a_second_ctrl_c_prints_no_stack_trace(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """It arrives while the first error is being translated."""

    def fail(*_: object) -> int:
        raise BaseExceptionGroup("both", [KeyboardInterrupt()])

    monkeypatch.setattr(app, "run", fail)
    monkeypatch.setattr(explain, "translate", interrupt)

    assert entry.main(["topics", "list"]) == INTERRUPTED
    assert capsys.readouterr() == ("", "")
