"""The time, the CPU time and the peak memory of everyday commands, at a usual size and at ten times that.

One controller serves a mixed cluster of `benchmarks mixed` with 13 simulated brokers, which fetch the log but do not
listen. So `cluster health` and `cluster ok-to-stop` read all partitions, and then fail: each figure has its exit code.
Before the commands run, a broker shuts down and returns, so that the log has changes too.

The commands that read a directory get that controller's, after it has stopped. `log dump` also reads the same batches
in Kafka's format, in turns with `kafka-dump-log --cluster-metadata-decoder`. All output is discarded. Each figure is
the median of the rounds, and includes the start of the process.
"""

import argparse
import pathlib
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

import trio

from benchmarks.acl_check import time_check
from benchmarks.commands import run_measured
from benchmarks.controllers import phases
from benchmarks.controllers.clusters import MIXED, Cluster
from benchmarks.controllers.quorums import Quorate
from benchmarks.health import broker_ports_held
from benchmarks.kafka_controllers import DATA
from benchmarks.mixed.leaders import LEADER, TOPIC_LABEL
from benchmarks.options import THIS_TREE, add_sides, add_times, count, side_commands
from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.kafka_distribution import from_maven, java
from quorate.raft.log.layout import segment_name
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.kafka_brokers.fetch import in_kafka_format

_KAFKA: Final = "kafka"
_CLUSTER: Final = Cluster(MIXED, brokers=13)
_SETTINGS: Final = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
_LIVE: Final = {
    "cluster health": "",
    "cluster ok-to-stop": "--broker 101",
    "cluster report": "report-{run}.zip",
    "topics list": "",
    "acls add": "--allow-principal User:user-{run} --operation read --topic {topic}",
    "configs alter": "--topic {topic} --add-config retention.ms=9999999{run}",
    "quotas alter": "--user alice --add-config producer_byte_rate=100000{run}",
    "image ls": "/topics/byName",
    "history show": "",
    "log tail": "",
}
"""The arguments of each command. `run` differs each time, so that every write changes something."""
_STORED: Final = {
    "image ls --directory": "image ls /topics/byName --directory {data}",
    "history show --directory": "history show --directory {data}",
    "log tail --directory": "log tail --directory {data}",
    "log dump": "log dump {data}",
    "log dump --output json": "log dump {data} --output json",
}
_KAFKA_DUMP: Final = "log dump, Kafka's format"
_DUMP_TOOL: Final = "org.apache.kafka.tools.DumpLogSegments"
_TOOL_FLAGS: Final = ("-Xmx256M", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
"""The heap and the garbage collector are those of kafka-run-class.sh."""

type Rows = dict[str, dict[str, dict[str, float]]]
"""The figures by command and side."""
type Line = Callable[[int], Sequence[str]]
"""Returns a command line for the number of a run."""


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--partitions", type=count, nargs="+", default=[20_000, 200_000], help="the sizes (20000 200000)"
    )
    parser.add_argument(
        "--only",
        nargs="+",
        choices=_LIVE,
        metavar="COMMAND",
        help="only these commands that ask the controller",
    )
    parser.add_argument(
        "--acls", type=count, nargs="+", help="time only `acls check`, with these numbers of ACLs"
    )
    add_times(parser, default=3, what="the number of rounds")
    add_sides(parser, peer=_KAFKA)
    parser.add_argument("--kafka", default="4.4.0", metavar="RELEASE", help="Kafka's release (%(default)s)")


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    if arguments.acls:
        return {
            "acls": {
                acls: await trio.to_thread.run_sync(time_check, directory, acls, arguments.times)
                for acls in arguments.acls
            }
        }
    sides = side_commands(arguments.sides, peer=_KAFKA)
    programs = {name: program for name, program in sides.items() if program is not None}
    tool = None
    if _KAFKA in sides and not arguments.only:
        tool = [java(), *_TOOL_FLAGS, "-cp", from_maven(arguments.kafka, with_tools=True), _DUMP_TOOL]
    sizes = {}
    for partitions in arguments.partitions:
        home = directory / str(partitions)
        home.mkdir()
        rows, data = await _live(home, partitions, programs, arguments.times, arguments.only or _LIVE)
        if not arguments.only:
            rows |= await _stored(home, data, programs, arguments.times, tool)
        records = sum(batch.record_count for batch in LogFiles.at(data).batches())
        sizes[partitions] = {"records": records, "commands": rows}
    return {"sizes": sizes}


