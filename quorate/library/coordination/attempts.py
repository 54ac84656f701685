"""Tracks each attempt to acquire a ZooKeeper lock, from waiting through holding to release, and the unfinished
attempts that a `Coordinator` or `Election` interrupts when it closes. Application threads share this state with the
Coordinator's background thread (shell).

Any thread, a signal handler and the garbage collector may use these classes, so they have no mutex (`pending.py`).
"""

import contextvars
import math
from collections.abc import Callable
from typing import Final, NamedTuple

import trio

from quorate.library.callers import current_caller
from quorate.library.coordination.deadline import Deadline
from quorate.library.coordination.shielded_work import ShieldedWork
from quorate.library.errors import Closed
from quorate.library.pending import Pending
from quorate.zookeeper.lock_queue import QueuePosition

_MAX_ENCLOSING: Final = 64
_enclosing: Final[contextvars.ContextVar[tuple[Pending[None], ...]]] = contextvars.ContextVar(
    "locks", default=()
)
"""The `released` futures of this context's latest attempts. An attempt would keep its traceback alive."""


class HeldLock(NamedTuple):
    """A lock that was acquired."""

    place: QueuePosition
    deadline: Deadline


class Attempt:
    """One wait for a lock, and the period of holding it. `Holder.contend` completes its futures."""

    def __init__(
        self,
        path: str,
        name: str,
        timeout_s: float = math.inf,
        *,
        container: bool = False,
        cancel: Callable[[trio.CancelScope], None] = trio.CancelScope.cancel,
    ) -> None:
        """Creates an attempt. `cancel` lets the caller's thread cancel a scope in the Coordinator's thread."""
        self.path: Final = path
        self.name: Final = name
        self.container: Final = container
        self.timeout_s: Final = timeout_s
        self._cancel: Final = cancel
        self.owner = current_caller()
        self.wanted: Final = trio.CancelScope()
        """The scope whose cancellation releases the lock or ends the wait."""
        self._is_given_up = False
        self.work: Final = ShieldedWork()
        self.unused: Final[Pending[None]] = Pending()
        """Completes when the holder has left and its shielded work has finished, or the connection has ended."""
        self.acquired: Final[Pending[HeldLock]] = Pending()
        self.released: Final[Pending[None]] = Pending()
        """Completes when the znode is deleted, or when a slow deletion continues in the background."""

    @property
    def held(self) -> HeldLock | None:
        """The lock, once it is acquired. Its tenure may have ended since."""
        has_succeeded = self.acquired.done() and self.acquired.exception() is None
        return self.acquired.result() if has_succeeded else None

    def take_over(self) -> None:
        """Makes the calling thread or task the owner of this attempt."""
        self.owner = current_caller()
        others = [outer for outer in _enclosing.get() if outer is not self.released and not outer.done()]
        _enclosing.set((*others[-_MAX_ENCLOSING:], self.released))

    @property
    def encloses_caller(self) -> bool:
        """Whether the caller has inherited its context from the holder, which may therefore be waiting for it."""
        return self.released in _enclosing.get() or self.work.encloses_caller

    def give_up(self) -> None:
        """Has the znode deleted as soon as no shielded work runs. It returns at once."""
        self.work.accepts_steps = False
        self._is_given_up = True
        if self.work.is_running and self.held is not None:
            self.held.deadline.release()
        self.release_if_unused()

    def release_if_unused(self) -> None:
        """Releases the lock if it was given up and no shielded work runs. Every voluntary release goes through
        here.
        """
        if self._is_given_up and not self.work.is_running:
            self._cancel(self.wanted)
            self.unused.set_result(None)

    def interrupt(self, why: str) -> None:
        """Ends the wait or the tenure. A holder keeps its znode, because it may still work."""
        self.acquired.set_exception(Closed(f"The lock {self.path} was not acquired.", why=why))
        lock = self.held
        if lock is None:
            self.give_up()
        else:
            lock.deadline.end(why, is_loss=False)

    def finish(self, failure: BaseException | None) -> None:
        """Ends the caller's waits. `failure` is the reason why the lock was not acquired."""
        if failure is not None:
            self.acquired.set_exception(failure)
        self.unused.set_result(None)
        self.released.set_result(None)


class Attempts:
    """The unfinished lock attempts of one `Coordinator` or `Election`, which are closed together."""

    def __init__(self, name: str) -> None:
        """Creates an empty group. `name` is the public class that error messages mention."""
        self._why_closed: Final = f"its {name} was closed, so it is not open any more"
        self._unfinished: Final[set[Attempt]] = set()
        self.is_closed = False

    def add(self, attempt: Attempt) -> None:
        self._unfinished.add(attempt)
        attempt.released.when_done(lambda: self._unfinished.discard(attempt))
        if self.is_closed:
            attempt.interrupt(self._why_closed)

    def close(self) -> None:
        """Ends the waits before the tenures, so that no lock passes to another caller of this process."""
        self.is_closed = True
        for attempt in sorted(self._unfinished.copy(), key=lambda attempt: attempt.acquired.done()):
            attempt.interrupt(self._why_closed)

    def holding(self) -> dict[Attempt, HeldLock]:
        """Returns the attempts whose lock is still in use by a holder or shielded work, even after a loss."""
        in_use = [attempt for attempt in self._unfinished.copy() if not attempt.unused.done()]
        return {attempt: attempt.held for attempt in in_use if attempt.held is not None}
