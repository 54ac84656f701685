"""How often a lock passes between processes, with `quorate.Coordinator` and with kazoo's `Lock`.

The processes release the lock as soon as they have it, and queue again. A handoff is an acquisition that follows one
by another process. Both sides use the same three members, and the same member for the same process. They take turns,
and each figure is the median of the rounds. The ratio is taken within each round.

`quorate.Coordinator` costs the clients more CPU time.
"""

import argparse
import contextlib
import itertools
import json
import pathlib
import statistics
import subprocess
import sys
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import trio

from benchmarks import handoff_contender, machine
from benchmarks.options import InvalidOptions, add_times, count
from quorate.testing import ensemble

_IMPORTS: Final = 5
_TIMED_IMPORT: Final = """
import time
began = time.perf_counter()
import quorate
quorate.Coordinator
print(time.perf_counter() - began)
"""


class Turn(NamedTuple):
    """The figures of one side in one round."""

    handoffs_per_s: float
    cpu_ms_per_handoff: float
    """The sum over all contenders, without the members."""


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--processes", type=count, nargs="+", default=[2, 6], metavar="N", help="numbers of contenders (2 6)"
    )
    parser.add_argument("--seconds", type=float, default=5, help="the length of each turn (%(default)s)")
    add_times(parser, default=3, what="rounds")


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    if min(arguments.processes) < 2:
        raise InvalidOptions("--processes must be at least 2")
    results: dict[str, Any] = {"machine": machine.describe(directory)}
    results["import_s"] = statistics.median(_import_s() for _ in range(_IMPORTS))
    with ensemble(directory=directory / "ensemble") as running:
        for processes in arguments.processes:
            addresses = list(itertools.islice(itertools.cycle(running.hosts.split(",")), processes))
            rounds = [await _round(number, addresses, arguments.seconds) for number in range(arguments.times)]
            results[f"{processes} processes"] = _medians(rounds)
    return results


def _import_s() -> float:
    command = [sys.executable, "-P", "-c", _TIMED_IMPORT]
    return float(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


async def _round(number: int, addresses: Sequence[str], seconds: float) -> dict[str, Turn]:
    sides = sorted(handoff_contender.SIDES, reverse=number % 2 == 1)
    return {side: await trio.to_thread.run_sync(_turn, side, addresses, seconds) for side in sides}


def _turn(side: str, addresses: Sequence[str], seconds: float) -> Turn:
    with contextlib.ExitStack() as stack:
        contenders = []
        for address in addresses:
            command = [
                sys.executable,
                "-P",
                handoff_contender.__file__,
                side,
                address,
                f"/{side}",
                str(seconds),
            ]
            contender = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
            contenders.append(stack.enter_context(contender))
            stack.callback(contender.kill)
        for contender in contenders:
            assert contender.stdout is not None
            if not contender.stdout.readline():
                raise RuntimeError(f"A contender of {side} has failed.")
        for contender in contenders:
            assert contender.stdin is not None
            contender.stdin.write(b"\n")
        return figures([json.loads(contender.communicate()[0]) for contender in contenders])


def figures(reports: Sequence[dict[str, Any]]) -> Turn:
    """Returns the figures of a turn, from what its contenders have printed."""
    acquisitions = sorted(
        (at, process) for process, report in enumerate(reports) for at in report["acquired"]
    )
    times, holders = zip(*acquisitions, strict=True)
    handoffs = sum(earlier != later for earlier, later in itertools.pairwise(holders))
    cpu_s = sum(report["cpu_s"] for report in reports)
    return Turn(handoffs_per_s=handoffs / (times[-1] - times[0]), cpu_ms_per_handoff=1000 * cpu_s / handoffs)


def _medians(rounds: Sequence[dict[str, Turn]]) -> dict[str, Any]:
    medians: dict[str, Any] = {}
    for side in handoff_contender.SIDES:
        medians[side] = {
            "handoffs_per_s": statistics.median(turns[side].handoffs_per_s for turns in rounds),
            "cpu_ms_per_handoff": statistics.median(turns[side].cpu_ms_per_handoff for turns in rounds),
        }
    ratios = [turns["quorate"].handoffs_per_s / turns["kazoo"].handoffs_per_s for turns in rounds]
    medians["quorate / kazoo"] = {
        "median": statistics.median(ratios),
        "least": min(ratios),
        "most": max(ratios),
    }
    return medians