async def _stored(
    home: pathlib.Path,
    data: pathlib.Path,
    programs: Mapping[str, Sequence[str]],
    times: int,
    tool: list[str] | None,
) -> Rows:
    """Returns the figures of the commands that read a directory."""
    rows = {
        name: await _medians(home, _lines(programs, line, data=data), times) for name, line in _STORED.items()
    }
    segment = _in_kafka_format(data, home / PARTITION)
    lines = _lines(programs, "log dump {segment}", segment=segment)
    if tool is not None:
        lines[_KAFKA] = _fixed([*tool, "--cluster-metadata-decoder", "--files", str(segment)])
    return rows | {_KAFKA_DUMP: await _medians(home, lines, times)}


async def _live(
    home: pathlib.Path,
    partitions: int,
    programs: Mapping[str, Sequence[str]],
    times: int,
    names: Iterable[str],
) -> tuple[Rows, pathlib.Path]:
    """Returns the figures of the commands that ask a controller, and its directory."""
    rows: Rows = {}
    topic = _CLUSTER.topics(TOPIC_LABEL, 1)[0].name
    async with phases.started(Quorate(THIS_TREE), _CLUSTER, home, _SETTINGS, [LEADER]) as cluster:
        await cluster.add_brokers(up_to=_CLUSTER.brokers)
        cluster.plan_topics(TOPIC_LABEL, partitions)
        for phase in ("create", "shutdown", "return"):
            await cluster.measure(phase)
        servers = cluster.quorum.bootstrap_servers
        async with broker_ports_held(servers):
            for name in names:
                lines = _lines(programs, f"{name} {_LIVE[name]} --bootstrap {servers}", topic=topic)
                rows[name] = await _medians(home, lines, times)
    return rows, cluster.quorum.node_directory(LEADER) / DATA


def _lines(programs: Mapping[str, Sequence[str]], line: str, **values: object) -> dict[str, Line]:
    def of(program: Sequence[str]) -> Line:
        return lambda run: [*program, *(word.format(run=run, **values) for word in line.split())]

    return {side: of(program) for side, program in programs.items()}


def _fixed(args: Sequence[str]) -> Line:
    return lambda _run: args


async def _medians(home: pathlib.Path, lines: Mapping[str, Line], times: int) -> dict[str, dict[str, float]]:
    """Runs the sides in turns. The exit code is the highest, so that no failure passes for a fast run."""
    runs: dict[str, list[dict[str, float]]] = {side: [] for side in lines}
    for number, side in enumerate([*lines] * times):
        runs[side].append(await trio.to_thread.run_sync(run_measured, home, lines[side](number)))
    return {
        side: {key: statistics.median(figures[key] for figures in rounds) for key in rounds[0]}
        | {"exit_code": max((figures["exit_code"] for figures in rounds), key=abs)}
        for side, rounds in runs.items()
    }


def _in_kafka_format(data: pathlib.Path, target: pathlib.Path) -> pathlib.Path:
    files = LogFiles.at(data)
    target.mkdir()
    segment = target / segment_name(files.log_start)
    with segment.open("wb") as file:
        file.writelines(map(in_kafka_format, files.batches()))
    return segment


def table(results: Mapping[str, Any]) -> str:
    lines = [
        f"acls check with {acls:,} ACLs: {row['seconds']:.2f} s, {row['mb']:.0f} MB"
        for acls, row in results.get("acls", {}).items()
    ]
    for partitions, size in results.get("sizes", {}).items():
        lines += [
            f"\n{partitions:,} partitions, {size['records']:,} records",
            f"{'command':28}{'side':10}{'seconds':>9}{'CPU s':>9}{'MB':>7}{'exit code':>11}",
        ]
        lines += [
            f"{name:28}{side:10}{row['seconds']:9.2f}{row['cpu_s']:9.2f}{row['mb']:7.0f}{row['exit_code']:11}"
            for name, sides in size["commands"].items()
            for side, row in sides.items()
        ]
    return "\n".join(lines)
