"""`quorate dev --in-process`: nodes that share one process."""

import re
import subprocess
import sys

import pytest

from tests.rigs.commands import environment
from tests.rigs.fork_server import NEW_INTERPRETER

OPEN_FILES = 600


@pytest.mark.e2e
@pytest.mark.slow
def test_nodes_in_one_process_share_its_limit_of_open_files(tmp_path):
    limited = [
        "sh",
        "-c",
        f'ulimit -n {OPEN_FILES} && exec "$@"',
        "sh",
        sys.executable,
        "-P",
        "-m",
        "quorate",
    ]
    words = ["dev", "--in-process", "--controllers=1", "--brokers=2", f"--dir={tmp_path}", "--output=json"]
    with subprocess.Popen(
        [*limited, *words], stdout=subprocess.PIPE, env=environment() | NEW_INTERPRETER
    ) as dev:
        try:
            assert dev.stdout.readline()
        finally:
            dev.terminate()

    allowed = [
        int(number) for number in re.findall(r" connections=(\d+)", (tmp_path / "nodes.log").read_text())
    ]
    assert len(allowed) == 3
    assert OPEN_FILES / 3 < sum(allowed) < OPEN_FILES * 2 / 3  # a third is reserved for files and peers
