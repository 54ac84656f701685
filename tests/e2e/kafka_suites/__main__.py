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
import pathlib
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from typing import Final

from tests.e2e.junit import runner
from tests.e2e.kafka_replay import judge, saved_logs
from tests.e2e.kafka_suites import suite

_KILL_MS: Final = 8000


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.e2e.kafka_suites",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("part", choices=suite.PARTS)
    controllers = parser.add_mutually_exclusive_group().add_argument
    controllers("--control", action="store_true", help="keep Kafka's own controller")
    controllers("--replay", action="store_true", help="replay our controllers' logs with Kafka's")
    runner.add_options(parser)
    return parser


def _run(arguments: argparse.Namespace) -> bool:
    part, expected = suite.part(arguments.part), suite.expectations(control=arguments.control)
    kill_ms = _KILL_MS if arguments.part == "kills" and not arguments.control else 0
    loose = {method.rpartition(".")[0] for method, one in expected.items() if one.kind == "wording"}
    command = suite.java_command(
        control=arguments.control, kill_ms=kill_ms, loose_classes=loose & dict(part).keys()
    )
    top = (arguments.directory or pathlib.Path(tempfile.mkdtemp(prefix="kafka-suites-"))).resolve()
    directory = top / ("control" if arguments.control else "kills" if kill_ms else "quorate")
    run = runner.Runner(directory, expected, arguments.tries, suite.CODE)
    is_good = run.run_part(command, part, arguments, is_whole=arguments.part == "whole")
    if kill_ms:
        kills = [results[-1].kills for results in run.selected.values() if results[-1].kills]
        runner.say(f"{sum(kills)} kills of the active controller, in {len(kills)} methods")
        is_good = is_good and bool(kills)
    if arguments.replay and not _replays(run.saved):
        is_good = False
    return is_good


def _replays(saved: pathlib.Path) -> bool:
    """Has Kafka's controller replay the logs of the saved directories, and returns whether it had no fault."""
    converted = saved.with_name("in-kafkas-form")
    shutil.rmtree(converted, ignore_errors=True)
    for directory in sorted(saved.iterdir()):
        saved_logs.save_directory(directory, converted)
    return judge.replay_and_print(converted)


def main(words: Sequence[str] | None = None) -> int:
    return runner.exit_code(lambda: _run(_parser().parse_args(words)))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
