"""kazoo's own server tests pass on three members. `kazoo_suite.LEFT_OUT` has the exceptions."""

import concurrent.futures
import os
import pathlib
import subprocess
import sys
from xml.etree import ElementTree

import pytest

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

SHARDS = 3
QUICK = (
    "KazooElectionTests",
    "(KazooLockTests and (test_lock_reconnect or test_lock_cancel or test_write_lock))",
    "(TestClient and watch)",
    "TestClientTransactions",
    "TestSASLDigestAuthentication",
    "TestSSLClient",
)


def _passed(directory: pathlib.Path, *options: str) -> int:
    """The number of tests. None may fail or be skipped."""
    directory.mkdir()
    command = [sys.executable, "-m", "tests.e2e.ensemble.kazoo_suite", "--tb=short", *options]
    done = subprocess.run(
        [*command, f"--junit-xml={directory / 'results.xml'}"],
        cwd=pathlib.Path(__file__).parents[3],
        env={**os.environ, "TMPDIR": str(directory)},
        capture_output=True,
        text=True,
        timeout=1800,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-8000:] + done.stderr[-2000:]
    (counts,) = ElementTree.parse(directory / "results.xml").getroot()
    assert counts.get("skipped") == "0", done.stdout
    return int(counts.attrib["tests"])


def test_a_part_of_kazoos_tests_passes(tmp_path: pathlib.Path) -> None:
    assert _passed(tmp_path / "quick", "-k", " or ".join(QUICK)) >= 20


@pytest.mark.full
def test_all_of_kazoos_server_tests_pass(tmp_path: pathlib.Path) -> None:
    with concurrent.futures.ThreadPoolExecutor(SHARDS) as threads:
        counts = threads.map(lambda n: _passed(tmp_path / str(n), f"--shard={n + 1}/{SHARDS}"), range(SHARDS))

        assert sum(counts) >= 235  # as many as kazoo 2.11 has
