"""`python -m tests.full`: every test at full size, thousands of simulator seeds, and the fuzzer.

    pytest       with TESTS_FULL=1 (slow tests, full sizes); tests/README.md names the programs that it needs.
                 It includes forty histories beside Kafka's controller, and their coverage of its code,
                 every state of the exhaustive search,
                 and each credential of an ensemble in each phase of its life, beside Apache's server
    simulator    thousands of fresh seeds; --first-seed repeats a run
    model        half as many fresh histories, on the controller and on its plain model
    fuzzer       every parser under atheris (the extra `fuzz`), on python3.14, because atheris has no build for 3.15
    ensemble     a ZooKeeper ensemble of real processes under faults, and then with overload too
    contest      six programs contend for a lock of the library, suffer faults and end, on our and Apache's servers
    mixed        a quorum of Kafka's and Quorate's controllers under faults, with one and two Quorate voters, and static
    brokers      Kafka brokers under overlapping faults, on each release and in a mixed quorum
    operator     200 histories of an operator's right and wrong steps on simulated time, and 10 with Kafka brokers
    sweep        each line of one voter's file is wrong in turn, beside Kafka's voters and beside our own
    differential fresh histories beside the controller of each Kafka release, and a million steps in lock-step
    offline      drawn clusters of Apache Kafka leave ZooKeeper (JDK 25, java17, Maven)
    disasters    drawn clusters of Kafka's brokers lose their controllers, and are recovered in spite of mishaps
    suites       Apache Kafka's own tests on our controllers, and then with killed controllers; Kafka replays the logs
    zookeeper    Apache ZooKeeper's own tests on our members
    kubernetes   the Helm chart on a real control plane (root; its --help names the programs)
    machine      power cuts, systemd and a container engine, in a virtual machine (root; its --help names the programs)

A failure does not stop the later steps. The exit code is the highest one.
"""

import argparse
import os
import random
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from tests.e2e.disasters.drawing import SERIES
from tests.e2e.drawn_runs import DECK
from tests.e2e.java.artifacts import VERSIONS

SEEDS: Final = 10_000
FUZZ_SECONDS: Final = 300.0
FAULT_MINUTES: Final = 10.0
KAFKA_PARTS: Final = ("whole", "kills")
_SIMULATOR_KINDS: Final = (
    "ensemble",
    "minority",
    "failover",
    "mixed",
    "drift",
    "static",
    "bootstrap",
    "first-start",
    "damage",
)
_ZOOKEEPERS: Final = ("quorate", "apache")
_BROKER_SETUPS: Final = ((), ("--kafka", VERSIONS[0]), ("--controllers", "mixed", "--extra-moves", "2"))
_OPERATOR_SETUPS: Final = (("--count", "200"), ("--count", "10", "--kafka", VERSIONS[-1]))
_COMPARISONS: Final = (
    ("tests.e2e.differential", "--count", "40"),
    ("tests.e2e.differential", "--count", "10", "--kafka", VERSIONS[0]),
    ("tests.e2e.differential.lockstep", "--steps", "1000000"),
)
_LAST_SEED: Final = 2**31


@attrs.frozen
class Run:
    """One command of the matrix."""

    words: tuple[str, ...]
    environment: Mapping[str, str] = attrs.field(factory=dict)

    def text(self) -> str:
        settings = [f"{name}={value}" for name, value in self.environment.items()]
        return shlex.join([*settings, *self.words])


