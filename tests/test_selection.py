"""The markers `slow`, `sampled` and `full` decide which tests a command line runs."""

import os
import pathlib
import subprocess
import sys

import pytest

from tests import ROOT

pytestmark = pytest.mark.slow

_SAMPLES = """
import pytest
def test_quick(): ...
def test_page(page): ...
@pytest.mark.slow
def test_slow(): ...
@pytest.mark.slow
@pytest.mark.full
def test_full(): ...
@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", "ab")
@pytest.mark.parametrize("seed", [1, 2, pytest.param(3, marks=pytest.mark.full)])
def test_s(seed, kind): ...
"""


@pytest.mark.parametrize(
    ("words", "full", "expected"),
    [
        ("", "", "quick s[1-a] s[2-b]"),
        ("suite", "", "quick s[1-a] s[2-b]"),
        ("-m slow", "", "page slow s[1-b] s[2-a]"),
        ("suite/part", "", "quick page slow s[1-a] s[1-b] s[2-a] s[2-b]"),
        ("suite/part/test_samples.py::test_slow", "", "slow"),
        ("", "1", "quick page slow full s[1-a] s[1-b] s[2-a] s[2-b] s[3-a] s[3-b]"),
    ],
)
def test_a_command_line_selects_slow_tests_only_on_request(
    tmp_path: pathlib.Path, words: str, full: str, expected: str
) -> None:
    (tmp_path / "suite/part").mkdir(parents=True)
    (tmp_path / "suite/part/test_samples.py").write_text(_SAMPLES)
    (tmp_path / "suite/conftest.py").write_text((ROOT / "tests/conftest.py").read_text())
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = suite\nmarkers =\n slow\n full\n sampled\n")

    listed = subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "-q", *words.split()],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "TESTS_FULL": full},
        capture_output=True,
        text=True,
        check=True,
    )

    names = [line.partition("::test_")[2] for line in listed.stdout.splitlines() if "::test_" in line]
    assert names == expected.split()
