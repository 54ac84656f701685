"""`quorate migrate demo --kafka`, as a user runs it."""

import pathlib
import re

import pytest

from quorate.cli.demos.kafka_migration import Order, check_orders
from quorate.metadata.command_errors import Refused
from tests.e2e.conftest import needs
from tests.rigs.commands import Ran, quorate


def demo(directory: pathlib.Path, *words: str) -> Ran:
    return quorate("migrate", "demo", *words, cwd=directory, env={"TMPDIR": str(directory)}, within_s=1800)


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("version", ["2.0.1", "3.9.2"])
def test_demo_moves_a_release_and_its_group_goes_on(tmp_path: pathlib.Path, version: str) -> None:
    needs("java")
    needs("mvn")
    done = demo(tmp_path, "--kafka", version)
    assert done.code == 0, done.out + done.err
    committed, began = re.findall(r"It (?:committed|began at): (.*)", done.out)
    assert committed == began
    assert done.out.endswith("The group read each of 1,200 orders once.\n")
    assert not list(tmp_path.glob("quorate-*"))


@pytest.mark.slow
@pytest.mark.parametrize("words", ["--kafka 4.0.0", "--kafka 2.8.2 --members 3"])
def test_demo_rejects_what_it_cannot_show(tmp_path: pathlib.Path, words: str) -> None:
    done = demo(tmp_path, *words.split())
    assert (done.code, done.out) == (2, "")
    assert "--kafka" in done.err


@pytest.mark.parametrize("offsets", [[0], [0, 0], [0, 1, 1], [0, 1, 2]])
def test_demo_fails_unless_each_order_was_read_once(offsets: list[int]) -> None:
    written = [Order(0, offset, "order") for offset in (0, 1)]
    check_orders(written, written[::-1])
    with pytest.raises(Refused):
        check_orders(written, [Order(0, offset, "order") for offset in offsets])
