"""Runs drawn histories on Quorate's controller and on Kafka's.

Exits with 1 if the manual lacks a difference, if only Kafka has a complete leader, or if unreached.txt lacks a method.
"""

import argparse
import functools
import pathlib
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor

from tests.e2e.differential import coverage
from tests.e2e.differential.plan import fresh_seed
from tests.e2e.differential.planted import BUGS
from tests.e2e.differential.running import STEPS, run_share
from tests.e2e.java.artifacts import VERSIONS


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.differential", description=__doc__)
    parser.add_argument(
        "--seed", type=int, default=fresh_seed(), help="of the first history; default: random"
    )
    parser.add_argument("--count", type=int, default=1, help="of histories")
    parser.add_argument("--steps", type=int, default=STEPS, help="of each history")
    parser.add_argument("--kafka", default=VERSIONS[-1], metavar="RELEASE", help="default: %(default)s")
    parser.add_argument(
        "--plant", choices=BUGS, help="a bug for our controller, which the histories must find"
    )
    parser.add_argument("--jobs", type=int, default=1, help="histories side by side, each with a JVM")
    parser.add_argument("--trace", action="store_true", help="print every request")
    parser.add_argument(
        "--coverage",
        type=pathlib.Path,
        metavar="DIR",
        help="measure Kafka's branches, and keep JaCoCo's files there",
    )
    return parser


def main() -> int:
    options = _parser().parse_args()
    print(f"first seed: {options.seed}", flush=True)
    flags = [coverage.begin(options.coverage)] if options.coverage else []
    with ProcessPoolExecutor(options.jobs) as pool:
        shares = pool.map(functools.partial(run_share, options, flags), range(options.jobs))
        totals, rows = (sum(counts, Counter()) for counts in zip(*shares, strict=True))
    for row, count in rows.most_common():
        print(f"{count:6} {row}")
    print(
        f"{options.count} histories beside Kafka {options.kafka}, of which {totals['early']} ended early: "
        f"{totals['comparisons']} comparisons, {totals['undocumented']} undocumented differences, "
        f"{totals['violations']} violations of the law in {totals['verdicts']} verdicts"
    )
    has_failed = totals["undocumented"] + totals["violations"] > 0
    if options.coverage:
        measured = coverage.measure(options.coverage, options.kafka)
        print(measured)
        has_failed |= bool(measured.unexplained)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
