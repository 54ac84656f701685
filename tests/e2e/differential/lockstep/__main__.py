"""Runs histories in lock-step with Kafka's controller classes. Exits with 1 if the manual lacks a difference."""

import argparse
import contextlib
import itertools
import pathlib
import sys

from tests.e2e.differential.lockstep.history import run_history
from tests.e2e.differential.lockstep.oracle import running_oracle
from tests.e2e.differential.lockstep.planted import BUGS
from tests.e2e.differential.lockstep.tally import Tally, add_up
from tests.e2e.differential.plan import fresh_seed


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.differential.lockstep", description=__doc__)
    parser.add_argument(
        "--seed", type=int, default=fresh_seed(), help="of the first history; default: random"
    )
    parser.add_argument("--steps", type=int, default=1, help="run histories until they have this many steps")
    parser.add_argument(
        "--plant", choices=BUGS, help="a bug for Quorate's controller, which the histories must find"
    )
    parser.add_argument(
        "--results", type=pathlib.Path, metavar="FILE", help="append each history's counts to it"
    )
    parser.add_argument(
        "--report", type=pathlib.Path, metavar="FILE", help="only add up the histories in that file"
    )
    return parser


def _run(options: argparse.Namespace) -> Tally:
    print(f"first seed: {options.seed}", flush=True)
    total, seeds = Tally(), itertools.count(options.seed)
    bug = BUGS[options.plant].planted() if options.plant else contextlib.nullcontext()
    with running_oracle() as oracle, bug:
        while total.counts["steps"] < options.steps and not oracle.has_exited:
            history = run_history(next(seeds), oracle)
            total.add(history)
            if options.results:
                with options.results.open("a") as results:
                    results.write(history.as_line())
    return total


def main() -> int:
    options = _parser().parse_args()
    tally = add_up(options.report) if options.report else _run(options)
    print(tally)
    return int(bool(tally.unexplained) or not tally.seeds)


if __name__ == "__main__":
    sys.exit(main())
