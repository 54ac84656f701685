"""Runs one benchmark and prints its figures. The head of each benchmark's file describes its method."""

import argparse
import json
import pathlib
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import trio

from benchmarks import (
    ensemble_backup,
    everyday,
    failover,
    handoff,
    health,
    move_leader,
    offline,
    planner,
    size_planner,
    swap,
)
from benchmarks.brokers import options as broker_options
from benchmarks.brokers import report as broker_report
from benchmarks.controllers import options as controller_options
from benchmarks.controllers import report as controller_report
from benchmarks.controllers import rounds as controller_rounds
from benchmarks.mixed import options as mixed_options
from benchmarks.mixed import report as mixed_report
from benchmarks.options import InvalidOptions
from benchmarks.peers import options as peer_options
from benchmarks.peers import report as peer_report
from benchmarks.stall import options as stall_options

Results = dict[str, Any]


class Benchmark(NamedTuple):
    summary: str
    add_options: Callable[[argparse.ArgumentParser], None]
    run: Callable[[pathlib.Path, argparse.Namespace], Awaitable[Results]]
    """Takes an empty directory and the parsed options."""
    text: Callable[[Results], str]


def _peers_text(results: Results) -> str:
    if "sides" in results:
        table = peer_report.side_by_side(results["sides"], results["rows"])
    else:
        table = peer_report.table(results["rows"])
    return f"{table}\n\n{_outline(results, without=('sides', 'rows'))}"


def _offline_text(results: Results) -> str:
    return f"{offline.table(results['steps'])}\n\n{_outline(results, without=('steps',))}"


def _health_text(results: Results) -> str:
    return f"{health.table(results['commands'])}\n\n{_outline(results, without=('commands',))}"


def _outline(results: Results, without: Sequence[str] = ()) -> str:
    shown = {key: value for key, value in results.items() if value and key not in without}
    return "\n".join(_outline_lines(shown, indent=""))


def _outline_lines(results: Results, indent: str) -> Iterator[str]:
    for key, value in results.items():
        if isinstance(value, dict):
            yield f"{indent}{key}"
            yield from _outline_lines(value, indent + "  ")
        elif isinstance(value, float):
            yield f"{indent}{key:45} {value:,.2f}"
        else:
            yield f"{indent}{key:45} {value}"


BENCHMARKS: Final = {
    "controllers": Benchmark(
        "large changes on Quorate's controllers, beside Kafka's or those of another installation",
        controller_options.add_to,
        lambda directory, arguments: controller_rounds.run(
            directory, plan=controller_options.plan(arguments)
        ),
        lambda results: controller_report.tables(results["medians"]),
    ),
    "brokers": Benchmark(
        "CPU time and delays in ISR storms, small writes and restarts while all brokers fetch the log",
        broker_options.add_to,
        broker_options.run,
        lambda results: broker_report.tables(results["loads"]),
    ),
    "mixed": Benchmark(
        "a standby, a new broker, a feed and a listing in a large cluster, and commits in a mixed quorum",
        mixed_options.add_to,
        mixed_options.run,
        mixed_report.tables,
    ),
    "health": Benchmark(
        "the time and the memory of `cluster health`, `topics list` and the console's broker page",
        health.add_options,
        health.run,
        _health_text,
    ),
    "everyday": Benchmark(
        "the time and the memory of everyday commands at two sizes, and `log dump` beside Kafka's tool",
        everyday.add_options,
        everyday.run,
        everyday.table,
    ),
    "peers": Benchmark(
        "single writes beside etcd, ZooKeeper and Kafka, or ZooKeeper ensembles side by side",
        peer_options.add_to,
        peer_options.run,
        _peers_text,
    ),
    "failover": Benchmark(
        "the pause in writes after the leader is killed, paused or stopped",
        failover.add_options,
        lambda directory, arguments: failover.run(directory, times=arguments.times),
        _outline,
    ),
    "stall": Benchmark(
        "how long producers stall when a Kafka broker crashes, shuts down or stops responding",
        stall_options.add_to,
        stall_options.run,
        lambda results: stall_options.table(results["cases"]),
    ),
    "move-leader": Benchmark(
        "`quorum move-leader` between Kafka voters and one Quorate voter, and a broker crash under each leader",
        move_leader.add_options,
        move_leader.run,
        _outline,
    ),
    "handoff": Benchmark(
        "how often a lock passes between processes, with quorate.Coordinator and with kazoo's Lock",
        handoff.add_options,
        handoff.run,
        _outline,
    ),
    "offline": Benchmark(
        "the time and the memory of each step of `migrate offline`",
        offline.add_options,
        lambda directory, arguments: offline.run(
            directory, arguments.sizes, with_kafka=not arguments.without_kafka
        ),
        _offline_text,
    ),
    "swap": Benchmark(
        "the time and the memory of `storage take-over` and `hand-back`",
        swap.add_options,
        lambda directory, arguments: swap.run(directory, arguments.partitions),
        _outline,
    ),
    "planner": Benchmark(
        "the CPU time, the memory and the moves of a plan for a million partitions",
        planner.add_options,
        lambda _, arguments: planner.run(arguments),
        _outline,
    ),
    "size-planner": Benchmark(
        "the bytes that a rebalance by size copies, and the CPU time of its plan",
        size_planner.add_options,
        lambda _, arguments: size_planner.run(arguments),
        _outline,
    ),
    "ensemble-backup": Benchmark(
        "the time and the memory of an ensemble's backup, restore and recovery",
        ensemble_backup.add_options,
        lambda directory, arguments: ensemble_backup.run(directory, arguments.znodes),
        _outline,
    ),
}


def parse(argv: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    subparsers = parser.add_subparsers(dest="name", required=True, metavar="NAME")
    for name, benchmark in BENCHMARKS.items():
        subparser = subparsers.add_parser(name, help=benchmark.summary, description=benchmark.summary)
        subparser.add_argument("--output", choices=("table", "json"), default="table")
        subparser.add_argument(
            "--directory", type=pathlib.Path, help="the directory for the logs, on the disk to measure"
        )
        benchmark.add_options(subparser)
    return parser.parse_args(argv)


def main() -> None:
    arguments = parse(sys.argv[1:])
    benchmark = BENCHMARKS[arguments.name]
    # SIGTERM acts like Ctrl-C, so that no server stays behind. A shell's background job ignores SIGINT by default.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    if arguments.directory is not None:
        arguments.directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=arguments.directory, prefix="quorate-benchmark-") as directory:
        try:
            results = trio.run(benchmark.run, pathlib.Path(directory), arguments)
        except InvalidOptions as error:
            raise SystemExit(str(error)) from None
    if arguments.output == "json":
        print(json.dumps(results))
        print(benchmark.text(results), file=sys.stderr)
    else:
        print(benchmark.text(results))
    # Only `controllers` goes on after a failure, with its other sides and rounds.
    failures = controller_report.failures(results.get("runs", ()))
    if failures:
        raise SystemExit("\n".join(failures))


if __name__ == "__main__":
    try:
        main()
    except* KeyboardInterrupt:
        raise SystemExit(130) from None
