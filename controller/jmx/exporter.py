"""Applies a rule file to MBean attributes, and formats the series as JMX exporter 1.x does (shell).

It runs in a worker thread. A pattern can test the value, so an attribute is matched again whenever its value changes.

The names are tested against exporter 1.0.1. Unlike 0.x, it removes _info, _created, _bucket and _total from the end of
a name, and adds _total to every counter.
"""

import math
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

import regex
import structlog
from prometheus_client.utils import floatToGoString

from quorate.controller.jmx.patterns import ObjectName, expand
from quorate.controller.jmx.rule_file import Rule, RuleFile

Value = float | str
Attributes = Mapping[tuple[str, str], Value]
"""Values by object name and attribute name."""

_MATCH_CPU_S: Final = 0.5
_RESERVED_SUFFIXES: Final = re.compile(r"(?<=.)(_total|_created|_bucket|_info)+$")

_log = structlog.get_logger("controller")


class _Series(NamedTuple):
    name: str
    labels: tuple[str, ...]
    help: str
    type: str
    fixed_value: float | None
    factor: float
    source: str
    """The text that the rule matched, without the value. It distinguishes series that have equal labels."""


class _Match(NamedTuple):
    series: _Series | None
    value: str


class Exporter:
    """Renders the metrics of one scrape at a time. It caches the rule matches for the last scrape's attributes."""

    def __init__(self, file: RuleFile, matching_s: float = 5.0) -> None:
        """`matching_s` limits the matching in one scrape, which must not time out. The rest waits for the next."""
        self._file = file
        self._matching_s = matching_s
        self._rules = file.rules
        self._matches: dict[tuple[str, str], _Match] = {}

    def render(self, attributes: Attributes) -> bytes:
        deadline = time.monotonic() + self._matching_s
        earlier, self._matches = self._matches, {}
        families: dict[str, list[tuple[_Series, float]]] = {}
        is_late = False
        for key, value in attributes.items():
            match = earlier.get(key)
            if match is None or match.value != str(value):
                if is_late:
                    continue
                match = _Match(self._match(*key, value), str(value))
                is_late = time.monotonic() >= deadline
            self._matches[key] = match
            if (series := match.series) is not None:
                number = value if series.fixed_value is None else series.fixed_value
                if not isinstance(number, str):
                    families.setdefault(series.name, []).append((series, number * series.factor))
        return "".join(line for family in families.values() for line in _lines(family)).encode(
            errors="replace"
        )

    def _match(self, object_name: str, attribute: str, value: Value) -> _Series | None:
        """Applies the first rule that matches."""
        mbean = ObjectName.parse(object_name)
        if not self._file.selects(mbean, attribute):
            return None
        prefix = f"{mbean.domain}<{object_name.partition(':')[2].replace(',', ', ')}><>"
        shown = "NaN" if isinstance(value, float) and math.isnan(value) else value
        for rule in self._rules:
            name = (
                re.sub("(?<=[^A-Z_])(?=[A-Z])", "_", attribute).lower() if rule.is_snake_case else attribute
            )
            text = f"{prefix}{name}: {'<cache>' if rule.hides_value else shown}"
            try:
                match = _try_pattern(rule.pattern, text)
                if match is not None:
                    return self._series(rule, match, mbean, name)
            except ValueError as error:
                self._rules = [other for other in self._rules if other is not rule]
                _log.warning(f"{rule.origin}: this rule is skipped, because {error}")
        return None

    def _series(
        self, rule: Rule, match: regex.Match[str], mbean: ObjectName, attribute: str
    ) -> _Series | None:
        """Builds the series for a matched attribute, or returns None if the rule drops the attribute.

        Raises ValueError if the series is one for which Prometheus would reject the whole scrape.
        """
        try:
            fixed_value = float(expand(rule.value, match)) if rule.value else None
        except ValueError:
            return None
        if rule.name is None:
            (_, first), *pairs = mbean.properties.items()
            name = f"{mbean.domain}_{first}_{attribute}"
        else:
            name = expand(rule.name, match)
            pairs = [(expand(key, match), expand(value, match)) for key, value in rule.labels]
        if not name:
            return None
        name = _safe_name(name, self._file.lowercase_names)
        pairs = [(_safe_name(key, self._file.lowercase_labels), text) for key, text in pairs if key and text]
        if len(dict(pairs)) < len(pairs) or any(":" in key or key == "_objectname" for key, _ in pairs):
            raise ValueError("it gives an invalid or repeated label name")
        if name.startswith(("quorate_", "process_")):
            raise ValueError(f"{name} has a prefix of the controller's own metrics")
        source = match.string.rpartition(":")[0]
        return _Series(
            name=_RESERVED_SUFFIXES.sub("", name),
            labels=tuple(_label(key, text) for key, text in sorted(pairs)),
            help=_escaped(expand(rule.help, match) or source),
            type="counter" if self._file.infers_counters and name.endswith("_total") else rule.type,
            fixed_value=fixed_value,
            factor=rule.factor,
            source=source,
        )


def _try_pattern(pattern: regex.Pattern[str], text: str) -> regex.Match[str] | None:
    for _ in range(2):  # the timeout also counts the CPU time of other threads
        with suppress(TimeoutError, MemoryError):
            return pattern.fullmatch(text, concurrent=True, timeout=_MATCH_CPU_S)
    raise ValueError("its pattern takes too long to match")


def _safe_name(text: str, is_lowercase: bool) -> str:
    name = re.sub("^(?=[0-9])|[^a-zA-Z0-9:]+", "_", text)
    return name.lower() if is_lowercase else name


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")


def _label(key: str, text: str) -> str:
    return '{}="{}"'.format(key, _escaped(text).replace('"', r"\""))


def _lines(family: list[tuple[_Series, float]]) -> Iterator[str]:
    first = family[0][0]
    kind = first.type if all(series.type == first.type for series, _ in family) else "untyped"
    name = f"{first.name}_total" if kind == "counter" else first.name
    are_distinct = len({series.labels for series, _ in family}) == len(family)
    yield f"# HELP {name} {first.help}\n# TYPE {name} {kind}\n"
    for series, number in family:
        labels = series.labels if are_distinct else (_label("_objectname", series.source), *series.labels)
        selector = f"{{{','.join(labels)}}}" if labels else ""
        yield f"{name}{selector} {floatToGoString(number)}\n"  # type: ignore[no-untyped-call]
