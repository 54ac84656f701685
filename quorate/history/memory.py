"""Estimates the bytes that one immutable Python object graph does not share with another, so that a history
can keep its past metadata images within a memory budget (pure).
"""

import enum
import gc
import sys
import types
from typing import Final

_PERMANENT: Final = (type, enum.Enum, types.FunctionType, types.ModuleType)
"""Objects that are never freed, and that refer to the rest of the program."""


def unshared_bytes(old: object, new: object) -> int:
    """The bytes that are freed when `old` is dropped and `new` is kept.

    Both are traversed level by level. An object that is on the same level of both is not entered, so the time is
    proportional to the difference. The result is too high if `new` has a part of `old` on a much deeper level.
    """
    only_old: dict[int, object] = {}
    only_new: dict[int, object] = {}
    old_level, new_level = [old], [new]
    while old_level:
        old_ids, new_ids = _by_id(old_level), _by_id(new_level)
        old_level = gc.get_referents(*_add_unshared(only_old, old_ids, new_ids))
        new_level = gc.get_referents(*_add_unshared(only_new, new_ids, old_ids))
    freed = only_old.keys() - only_new.keys() - set(map(id, new_level))
    return sum(sys.getsizeof(only_old[key]) for key in freed)


def _by_id(objects: list[object]) -> dict[int, object]:
    return dict(zip(map(id, objects), objects, strict=True))


def _add_unshared(
    seen: dict[int, object], level: dict[int, object], other: dict[int, object]
) -> list[object]:
    """Adds the objects of `level` that `other` lacks to `seen`, and returns those that are new to it."""
    added = {
        key: level[key]
        for key in level.keys() - other.keys()
        if key not in seen and not isinstance(level[key], _PERMANENT)
    }
    seen |= added
    return list(added.values())
