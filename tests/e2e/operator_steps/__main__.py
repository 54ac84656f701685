"""Runs random histories of an operator, and checks the verdicts of `cluster health` and `ok-to-stop`.

    python -m tests.e2e.operator_steps --seed 0 --count 200                   on simulated time
    python -m tests.e2e.operator_steps --seed 0 --count 10 --kafka 4.4.0      with Kafka brokers

It prints how often each check applied. A failing history keeps its directory, with history.log.
"""

import collections
import concurrent.futures
import sys
from functools import partial

from tests.e2e.drawn_runs import seed_parser
from tests.e2e.operator_steps.generator import generate
from tests.e2e.operator_steps.planted_bugs import BUGS
from tests.e2e.operator_steps.run import run_and_report


def main() -> int:
    parser = seed_parser("python -m tests.e2e.operator_steps", __doc__)
    parser.set_defaults(at_once=1)
    parser.add_argument("--kafka", metavar="RELEASE", help="run Kafka brokers of this release, in real time")
    parser.add_argument(
        "--brokers", type=int, choices=(1, 2, 3), default=2, help="the most brokers of a history (default 2)"
    )
    parser.add_argument(
        "--bug", choices=BUGS, help="plant this bug, and stop at the first history that fails"
    )
    arguments = parser.parse_args()
    seeds = range(arguments.seed, arguments.seed + arguments.count)
    histories = [generate(seed, arguments.brokers, has_kafka=bool(arguments.kafka)) for seed in seeds]
    if arguments.list:
        for history in histories:
            print(f"seed {history.seed}: {'; '.join(history.sequences)}", *history.steps, sep="\n  ")
        return 0
    run = partial(run_and_report, kafka=arguments.kafka, bug=arguments.bug)
    if arguments.bug:  # a bug is found once
        return int(any(run(history).failure for history in histories))
    if arguments.at_once == 1:
        results = [run(history) for history in histories]
    else:
        with concurrent.futures.ProcessPoolExecutor(arguments.at_once) as pool:
            results = list(pool.map(run, histories))
    for name, count in sorted(sum((result.counts for result in results), collections.Counter()).items()):
        print(f"{count:6}  {name}")
    failed = [seed for seed, result in zip(seeds, results, strict=True) if result.failure]
    print(f"{len(seeds) - len(failed)} of {len(seeds)} histories passed{f'; not {failed}' if failed else ''}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
