"""The planner's benchmark, on a small cluster."""

import trio

from benchmarks import planner
from benchmarks.__main__ import parse


def test_a_tenth_broker_gets_a_tenth_of_the_replicas():
    arguments = parse(["planner", "--partitions", "200", "--brokers", "9", "--racks", "1"])
    results = trio.run(planner.run, arguments)
    assert results["copied_replicas"] == results["copied_to_new_brokers"] == 60
