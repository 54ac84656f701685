"""Parses a metrics page literally. The parser of prometheus-client would rename counters."""

import re
from typing import NamedTuple


class Series(NamedTuple):
    type: str
    value: float


def series_of(page: str) -> dict[str, Series]:
    """Returns the series by their names with sorted labels."""
    types = dict(re.findall(r"(?m)^# TYPE (\S+) (\w+)$", page))
    series = {}
    for name, labels, value in re.findall(r"(?m)^([\w:]+)(\{.*\})? (\S+)$", page):
        pairs = sorted(re.findall(r'\w+="(?:[^"\\]|\\.)*"', labels))
        key = f"{name}{{{','.join(pairs)}}}" if pairs else name
        assert key not in series
        series[key] = Series(types.get(name, ""), float(value))
    return series
