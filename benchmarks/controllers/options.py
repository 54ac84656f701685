"""The options of `python -m benchmarks controllers`, and the plan that they describe."""

import argparse
import shutil
from collections.abc import Sequence
from typing import Final

from benchmarks.controllers.clusters import MIXED, PARTITIONS_PER_TOPIC, UNIFORM, Cluster
from benchmarks.controllers.phases import MIN_BROKERS, PHASES
from benchmarks.controllers.quorums import THIS_TREE, Kafka, Quorate, Side
from benchmarks.controllers.rounds import Plan
from quorate.admin.clusters.kafka_distribution import from_maven

_WARM_UP_PARTITIONS: Final = 10_000
_SHORT_TURNS: Final = 30
_FREQUENT_SNAPSHOTS: Final = {"metadata.log.max.snapshot.interval.ms": "5000"}
_BROKERS: Final = {UNIFORM: (12, 100), MIXED: (100,)}


class InvalidOptions(Exception):
    """The message says which option is wrong, and why."""


def add_to(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("controllers")
    group.add_argument(
        "--clusters",
        nargs="+",
        choices=list(_BROKERS),
        help="uniform: topics of 50 partitions; mixed: racks, small topics, eligible leader replicas "
        "(both; with --brokers, uniform)",
    )
    group.add_argument(
        "--brokers", nargs="+", type=int, help="numbers of brokers (uniform 12 100; mixed 100)"
    )
    group.add_argument(
        "--sides",
        nargs="+",
        default=["quorate", "kafka"],
        metavar="SIDE",
        help="quorate (this tree), kafka, or NAME=PATH of another `quorate` command; ratios are of the first "
        "(quorate kafka)",
    )
    group.add_argument(
        "--phases",
        nargs="+",
        choices=list(PHASES),
        help="create always runs, rack only in a mixed cluster, metadata not for kafka (all)",
    )
    group.add_argument(
        "--until",
        nargs="+",
        default=[],
        metavar="SIDE=PHASE",
        help="the last phase of a side, as kafka=return",
    )
    group.add_argument(
        "--tenth",
        nargs="+",
        default=[],
        metavar="SIDE",
        help="sides with a tenth of the partitions; the ratio to such a side is the growth of a phase",
    )
    _add_repetitions_and_settings(group)


def _add_repetitions_and_settings(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--tenth-runs",
        type=int,
        default=1,
        metavar="N",
        help="a side of --tenth runs N times in each round, which counts the mean; with 10 it has the others' work (1)",
    )
    group.add_argument(
        "--kills", type=int, default=1, metavar="N", help="failover: the median of N kills (1)"
    )
    group.add_argument(
        "--repeat",
        type=int,
        default=0,
        metavar="N",
        help="first create and delete N times, and print Quorate's memory and snapshot sizes; "
        "snapshots are written every 5 s (0)",
    )
    group.add_argument(
        "--short-turns",
        action="store_true",
        help="the sides run at once, and take --times turns (30) at single writes and reads; "
        "with --phases restart, at restarts",
    )
    group.add_argument(
        "--kafka-heap", default="4g", metavar="SIZE", help="of each of Kafka's controllers (4g)"
    )
    group.add_argument(
        "--set", nargs="+", default=[], metavar="KEY=VALUE", help="settings of the controllers of all sides"
    )


def plan(arguments: argparse.Namespace) -> Plan:
    """Raises: InvalidOptions."""
    if arguments.partitions <= 0 or arguments.partitions % PARTITIONS_PER_TOPIC:
        raise InvalidOptions(f"--partitions must be a positive multiple of {PARTITIONS_PER_TOPIC}")
    if arguments.kills < 1 or (arguments.times is not None and arguments.times < 1):
        raise InvalidOptions("--kills and --times must be at least 1")
    if arguments.tenth_runs < 1 or (arguments.tenth_runs > 1 and not arguments.tenth):
        raise InvalidOptions("--tenth-runs must be at least 1, and needs --tenth")
    if arguments.repeat < 0:
        raise InvalidOptions("--repeat must not be negative")
    kinds = arguments.clusters or ([UNIFORM] if arguments.brokers else list(_BROKERS))
    clusters = [Cluster(kind, brokers) for kind in kinds for brokers in arguments.brokers or _BROKERS[kind]]
    phases = arguments.phases or list(PHASES)
    if min(cluster.brokers for cluster in clusters) < MIN_BROKERS:
        raise InvalidOptions(f"--brokers must be at least {MIN_BROKERS}")
    if arguments.phases and "rack" in phases and MIXED not in kinds:
        raise InvalidOptions("--phases: rack needs --clusters mixed")
    if "return" in phases and "shutdown" not in phases:
        raise InvalidOptions("--phases: return needs shutdown")
    if not all("=" in text for text in arguments.set):
        raise InvalidOptions("--set: give each setting as KEY=VALUE")
    names = [text.partition("=")[0] for text in arguments.sides]
    if len(set(names)) < len(names):
        raise InvalidOptions("--sides: each side needs a name of its own")
    if arguments.short_turns:
        _check_short_turns(arguments)
    return Plan(
        phases=_phases(names, phases, arguments.until),
        sides={name: _side(text, arguments) for name, text in zip(names, arguments.sides, strict=True)},
        settings=(_FREQUENT_SNAPSHOTS if arguments.repeat else {})
        | dict(text.split("=", 1) for text in arguments.set),
        partitions=arguments.partitions,
        warm_up_partitions=min(arguments.partitions, _WARM_UP_PARTITIONS),
        clusters=clusters,
        times=arguments.times or (_SHORT_TURNS if arguments.short_turns else 3),
        kills=arguments.kills,
        repeat=arguments.repeat,
        smaller=_smaller(names, arguments.tenth, arguments.partitions),
        smaller_runs=arguments.tenth_runs,
    )


def _check_short_turns(arguments: argparse.Namespace) -> None:
    if "kafka" in arguments.sides or len(arguments.sides) < 2:
        raise InvalidOptions(
            "--short-turns: give several --sides without kafka, whose controllers serve no Metadata"
        )
    if arguments.phases not in (None, ["restart"]):
        raise InvalidOptions("--short-turns: give --phases restart, or no --phases for writes and reads")
    if arguments.until or arguments.tenth or arguments.repeat or arguments.kills > 1:
        raise InvalidOptions("--short-turns excludes --until, --tenth, --repeat and --kills")
    turns = arguments.times or _SHORT_TURNS
    if not arguments.phases and turns > arguments.partitions // PARTITIONS_PER_TOPIC:
        raise InvalidOptions(
            f"--short-turns: each of the {turns} turns reads other topics; "
            f"give {PARTITIONS_PER_TOPIC} --partitions for each, or fewer --times"
        )


def _smaller(sides: Sequence[str], chosen: Sequence[str], partitions: int) -> dict[str, int]:
    if not set(chosen) <= set(sides):
        raise InvalidOptions("--tenth: give names of --sides")
    if chosen and partitions % (10 * PARTITIONS_PER_TOPIC):
        raise InvalidOptions(f"--tenth: --partitions must be a multiple of {10 * PARTITIONS_PER_TOPIC}")
    return dict.fromkeys(chosen, partitions // 10)


def _phases(sides: Sequence[str], wanted: Sequence[str], limits: Sequence[str]) -> dict[str, list[str]]:
    order = list(PHASES)
    ends = dict.fromkeys(sides, len(order))
    for limit in limits:
        side, _, phase = limit.partition("=")
        if side not in sides or phase not in order:
            raise InvalidOptions(
                f"--until {limit}: give one of --sides, then =, then one of {', '.join(order)}"
            )
        ends[side] = order.index(phase) + 1
    # Kafka's controllers do not serve Metadata.
    return {
        side: [
            one for one in order[:end] if one in (*wanted, "create") and (side, one) != ("kafka", "metadata")
        ]
        for side, end in ends.items()
    }


def _side(text: str, arguments: argparse.Namespace) -> Side:
    if text == "quorate":
        return Quorate(THIS_TREE)
    if text == "kafka":
        return Kafka(from_maven(arguments.kafka), arguments.kafka_heap)
    command = shutil.which(text.partition("=")[2])
    if command is None:
        raise InvalidOptions(
            f"--sides {text}: give quorate, kafka, or NAME=PATH of an executable `quorate` command"
        )
    return Quorate((command,))
