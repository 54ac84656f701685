"""The planner of replicas on a generated cluster: CPU time, peak memory and the number of copied replicas.

The controller's own placement puts topics with three replicas on the brokers and racks. Before a rebalance, a tenth
more brokers join. The memory is that of the whole process, so it includes the view of the cluster.

Time and memory grow with the number of partitions. Very unequal racks with mixed replication factors take much longer
for each partition.
"""

import argparse
import os
import random
import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from benchmarks import machine
from benchmarks.options import InvalidOptions, count
from quorate.controller.handlers.placement import Candidate, Placer
from quorate.procedures.replicas.plan import plan_drain, plan_factor, plan_rebalance
from quorate.procedures.replicas.view import Broker, Move, View

_FACTOR: Final = 3
_PLANS: Final[Mapping[str, Callable[[View], list[Move]]]] = {
    "rebalance": plan_rebalance,
    "drain": lambda view: plan_drain(view, [0]),
    "raise": lambda view: plan_factor(view, {topic for topic, _ in view.assignments}, _FACTOR + 1),
    "lower": lambda view: plan_factor(view, {topic for topic, _ in view.assignments}, _FACTOR - 1),
}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--plan", choices=_PLANS, default="rebalance", help="what to plan (%(default)s)")
    for name, default, what in (
        ("--partitions", 1_000_000, "the partitions of the cluster"),
        ("--per-topic", 100, "the partitions of each topic"),
        ("--brokers", 90, "the brokers that have replicas"),
        ("--racks", 3, "the racks"),
    ):
        parser.add_argument(name, type=count, default=default, metavar="N", help=f"{what} (%(default)s)")


async def run(arguments: argparse.Namespace) -> dict[str, Any]:
    if arguments.brokers <= _FACTOR:
        raise InvalidOptions(f"--brokers must be at least {_FACTOR + 1}")
    view = _view(arguments)
    started = time.process_time()
    moves = _PLANS[arguments.plan](view)
    return {
        "cpu_s": time.process_time() - started,
        "peak_mb": machine.resident_mb(os.getpid(), "VmHWM"),
        "reassigned_partitions": len(moves),
        "copied_replicas": sum(len(move.receivers) for move in moves),
        "copied_to_new_brokers": sum(id >= arguments.brokers for move in moves for id in move.receivers),
    }


def _view(arguments: argparse.Namespace) -> View:
    joining = max(1, arguments.brokers // 10) if arguments.plan == "rebalance" else 0
    brokers = {id: Broker(rack=f"rack-{id % arguments.racks}") for id in range(arguments.brokers + joining)}
    placer = Placer(Candidate(id=id, rack=brokers[id].rack, fenced=False) for id in range(arguments.brokers))
    rng = random.Random(0)
    assignments = {}
    for first in range(0, arguments.partitions, arguments.per_topic):
        topic = f"topic-{first}"
        size = min(arguments.per_topic, arguments.partitions - first)
        for partition, replicas in enumerate(placer.place(size, _FACTOR, rng)):
            assignments[topic, partition] = replicas
    return View(brokers=brokers, assignments=assignments)
