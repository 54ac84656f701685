"""Parses the query parameters of a web console request, finds the cluster state at the requested offset or time,
and sorts and paginates result lists (pure).
"""

import functools
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import attrs

from quorate.history.replay import Window
from quorate.history.state import State
from quorate.metadata.command_errors import WrongUsage
from quorate.procedures.undo.plan import NodeSettings

Document = dict[str, Any]

_NUMBER: Final = re.compile(r"-?[0-9]+(,[0-9]{3})*(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_DIGITS: Final = re.compile(r"[0-9]+")
_BEFORE: Final = re.compile(r"b[0-9]{1,19}")
_COMPARED_CHARACTERS: Final = 300


@attrs.frozen
class Query:
    """The parameters of one request, and the history from which it is answered."""

    window: Window
    parameters: Mapping[str, str]
    settings: NodeSettings | None = None
    """What the nodes of a running cluster have told of their own configuration."""
    log_start: int = 0
    """The first offset that a running cluster's leader retains. The console's history may begin earlier."""

    def text(self, name: str) -> str:
        return self.parameters.get(name, "").strip()

    def number(self, name: str) -> int | None:
        text = self.text(name)
        if text and not (text.isdecimal() and len(text) < 19):
            raise WrongUsage(f"The {name} must be a number.", why=f"{text!r} is not one")
        return int(text) if text else None

    def choice(self, name: str, choices: Collection[str]) -> str:
        """Returns a parameter that is empty or one of the choices."""
        return _checked(name, self.text(name), choices)

    @property
    def keywords(self) -> set[str]:
        return set(self.text("q").lower().split())

    def order(self, columns: Collection[str], name: str = "sort") -> tuple[str, bool] | None:
        """Returns the column to sort by and whether it descends, which is written as `-COLUMN`."""
        column = _checked("sort column", self.text(name).removeprefix("-"), columns)
        return (column, self.text(name).startswith("-")) if column else None

    def sorted_rows(self, rows: list[dict[str, str]], name: str = "sort") -> list[dict[str, str]]:
        """Sorts a table of texts. A column that no row has changes nothing: it may exist at another offset."""
        order = self.text(name)
        if not order:
            return rows
        column = order.removeprefix("-")
        return sorted(rows, key=lambda row: _natural_key(row.get(column, "")), reverse=order != column)

    @property
    def is_before_change(self) -> bool:
        """Whether the requested moment is "b" and the first offset of a step, which means the state before it."""
        return bool(_BEFORE.fullmatch(self.text("at")))

    @functools.cached_property
    def index(self) -> int:
        """The index of the step at the requested moment."""
        if self.is_before_change:
            return self.window.index_at(f"s{int(self.text('at')[1:]) - 1}")
        return self.window.index_at(self.text("at"))

    @property
    def state(self) -> State:
        return self.window.steps[self.index].state

    def page[T](self, items: Sequence[T], size: int = 50) -> tuple[Sequence[T], Document]:
        """Returns the requested page of a list, and the page's position in the list."""
        start = min(self.number("start") or 0, max(0, len(items) - 1) // size * size)
        return items[start : start + size], {"start": start, "size": size, "total": len(items)}


def _checked(name: str, text: str, choices: Collection[str]) -> str:
    if text and text not in choices:
        raise WrongUsage(
            f"There is no {name} named {text!r}.", remedy=f"use one of: {', '.join(filter(None, choices))}"
        )
    return text


def _natural_key(text: str) -> tuple[str, float]:
    """Orders numbers by value and before other texts, and `broker 9` before `broker 10`."""
    text = text[:_COMPARED_CHARACTERS]
    if _NUMBER.fullmatch(text):
        return " ", float(text.replace(",", ""))
    return _DIGITS.sub(lambda digits: f"{len(digits[0]):03}{digits[0]}", text.lower()), 0
