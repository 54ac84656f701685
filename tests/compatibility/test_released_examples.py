"""The previous release's examples/ and the command lines of its manual run on a wheel of this tree."""

import os
import shutil
import subprocess
import sys

import pytest

from tests import PACKAGES, ROOT
from tests.e2e.conftest import needs

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

# pytest puts the repository on sys.path, so the package is imported first.
PYTEST = """
import os, sys, pytest, quorate
assert quorate.__file__.startswith(os.environ["PYTHONPATH"]), quorate.__file__
sys.exit(pytest.main())
"""


def python(*args, cwd, **variables):
    """Returns the output of a run that must succeed."""
    command, environment = [sys.executable, "-P", *args], os.environ | variables
    done = subprocess.run(
        command, cwd=cwd, env=environment, capture_output=True, text=True, timeout=1200, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The folder in which the wheel is installed. It is built from a copy, because a build leaves files behind."""
    source, target = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("installed")
    for name in ("setup.py", "pyproject.toml", "MANIFEST.in", "README.md", "LICENSE", "NOTICE"):
        shutil.copy(ROOT / name, source)
    for name in (*PACKAGES, "docs"):
        shutil.copytree(
            ROOT / name, source / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__")
        )
    python("-m", "pip", "wheel", "--no-deps", ".", cwd=source)
    (wheel,) = source.glob("*.whl")
    python("-m", "pip", "install", "--no-deps", "--no-compile", "--target", target, wheel, cwd=source)
    return str(target)


def test_the_released_counter_survives_its_failover(previous, tmp_path):
    printed = python(previous / "examples/replicated_counter.py", cwd=tmp_path)

    assert printed.count("ends at 20.") == 2


@pytest.mark.full
@pytest.mark.parametrize("tests", ["examples", "manual"])
def test_the_released_examples_and_command_lines_run_on_the_wheel(previous, installed, tmp_path, tests):
    for program in ("java", "mvn"):
        needs(program)
    path = previous / "examples" if tests == "examples" else ROOT / "tests/compatibility/test_manual_lines.py"
    options = ("-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'runs'}")

    printed = python("-c", PYTEST, path, *options, cwd=tmp_path, PYTHONPATH=installed, TESTS_FULL="1")

    print(printed)  # noqa: T201
    assert "skipped" not in printed
