"""Which differences from Kafka are known, and why: differences.toml, whose head says what an entry is."""

import pathlib
import re
import tomllib
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

RELEASES: Final = ("4.4.0", "4.3.2", "3.9.2")
"""The newest release comes first: the tables follow it."""

ABSENT: Final = "-"
"""The text of a fact that one side does not have."""

_LIST: Final = pathlib.Path(__file__).with_name("differences.toml")


@attrs.frozen
class Difference:
    """One fact on which a Kafka release and Quorate differ."""

    release: str
    fact: str
    ours: str
    kafka: str

    def text(self) -> str:
        return f"{self.release}  {self.fact}: ours {self.ours}, Kafka's {self.kafka}"


@attrs.frozen(kw_only=True)
class Known:
    """An entry of differences.toml; the head of that file says what the fields mean."""

    facts: str
    why: str
    ours: str = ".*"
    kafka: str = ".*"
    releases: Sequence[str] = RELEASES
    as_newest: bool = False
    about: str | None = None

    def covers(self, found: Difference, newest: Mapping[str, str]) -> bool:
        """newest: the facts of the newest release."""
        if found.release not in self.releases:
            return False
        if self.as_newest and newest.get(found.fact, ABSENT) != found.ours:
            return False
        texts = ((self.facts, found.fact), (self.ours, found.ours), (self.kafka, found.kafka))
        return all(re.fullmatch(pattern, text) for pattern, text in texts)


def known_differences() -> tuple[Known, ...]:
    """The entries of differences.toml."""
    rows = tomllib.loads(_LIST.read_text())["difference"]
    return tuple(Known(**row) for row in rows)


def for_readers(kind: str) -> str:
    """The entries about such facts (`api`, `feature`, …) that tell a reader what differs: a list for a page."""
    entries = (known for known in known_differences() if known.facts.split()[0] == kind)
    return "".join(f"- {known.about}: {known.why}.\n" for known in entries if known.about is not None)


def reason(fact: str) -> str | None:
    """Why we lack what Kafka's newest release has."""
    lacking = Difference(RELEASES[0], fact, ABSENT, "")
    return next((known.why for known in known_differences() if known.covers(lacking, newest={})), None)
