"""python -m benchmarks NAME [--output json]."""

import argparse
import functools
import json
import pathlib
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from benchmarks import (
    acls,
    ensemble_backup,
    failover,
    image,
    kafka,
    observers,
    offline,
    reads,
    security,
    snapshots,
    startup,
    writes,
    zookeeper,
)
from benchmarks.controllers import options as controller_options
from benchmarks.controllers import report as controller_report
from benchmarks.controllers import rounds as controller_rounds
from benchmarks.controllers import short_turns
from benchmarks.peers import ensembles, report, rounds, systems


def main() -> None:
    arguments = _arguments()
    try:
        work = _WORK[arguments.what](arguments)
    except controller_options.InvalidOptions as error:
        raise SystemExit(str(error)) from None
    # SIGTERM acts like Ctrl-C, so that no server stays behind. A shell's background job ignores SIGINT by default.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    with tempfile.TemporaryDirectory(dir=arguments.directory, prefix="quorate-benchmark-") as directory:
        found = trio.run(work, pathlib.Path(directory))
    if arguments.output == "json":
        print(json.dumps(found))
        if arguments.what == "controllers":
            print(_controller_tables(arguments, found), file=sys.stderr)
    elif arguments.what == "controllers":
        print(_controller_tables(arguments, found))
    elif arguments.what == "offline":
        print(offline.table(found.pop("steps")), end="\n\n")
        _show(found)
    elif arguments.what == "peers":
        print((report.side_by_side if arguments.ensembles else report.table)(found.pop("rows")), end="\n\n")
        _show({key: value for key, value in found.items() if value})
    else:
        _show(found)
    if failures := controller_report.failures(found.get("runs", ())):
        raise SystemExit("\n".join(failures))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("what", choices=sorted(_WORK))
    parser.add_argument("--output", choices=("table", "json"), default="table")
    parser.add_argument(
        "--seconds",
        type=float,
        help="writes, reads, security, kafka, observers, peers: length of each load (5; peers 1)",
    )
    parser.add_argument("--times", type=int, help="repetitions (controllers 3; failover 20; others 5)")
    parser.add_argument(
        "--partitions",
        type=int,
        default=1_000_000,
        help="controllers, image, snapshots: number of partitions",
    )
    parser.add_argument("--kafka", default="4.4.0", help="controllers, kafka, peers: Kafka's release (4.4.0)")
    parser.add_argument(
        "--parts", nargs="+", choices=kafka.PARTS, default=kafka.PARTS, help="kafka: the parts to run (all)"
    )
    parser.add_argument("--topics", type=int, default=500, help="kafka: number of topics to delete (500)")
    parser.add_argument(
        "--systems",
        nargs="+",
        choices=systems.SYSTEMS,
        default=systems.DEFAULT,
        help="peers: the systems to run (all but kafka-no-linger)",
    )
    parser.add_argument("--etcd", default="etcd", metavar="PATH", help="peers: etcd's program")
    parser.add_argument(
        "--warm-up", type=float, default=80.0, metavar="SECONDS", help="peers: limit for each cluster (80)"
    )
    parser.add_argument(
        "--ensembles",
        action="store_true",
        help="peers: only the ZooKeeper ensembles, with failover and capacity",
    )
    parser.add_argument("--sessions", type=int, default=5000, help="peers --ensembles: capacity (5000)")
    parser.add_argument(
        "--znodes", type=int, default=1_000_000, help="peers --ensembles, ensemble-backup (1000000)"
    )
    parser.add_argument(
        "--sizes", nargs="+", type=int, default=offline.SIZES, help="offline: partitions (10000 100000)"
    )
    parser.add_argument(
        "--without-kafka", action="store_true", help="offline: only the steps that need no JVM"
    )
    parser.add_argument("--acls", type=int, default=10_000, help="acls: number of ACLs")
    parser.add_argument(
        "--directory", type=pathlib.Path, help="the directory for the logs, on the disk to measure"
    )
    return parser


def _arguments() -> argparse.Namespace:
    parser = _parser()
    controller_options.add_to(parser)
    arguments = parser.parse_args()
    if arguments.seconds is None:
        arguments.seconds = {"peers": 1.0}.get(arguments.what, 5.0)
    return arguments


Work = Callable[[pathlib.Path], Awaitable[dict[str, Any]]]


def _peers(arguments: argparse.Namespace) -> Work:
    common = {
        "programs": systems.Programs(kafka=arguments.kafka, etcd=arguments.etcd),
        "seconds": arguments.seconds,
        "times": arguments.times or 5,
        "warm_up_s": arguments.warm_up,
    }
    if arguments.ensembles:
        return functools.partial(
            ensembles.run, sessions=arguments.sessions, znodes=arguments.znodes, **common
        )
    return functools.partial(rounds.run, names=arguments.systems, **common)


def _controllers(arguments: argparse.Namespace) -> Work:
    plan = controller_options.plan(arguments)
    if not arguments.short_turns:
        return functools.partial(controller_rounds.run, plan=plan)
    load = short_turns.Restarts if arguments.phases else short_turns.WritesAndReads
    return functools.partial(short_turns.run, plan=plan, load=load)


_WORK: dict[str, Callable[[argparse.Namespace], Work]] = {
    "controllers": _controllers,
    "writes": lambda arguments: functools.partial(writes.run, seconds=arguments.seconds),
    "reads": lambda arguments: functools.partial(reads.run, seconds=arguments.seconds),
    "security": lambda arguments: functools.partial(security.run, seconds=arguments.seconds),
    "failover": lambda arguments: functools.partial(failover.run, times=arguments.times or 20),
    "startup": lambda arguments: functools.partial(startup.run, times=arguments.times or 5),
    "image": lambda arguments: functools.partial(image.run, partitions=arguments.partitions),
    "kafka": lambda arguments: functools.partial(
        kafka.run,
        version=arguments.kafka,
        parts=arguments.parts,
        topics=arguments.topics,
        seconds=arguments.seconds,
        times=arguments.times or 5,
    ),
    "observers": lambda arguments: functools.partial(
        observers.run, seconds=arguments.seconds, times=arguments.times or 5
    ),
    "snapshots": lambda arguments: functools.partial(
        snapshots.run, partitions=arguments.partitions, times=arguments.times or 5
    ),
    "offline": lambda arguments: functools.partial(
        offline.run, sizes=arguments.sizes, with_kafka=not arguments.without_kafka
    ),
    "peers": _peers,
    "ensemble-backup": lambda arguments: functools.partial(ensemble_backup.run, znodes=arguments.znodes),
    "acls": lambda arguments: functools.partial(acls.run, acls=arguments.acls),
    "zookeeper": lambda arguments: zookeeper.run,
}


def _controller_tables(arguments: argparse.Namespace, found: dict[str, Any]) -> str:
    if arguments.short_turns:
        return controller_report.paired(found["runs"])
    return controller_report.tables(found["medians"])


def _show(found: dict[str, Any], indent: str = "") -> None:
    for key, value in found.items():
        if isinstance(value, dict):
            print(f"{indent}{key}")
            _show(value, indent + "  ")
        elif isinstance(value, list) and value and isinstance(value[0], dict):
            print(f"{indent}{key}")
            for row in value:
                print(f"{indent}  " + "  ".join(f"{name} {_text(number)}" for name, number in row.items()))
        else:
            print(f"{indent}{key:45} {_text(value)}")


def _text(value: Any) -> str:
    return f"{value:,.2f}" if isinstance(value, float) else str(value)


if __name__ == "__main__":
    try:
        main()
    except* KeyboardInterrupt:
        raise SystemExit(130) from None
