"""The options of `python -m benchmarks brokers`."""

import argparse
import pathlib
from typing import Any, Final

from benchmarks import machine
from benchmarks.brokers import rounds
from benchmarks.brokers.loads import LOADS, Sizes
from benchmarks.controllers.options import chosen_sides
from benchmarks.controllers.phases import MIN_BROKERS
from benchmarks.options import (
    InvalidOptions,
    add_kafka_controllers,
    add_settings,
    add_sides,
    add_times,
    count,
    parse_settings,
)
from quorate.metadata.records.features import ELR_SINCE, parse_metadata_version

_SOCKETS_PER_BROKER: Final = 5
_PROBE_INTERVAL_S: Final = 5.5
"""A broker is probed at its first request after 5 s, so this time has about one probe of each."""


def add_to(parser: argparse.ArgumentParser) -> None:
    add_sides(parser, peer="kafka")
    add_times(parser, default=3, what="the number of rounds")
    parser.add_argument(
        "--loads", nargs="+", choices=list(LOADS), default=list(LOADS), help="the loads (all)"
    )
    for option, default, what in (
        ("--brokers", 100, "the number of brokers"),
        ("--partitions", 50_000, "the number of partitions"),
        ("--restarts", 3, "the brokers that a rolling restart restarts"),
        ("--warm-up", 300, "the seconds after which a JVM begins no further round of its warm-up"),
    ):
        parser.add_argument(option, type=count, default=default, metavar="N", help=f"{what} (%(default)s)")
    parser.add_argument(
        "--seconds",
        type=float,
        default=_PROBE_INTERVAL_S,
        help="the duration of the small writes and of the idle time; a shorter one misses probes (%(default)s)",
    )
    add_settings(parser)
    add_kafka_controllers(parser, heap="1g")


def plan(arguments: argparse.Namespace) -> rounds.Plan:
    """Returns the plan that the options describe, or raises InvalidOptions."""
    try:
        level = parse_metadata_version(arguments.kafka)
    except ValueError as error:
        raise InvalidOptions(f"--kafka: {error}") from None
    if level < ELR_SINCE:
        raise InvalidOptions("--kafka must be 4.0 or later")
    if not arguments.seconds > 0:
        raise InvalidOptions("--seconds must be positive")
    if arguments.brokers < MIN_BROKERS:
        raise InvalidOptions(f"--brokers must be at least {MIN_BROKERS}")
    if arguments.restarts >= arguments.brokers:
        raise InvalidOptions("--restarts must be less than --brokers")
    return rounds.Plan(
        settings=parse_settings("--set", arguments.set),
        sides=chosen_sides(arguments, level=level, is_dynamic=True),
        level=level,
        loads=[load for load in LOADS if load in arguments.loads],
        sizes=Sizes(
            brokers=arguments.brokers,
            partitions=arguments.partitions,
            restarts=arguments.restarts,
            seconds=arguments.seconds,
        ),
        times=arguments.times,
        warm_up_s=arguments.warm_up,
    )


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Returns the figures of every round. Raises: InvalidOptions, LoadFailed."""
    chosen = plan(arguments)
    machine.allow_sockets(_SOCKETS_PER_BROKER * chosen.sizes.brokers * len(chosen.sides))
    return {"machine": machine.describe(directory), "loads": await rounds.run(directory, chosen)}
