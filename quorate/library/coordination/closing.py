"""Makes the caller that closes a `Coordinator` (the ZooKeeper lock client) wait, blocking or async, for lock
holders to finish and for the connection to close (shell). `Holder.close` does the closing, which may outlast the
wait.
"""

from collections.abc import Iterator
from typing import Final

import attrs

from quorate.library.callers import until_done_shielded
from quorate.library.coordination.attempts import Attempts
from quorate.library.coordination.holding import Holder
from quorate.library.loop_thread import LoopThread
from quorate.library.pending import Pending
from quorate.metadata import system

_WARNING_S: Final = 1.0
"""After a timeout, the Coordinator's thread gets this long to release the unused locks and to log its warning."""


@attrs.frozen
class ClosingWait:
    """Waits for the holders until a deadline, and then for the disconnection, unless a holder remains."""

    thread: LoopThread[Holder]
    attempts: Attempts
    deadline: float

    def block(self) -> None:
        for event, timeout_s in self._holder_events():
            event.wait(timeout_s)
        if not self.attempts.holding():
            self.thread.wait_closed()

    async def wait(self) -> None:
        for event, timeout_s in self._holder_events():
            await until_done_shielded(event, timeout_s)
        if not self.attempts.holding():
            await self.thread.until_closed()

    def _holder_events(self) -> Iterator[tuple[Pending[None], float]]:
        holder = self.thread.connection
        if holder is None or not self.thread.can_run:
            return
        for attempt in self.attempts.holding():
            yield attempt.unused, max(0, self.deadline - system.elapsed_s())
        if self.attempts.holding():
            yield holder.close_reported, max(0, self.deadline + _WARNING_S - system.elapsed_s())
