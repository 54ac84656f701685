"""`python -m tests.kafka_says [RELEASE ...]`: where Quorate's tables differ from Kafka's, beyond differences.toml.

The exit code is 1 if there is such a difference, or an unused entry in that file.
"""

import argparse
import sys

from tests.kafka_says.compare import compare
from tests.kafka_says.listed import RELEASES


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.kafka_says",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "releases", nargs="*", metavar="RELEASE", help=f"{', '.join(RELEASES)}; without any: all of them"
    )
    parser.add_argument("--known", action="store_true", help="also print what differences.toml explains")
    options = parser.parse_args()
    unknown = sorted({*options.releases} - {*RELEASES})
    if unknown:
        parser.error(f"{', '.join(unknown)}: differences.toml is about {', '.join(RELEASES)}")
    found = compare(options.releases or RELEASES)
    if options.known:
        for difference, entry in found.known:
            print(f"{difference.text()}\n    {entry.why}")
    for line in found.wrong():
        print(line)
    print(f"{len(found.new)} new, {len(found.known)} known differences")
    return 1 if found.wrong() else 0


if __name__ == "__main__":
    sys.exit(main())
