"""`quorate demo` and examples/ without Linux's own calls, and on every other supported Python."""

import os
import pathlib
import shutil
import subprocess
import sys

import pytest

from tests.platforms.environments import AS_MACOS

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

ROOT = pathlib.Path(__file__).parents[2]


def run(*words, environment=None):
    done = subprocess.run(
        words,
        cwd=ROOT,
        env=os.environ | (environment or {}),
        capture_output=True,
        text=True,
        timeout=1200,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def run_demo_and_examples(python, directory, environment=None):
    options = ["-p", "no:cacheprovider", f"--basetemp={directory / 'examples'}"]
    run(python, "-P", "-m", "quorate", "demo", environment=environment)
    run(python, "-P", "-m", "pytest", "examples", *options, environment=environment)


@pytest.mark.full  # CI tests the fallbacks in test_system.py
def test_the_demo_and_the_examples_pass_without_the_calls_of_linux(tmp_path):
    hidden = "sys.platform == 'darwin' and not hasattr(os, 'fdatasync') and not os.path.isdir('/proc/self')"
    run(sys.executable, "-c", f"import os, sys; assert {hidden}", environment=AS_MACOS)

    run_demo_and_examples(sys.executable, tmp_path, AS_MACOS)


@pytest.mark.full
@pytest.mark.parametrize("version", ["3.12", "3.13", "3.14", "3.15"])
def test_the_demo_and_the_examples_pass_on_another_python(version, tmp_path):
    if shutil.which(f"python{version}") is None:
        pytest.skip(f"python{version} is not on the PATH")
    python = tmp_path / "venv/bin/python"
    run(f"python{version}", "-m", "venv", tmp_path / "venv")
    clients = ("pytest-trio", "kafka-python", "aiokafka", "confluent-kafka")
    run(python, "-m", "pip", "install", "--quiet", "--editable", ".", *clients)

    run_demo_and_examples(python, tmp_path)
