"""The options of `python -m benchmarks mixed`, and the parts that they select."""

import argparse
import pathlib
from typing import Any, Final

import attrs

from benchmarks import machine
from benchmarks.controllers.clusters import PARTITIONS_PER_TOPIC
from benchmarks.controllers.quorums import Kafka
from benchmarks.mixed import catching_up, commits
from benchmarks.options import InvalidOptions, add_kafkas_controllers, add_times, count
from quorate.admin.clusters.kafka_distribution import from_maven

CATCH_UP: Final = "catch-up"
COMMITS: Final = "commits"


def add_to(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--parts", nargs="+", choices=(CATCH_UP, COMMITS), default=[CATCH_UP, COMMITS], help="(both)"
    )
    add_times(parser, default=3, what="the number of rounds")
    parser.add_argument(
        "--partitions",
        type=count,
        default=1_000_000,
        help="the partitions to catch up with; --directory keeps them for the next run (%(default)s)",
    )
    parser.add_argument(
        "--set", nargs="+", default=[], metavar="KEY=VALUE", help="settings of the controllers of both kinds"
    )
    add_kafkas_controllers(parser)


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Runs the selected parts, and returns the figures of each round. Raises: InvalidOptions."""
    if arguments.partitions % PARTITIONS_PER_TOPIC:
        raise InvalidOptions(f"--partitions must be a multiple of {PARTITIONS_PER_TOPIC}")
    if not all("=" in text for text in arguments.set):
        raise InvalidOptions("--set: give each setting as KEY=VALUE")
    settings = dict(text.split("=", 1) for text in arguments.set)
    kafka = Kafka(from_maven(arguments.kafka), arguments.kafka_heap)
    results: dict[str, Any] = {"machine": machine.describe(directory)}
    if CATCH_UP in arguments.parts:
        filled = (arguments.directory or directory) / f"kafka-{arguments.kafka}-{arguments.partitions}"
        if not filled.exists():
            await catching_up.fill(kafka, arguments.partitions, directory / "filling", filled)
        results["partitions"] = arguments.partitions
        results[CATCH_UP] = await catching_up.run(
            kafka, filled, directory / CATCH_UP, settings, arguments.times
        )
    if COMMITS in arguments.parts:
        dynamic = attrs.evolve(kafka, is_dynamic=True)
        results[COMMITS] = await commits.run(dynamic, directory / COMMITS, settings, arguments.times)
    return results
