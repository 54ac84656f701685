"""A forked command behaves as one in a new interpreter."""

import pathlib
import signal
import subprocess
import sys

import pytest

from tests.rigs.commands import environment, quorate
from tests.rigs.fork_server import NEW_INTERPRETER
from tests.rigs.sizes import FULL


@pytest.mark.slow
def test_a_forked_command_has_the_output_and_exit_code_of_a_new_interpreter(tmp_path):
    (tmp_path / "café.toml").write_text("node.id = [")
    args = ("controller", "start", "café.toml")

    forked = quorate(*args, cwd=tmp_path)

    assert forked.code != 0
    assert forked == quorate(*args, cwd=tmp_path, env=NEW_INTERPRETER)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the fork server")
def test_a_forked_command_is_a_child_of_the_caller(tmp_path):
    args = ["dev", "--dir", tmp_path, "--in-process", "--controllers=1", "--brokers=0", "--output=json"]
    command = [sys.executable, "-m", "quorate", *args]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment()) as process:
        try:
            assert process.stdout.readline()
            assert ("fork_server.py" in pathlib.Path(f"/proc/{process.pid}/cmdline").read_text()) != FULL
        finally:
            process.kill()

    assert process.returncode == -signal.SIGKILL
