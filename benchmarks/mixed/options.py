"""The options of `python -m benchmarks mixed`, and the parts that they select."""

import argparse
import pathlib
from collections.abc import Mapping
from typing import Any, Final

import attrs

from benchmarks import machine
from benchmarks.controllers.clusters import MIXED, PARTITIONS_PER_TOPIC, UNIFORM, Cluster
from benchmarks.controllers.options import chosen_sides
from benchmarks.controllers.quorums import Kafka, Quorate, Side
from benchmarks.mixed import commits, leaders, parts, report
from benchmarks.options import THIS_TREE, InvalidOptions, add_kafka_controllers, add_sides, add_times, count
from quorate.local.kafka_distribution import from_maven

_COMMITS: Final = "commits"
_PARTS: Final = (*parts.PARTS, _COMMITS)
CLUSTERS: Final = {UNIFORM: Cluster(UNIFORM, brokers=12), MIXED: Cluster(MIXED, brokers=100)}


def add_to(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--parts",
        nargs="+",
        choices=_PARTS,
        default=_PARTS,
        help="commits ignores --sides and --clusters (all)",
    )
    add_sides(parser, peer="kafka")
    parser.add_argument(
        "--clusters",
        nargs="+",
        choices=list(CLUSTERS),
        default=list(CLUSTERS),
        help="uniform: 12 brokers, topics of 50 partitions; mixed: 100 brokers, racks, small topics (both)",
    )
    add_times(parser, default=3, what="the number of rounds")
    parser.add_argument(
        "--partitions",
        type=count,
        default=1_000_000,
        help="the partitions of each cluster; --directory keeps them for the next run (%(default)s)",
    )
    parser.add_argument(
        "--set", nargs="+", default=[], metavar="KEY=VALUE", help="settings of the controllers of both kinds"
    )
    add_kafka_controllers(parser)


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Runs the selected parts, and returns the figures of each round. Raises: InvalidOptions."""
    if arguments.partitions % PARTITIONS_PER_TOPIC:
        raise InvalidOptions(f"--partitions must be a multiple of {PARTITIONS_PER_TOPIC}")
    if not all("=" in text for text in arguments.set):
        raise InvalidOptions("--set: give each setting as KEY=VALUE")
    settings = dict(text.split("=", 1) for text in arguments.set)
    kafka = Kafka(from_maven(arguments.kafka), arguments.kafka_heap)
    described = machine.describe(directory)
    measured: dict[str, report.Rounds] = {}
    if any(name in parts.PARTS for name in arguments.parts):
        for kind in arguments.clusters:
            measured |= await _run_cluster(CLUSTERS[kind], kafka, directory, settings, arguments)
    if _COMMITS in arguments.parts:
        report.say(_COMMITS)
        dynamic = attrs.evolve(kafka, is_dynamic=True)
        measured[_COMMITS] = await commits.run(dynamic, directory / _COMMITS, settings, arguments.times)
    return {"machine": described, "partitions": arguments.partitions, "parts": measured}


async def _run_cluster(
    cluster: Cluster,
    kafka: Kafka,
    directory: pathlib.Path,
    settings: Mapping[str, str],
    arguments: argparse.Namespace,
) -> dict[str, report.Rounds]:
    async def filled(name: str, side: Side) -> pathlib.Path:
        path = (arguments.directory or directory) / f"{name}-{cluster.kind}-{arguments.partitions}"
        if not path.exists():
            report.say(f"filling {path}")
            await leaders.fill(side, cluster, arguments.partitions, path)
        return path

    sides = chosen_sides(arguments)
    quorate_filled = await filled("quorate", Quorate(THIS_TREE))
    kafka_filled = await filled(f"kafka-{arguments.kafka}", kafka)
    measured = {}
    async with leaders.started(kafka, kafka_filled, directory, settings) as leader:
        setup = leaders.Setup(
            topics=cluster.topics(leaders.TOPIC_LABEL, arguments.partitions),
            kafka=leader,
            quorate_filled=quorate_filled,
            scratch=directory,
            settings=settings,
        )
        for name, part in parts.PARTS.items():
            if name in arguments.parts:
                title = f"{name}, {cluster.kind}"
                report.say(title)
                measured[title] = await parts.run(part, setup, sides, arguments.times)
    return measured
