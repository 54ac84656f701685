"""The verdict of `quorate demo --kafka`, and the releases that it accepts."""

import pytest

from quorate.cli.demos.ledger import Ledger
from quorate.metadata.command_errors import Refused

ACKNOWLEDGED = ["written 0 0 a", "[main] ERROR a line of Kafka's log", "written 1 0 b", "created invoices-0"]


def test_a_ledger_passes_with_every_acknowledged_write_and_a_topic_that_was_not_acknowledged():
    found = ["read 1 0 b", "read 0 0 a", "listed invoices-0", "listed invoices-10"]

    Ledger.parse(ACKNOWLEDGED + found).check()


@pytest.mark.parametrize(
    ("found", "complaint"),
    [
        (["read 0 0 a", "listed invoices-0"], "missing orders: 1"),
        (["read 0 0 a", "read 1 1 b", "listed invoices-0"], "missing orders: 1"),
        (["read 0 0 a", "read 1 0 b"], "missing topics: 1"),
        (["read 0 0 a", "read 1 0 b", "read 1 1 b", "listed invoices-0"], "wrote 2 orders, and read 3"),
    ],
)
def test_a_ledger_fails_for_a_lost_moved_or_repeated_write(found, complaint):
    with pytest.raises(Refused, match=complaint):
        Ledger.parse(ACKNOWLEDGED + found).check()


@pytest.mark.parametrize("release", ["3.8.1", "4.4", "4.5.0"])
def test_demo_rejects_a_release_that_it_cannot_show(run, release):
    ran = run("demo", "--kafka", release)

    assert (ran.code, ran.out) == (2, "")
    assert "--kafka" in ran.err
