"""`--dist loadfile` imports each file in one worker, and runs every test once."""

import os
import pathlib
import subprocess
import sys

import pytest

from tests import ROOT

pytestmark = pytest.mark.slow

_CONFTEST = """
from tests.rigs import split_run
def pytest_configure(config):
    split_run.register(config)
"""
_MODULE = """
import os, pytest
def note(event):
    with open("events", "a") as file:
        file.write(f"{__name__} {event}\\n")
note("imported")
@pytest.mark.parametrize("number", range(20))
def test_case(number):
    note(number)
"""
_MODULES = [f"test_{name}" for name in ("ant", "bee", "cat", "dog", "elk", "fox")]
_EVENTS = sorted(f"{module} {event}" for module in _MODULES for event in ("imported", *range(20)))


@pytest.fixture
def suite(tmp_path: pathlib.Path) -> pathlib.Path:
    (tmp_path / "pytest.ini").touch()
    (tmp_path / "conftest.py").write_text(_CONFTEST)
    for module in _MODULES:
        (tmp_path / f"{module}.py").write_text(_MODULE + ("# hypothesis" if module > "test_d" else ""))
    return tmp_path


def _run(suite: pathlib.Path, *args: str) -> tuple[int, str, list[str]]:
    """Returns the exit code, the output, and what the modules have noted."""
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-pxdist.plugin", "-n2", "--dist=loadfile", *args],
        cwd=suite,
        env=os.environ
        | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONDONTWRITEBYTECODE": "1"},
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    return ran.returncode, ran.stdout, sorted((suite / "events").read_text().splitlines())


def test_each_file_is_imported_once_and_each_test_runs_once(suite):
    code, output, events = _run(suite)

    assert (code, events) == (0, _EVENTS)
    assert "[100%]\n120 passed" in output
    assert len(list(suite.glob("__pycache__/test_*.pyc"))) == len(_MODULES)


def test_a_named_file_runs_once(suite):
    code, _, events = _run(suite, "test_ant.py")

    assert (code, events.count("test_ant 0")) == (0, 1)


def test_the_replacement_of_a_crashed_worker_runs_the_rest_of_its_share(suite):
    (suite / "test_ant.py").write_text(f"{_MODULE}    if number == 3: os._exit(1)\n")

    code, output, events = _run(suite)

    assert (code, "1 failed, 119 passed" in output) == (1, True)
    assert [event for event in events if "imported" not in event] == [
        event for event in _EVENTS if "imported" not in event
    ]


@pytest.mark.parametrize("mistake", ["os._exit(1)", "import missing"])
@pytest.mark.parametrize("module", ["test_bee", "test_fox"], ids=["first share", "second share"])
def test_a_share_that_cannot_be_collected_fails_the_run(suite, module, mistake):
    with (suite / f"{module}.py").open("a") as file:
        file.write(f"\n{mistake}\n")

    assert _run(suite, "--max-worker-restart=1")[0] != 0
