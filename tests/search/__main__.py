"""Searches all states of three Raft cores. Exits with 1 if an invariant is violated or a search is incomplete."""

import argparse
import sys
import time
from collections.abc import Sequence

import attrs

from tests.search.models import IN_CI, MODELS
from tests.search.search import MAX_STATES, search


def main(args: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.search", description=__doc__)
    parser.add_argument(
        "models", nargs="*", metavar="MODEL", help=f"{', '.join(MODELS)} (default: those of CI)"
    )
    parser.add_argument("--max-states", type=int, default=MAX_STATES, help="give up after this many states")
    bounds = parser.add_argument_group("changes to the models", argument_default=argparse.SUPPRESS)
    bounds.add_argument("--start", choices=("formatted", "settled", "two-leaders"), help="the first state")
    bounds.add_argument("--last-epoch", type=int, help="the highest epoch that a voter may enter")
    bounds.add_argument("--max-moves", type=int, help="the length of the longest history")
    bounds.add_argument("--writes", type=int, help="the number of client writes")
    bounds.add_argument("--restarts", action="store_true", help="voters restart, any number of times")
    changes = vars(parser.parse_args(args))
    names, max_states = changes.pop("models") or list(IN_CI), changes.pop("max_states")
    if unknown := [name for name in names if name not in MODELS]:
        parser.error(f"there is no model {unknown[0]!r}; choose from {', '.join(MODELS)}")
    results = []
    for name in names:
        began = time.process_time()
        results.append(search(attrs.evolve(MODELS[name], **changes), max_states))
        print(f"{name}, {time.process_time() - began:.0f} s of CPU: {results[-1]}", flush=True)
    return 0 if all(result.is_complete for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
