"""Saves logs in Kafka's form, and replays them with the controller of Apache Kafka. Exit code 1: it had a fault."""

import argparse
import pathlib
import shutil
import sys
import tempfile

from tests.e2e.kafka_replay import judge, saved_logs


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.kafka_replay", description=__doc__)
    parser.add_argument(
        "directories", nargs="*", type=pathlib.Path, help="directories of stopped controllers"
    )
    parser.add_argument("--seed", type=int, default=0, help="the first history of the controller's model")
    parser.add_argument("--count", type=int, help="the number of histories (100; with directories, 0)")
    arguments = parser.parse_args()
    count = arguments.count
    if count is None:
        count = 0 if arguments.directories else 100
    saved = pathlib.Path(tempfile.mkdtemp(prefix="kafka-replay-"))
    for seed in range(arguments.seed, arguments.seed + count):
        saved_logs.save_history(seed, saved)
    for directory in arguments.directories:
        saved_logs.save_directory(directory, saved)
    if not judge.replay_and_print(saved):
        sys.stdout.write(f"the logs are in {saved}; `quorate log dump` reads their files\n")
        return 1
    shutil.rmtree(saved)
    return 0


if __name__ == "__main__":
    sys.exit(main())
