"""The examples/ of earlier releases run unchanged on today's code. It needs the git history."""

import subprocess
import sys

import pytest

from tests.compatibility.releases import COMMITS, extract, since
from tests.e2e.conftest import needs

pytestmark = pytest.mark.e2e


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.6.0"))
def test_the_released_counter_survives_its_failover(release, tmp_path):
    extract(COMMITS[release], tmp_path, "examples")
    command = [sys.executable, "examples/replicated_counter.py"]

    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=100, check=False)

    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.count("ends at 20.") == 2


@pytest.mark.full
@pytest.mark.parametrize("release", since("0.4.0"))
def test_released_examples_pass(release, tmp_path):
    for program in ("git", "java", "mvn"):
        needs(program)
    extract(COMMITS[release], tmp_path, "examples")
    command = [sys.executable, "-m", "pytest", "examples", f"--basetemp={tmp_path / 'runs'}"]

    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=1200, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "skipped" not in done.stdout
