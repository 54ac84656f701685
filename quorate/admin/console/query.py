"""Parses the query parameters of a web console request, finds the cluster state at the requested offset or time,
and paginates result lists (pure).
"""

import functools
from collections.abc import Mapping, Sequence
from typing import Any, TypeVar

import attrs

from quorate.admin.console.history import Window
from quorate.admin.console.state import State
from quorate.admin.errors import WrongUsage

Document = dict[str, Any]
T = TypeVar("T")


@attrs.frozen
class Query:
    """The parameters of one request, and the history from which it is answered."""

    window: Window
    parameters: Mapping[str, str]

    def text(self, name: str) -> str:
        return self.parameters.get(name, "").strip()

    def number(self, name: str) -> int | None:
        text = self.text(name)
        if text and not (text.isdecimal() and len(text) < 19):
            raise WrongUsage(f"The {name} must be a number.", why=f"{text!r} is not one")
        return int(text) if text else None

    @functools.cached_property
    def index(self) -> int:
        """The index of the step at the requested moment."""
        return self.window.index_at(self.text("at"))

    @property
    def state(self) -> State:
        return self.window.steps[self.index].state

    def page(self, items: Sequence[T], size: int = 50) -> tuple[Sequence[T], Document]:
        """Returns the requested page of a list, and the page's position in the list."""
        start = min(self.number("start") or 0, max(0, len(items) - 1) // size * size)
        return items[start : start + size], {"start": start, "size": size, "total": len(items)}
