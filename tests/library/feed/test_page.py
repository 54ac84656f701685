"""Runs each program of docs/metadata-feed.md as it is printed."""

import contextlib
import pathlib
import re
import subprocess
import sys
import threading

import pytest

from quorate.testing import cluster
from tests.library.feed.model import WITHIN_S
from tests.library.feed.workload import asking

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

ROOT = pathlib.Path(__file__).parents[3]


def programs_of(page):
    return re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)


@contextlib.contextmanager
def printed_lines(program, address, directory):
    words = [sys.executable, "-u", "-c", program, address]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, cwd=directory) as process:
        deadline = threading.Timer(WITHIN_S, process.kill)
        deadline.start()
        try:
            yield (line.rstrip() for line in process.stdout)
        finally:
            deadline.cancel()
            process.kill()


def test_the_programs_of_the_page_run_as_printed(tmp_path):
    first, under_asyncio, resuming, polling = programs_of("docs/metadata-feed.md")
    with cluster(controllers=1, brokers=2) as running:
        address = running.address(1)
        ask = asking(address)
        ask("topics create --topic orders --replica-assignment 101:102")

        with printed_lines(first, address, tmp_path) as lines:
            assert next(lines) == "topic orders has 1 partitions"
            running.stop(101)
            assert re.fullmatch(r"orders-0 is led by 102 since offset \d+", next(lines))
        with printed_lines(under_asyncio, address, tmp_path) as lines:
            assert "brokers: [102]" in lines
        with printed_lines(resuming, address, tmp_path) as lines:
            assert next(lines) == "start ['orders']"
        ask("topics create --topic payments --replication-factor 1")
        with printed_lines(resuming, address, tmp_path) as lines:
            assert next(lines) == "resume ['orders']"
            assert "change ['orders', 'payments']" in lines
        (tmp_path / "copy.json").write_text('{"position": "v1:1:2:::other", "topics": ["gone"]}')
        with printed_lines(resuming, address, tmp_path) as lines:
            assert next(lines) == "other_cluster ['orders', 'payments']"
        with printed_lines(polling, address, tmp_path) as lines:
            assert next(lines) == "2 topics"
