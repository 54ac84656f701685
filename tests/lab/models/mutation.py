"""Plants a bug by changing a piece of a function's source for the length of a `with` block."""

import inspect
import textwrap
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any


@contextmanager
def mutated(function: Callable[..., Any], right: str, wrong: str) -> Iterator[None]:
    source = textwrap.dedent(inspect.getsource(function))
    assert source.count(right) == 1, f"{function.__qualname__} has changed: plant the bug again"
    scope: dict[str, Any] = {}
    exec(source.replace(right, wrong), function.__globals__, scope)
    original, function.__code__ = function.__code__, scope[function.__name__].__code__
    try:
        yield
    finally:
        function.__code__ = original
