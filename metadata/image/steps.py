"""Long work as a generator, which yields where the caller may pause and returns its result (pure)."""

from collections.abc import Generator
from typing import TypeAlias, TypeVar, cast

T = TypeVar("T")

Steps: TypeAlias = Generator[None, None, T]


def at_once(steps: Steps[T]) -> T:
    """Runs all steps without a pause, and returns the result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return cast(T, end.value)
