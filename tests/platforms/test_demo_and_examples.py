"""`quorate demo` and examples/ without Linux's own calls."""

import os
import pathlib
import subprocess
import sys

import pytest

from tests.platforms.environments import AS_MACOS

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

ROOT = pathlib.Path(__file__).parents[2]


def run_as_macos(*words):
    done = subprocess.run(
        [sys.executable, "-P", *words],
        cwd=ROOT,
        env=os.environ | AS_MACOS,
        capture_output=True,
        text=True,
        timeout=1200,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.full  # CI tests the fallbacks in test_system.py
def test_the_demo_and_the_examples_pass_without_the_calls_of_linux(tmp_path):
    hidden = "sys.platform == 'darwin' and not hasattr(os, 'fdatasync') and not os.path.isdir('/proc/self')"
    run_as_macos("-c", f"import os, sys; assert {hidden}")

    run_as_macos("-m", "quorate", "demo")
    run_as_macos("-m", "pytest", "examples", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'examples'}")
