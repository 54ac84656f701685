"""Applies a dict of changes to a persistent map."""

from collections.abc import Mapping
from typing import TypeVar

from immutables import Map

K = TypeVar("K")
V = TypeVar("V")


def patched(base: Map[K, V], changes: Mapping[K, V | None]) -> Map[K, V]:
    """Returns the map with these keys set, or removed where the change is None. The base stays as it is."""
    if len(changes) == 1:
        # A single write changes one key, and that is cheaper without a mutation.
        for key, value in changes.items():
            if value is not None:
                return base.set(key, value)
            return base.delete(key) if key in base else base
    after = base.mutate()
    for key, value in changes.items():
        if value is not None:
            after[key] = value
        elif key in after:
            del after[key]
    return after.finish()
