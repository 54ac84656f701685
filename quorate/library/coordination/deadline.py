"""Tracks the time until which the holder of a ZooKeeper lock may safely use it, and why that time has ended. Each
confirmation of the session extends it. Any thread may check it or wait for its end (shell).

With a session timeout of T, it ends 2T/5 after the last successful heartbeat was sent. Other traffic does not extend
it, and the clock keeps running while the machine is suspended.
"""

import math
import os
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.library.pending import Pending
from quorate.metadata import system

PROOF_VALIDITY_SHARE: Final = 2 / 5
"""How long a proof (a confirmation that the session is alive) lasts, as a share of the session timeout T.

Quorate's ensemble keeps the session for 2T/3 after a proof (`ensemble.leases`). Apache's leader may not have heard of
the request: a follower reports its clients every half tick, which is up to T/4. Before that, the client may have been
idle for T/3. So there the session lasts for 5T/12.
"""
_NO_PROOF: Final = (
    "no check of the lock succeeded in time: the ensemble did not respond, or this process was paused"
)


class _End(NamedTuple):
    why: str
    is_loss: bool


class Deadline:
    """The time until which a lock may be used. Each proof extends it, but not after it has passed or was ended."""

    def __init__(self, clock: Callable[[], float], at: float) -> None:
        self._clock: Final = clock
        self._at = at
        self._pid: Final = os.getpid()
        self._end: Final[Pending[_End]] = Pending()

    @property
    def is_lost(self) -> bool:
        """Whether the lock was lost, as opposed to released or closed by the program."""
        return self._end.done() and self._end.result().is_loss

    def why_ended(self) -> str | None:
        """Checks the clock, and returns why the lock may no longer be used, or None if it may."""
        if os.getpid() != self._pid:
            return "it belongs to the parent process, which can release it at any time"
        if self._clock() >= self._at:
            self.end(_NO_PROOF)
        return self._end.result().why if self._end.done() else None

    def remaining_s(self) -> float:
        """Returns the seconds until the deadline, or 0 if it has ended."""
        remaining_s = self._at - self._clock()
        return remaining_s if self.why_ended() is None else 0.0

    def move_to(self, at: float) -> None:
        """Extends the deadline, unless it has passed: the holder may already have been told of the loss."""
        if self.why_ended() is None:
            self._at = at

    def end(self, why: str, *, is_loss: bool = True) -> None:
        """Ends the deadline now. If it has already ended, the first reason is kept."""
        if os.getpid() == self._pid:
            self._end.set_result(_End(why, is_loss))

    def release(self) -> None:
        self.end("it was released", is_loss=False)

    def wait(self, timeout_s: float | None) -> bool:
        """Blocks until the deadline ends or the timeout passes, and returns whether it has ended. It needs no other
        thread.
        """
        give_up_at = math.inf if timeout_s is None else system.elapsed_s() + timeout_s
        while remaining_s := self.remaining_s():
            wait_s = give_up_at - system.elapsed_s()
            if wait_s <= 0:
                return False
            self._end.wait(min(remaining_s, wait_s))
        return True

    def on_end(self, callback: Callable[[], None]) -> None:
        """Calls `callback` once, in the thread that notices the end, or immediately if it has already ended."""
        self._end.when_done(callback)
