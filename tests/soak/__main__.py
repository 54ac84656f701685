"""`python -m tests.soak --minutes M`: controllers and a ZooKeeper ensemble under churn, resets and restarts.

The exit code is 1 if a resource keeps growing, or if the run is too short to tell.
"""

import argparse
import os
import pathlib
import sys
import tempfile

import trio

from tests.soak.controllers import controllers
from tests.soak.ensemble import ensemble
from tests.soak.judgement import table
from tests.soak.running import Result, soak

_TARGETS = {"controllers": controllers, "ensemble": ensemble}


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60.0)
    parser.add_argument("--rate", type=float, default=50.0, help="the most writes per second to each cluster")
    parser.add_argument("--only", choices=list(_TARGETS), help="by default both run side by side")
    parser.add_argument("--dir", type=pathlib.Path, help="keep the clusters there, with their logs")
    arguments = parser.parse_args()
    if min(arguments.rate, arguments.minutes) <= 0:
        parser.error("--rate and --minutes must be above 0")
    return arguments


def _report(name: str, result: Result) -> None:
    print(f"{name}:", ", ".join(f"{count} {what}" for what, count in sorted(result.load.counts.items())))
    print(f"longest time without an acknowledged write: {result.load.longest_gap_s:.1f} s")
    print("memory in each twelfth of the run, in MiB:")
    for node, sizes in result.memory.items():
        print(f"  {node:12}", *(f"{size:6.1f}" for size in sizes))
    if result.verdicts:
        print(f"after a warm-up of {result.warm_up_s / 60:.0f} minutes:")
        print(table(verdict.row() for verdict in result.verdicts))
    print(flush=True)


async def _run(directory: pathlib.Path, arguments: argparse.Namespace) -> list[str]:
    problems: list[str] = []

    async def run_target(name: str) -> None:
        async with _TARGETS[name](directory / name, arguments.rate) as target:
            result = await soak(target, arguments.minutes)
            _report(name, result)
        problems.extend(f"{name}: {problem}" for problem in result.problems)

    async with trio.open_nursery() as nursery:
        for name in [arguments.only] if arguments.only else _TARGETS:
            nursery.start_soon(run_target, name)
    return problems


def main() -> None:
    arguments = _arguments()
    with tempfile.TemporaryDirectory() as temporary:
        problems = trio.run(_run, (arguments.dir or pathlib.Path(temporary)).absolute(), arguments)
    cores = sum(os.times()[:4]) / (arguments.minutes * 60)
    print(f"{arguments.minutes:g} minutes, {cores:.2f} of a core, load average {os.getloadavg()[2]:.1f}")
    if problems:
        sys.exit("\n  ".join(["failed:", *problems]))
    print("flat")


if __name__ == "__main__":
    main()
