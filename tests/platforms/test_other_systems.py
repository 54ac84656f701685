"""On a system other than Linux and macOS, every way in ends with one sentence."""

import subprocess
import sys

import pytest

SENTENCE = "Quorate runs on Linux and macOS, not on {}: use a Linux container, a virtual machine or WSL.\n"
COMMAND = "from quorate.cli.entry import main; sys.exit(main())"


def run_on(system, code, *words):
    missing = "sys.modules.update(fcntl=None, resource=None)"
    program = f"import importlib.metadata, sys; sys.platform = {system!r}; {missing}; {code}"
    return subprocess.run(
        [sys.executable, "-P", "-c", program, *words], capture_output=True, text=True, check=False
    )


@pytest.mark.parametrize(
    ("system", "words"),
    [("win32", ["demo"]), ("freebsd14", ["controller", "start", "node.toml"]), ("cygwin", ["--help"])],
)
def test_a_command_is_refused_with_one_sentence(system, words):
    done = run_on(system, COMMAND, *words)

    assert (done.returncode, done.stdout, done.stderr) == (1, "", SENTENCE.format(system))


def test_the_version_is_printed():
    assert run_on("win32", COMMAND, "--version").stdout.startswith("quorate ")


def test_the_plugin_loads_and_importing_a_cluster_is_refused():
    done = run_on(
        "win32", "import quorate.testing.plugin; print('loaded'); from quorate.testing import cluster"
    )

    assert done.stdout == "loaded\n"
    assert done.stderr.endswith(f"ImportError: {SENTENCE.format('win32')}")
