"""`python -m tests.e2e.ensemble_faults --minutes M`: a ZooKeeper ensemble under process and network faults.

Clients count under a lock, write and read a register, and come and go with ephemeral znodes. The seed fixes their
choices and the faults, but not the timing. On a violation the exit code is 1, and the directory is kept.
"""

import argparse
import logging
import os
import pathlib
import random
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable

from tests.e2e.ensemble_faults.history import violations
from tests.e2e.ensemble_faults.run import Plan, under_faults
from tests.rigs.namespaces import restart_in_own_namespace


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.e2e.ensemble_faults",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="how long faults are drawn")
    parser.add_argument("--members", type=int, choices=(3, 5), default=3)
    parser.add_argument("--pause", type=float, default=0.5, help="mean seconds between a client's operations")
    parser.add_argument(
        "--overload",
        action="store_true",
        help="add bulk writers, a reader of 100,000 children, and lock holders that die or have a slow link",
    )
    parser.add_argument("--seed", type=int, default=random.randrange(2**31), help="a fresh one unless given")
    return parser.parse_args()


def _counts(items: Iterable[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in sorted(Counter(items).items()))


def main() -> int:
    arguments, began = _arguments(), time.monotonic()
    restart_in_own_namespace()
    logging.getLogger("kazoo").setLevel(logging.ERROR)

    def say(line: str) -> None:
        sys.stderr.write(f"{time.monotonic() - began:8.1f}  {line}\n")

    directory = pathlib.Path(tempfile.mkdtemp(prefix="quorate-ensemble-faults-"))
    say(f"seed {arguments.seed}, in {directory}")
    plan = Plan(
        seed=arguments.seed,
        seconds=arguments.minutes * 60,
        members=arguments.members,
        pause_s=arguments.pause,
        children=100_000 if arguments.overload else 0,
    )
    result = under_faults(directory, plan, say)
    history, took_s = result.history, time.monotonic() - began
    print(f"seed {plan.seed}: {took_s:.0f} s, {sum(os.times()[:4]) / took_s:.2f} of a core")
    print(f"faults: {_counts(result.faults.elements())}")
    print(
        f"increments: {_counts(one.outcome for one in history.increments)}; count {history.finals[1].count}"
    )
    print(f"writes: {_counts(one.outcome for one in history.accesses if one.is_write)}")
    print(f"synced reads: {_counts(one.outcome for one in history.accesses if not one.is_write)}")
    print(f"sessions with an ephemeral znode: {len(history.sessions)}; listings: {len(history.listings)}")
    if plan.children:
        silent = [one.ended - one.fell_silent for one in history.tenures if one.fell_silent is not None]
        print(f"holders: {len(history.tenures)}; seconds until a silent one's znode was gone:", end=" ")
        print(*[f"{one:.1f}" for one in sorted(silent)])
    print(*result.recoveries.lines(), sep="\n")
    found = violations(history)
    for name, texts in found.items():
        print("\n  ".join([f"{'VIOLATED' if texts else 'holds'}: {name}", *texts]))
    if any(found.values()):
        say(f"the members' logs and disks are kept in {directory}")
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
