"""The disks of a faulty host hang and fail when they are told to, and only they."""

import pathlib
import select
import subprocess
import sys

import pytest

from tests.e2e.broker_faults.faulty_host import FaultyHost, build_library
from tests.e2e.conftest import needs

WRITER = """
import pathlib, sys
for line in sys.stdin:
    try:
        print(pathlib.Path(line.strip()).write_text("ok"), flush=True)
    except OSError as error:
        print(error.strerror, flush=True)
"""


@pytest.mark.slow
def test_writes_below_the_prefix_fail_or_wait_until_the_repair(tmp_path: pathlib.Path) -> None:
    needs("gcc")
    host = FaultyHost(build_library(tmp_path), tmp_path, mark=0)
    command = [*host.launcher, sys.executable, "-c", WRITER]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:

        def write(name: str) -> None:
            print(tmp_path / name, file=writer.stdin, flush=True)

        with host.failing(tmp_path / "data"):
            write("data-1")
            assert writer.stdout.readline() == "Input/output error\n"
        with host.hanging(tmp_path / "data"):
            write("metadata")
            assert writer.stdout.readline() == "2\n"
            write("data-1")
            assert not select.select([writer.stdout], [], [], 0.2)[0]
        assert writer.stdout.readline() == "2\n"
