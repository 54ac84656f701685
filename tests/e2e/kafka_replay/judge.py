"""Runs Replay.java on saved logs, and reads its verdicts."""

import pathlib
import subprocess
import sys
from typing import Final

import attrs

from tests.e2e.java import artifacts

_SOURCE: Final = pathlib.Path(__file__).with_name("Replay.java")
_LOGGING: Final = (
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    "-Dorg.slf4j.simpleLogger.logFile=System.out",
)
"""An error that Kafka only logs is a fault too."""
_WITHIN_S: Final = 3_600
_SHOWN_CHARACTERS: Final = 1_000


@attrs.define
class Verdict:
    """What Kafka's controller made of one log."""

    snapshots: int
    records: int = 0
    faults: list[str] = attrs.Factory(list)


def replay(directory: pathlib.Path) -> dict[str, Verdict]:
    """Replays every log in a directory, in one JVM. Returns the verdicts by the names of the logs.

    Raises:
        RuntimeError: the JVM did not get through all logs.
    """
    command = ["java", *artifacts.QUICK_START, "-ea", *_LOGGING]
    command += ["-cp", artifacts.class_path(artifacts.SUITES), str(_SOURCE), str(directory)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=_WITHIN_S, check=False)
    if done.returncode != 0 or not done.stdout.startswith("log "):
        raise RuntimeError(f"Replay.java ended with {done.returncode}:\n{done.stdout[-2_000:]}{done.stderr}")
    verdicts = {}
    for line in done.stdout.splitlines():
        word, _, rest = line.partition(" ")
        if word == "log":
            verdict = Verdict(snapshots=len([*(directory / rest).glob("*.checkpoint")]))
            verdicts[rest] = verdict
        elif word == "replayed":
            verdict.records = int(rest)
        else:
            verdict.faults.append(line)
    return verdicts


def summary(verdicts: dict[str, Verdict]) -> str:
    """Returns the first fault of each log that has one, and the counts."""
    failed = {name: verdict.faults for name, verdict in verdicts.items() if verdict.faults}
    lines = [f"{name}: {faults[0]:.{_SHOWN_CHARACTERS}}" for name, faults in failed.items()]
    records = sum(verdict.records for verdict in verdicts.values())
    snapshots = sum(verdict.snapshots for verdict in verdicts.values())
    lines.append(
        f"Kafka's controller replayed {len(verdicts):,} logs with {records:,} records and {snapshots:,} snapshots; "
        f"{len(failed)} logs had a fault"
    )
    return "\n".join(lines)


def replay_and_print(directory: pathlib.Path) -> bool:
    """Replays the logs, prints the summary, and returns whether no log had a fault."""
    verdicts = replay(directory)
    sys.stdout.write(summary(verdicts) + "\n")
    return not any(verdict.faults for verdict in verdicts.values())
