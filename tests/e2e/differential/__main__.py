"""Runs drawn histories on Quorate's controller and on Kafka's. Exits with 1 if the manual lacks a difference."""

import argparse
import sys

from tests.e2e.differential.running import STEPS, beside_kafka

if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.differential", description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="of the first history")
    parser.add_argument("--count", type=int, default=1, help="of histories")
    parser.add_argument("--steps", type=int, default=STEPS, help="of each history")
    options = parser.parse_args()
    unknown = beside_kafka(range(options.seed, options.seed + options.count), options.steps)
    print(f"{options.count} histories, {len(unknown)} differences that docs/differences.md lacks")
    sys.exit(1 if unknown else 0)
