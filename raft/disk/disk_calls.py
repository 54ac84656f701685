"""Runs blocking disk calls other than log flushes in a thread: votes, truncations, snapshots, deletions (shell).

The core must not go on before such a call has ended. But if the event loop made the call, a stalled disk would also
stop the probes and metrics that report it. So a thread makes it, and the loop waits only for a limited time.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from quorate.metadata.clock import now_ms
from quorate.network.workers import run_blocking

INLINE_WAIT_S: Final = 0.25


class DiskCall:
    """A blocking disk call that runs in a worker thread. Creating the object starts it."""

    def __init__(self, call: Callable[[], None], on_ended: Callable[[], None]) -> None:
        """Returns when the call has ended, or after `INLINE_WAIT_S`. The event loop calls `on_ended` in both cases."""
        self.began_ms = now_ms()
        self._call = call
        self._on_ended = on_ended
        self._token = trio.lowlevel.current_trio_token()
        self._ended = threading.Event()
        self._error: BaseException | None = None
        try:
            trio.lowlevel.start_thread_soon(self._run_call, lambda _: None, name="disk")
        except RuntimeError:  # the system has no thread left
            self._run_call()
        self._ended.wait(INLINE_WAIT_S)

    def has_ended(self) -> bool:
        """Returns whether the call has ended, and re-raises its exception if it failed."""
        ended = self._ended.is_set()
        if ended and self._error is not None:
            raise self._error
        return ended

    async def join(self) -> None:
        """Waits for the call to end, even when cancelled, because the directory is closed afterwards."""
        if not self._ended.is_set():
            with trio.CancelScope(shield=True):
                await run_blocking(self._ended.wait)

    def _run_call(self) -> None:
        try:
            self._call()
        except BaseException as error:  # noqa: BLE001  it must end the node, not this thread
            self._error = error
        self._ended.set()
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._on_ended)
