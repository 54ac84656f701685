"""`python -m tests.e2e.offline --seed N --count K`: drawn clusters of Apache Kafka leave ZooKeeper.

Kafka's Java client must see the same before and after, two minutes after the first retention check, and after the way
back. A seed fixes the cluster and the steps, but not the timing. On a fault the exit code is 1, and that cluster's
directory is kept. It needs JDK 17 and Maven.
"""

import argparse
import logging
import pathlib
import random
import shutil
import sys
import tempfile
import time
import traceback

import trio

from quorate.admin.cli.errors import Refused, TimedOut
from tests.e2e.offline.drawing import DECK, Drawn, draw
from tests.e2e.offline.drawn_move import Move
from tests.e2e.offline.drawn_site import compile_programs, drawn_site
from tests.e2e.offline.site import release

_COMMAND = "python -m tests.e2e.offline"


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog=_COMMAND, description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    fresh = DECK * random.randrange(2**27)
    parser.add_argument("--seed", type=int, default=fresh, help="the first seed; a fresh one unless given")
    parser.add_argument("--count", type=int, default=DECK, help=f"number of clusters (default {DECK})")
    parser.add_argument("--at-once", type=int, default=3, help="clusters that run together (default 3)")
    parser.add_argument("--list", action="store_true", help="print what the seeds draw, and run nothing")
    arguments = parser.parse_args()
    if min(arguments.count, arguments.at_once) < 1:
        parser.error("--count and --at-once must be at least 1")
    return arguments


async def _passes(drawn: Drawn, classes: pathlib.Path) -> bool:
    directory = pathlib.Path(tempfile.mkdtemp(prefix=f"quorate-drawn-{drawn.seed}-"))
    began, faults = time.monotonic(), list[str]()

    def say(line: str) -> None:
        sys.stderr.write(f"seed {drawn.seed} {time.monotonic() - began:6.0f} s  {line}\n")

    say(f"in {directory}")
    try:
        async with drawn_site(drawn, directory, classes) as site:
            await Move(site, faults, say).run()
    except (Refused, TimedOut) as error:
        faults.append(error.text())
    except Exception:  # noqa: BLE001 - the other clusters go on
        faults.append(traceback.format_exc())
    lines = [f"seed {drawn.seed} {'FAILED' if faults else 'passed'}: {drawn.text()}", *faults]
    if faults:
        lines += [f"its files are kept in {directory}", f"replay: {_COMMAND} --seed {drawn.seed} --count 1"]
    else:
        shutil.rmtree(directory)
    print("\n  ".join(lines), flush=True)
    return not faults


async def _failed(clusters: list[Drawn], at_once: int, classes: pathlib.Path) -> list[int]:
    waiting, failed = iter(clusters), list[int]()

    async def work() -> None:
        for drawn in waiting:
            if not await _passes(drawn, classes):
                failed.append(drawn.seed)

    async with trio.open_nursery() as nursery:
        for _ in range(at_once):
            nursery.start_soon(work)
    return sorted(failed)


def main() -> int:
    arguments = _arguments()
    clusters = [draw(seed) for seed in range(arguments.seed, arguments.seed + arguments.count)]
    if arguments.list:
        print("\n".join(f"seed {one.seed}: {one.text()}" for one in clusters))
        return 0
    logging.getLogger("kazoo").setLevel(logging.ERROR)
    for version in {version for one in clusters for version in (one.release, one.target)}:
        release(version)  # a download would stall the running clusters
    with tempfile.TemporaryDirectory(prefix="quorate-drawn-classes-") as classes:
        compile_programs(pathlib.Path(classes))
        failed = trio.run(_failed, clusters, arguments.at_once, pathlib.Path(classes))
    print(
        f"{len(clusters) - len(failed)} of {len(clusters)} clusters passed" + f"; not {failed}" * bool(failed)
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
