"""What the commands of `offline` and `disasters` share: how seeds get their traits, and how clusters are run."""

import argparse
import pathlib
import random
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.metadata.command_errors import Refused, TimedOut

DECK: Final = 12


def deal[T](seed: int, trait: str, cards: Sequence[T]) -> T:
    """The seed's card. Twelve seeds from a multiple of twelve share one shuffled deck, so they get every card."""
    deck = [cards[at % len(cards)] for at in range(DECK)]
    random.Random(f"{trait} {seed // DECK}").shuffle(deck)
    return deck[seed % DECK]


@attrs.define
class Trial:
    """The run of one seed."""

    seed: int
    directory: pathlib.Path
    faults: list[str] = attrs.field(factory=list)
    _began: float = attrs.field(factory=time.monotonic)

    def say(self, line: str) -> None:
        sys.stderr.write(f"seed {self.seed} {time.monotonic() - self._began:6.0f} s  {line}\n")


def seed_parser(command: str, description: str | None, deck: int = DECK) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=command, description=description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    fresh = deck * random.randrange(2**27)
    parser.add_argument("--seed", type=int, default=fresh, help="the first seed; a fresh one unless given")
    parser.add_argument("--count", type=_count, default=deck, help=f"number of clusters (default {deck})")
    parser.add_argument("--at-once", type=_count, default=3, help="clusters that run together (default 3)")
    parser.add_argument("--list", action="store_true", help="print what the seeds draw, and run nothing")
    return parser


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError("must be a number of at least 1")
    return int(text)


async def run_seeds(
    command: str, descriptions: Mapping[int, str], at_once: int, run: Callable[[Trial], Awaitable[None]]
) -> int:
    """Runs the seeds of `descriptions`, prints the result of each, and returns the exit code."""
    waiting, failed = iter(descriptions.items()), list[int]()

    async def work() -> None:
        for seed, description in waiting:
            if not await _passes(command, seed, description, run):
                failed.append(seed)

    async with trio.open_nursery() as nursery:
        for _ in range(at_once):
            nursery.start_soon(work)
    summary = f"{len(descriptions) - len(failed)} of {len(descriptions)} clusters passed"
    _print(f"{summary}; not {sorted(failed)}" if failed else summary)
    return 1 if failed else 0


async def _passes(command: str, seed: int, description: str, run: Callable[[Trial], Awaitable[None]]) -> bool:
    trial = Trial(seed, pathlib.Path(tempfile.mkdtemp(prefix=f"quorate-drawn-{seed}-")))
    trial.say(f"in {trial.directory}")
    try:
        await run(trial)
    except (Refused, TimedOut) as error:
        trial.faults.append(error.text())
    except Exception:  # noqa: BLE001 - the other clusters go on
        trial.faults.append(traceback.format_exc())
    lines = [f"seed {seed} {'FAILED' if trial.faults else 'passed'}: {description}", *trial.faults]
    if trial.faults:
        lines += [f"its files are kept in {trial.directory}", f"replay: {command} --seed {seed} --count 1"]
    else:
        shutil.rmtree(trial.directory)
    _print("\n  ".join(lines))
    return not trial.faults


def _print(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()
