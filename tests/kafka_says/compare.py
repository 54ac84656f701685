"""Compares Quorate's tables with Kafka's archives, and sorts out the known differences (differences.toml)."""

import json
import pathlib
import subprocess
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from tests.e2e.java.artifacts import class_path
from tests.kafka_says.listed import ABSENT, RELEASES, Difference, Known, known_differences
from tests.kafka_says.ours import facts

_HERE: Final = pathlib.Path(__file__).parent
_WITHIN_S: Final = 120.0


@attrs.frozen(kw_only=True)
class Compared:
    """Every difference, sorted by whether the list has it."""

    new: Sequence[Difference]
    known: Sequence[tuple[Difference, Known]]
    needless: Sequence[Known] = ()
    """Entries without any difference left; only known once all releases were compared."""

    def wrong(self) -> list[str]:
        """One line for each new difference and each unused entry."""
        needless = [
            f"differences.toml  nothing differs so any more: {entry.facts}" for entry in self.needless
        ]
        return [difference.text() for difference in self.new] + needless


def compare(releases: Sequence[str] = RELEASES) -> Compared:
    """Asks the JAR files of these releases, and of the newest one.

    Raises:
        RuntimeError: see `kafka_says`.
    """
    said = {release: kafka_says(release) for release in dict.fromkeys((RELEASES[0], *releases))}
    ours = facts()
    found = [one for release in releases for one in differences(release, ours, said[release])]
    return sort_out(found, known_differences(), newest=said[RELEASES[0]], is_all={*releases} == {*RELEASES})


def sort_out(
    found: Sequence[Difference], entries: Sequence[Known], *, newest: Mapping[str, str], is_all: bool = True
) -> Compared:
    """The first entry that covers a difference explains it."""
    new, known = [], []
    for difference in found:
        entry = next((entry for entry in entries if entry.covers(difference, newest)), None)
        if entry is None:
            new.append(difference)
        else:
            known.append((difference, entry))
    used = [entry for _, entry in known]
    needless = [entry for entry in entries if entry not in used] if is_all else []
    return Compared(new=new, known=known, needless=needless)


def kafka_says(release: str) -> dict[str, str]:
    """The facts of a release, from its archives.

    Raises:
        RuntimeError: Maven cannot resolve them, or they do not have what KafkaSays.java asks for.
    """
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path(release)]
    command.append(str(_HERE / "KafkaSays.java"))
    done = subprocess.run(command, capture_output=True, text=True, timeout=_WITHIN_S, check=False)
    if done.returncode:
        raise RuntimeError(f"KafkaSays.java cannot read Kafka {release}:\n{done.stderr[-3000:]}")
    found: dict[str, str] = json.loads(done.stdout)
    return found


def differences(release: str, ours: Mapping[str, str], kafka: Mapping[str, str]) -> tuple[Difference, ...]:
    """All differences, known or not, sorted by fact."""
    return tuple(
        Difference(release, fact, ours.get(fact, ABSENT), kafka.get(fact, ABSENT))
        for fact in sorted({*ours, *kafka})
        if ours.get(fact) != kafka.get(fact)
    )
