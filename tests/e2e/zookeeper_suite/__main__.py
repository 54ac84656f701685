"""Runs Apache ZooKeeper's own tests with Quorate's members in place of Apache's server.

Exit code: 0 if every result is as expectations.toml says, 1 if not, 2 if there is no verdict.
"""

import argparse
import pathlib
import signal
import sys
import tempfile
from collections.abc import Sequence

from tests.e2e.junit import runner
from tests.e2e.zookeeper_suite import suite


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.e2e.zookeeper_suite",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--control", action="store_true", help="keep Apache's own server")
    runner.add_options(parser)
    return parser


def _run(arguments: argparse.Namespace) -> bool:
    top = (arguments.directory or pathlib.Path(tempfile.mkdtemp(prefix="zookeeper-suite-"))).resolve()
    directory = top / ("control" if arguments.control else "quorate")
    command = suite.java_command(directory / "data", control=arguments.control)
    run = runner.Runner(directory, suite.expectations(control=arguments.control), arguments.tries, suite.CODE)
    suite.write_stores(directory / "data")
    return run.run_part(command, suite.classes(), arguments, is_whole=True)


def main(words: Sequence[str] | None = None) -> int:
    return runner.exit_code(lambda: _run(_parser().parse_args(words)))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