def matrix(
    first_seed: int,
    seeds: int,
    pytest_options: Sequence[str] = (),
    fuzz_seconds: float = FUZZ_SECONDS,
    fault_minutes: float = FAULT_MINUTES,
    clusters: int = DECK,
    kafka_parts: Sequence[str] = KAFKA_PARTS,
    *,
    with_zookeeper_suite: bool = True,
    with_kubernetes: bool = True,
    with_machine: bool = True,
) -> tuple[Run, ...]:
    """The commands, in order."""
    everything = {"TESTS_FULL": "1", "TESTS_NO_SKIP": "1"}
    fuzzer = Run(("env", "python3.14", "-m", "tests.fuzz", "--seconds", f"{fuzz_seconds:g}"))
    simulator = (sys.executable, "-m", "tests.sim", "--seed", str(first_seed))
    model = (sys.executable, "-m", "tests.controller.model", "--seed", str(first_seed))
    faults = ("tests.e2e.ensemble_faults", "--minutes", f"{fault_minutes:g}", "--seed", str(first_seed))
    contest = ("tests.e2e.contest", "--heavy", "--minutes", f"{fault_minutes:g}", "--seed", str(first_seed))
    mixed = ("tests.e2e.mixed", "--minutes", f"{fault_minutes:g}", "--seed", str(first_seed))
    mixed_quorums = (("--ours", "1"), ("--ours", "2"), ("--static",))
    brokers = ("tests.e2e.broker_faults", "--minutes", f"{fault_minutes:g}", "--seed", str(first_seed))
    operator = (sys.executable, "-m", "tests.e2e.operator_steps", "--seed", str(first_seed))
    sweep = (sys.executable, "-m", "tests.e2e.sweep")
    offline = ("tests.e2e.offline", "--seed", str(first_seed - first_seed % DECK), "--count", str(clusters))
    series = ("--seed", str(first_seed - first_seed % SERIES), "--count", str(clusters * SERIES // DECK))
    disasters = ("tests.e2e.disasters", *series)
    suites = (sys.executable, "-m", "tests.e2e.kafka_suites")
    zookeeper_suite = Run((sys.executable, "-m", "tests.e2e.zookeeper_suite", "--tries", "3"))
    return (
        Run((sys.executable, "-m", "pytest", "--ignore=tests/machine", *pytest_options), everything),
        Run((*simulator, "--count", str(seeds))),
        *[Run((*simulator, "--count", str(max(1, seeds // 5)), "--kind", kind)) for kind in _SIMULATOR_KINDS],
        Run((*model, "--count", str(max(1, seeds // 2)))),
        *([fuzzer] if fuzz_seconds else []),
        *[Run((sys.executable, "-m", *faults, *load)) for load in ((), ("--overload",)) if fault_minutes],
        *[Run((sys.executable, "-m", *contest, "--server", name)) for name in _ZOOKEEPERS if fault_minutes],
        *[Run((sys.executable, "-m", *mixed, *quorum)) for quorum in mixed_quorums if fault_minutes],
        *[Run((sys.executable, "-m", *brokers, *setup)) for setup in _BROKER_SETUPS if fault_minutes],
        *[Run((*operator, *setup)) for setup in _OPERATOR_SETUPS if fault_minutes],
        *[Run((*sweep, "--others", kind)) for kind in ("kafka", "quorate") if fault_minutes],
        *[
            Run((sys.executable, "-m", *words, "--seed", str(first_seed)))
            for words in _COMPARISONS
            if fault_minutes
        ],
        *[Run((sys.executable, "-m", *words)) for words in (offline, disasters) if clusters],
        *[
            Run((*suites, part, "--replay", "--tries", "1" if part == "kills" else "3"))
            for part in kafka_parts
        ],
        *([zookeeper_suite] if with_zookeeper_suite else []),
        *([Run((sys.executable, "-m", "tests.deploy.kubernetes"))] if with_kubernetes else []),
        *([Run((sys.executable, "-m", "tests.machine"))] if with_machine else []),
    )


def worst(codes: Sequence[int]) -> int:
    """The highest exit code. A process that a signal ended counts as a failure."""
    return max((code if code >= 0 else 1 for code in codes), default=0)


def shard(text: str) -> slice:
    """Parses NUMBER/COUNT. Each step belongs to one of the shards 1 to COUNT."""
    number, count = map(int, text.split("/"))
    if not 1 <= number <= count:
        raise ValueError(text)
    return slice(number - 1, None, count)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.full", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--first-seed", type=int, default=None, help="the simulator's first seed (default: random)"
    )
    parser.add_argument(
        "--seeds", type=int, default=SEEDS, help=f"number of simulator seeds (default {SEEDS})"
    )
    parser.add_argument(
        "--fuzz-seconds",
        type=float,
        default=FUZZ_SECONDS,
        help=f"seconds for each fuzz target (default {FUZZ_SECONDS:g}; 0: none)",
    )
    parser.add_argument(
        "--fault-minutes",
        type=float,
        default=FAULT_MINUTES,
        help=f"minutes of each fault run (default {FAULT_MINUTES:g}; 0: none, and no sweep)",
    )
    parser.add_argument(
        "--clusters",
        type=int,
        default=DECK,
        help=f"drawn clusters that leave ZooKeeper, and disasters in proportion (default {DECK}; 0: none)",
    )
    parser.add_argument("--no-kafka-suites", action="store_true", help="leave out Apache Kafka's own tests")
    parser.add_argument(
        "--no-zookeeper-suite", action="store_true", help="leave out Apache ZooKeeper's own tests"
    )
    parser.add_argument("--no-kubernetes", action="store_true", help="leave out the Kubernetes suite")
    parser.add_argument("--no-machine", action="store_true", help="leave out the virtual machine")
    parser.add_argument(
        "--shard", type=shard, default="1/1", metavar="NUMBER/COUNT", help="run only a part of the steps"
    )
    parser.add_argument("pytest_options", nargs="*", help="options for pytest, after --")
    return parser


def main(words: Sequence[str] | None = None) -> int:
    arguments = _parser().parse_args(words)
    first_seed = arguments.first_seed
    if first_seed is None:
        first_seed = random.SystemRandom().randrange(_LAST_SEED)
    runs = matrix(
        first_seed,
        arguments.seeds,
        arguments.pytest_options,
        arguments.fuzz_seconds,
        arguments.fault_minutes,
        arguments.clusters,
        () if arguments.no_kafka_suites else KAFKA_PARTS,
        with_zookeeper_suite=not arguments.no_zookeeper_suite,
        with_kubernetes=not arguments.no_kubernetes,
        with_machine=not arguments.no_machine,
    )[arguments.shard]
    codes = []
    for run in runs:
        _print(f"== {run.text()}")
        codes.append(
            subprocess.run(run.words, env=os.environ | dict(run.environment), check=False).returncode
        )
    _print("== summary")
    for run, code in zip(runs, codes, strict=True):
        _print(f"{'ok' if code == 0 else f'exit code {code}':>12}  {run.text()}")
    return worst(codes)


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
