"""Runs examples/ as its readers do: in a separate pytest process."""

import pathlib
import re
import subprocess
import sys

import pytest

from tests.e2e.conftest import needs

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

ROOT = pathlib.Path(__file__).parents[2]
PYTEST_WITH_FORK_SERVER = """
import pytest
from tests.rigs.fork_server import forking
with forking():
    raise SystemExit(pytest.main())
"""


def python(*words: str) -> None:
    done = subprocess.run(
        [sys.executable, *words], cwd=ROOT, capture_output=True, text=True, timeout=1200, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_examples_pass(tmp_path: pathlib.Path) -> None:
    needs("java")
    needs("mvn")
    python("-c", PYTEST_WITH_FORK_SERVER, "examples", "-p", "no:cacheprovider", f"--basetemp={tmp_path}")


def test_the_package_does_not_need_pytest() -> None:
    python("-c", "import sys; sys.modules['pytest'] = None; from quorate.testing import cluster")


def test_the_statement_in_the_coordination_manual_is_that_of_the_example() -> None:
    [shown] = re.findall(r"```sql\n(.*)\n", (ROOT / "docs" / "coordination.md").read_text())

    assert shown in (ROOT / "examples" / "fencing.py").read_text()
