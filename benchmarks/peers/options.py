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
        metavar="SYSTEM",
        help=f"the systems to compare ({' '.join(systems.SYSTEMS)}); NAME=PATH is another `quorate` command",
    )
    choice.add_argument(
        "--ensembles",
        action="store_true",
        help="compare ZooKeeper ensembles, also under loads, in failover and in capacity",
    )
    group = parser.add_argument_group("with --systems")
    group.add_argument(
        "--mixed",
        action="store_true",
        help="create, configure and delete small topics, ACLs and quotas; only controllers can take this load",
    )
    group.add_argument(
        "--clients",
        nargs="+",
        type=count,
        metavar="N",
        help=f"the numbers of clients ({' '.join(map(str, rounds.CLIENTS))})",
    )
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
        if arguments.mixed or arguments.clients:
            raise InvalidOptions("--mixed and --clients do not apply to --ensembles")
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
    setup = systems.Setup(kafka=arguments.kafka, etcd=arguments.etcd, is_mixed=arguments.mixed)
    names = arguments.systems or (systems.CONTROLLERS if arguments.mixed else tuple(systems.SYSTEMS))
    results = await rounds.run(
        directory, systems=systems.chosen(names, setup), clients=arguments.clients or rounds.CLIENTS, **method
    )
    results["method"]["load"] = "mixed" if arguments.mixed else "one key"
    return results
