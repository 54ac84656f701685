"""`python -m tests.e2e.contest --minutes M`: five processes contend for a lock of `Coordinator`, under faults.

The seed fixes the faults and the ends of the programs, but not the timing. On a violation, or if the run proves
nothing, the exit code is 1, and the directory is kept.
"""

import argparse
import logging
import os
import pathlib
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable

import attrs

from tests.e2e.contest.contender import FORMS, RUNTIMES, runtime_of
from tests.e2e.contest.ends import long_endings
from tests.e2e.contest.history import (
    EXIT_CODES,
    History,
    ends_at_work,
    ends_past_timeout,
    orderly_ends,
    recovery_s,
    smallest_margin_s,
    takeovers,
    violations,
)
from tests.e2e.contest.program import BUGS
from tests.e2e.contest.run import HEAVY_ROUNDS, Plan, contest
from tests.e2e.contest.stage import SERVERS
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, class_path
from tests.rigs.namespaces import restart_in_own_namespace


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.e2e.contest",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="how long faults are drawn")
    parser.add_argument("--server", choices=list(SERVERS), default="quorate")
    parser.add_argument(
        "--heavy",
        action="store_true",
        help="add a contender with 1,000 locks, eight busy threads and a host name",
    )
    parser.add_argument("--plant", choices=BUGS, help="a bug in the contenders, which the judge must find")
    parser.add_argument("--seed", type=int, default=random.randrange(2**31), help="a fresh one unless given")
    return parser.parse_args()


def _counts(items: Iterable[str]) -> str:
    counts = Counter(items)
    return f"{counts.total()} ({', '.join(f'{count} {name}' for name, count in sorted(counts.items()))})"


def _print_summary(history: History) -> None:
    tenures = history.tenures
    print(f"faults: {_counts(fault.kind for fault in history.faults)}")
    print(f"tenures: {_counts(history.kinds[tenure.pid] for tenure in tenures)}")
    print(f"successful checks: {sum(len(tenure.passed) for tenure in tenures)}")
    print(f"cancelled async blocks: {sum(tenure.was_cancelled for tenure in tenures)}")
    print(f"other locks taken in bursts: {history.other_locks}")
    print(
        f"takeovers from an expired holder that kept checking: {_counts(fault.kind for fault in takeovers(history))}"
    )
    print(f"least time from its last successful check to the successor: {smallest_margin_s(history):.2f} s")
    longest_s = max((recovery_s(history, fault) for fault in history.faults), default=0)
    print(f"longest time from the end of a fault to a new holder: {longest_s:.1f} s")
    print(*history.recoveries.lines(), sep="\n")
    orderly = orderly_ends(history)
    pairs = {(runtime_of(history.kinds[end.pid]), end.how) for end in orderly}
    print(f"ends of programs: {len(history.ends)}; orderly ones: {_counts(end.how for end in orderly)}")
    print(f"pairs of a runtime and an orderly end: {len(pairs)} of {len(RUNTIMES) * len(EXIT_CODES)}")
    print(f"orderly ends that met a holder at work: {_counts(end.form for end in ends_at_work(history))}")
    print(
        f"of these, with work after close_timeout: {_counts(end.form for end in ends_past_timeout(history))}"
    )
    if history.shards:
        holders = [history.kinds[tenure.pid] for shard in history.shards.values() for tenure in shard]
        print(f"tenures of the heavy contender's contested locks: {_counts(holders)}")


def _why_inconclusive(history: History) -> str | None:
    if not takeovers(history):
        return "no holder's session has expired"
    if missing := set(FORMS) - {end.form for end in ends_at_work(history)}:
        return f"no orderly end has met a holder at work under {' or '.join(sorted(missing))}"
    if not ends_past_timeout(history):
        return "no step has outlasted close_timeout at an orderly end"
    return None


def main() -> int:
    arguments = _arguments()
    if arguments.server == "apache":
        class_path(CURATOR, CURATOR_POM)  # downloads it
    restart_in_own_namespace()
    began = time.monotonic()
    logging.getLogger("kazoo").setLevel(logging.ERROR)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that no server stays behind

    def say(line: str) -> None:
        sys.stderr.write(f"{time.monotonic() - began:8.1f}  {line}\n")

    directory = pathlib.Path(tempfile.mkdtemp(prefix="quorate-contest-"))
    say(f"seed {arguments.seed}, in {directory}")
    plan = Plan(
        seed=arguments.seed,
        seconds=arguments.minutes * 60,
        server=arguments.server,
        bug=arguments.plant,
        has_heavy=arguments.heavy,
        first_rounds=HEAVY_ROUNDS if arguments.heavy else (),
    )
    plan = attrs.evolve(plan, first_endings=long_endings(plan.session_s))
    history = contest(directory, plan, say)
    took_s = time.monotonic() - began
    cores = sum(os.times()[:4]) / took_s
    print(
        f"seed {plan.seed} on {plan.server}: {took_s:.0f} s, {cores:.2f} of a core, sessions of {plan.session_s:g} s"
    )
    _print_summary(history)
    found = violations(history)
    for name, texts in found.items():
        print("\n  ".join([f"{'VIOLATED' if texts else 'holds'}: {name}", *texts]))
    why = _why_inconclusive(history)
    if why is not None:
        print(f"The run proves nothing, because {why}. Give it more minutes, or a quieter machine.")
    if any(found.values()) or why is not None:
        say(f"the journal, the logs and the disks are kept in {directory}")
        return 1
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
