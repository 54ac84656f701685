"""Runs Apache Kafka's own integration tests with Quorate's controllers in place of Kafka's.

    gate      a few steady methods
    sample    methods about the controller's own decisions
    kills     three controllers; the active one is killed every eight seconds
    whole     every class in parts/whole.txt

With --replay, Kafka's controller then replays the logs that our controllers wrote in these tests.

Exit code: 0 if every result is as expectations.toml says and no replay has a fault, 1 if not,
2 if there is no verdict.
"""

import argparse
import contextlib
import pathlib
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from typing import Final

from tests.e2e.kafka_replay import judge, saved_logs
from tests.e2e.kafka_suites import verdicts
from tests.e2e.kafka_suites.runner import Runner, methods_of, say
from tests.e2e.kafka_suites.worker import CannotRunError, Worker, java_command

_KILL_MS: Final = 8000


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.e2e.kafka_suites",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("part", choices=verdicts.PARTS)
    add("--directory", type=pathlib.Path, help="for results and logs; a run that is there is continued")
    controllers = parser.add_mutually_exclusive_group().add_argument
    controllers("--control", action="store_true", help="keep Kafka's own controller")
    controllers("--replay", action="store_true", help="replay our controllers' logs with Kafka's")
    add("--only", type=re.compile, default="", metavar="PATTERN", help="searched in CLASS.METHOD")
    add("--workers", type=int, choices=range(1, 33), default=2, metavar="N", help="JVMs (default 2)")
    add("--tries", type=int, choices=(1, 2, 3), default=1, help="of a method with an unexpected result")
    return parser


def _run(arguments: argparse.Namespace) -> int:
    part, expected = verdicts.part(arguments.part), verdicts.expectations(control=arguments.control)
    kill_ms = _KILL_MS if arguments.part == "kills" and not arguments.control else 0
    loose = {method.rpartition(".")[0] for method, one in expected.items() if one.kind == "wording"}
    command = java_command(
        control=arguments.control, kill_ms=kill_ms, loose_classes=loose & dict(part).keys()
    )
    top = (arguments.directory or pathlib.Path(tempfile.mkdtemp(prefix="kafka-suites-"))).resolve()
    directory = top / ("control" if arguments.control else "kills" if kill_ms else "quorate")
    directory.mkdir(parents=True, exist_ok=True)
    say(f"results and logs: {directory}; continue with --directory {top}")
    runner = Runner(directory, expected, arguments.tries)
    workers = [Worker(command, directory / f"worker-{number}") for number in range(arguments.workers)]
    try:
        methods = methods_of(workers[0], part)
        if arguments.part == "whole" and (stale := sorted(expected.keys() - methods)):
            raise CannotRunError(f"expectations.toml lists methods that do not run: {', '.join(stale)}")
        methods = list(filter(arguments.only.search, methods))
        if not methods:
            raise CannotRunError("no method of this part matches --only")
        with contextlib.suppress(KeyboardInterrupt):
            runner.run(methods, workers)
    finally:
        for worker in workers:
            worker.stop()
    tries = {method: runner.results[method] for method in methods}
    text, is_good = verdicts.summary(tries, expected)
    say(text)
    if not all(tries.values()):
        raise CannotRunError(f"interrupted; continue with --directory {top}")
    if kill_ms:
        kills = [results[-1].kills for results in tries.values() if results[-1].kills]
        say(f"{sum(kills)} kills of the active controller, in {len(kills)} methods")
        is_good = is_good and bool(kills)
    if arguments.replay and not _replays(runner.saved):
        is_good = False
    return 0 if is_good else 1


def _replays(saved: pathlib.Path) -> bool:
    """Has Kafka's controller replay the logs of the saved directories, and returns whether it had no fault."""
    converted = saved.with_name("in-kafkas-form")
    shutil.rmtree(converted, ignore_errors=True)
    for directory in sorted(saved.iterdir()):
        saved_logs.save_directory(directory, converted)
    return judge.replay_and_print(converted)


def main(words: Sequence[str] | None = None) -> int:
    try:
        return _run(_parser().parse_args(words))
    except (CannotRunError, KeyboardInterrupt) as error:
        sys.stderr.write(f"no verdict: {str(error) or 'interrupted'}\n")
        return 2


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
