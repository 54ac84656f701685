"""Applies a dict of changes to a persistent map."""

from collections.abc import Iterable, Mapping

from immutables import Map


def patched[K, V](base: Map[K, V], changes: Mapping[K, V | None]) -> Map[K, V]:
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


def regrouped[Group, K, V](
    groups: Map[Group, Map[K, V]], changes: Iterable[tuple[Group, K, V | None]]
) -> Map[Group, Map[K, V]]:
    """Applies changes to an index of entries by group. None removes an entry, and an empty group is removed."""
    by_group: dict[Group, dict[K, V | None]] = {}
    for group, key, value in changes:
        by_group.setdefault(group, {})[key] = value
    after = {group: patched(groups.get(group, Map()), entries) or None for group, entries in by_group.items()}
    return patched(groups, after)
