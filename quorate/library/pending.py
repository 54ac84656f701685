"""A future that one thread completes and other threads wait for (shell).

It has no mutex. Ctrl-C can strike the main thread between any two steps, also just after it has taken the mutex of a
`concurrent.futures.Future` or a `threading.Event`. The thread that keeps all locks alive would then block for ever.
Each step here is one operation on a list, a set or a deque, which is atomic.
"""

import contextlib
import threading
from collections import deque
from collections.abc import Callable
from typing import Final


class Pending[T]:
    """A thread-safe future without a mutex. The first result or error counts, and later ones are ignored."""

    def __init__(self) -> None:
        self._outcomes: Final[list[tuple[T] | BaseException]] = []
        self._callbacks: Final[deque[Callable[[], None]]] = deque()
        self._sleepers: Final[set[threading.Lock]] = set()
        """Each waiting thread blocks on a lock of its own."""

    def done(self) -> bool:
        return bool(self._outcomes)

    def set_result(self, result: T) -> None:
        self._settle((result,))

    def set_exception(self, error: BaseException) -> None:
        self._settle(error)

    def exception(self) -> BaseException | None:
        """Returns None unless it has ended with an error."""
        if self._outcomes and isinstance(self._outcomes[0], BaseException):
            return self._outcomes[0]
        return None

    def result(self) -> T:
        """Waits, and returns the result or raises the error."""
        self.wait()
        outcome = self._outcomes[0]
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome[0]

    def wait(self, timeout_s: float | None = None) -> bool:
        """Blocks until it is done or the timeout expires, and returns whether it is done."""
        sleeper = threading.Lock()
        sleeper.acquire()
        try:
            self._sleepers.add(sleeper)
            if not self._outcomes:
                sleeper.acquire(
                    timeout=-1 if timeout_s is None else min(max(timeout_s, 0), threading.TIMEOUT_MAX)
                )
        finally:
            self._sleepers.discard(sleeper)
        return self.done()

    def when_done(self, callback: Callable[[], None]) -> None:
        """Calls `callback` once, in any thread, when it is done, or immediately if it already is."""
        self._callbacks.append(callback)
        if self._outcomes:
            self._call_back()

    def _settle(self, outcome: tuple[T] | BaseException) -> None:
        if not self._outcomes:
            self._outcomes.append(outcome)
        for sleeper in self._sleepers.copy():
            with contextlib.suppress(RuntimeError):  # another thread has woken it
                sleeper.release()
        self._call_back()

    def _call_back(self) -> None:
        while True:
            try:
                callback = self._callbacks.popleft()
            except IndexError:
                return
            callback()
