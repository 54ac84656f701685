"""`python -m tests.mutants` names the changes that the tests miss, and no others."""

import os
import pathlib
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow


def test_only_the_change_at_the_untested_boundary_survives(tmp_path: pathlib.Path) -> None:
    (tmp_path / "subject.py").write_text("def is_less(a, b):\n    return a < b\n")
    tests = tmp_path / "test_subject.py"
    tests.write_text("import subject\ndef test_it():\n    assert subject.is_less(1, 2)\n")

    done = subprocess.run(
        [sys.executable, "-m", "tests.mutants", "subject", str(tests)],
        cwd=pathlib.Path(__file__).parent.parent,
        env=os.environ | {"PYTHONPATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=True,
    )

    assert done.stdout == "line 2: a < b  ->  a <= b\n2 mutants, 1 survive\n"
