"""A program that waits for the first update of a feed. It runs in the installation of a side.

It prints an empty line when it has the update. At the end of stdin, it prints the size of each topic as JSON.
"""

import json
import sys

import quorate


def main() -> None:
    # kio imports Hypothesis where the test extras are installed, which would add 16 MB to one side.
    sys.modules["hypothesis"] = None  # type: ignore[assignment]
    with quorate.Feed(sys.argv[1]) as feed:
        update = next(feed)
        print(flush=True)
        sys.stdin.read()
        print(json.dumps({name: len(topic.partitions) for name, topic in update.topics.created.items()}))


if __name__ == "__main__":
    main()
