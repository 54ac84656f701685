"""`python -m tests.controller.model`: runs histories, and prints the command that narrates each failing one."""

import argparse
import random
import sys
from collections import Counter

from tests.controller.model import histories


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.controller.model", description=__doc__)
    parser.add_argument("--seed", type=int, help="the first seed (default: random)")
    parser.add_argument("--count", type=int, default=1, help="the number of histories")
    parser.add_argument("--trace", action="store_true", help="print every event, request and record")
    parser.add_argument("--mixed", action="store_true", help="in a quorum with one of Kafka's controllers")
    parser.add_argument(
        "--early-fencing", action="store_true", help="with crashes that the controller detects"
    )
    parser.add_argument("--marks", action="store_true", help="with leads.last and no.replicas")
    parser.add_argument("--sick-brokers", action="store_true", help="with delayed shutdowns")
    arguments = parser.parse_args()
    first = random.SystemRandom().randrange(10**9) if arguments.seed is None else arguments.seed
    flags = " --mixed" * arguments.mixed + " --early-fencing" * arguments.early_fencing
    flags += " --marks" * arguments.marks + " --sick-brokers" * arguments.sick_brokers
    marks, failed = Counter(), 0
    for seed in range(first, first + arguments.count):
        try:
            histories.run(
                seed,
                marks,
                _print if arguments.trace else lambda *_: None,
                is_mixed=arguments.mixed,
                has_early_fencing=arguments.early_fencing,
                has_marks=arguments.marks,
                has_sick_brokers=arguments.sick_brokers,
            )
        except Exception as error:  # noqa: BLE001  the other seeds still run
            failed += 1
            _print(f"{parser.prog} --seed {seed}{flags} --trace: {error!r:.600}")
    for mark, count in sorted(marks.items()):
        _print(f"{count:>9,}  {mark}")
    _print(f"{arguments.count} histories from seed {first}, {failed} failed")
    return int(failed > 0)


def _print(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, words)) + "\n")


if __name__ == "__main__":
    sys.exit(main())
