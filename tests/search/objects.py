"""Copies a core and reduces it to a canonical form, by walking its fields.

Two cores with the same form are one state of the search. Every field counts unless `IGNORED` names it, so a new field
can make the search slower, but cannot hide a state.
"""

import functools
from collections.abc import Hashable, Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.records.batch import RecordBatch

NOW_MS: Final = 10**6
"""The time of every step. The clock stands still, and a timer expires by being set to this time."""
FIRST_CORRELATION: Final = 10**9
WALL_CLOCK_MS: Final = 10**12
"""Times, correlation ids and wall-clock times have separate ranges, so a number's size tells which it is."""

IGNORED: Final = frozenset(
    {
        # Output and caches.
        *("effects", "counters", "warned", "_cached_status", "_cached_leader", "disputed_epoch"),
        # `Voters` compares the open requests separately.
        *("outstanding", "unacknowledged"),
        # These only decide when something happens, and the search tries every moment.
        *(
            "elections_lost",
            "epochs_without_fetch",
            "granted_equal",
            "suspect_at_ms",
            "no_suspicion_before_ms",
        ),
        *("pace", "unpaced_replicas", "high_watermark_sent"),
        # Serial numbers, which reveal late messages and flushes. The model has none.
        *("_last_correlation", "generation", "rounds_begun", "number"),
        # Addresses and response sizes never change in the model.
        *("addresses", "size"),
        # These serve the status and handovers, and all voters of the model are equally fit to lead.
        *("remembered", "leader_resigned", "last_fetch_ms", "last_caught_up_ms", "leader_end_at_last_fetch"),
        *("reports", "leader_has_left", "predecessor_has_left", "is_inconclusive"),
    }
)
_SCALARS: Final = frozenset({int, bool, str, type(None)})


@functools.cache
def _declared_fields(kind: type) -> tuple[str, ...]:
    return tuple(field.name for field in attrs.fields(kind)) if attrs.has(kind) else ()


@functools.cache
def _is_mutable(kind: type) -> bool:
    """Whether instances have fields that may change. Immutable values define a hash."""
    return kind.__hash__ in (None, object.__hash__) and kind.__module__.startswith("quorate.")


def _field_names(owner: object) -> tuple[str, ...]:
    return _declared_fields(type(owner)) or tuple(getattr(owner, "__dict__", ()))


def clone(original: Any, copies: dict[int, Any]) -> Any:
    """Returns a deep copy that shares all immutable values with the original."""
    kind = type(original)
    if kind is dict:
        return {key: clone(value, copies) for key, value in original.items()}
    if kind is list:
        return [clone(item, copies) for item in original]
    if kind is set:
        return set(original)
    if not _is_mutable(kind):
        return original
    if id(original) not in copies:
        copy = copies[id(original)] = object.__new__(kind)
        for name in _field_names(original):
            value = getattr(original, name)
            setattr(copy, name, value if type(value) in _SCALARS else clone(value, copies))
    return copies[id(original)]


def fields(owner: object) -> Iterator[tuple[object, str, Any]]:
    """Yields the owner, name and value of each field, also of those that are grouped in nested objects."""
    for name in _field_names(owner):
        value = getattr(owner, name)
        yield owner, name, value
        if _is_mutable(type(value)):
            yield from fields(value)


class Forms:
    """Computes canonical forms. The classes' own `==` cannot serve, because it skips fields or compares identities."""

    def __init__(self) -> None:
        self._numbers: dict[Hashable, int] = {}
        self._of_values: dict[int, tuple[object, Hashable]] = {}
        """The forms of immutable values, by `id`. The entry keeps the value alive, so that its id is not reused."""

    def of(self, value: Any, requests: Mapping[int, Hashable]) -> Hashable:
        """Returns the form. A timer is only running or expired, and a correlation id stands for its request."""
        kind = type(value)
        if kind is int:
            if NOW_MS <= value < 2 * NOW_MS:
                return "running" if value > NOW_MS else 0
            return requests.get(value, value)
        if kind in _SCALARS:
            return value
        if kind is dict:
            return frozenset([self.of(item, requests) for item in value.items()])
        if kind is list or kind is tuple:
            return tuple([self.of(item, requests) for item in value])
        if kind is set:
            return frozenset([self.of(item, requests) for item in value])
        if kind is RecordBatch:
            return value.end_offset, value.epoch, value.append_time_ms  # and not who voted for its leader
        if _is_mutable(kind):
            return self._of_fields(value, requests)
        if not _declared_fields(kind):
            return value
        if id(value) not in self._of_values:
            self._of_values[id(value)] = value, self._of_fields(value, requests)
        return self._of_values[id(value)][1]

    def _of_fields(self, owner: object, requests: Mapping[int, Hashable]) -> Hashable:
        names = _field_names(owner)
        form = tuple([self.of(getattr(owner, name), requests) for name in names if name not in IGNORED])
        return type(owner), self._numbers.setdefault(form, len(self._numbers))
