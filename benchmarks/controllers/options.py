"""The options of `python -m benchmarks controllers`, and the plan that they describe."""

import argparse
from collections.abc import Sequence
from typing import Final

from benchmarks.controllers.clusters import MIXED, PARTITIONS_PER_TOPIC, UNIFORM, Cluster
from benchmarks.controllers.phases import MIN_BROKERS, PHASES
from benchmarks.controllers.quorums import Kafka, Quorate, Side
from benchmarks.controllers.rounds import GUARDED, Plan
from benchmarks.kafka_controllers import LEVEL
from benchmarks.options import (
    InvalidOptions,
    add_kafka_controllers,
    add_settings,
    add_sides,
    add_times,
    count,
    parse_settings,
    side_commands,
)
from quorate.local.kafka_distribution import from_maven

_WARM_UP_PARTITIONS: Final = 10_000
_BROKERS: Final = {UNIFORM: (12, 100), MIXED: (100,)}


def add_to(parser: argparse.ArgumentParser) -> None:
    add_sides(parser, peer="kafka")
    add_times(parser, default=3, what="the number of rounds")
    parser.add_argument(
        "--partitions", type=count, default=1_000_000, help="the partitions of each cluster (%(default)s)"
    )
    parser.add_argument(
        "--clusters",
        nargs="+",
        choices=list(_BROKERS),
        help="uniform: topics of 50 partitions; mixed: racks, small topics, eligible leader replicas "
        "(both; with --brokers, uniform)",
    )
    parser.add_argument(
        "--brokers", nargs="+", type=int, help="numbers of brokers (uniform 12 100; mixed 100)"
    )
    parser.add_argument(
        "--phases",
        nargs="+",
        choices=list(PHASES),
        help="create always runs, rack only in a mixed cluster, metadata not for kafka (all)",
    )
    parser.add_argument(
        "--kafka-until", choices=list(PHASES), metavar="PHASE", help="kafka skips the phases after this one"
    )
    add_settings(parser)
    parser.add_argument(
        "--guardrails",
        action="store_true",
        help="run the first side also with up to 10,000 protected topics and a broker that leads last",
    )
    add_kafka_controllers(parser)


def plan(arguments: argparse.Namespace) -> Plan:
    """Returns the plan that the options describe, or raises InvalidOptions."""
    if arguments.partitions % PARTITIONS_PER_TOPIC:
        raise InvalidOptions(f"--partitions must be a multiple of {PARTITIONS_PER_TOPIC}")
    settings = parse_settings("--set", arguments.set)
    clusters = _clusters(arguments)
    phases = _phases(arguments.phases, clusters)
    sides = chosen_sides(arguments)
    if arguments.guardrails:
        name, side = next(iter(sides.items()))
        if isinstance(side, Kafka) or not {*phases} <= {"create", "fence", "writes"}:
            raise InvalidOptions(
                "--guardrails needs Quorate as the first side, and --phases among create, fence and writes"
            )
        sides = {name + GUARDED: side} | sides
    return Plan(
        sides=sides,
        phases=phases,
        settings=settings,
        partitions=arguments.partitions,
        warm_up_partitions=min(arguments.partitions, _WARM_UP_PARTITIONS),
        clusters=clusters,
        times=arguments.times,
        kafka_until=arguments.kafka_until,
    )


def _clusters(arguments: argparse.Namespace) -> list[Cluster]:
    if arguments.brokers is None:
        kinds = arguments.clusters or list(_BROKERS)
        return [Cluster(kind, brokers) for kind in kinds for brokers in _BROKERS[kind]]
    if min(arguments.brokers) < MIN_BROKERS:
        raise InvalidOptions(f"--brokers must be at least {MIN_BROKERS}")
    kinds = arguments.clusters or [UNIFORM]
    return [Cluster(kind, brokers) for kind in kinds for brokers in arguments.brokers]


def _phases(wanted: Sequence[str] | None, clusters: Sequence[Cluster]) -> list[str]:
    if wanted is None:
        return list(PHASES)
    if "rack" in wanted and not any(cluster.is_mixed for cluster in clusters):
        raise InvalidOptions("--phases: rack needs --clusters mixed")
    if "return" in wanted and "shutdown" not in wanted:
        raise InvalidOptions("--phases: return needs shutdown")
    return [phase for phase in PHASES if phase == "create" or phase in wanted]


def chosen_sides(
    arguments: argparse.Namespace, *, level: int = LEVEL, is_dynamic: bool = False
) -> dict[str, Side]:
    """Returns the sides of `--sides` by their names, or raises InvalidOptions. Quorate's quorum is always dynamic."""
    sides: dict[str, Side] = {}
    for name, command in side_commands(arguments.sides, peer="kafka").items():
        if command is None:
            sides[name] = Kafka(from_maven(arguments.kafka), arguments.kafka_heap, is_dynamic, level)
        else:
            sides[name] = Quorate(command, level)
    return sides
