"""Defines the callbacks and the `Reporter` interface through which library and CLI operations report warnings and
progress, and a reporter that only collects warnings.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from typing import Protocol

Warn = Callable[[Iterable[str]], None]
"""Receives warnings about probable mistakes. They do not change the result."""

Announce = Callable[[str], None]
"""Receives a sentence that a waiting person should see at once."""

Advance = Callable[[int], None]
"""Receives how much of a long step is done, in the unit of its total."""


def ignore(_message: object) -> None:
    """A `Warn` or `Announce` callback that discards its argument."""


class Reporter(Protocol):
    """Receives the warnings and the progress of an operation. A command passes its `Printer`."""

    def warn(self, warnings: Iterable[str]) -> None:
        """Receives warnings about probable mistakes. They do not change the result."""

    def progress(self, title: str, total: int | None = None) -> contextlib.AbstractContextManager[Advance]:
        """Returns the context of one long step. `total` is None if the step's size is unknown."""
        ...


class CollectedWarnings:
    """A `Reporter` for a caller without a terminal: it keeps each warning once, and ignores progress."""

    def __init__(self) -> None:
        self.warnings: list[str] = []

    def warn(self, warnings: Iterable[str]) -> None:
        for warning in warnings:
            if warning not in self.warnings:
                self.warnings.append(warning)

    @contextlib.contextmanager
    def progress(self, title: str, total: int | None = None) -> Iterator[Advance]:
        yield lambda done: None
