"""The planner of `partitions rebalance --by size` on drawn clusters: the bytes that it copies, and its CPU time.

The bytes are compared with a lower bound that ignores that replicas are indivisible. The time covers the plan and its
forecast, but not the reading of the cluster. Clusters that are in the band from the start are not counted.
"""

import argparse
import statistics
import time
from typing import Any

import attrs

from benchmarks.drawn_disks import SHAPES, DrawnCluster, draw
from benchmarks.options import InvalidOptions, count
from quorate.procedures.replicas.goals import RebalanceBySize
from quorate.procedures.replicas.size_balance import judge


@attrs.frozen(kw_only=True)
class _Trial:
    moves: int
    ratio: float
    cpu_s: float
    is_in_band: bool
    is_final: bool
    is_hopeless: bool


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--shape", choices=SHAPES, action="append", help="a kind of cluster (all)")
    for name, default, what in (
        ("--partitions", 200_000, "the partitions of each cluster"),
        ("--brokers", 200, "the brokers of each cluster"),
        ("--clusters", 1, "the clusters of each shape"),
        ("--seed", 1, "the seed of the first cluster"),
    ):
        parser.add_argument(name, type=count, default=default, metavar="N", help=f"{what} (%(default)s)")


async def run(arguments: argparse.Namespace) -> dict[str, Any]:
    if arguments.brokers < 4 or arguments.partitions < max(3, arguments.brokers):
        raise InvalidOptions("--brokers must be at least 4, and --partitions at least as many")
    results: dict[str, Any] = {}
    for shape in arguments.shape or SHAPES:
        clusters = (
            draw(shape, brokers=arguments.brokers, partitions=arguments.partitions, seed=seed)
            for seed in range(arguments.seed, arguments.seed + arguments.clusters)
        )
        trials = [_try(cluster) for cluster in clusters if cluster.lower_bound()]
        results[shape] = {"uneven_clusters": len(trials)}
        if trials:
            results[shape] |= {
                "ended_in_band": sum(trial.is_in_band for trial in trials),
                "impossible": sum(trial.is_hopeless for trial in trials),
                "second_plan_empty": sum(trial.is_final for trial in trials),
                "median_moves": statistics.median(trial.moves for trial in trials),
                "median_bytes_per_bound": statistics.median(trial.ratio for trial in trials),
                "worst_bytes_per_bound": max(trial.ratio for trial in trials),
                "worst_cpu_s": max(trial.cpu_s for trial in trials),
            }
    return results


def _try(cluster: DrawnCluster) -> _Trial:
    goal, view = RebalanceBySize(None), cluster.view()
    started = time.process_time()
    moves = goal.plan(view, None)
    goal.warnings(view, moves, None)
    judge(view, moves, None)
    cpu_s = time.process_time() - started
    after = cluster.after(moves)
    return _Trial(
        moves=len(moves),
        ratio=cluster.copied_bytes(moves) / cluster.lower_bound(),
        cpu_s=cpu_s,
        is_in_band=not after.lower_bound(),
        is_hopeless=cluster.is_hopeless(),
        is_final=not goal.plan(after.view(), None),
    )
