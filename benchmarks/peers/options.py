"""The options of `python -m benchmarks peers`, and the run that they describe."""

import argparse
import pathlib
from typing import Any

from benchmarks.options import InvalidOptions, add_sides, add_times, count, side_commands
from benchmarks.peers import ensembles, loads, rounds, systems


def add_to(parser: argparse.ArgumentParser) -> None:
    add_times(parser, default=5, what="the number of rounds")
    parser.add_argument("--seconds", type=float, default=1.0, help="the length of each load (%(default)g)")
    parser.add_argument(
        "--warm-up",
        type=float,
        default=600.0,
        metavar="SECONDS",
        help="the limit for each cluster, and then for their unmeasured turns (%(default)g)",
    )
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument(
        "--systems",
        nargs="+",
        default=list(systems.SYSTEMS),
        metavar="SYSTEM",
        help=f"the systems to compare ({' '.join(systems.SYSTEMS)}); NAME=PATH is another `quorate` command",
    )
    choice.add_argument(
        "--ensembles",
        action="store_true",
        help="compare ZooKeeper ensembles, also under loads, in failover and in capacity",
    )
    group = parser.add_argument_group("with --systems")
    group.add_argument("--kafka", default="4.4.0", metavar="RELEASE", help="Kafka's release (%(default)s)")
    group.add_argument("--etcd", default="etcd", metavar="PATH", help="etcd's program")
    group = parser.add_argument_group("with --ensembles")
    add_sides(group, peer="zookeeper")
    group.add_argument(
        "--loads",
        nargs="*",
        choices=loads.LOADS,
        metavar="LOAD",
        help=f"measure only these loads, or without a name all of them: {', '.join(loads.LOADS)}",
    )
    group.add_argument("--sessions", type=count, default=5000, help="the sessions to hold (%(default)s)")
    group.add_argument("--znodes", type=count, default=1_000_000, help="the znodes to create (%(default)s)")


def chosen_loads(arguments: argparse.Namespace) -> list[str] | None:
    """Returns the loads of `--loads` in the order of the table, or None without that option."""
    if arguments.loads is None:
        return None
    named = arguments.loads or loads.LOADS
    return [name for name in loads.LOADS if name in named]


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Runs the comparison that the options describe, or raises InvalidOptions."""
    method = {"seconds": arguments.seconds, "times": arguments.times, "warm_up_s": arguments.warm_up}
    if arguments.ensembles:
        sides = side_commands(arguments.sides, peer="zookeeper")
        return await ensembles.run(
            directory,
            sides=sides,
            sessions=arguments.sessions,
            znodes=arguments.znodes,
            only_loads=chosen_loads(arguments),
            **method,
        )
    if arguments.sides:
        raise InvalidOptions("--sides needs --ensembles; without it, choose with --systems")
    if arguments.loads is not None:
        raise InvalidOptions("--loads needs --ensembles")
    programs = systems.Programs(kafka=arguments.kafka, etcd=arguments.etcd)
    return await rounds.run(directory, systems=systems.chosen(arguments.systems, programs), **method)
