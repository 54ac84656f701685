"""Writes in the background while a test injects faults."""

import concurrent.futures
import threading
from collections.abc import Callable
from typing import Self

from tests.rigs.waiting import wait_until

_PAUSE_S = 0.1


class Writer:
    """Calls `write(0)`, `write(1)` and so on. A call that raises OSError is repeated with the same number."""

    def __init__(self, write: Callable[[int], object]) -> None:
        self.acknowledged = 0
        self.errors: list[OSError] = []
        self._write = write
        self._stopping = threading.Event()
        self._thread = concurrent.futures.ThreadPoolExecutor(1)

    def __enter__(self) -> Self:
        self._running = self._thread.submit(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.shutdown()
        self._running.result()

    def wait_for_more(self) -> None:
        """Returns after five more writes. Unless a fault follows, no write has an unknown outcome then."""
        wanted = self.acknowledged + 5
        wait_until(lambda: self.acknowledged >= wanted or self._running.done(), "the writes do not go on")
        assert not self._running.done(), self._running.exception()

    def _run(self) -> None:
        while not self._stopping.wait(_PAUSE_S):
            try:
                self._write(self.acknowledged)
            except OSError as error:
                self.errors.append(error)
            else:
                self.acknowledged += 1
