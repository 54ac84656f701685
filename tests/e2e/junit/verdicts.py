"""Which methods a suite has, what is expected of each, and whether a result meets that."""

import collections
import pathlib
import re
import tomllib
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

_WORST_FIRST: Final = ("failed", "not applicable", "wording", "passed")
_ALWAYS_SHOWN: Final = ("passed", "unexpected")
KINDS: Final = {
    "passes": ("passed", "passed"),
    "wording": ("wording", "passed but for an error's text"),
    "differs": ("failed", "expected to differ"),
    "races": ("failed", "may fail by a race"),
    "fails-in-control": ("failed", "fail in the control too"),
    "not-applicable": ("not applicable", "not applicable"),
}
"""For each kind of expectation: the outcome with Quorate, and its name in the summary."""


@attrs.frozen
class Result:
    """One try of a method, with all its variants."""

    method: str
    outcome: str
    details: Sequence[str] = ()
    kills: int = 0
    seconds: float = 0.0

    @classmethod
    def of(cls, method: str, events: Sequence[tuple[str, str]], seconds: float) -> Result:
        """The worst variant decides."""
        kinds = [kind for kind, _ in events]
        outcome = next((one for one in _WORST_FIRST if one in kinds), "not applicable")
        details = sorted({text for kind, text in events if kind == outcome and text})
        return cls(method, outcome, details, kinds.count("kill"), round(seconds, 1))

    @property
    def is_final(self) -> bool:
        """Whether a node exited or logged a traceback. No timeout of a test explains that, so no try follows."""
        return any(detail.startswith("a node ") for detail in self.details)


@attrs.frozen
class Expectation:
    kind: str = attrs.field(default="passes", validator=attrs.validators.in_(KINDS))
    reason: str = ""
    says: str = ""
    """A pattern for each message, so that a listed method cannot fail for another reason."""

    def is_met(self, result: Result) -> bool:
        if (self.kind, result.outcome) == ("races", "passed"):
            return True
        as_said = all(re.search(self.says, detail) for detail in result.details or [""])
        # The shim does not notice every look inside the server, such as one at its files or JMX metrics.
        is_unnoticed = (self.kind, result.outcome) == ("not-applicable", "failed")
        return as_said and (is_unnoticed or result.outcome == KINDS[self.kind][0])


PASSES: Final = Expectation()


def read_expectations(file: pathlib.Path, *, control: bool = False) -> dict[str, Expectation]:
    """By `CLASS.METHOD`. `control`: those that hold with the project's own server."""
    found = {}
    for kind, entries in tomllib.loads(file.read_text()).items():
        for entry in entries:
            for method in entry["methods"]:
                assert method not in found, f"expectations.toml lists {method} twice"
                found[method] = Expectation(kind, entry["reason"], entry.get("says", ""))
    return {method: one for method, one in found.items() if not control or one.kind == "fails-in-control"}


def read_part(file: pathlib.Path) -> list[tuple[str, str]]:
    """A class and a pattern for its methods, for each line of the part's file."""
    lines = file.read_text().splitlines()
    pairs = [line.partition(" ") for line in lines if line and not line.startswith("#")]
    return [(class_name, pattern or ".*") for class_name, _, pattern in pairs]


def summary(tries: Mapping[str, Sequence[Result]], expected: Mapping[str, Expectation]) -> tuple[str, bool]:
    """The report on the tries of each method, and whether the last try of each is as expected."""
    counts = collections.Counter({label: 0 for _, label in KINDS.values()} | {"unexpected": 0})
    lines = []
    for method, results in tries.items():
        expectation = expected.get(method, PASSES)
        if not results:
            counts["not run"] += 1
        elif expectation.is_met(results[-1]):
            counts[KINDS[expectation.kind][1]] += 1
            if len(results) > 1:
                lines.append(f"needed {len(results)} tries: {method}; before: {_text(results[-2])}")
        else:
            counts["unexpected"] += 1
            lines.append(f"UNEXPECTED {method} (expected: {expectation.kind}): {_text(results[-1])}")
    shown = [f"{count} {label}" for label, count in counts.items() if count or label in _ALWAYS_SHOWN]
    lines.append(f"{len(tries)} methods: {', '.join(shown)}")
    return "\n".join(lines), not counts["unexpected"] and not counts["not run"]


def _text(result: Result) -> str:
    return ": ".join([result.outcome, *result.details])[:400]
