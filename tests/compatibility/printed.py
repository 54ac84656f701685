"""Compares the JSON that a command prints today with that of a release."""

from collections.abc import Callable
from typing import Any

Run = Callable[[str], list[Any]]
"""Runs a command line that must succeed, and returns its documents."""


def without_new_members(found: Any, recorded: Any) -> Any:
    if isinstance(found, dict) and isinstance(recorded, dict):
        return {key: without_new_members(found[key], recorded[key]) for key in found if key in recorded}
    if isinstance(found, list) and isinstance(recorded, list) and len(found) == len(recorded):
        return [without_new_members(*pair) for pair in zip(found, recorded, strict=True)]
    return found
