"""python -m tests.e2e.sweep [--others quorate] [VARIANT…] prints a line for each variant."""

import argparse
import pathlib
import shutil
import sys
import tempfile
import time

import trio

from tests.e2e.sweep.sweep import sweep_in
from tests.rigs.nodes import Kind


async def count_failures(options: argparse.Namespace, directory: pathlib.Path) -> int:
    failures = 0
    async with sweep_in(directory, Kind(options.others)) as sweep:
        unknown = set(options.variants) - set(sweep.variants)
        assert not unknown, f"{sorted(unknown)} are not among the variants: {list(sweep.variants)}"
        for name in options.variants or sweep.variants:
            began = time.strftime("%H:%M:%S")
            try:
                result = f"ok: {await sweep.run(name, at_election=options.at_election)}"
            except AssertionError as harm:
                failures += 1
                result = f"FAILED: {harm}"
            _say(f"{began}  {name:30} {result}")
    return failures


def _say(line: str) -> None:
    print(line, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("variants", nargs="*", help="names from variants.py; default: all")
    parser.add_argument(
        "--others", choices=("kafka", "quorate"), default="kafka", help="the other two voters"
    )
    parser.add_argument(
        "--at-election", action="store_true", help="make each mistake when the leader is gone"
    )
    options = parser.parse_args()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="quorate-sweep-"))
    _say(f"The nodes' logs are in {directory}, which stays after a failure.")
    failures = trio.run(count_failures, options, directory)
    _say(f"{failures} variants failed, and no message is lost.")
    if not failures:
        shutil.rmtree(directory)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
