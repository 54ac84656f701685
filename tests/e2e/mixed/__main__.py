"""`python -m tests.e2e.mixed --minutes M --ours N`: faults on a quorum of Kafka's and Quorate's controllers.

The seed fixes the order of the faults, but not the timing. A violation gives exit code 1, and keeps the directory.
"""

import argparse
import pathlib
import random
import shutil
import sys
import tempfile
import time
import traceback

import trio

from tests.e2e.mixed.faults import Plan, run_faults
from tests.rigs import jvms
from tests.rigs.cluster import Layout
from tests.rigs.namespaces import restart_in_own_namespace


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.e2e.mixed",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="how long faults are drawn (default 10)")
    parser.add_argument("--ours", type=int, choices=(1, 2), default=1, help="Quorate's voters, of three")
    parser.add_argument("--static", action="store_true", help="a static quorum, with swaps among the faults")
    parser.add_argument("--partitions", type=int, default=100_000, help="on four brokers (default 100000)")
    parser.add_argument("--seed", type=int, default=None, help="a fresh one unless given")
    parser.add_argument("--directory", type=pathlib.Path, help="where the cluster lies; made, and kept")
    return parser


def main() -> int:
    arguments = _parser().parse_args()
    jvms.release(Layout().version)  # downloads it
    restart_in_own_namespace()
    began = time.monotonic()

    def say(line: str) -> None:
        print(f"{time.monotonic() - began:6.0f} s  {line}", flush=True)

    seed = arguments.seed if arguments.seed is not None else random.SystemRandom().randrange(2**31)
    plan = Plan(
        seed=seed,
        seconds=arguments.minutes * 60,
        ours=arguments.ours,
        partitions=arguments.partitions,
        is_static=arguments.static,
    )
    directory = arguments.directory or pathlib.Path(tempfile.mkdtemp(prefix="quorate-mixed-"))
    directory.mkdir(parents=True, exist_ok=True)
    say(f"seed {seed}, in {directory}")
    try:
        trio.run(run_faults, directory.resolve(), plan, say)
    except AssertionError:
        traceback.print_exc()
        say(f"the nodes' logs and disks are kept in {directory}")
        return 1
    if arguments.directory is None:
        shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
