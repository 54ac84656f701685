"""`quorate migrate demo --kafka`, as a user runs it."""

import os
import pathlib
import re
import subprocess

import pytest

from quorate.admin.clusters.cluster import QUORATE
from quorate.admin.demos.kafka_migration import Order, check_orders
from quorate.admin.errors import Refused
from tests.e2e.conftest import needs


def demo(directory: pathlib.Path, *words: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"TMPDIR": str(directory)}
    command = [*QUORATE, "migrate", "demo", *words]
    return subprocess.run(
        command, capture_output=True, text=True, cwd=directory, env=environment, check=False
    )


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("version", ["2.0.1", "3.9.2"])
def test_demo_moves_a_release_and_its_group_goes_on(tmp_path: pathlib.Path, version: str) -> None:
    needs("java")
    needs("mvn")
    done = demo(tmp_path, "--kafka", version)
    assert done.returncode == 0, done.stdout + done.stderr
    committed, began = re.findall(r"It (?:committed|began at): (.*)", done.stdout)
    assert committed == began
    assert done.stdout.endswith("The group read each of 1,200 orders once.\n")
    assert not list(tmp_path.glob("quorate-*"))


@pytest.mark.slow
@pytest.mark.parametrize("words", ["--kafka 4.0.0", "--kafka 2.8.2 --members 3"])
def test_demo_rejects_what_it_cannot_show(tmp_path: pathlib.Path, words: str) -> None:
    done = demo(tmp_path, *words.split())
    assert (done.returncode, done.stdout) == (2, "")
    assert "--kafka" in done.stderr


@pytest.mark.parametrize("offsets", [[0], [0, 0], [0, 1, 1], [0, 1, 2]])
def test_demo_fails_unless_each_order_was_read_once(offsets: list[int]) -> None:
    written = [Order(0, offset, "order") for offset in (0, 1)]
    check_orders(written, written[::-1])
    with pytest.raises(Refused):
        check_orders(written, [Order(0, offset, "order") for offset in offsets])
