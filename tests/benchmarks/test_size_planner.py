"""The benchmark of the planner by size, on small clusters."""

import trio

from benchmarks import size_planner
from benchmarks.__main__ import parse


def test_a_new_broker_is_filled_with_little_more_than_the_lower_bound():
    arguments = parse(["size-planner", "--partitions", "600", "--brokers", "30", "--shape", "new-broker"])
    results = trio.run(size_planner.run, arguments)["new-broker"]
    assert results["uneven_clusters"] == results["ended_in_band"] == results["second_plan_empty"] == 1
    assert 1 <= results["worst_bytes_per_bound"] < 1.5
